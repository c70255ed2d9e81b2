//! Enums, composite types, domains and collations.

use super::{
    ColumnConstraint, ColumnDefinition, Definition, DropBehavior, Name, ObjectName, SourceExpr, TableConstraint,
    TypeName,
};

#[derive(Clone, Debug)]
pub struct AlterEnum {
    pub name: ObjectName,
    pub change: EnumChange,
}

#[derive(Clone, Debug)]
pub enum EnumChange {
    Add { label: String, if_not_exists: bool, before: Option<String>, after: Option<String> },
    Rename { from: String, to: String },
}

/// One action of `ALTER TYPE` on a composite type.
#[derive(Clone, Debug)]
pub struct AttributeChange {
    pub action: AttributeAction,
    pub behavior: DropBehavior,
}

#[derive(Clone, Debug)]
pub enum AttributeAction {
    Add(ColumnDefinition),
    Drop { name: Name, if_exists: bool },
    SetType(ColumnDefinition),
}

#[derive(Clone, Debug)]
pub struct CreateDomain {
    pub name: ObjectName,
    pub ty: TypeName,
    pub collation: Option<Vec<Name>>,
    pub constraints: Vec<ColumnConstraint>,
}

#[derive(Clone, Debug)]
pub enum DomainChange {
    SetDefault(SourceExpr),
    DropDefault,
    SetNotNull,
    DropNotNull,
    AddConstraint(TableConstraint),
    DropConstraint { name: Name, if_exists: bool, behavior: DropBehavior },
    ValidateConstraint(Name),
}

#[derive(Clone, Debug)]
pub struct CreateCollation {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub source: CollationSource,
}

#[derive(Clone, Debug)]
pub enum CollationSource {
    Definitions(Vec<Definition>),
    /// `FROM collation`
    Copy(Vec<Name>),
}
