//! References to objects of any kind, and the statements that take them.

use super::*;

/// The kind of object that a DROP, COMMENT, GRANT or ALTER names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Table,
    View,
    MaterializedView,
    ForeignTable,
    Index,
    Sequence,
    Schema,
    Database,
    Role,
    Type,
    Domain,
    Extension,
    Function,
    Procedure,
    Aggregate,
    Routine,
    Trigger,
    Rule,
    Policy,
    Column,
    /// Of a composite type.
    Attribute,
    Constraint,
    DomainConstraint,
    Cast,
    Collation,
    Conversion,
    Operator,
    OperatorClass,
    OperatorFamily,
    Language,
    Tablespace,
    Publication,
    Subscription,
    Statistics,
    EventTrigger,
    AccessMethod,
    Server,
    ForeignDataWrapper,
    TextSearchConfiguration,
    TextSearchDictionary,
    Transform,
    LargeObject,
}

#[derive(Clone, Debug)]
pub struct ObjectReference {
    /// The name of the table follows ONLY.
    pub only: bool,
    pub kind: ObjectKind,
    /// For a column, attribute, constraint, trigger, rule or policy, the table or type that has `member`.
    /// For an operator, its symbol. Empty for a cast.
    pub name: ObjectName,
    pub member: Option<Name>,
    /// `None` for a function named without a parameter list, and for objects that cannot be overloaded.
    pub signature: Option<Box<Signature>>,
}

#[derive(Clone, Debug)]
pub struct Rename {
    pub object: ObjectReference,
    pub if_exists: bool,
    pub to: Name,
}

#[derive(Clone, Debug)]
pub struct DropObjects {
    pub kind: ObjectKind,
    pub names: Vec<ObjectName>,
    /// The trigger, rule or policy on the (one) table in `names`.
    pub member: Option<Name>,
    pub if_exists: bool,
    pub concurrently: bool,
    pub behavior: DropBehavior,
    /// DROP DATABASE … WITH (FORCE)
    pub force: bool,
}

impl ObjectReference {
    pub fn new(kind: ObjectKind, name: ObjectName) -> ObjectReference {
        ObjectReference { kind, name, member: None, only: false, signature: None }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DropBehavior {
    #[default]
    Restrict,
    Cascade,
}
