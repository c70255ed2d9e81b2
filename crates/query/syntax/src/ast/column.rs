//! Column definitions, with their constraints and the options of their identity sequences.

use super::{At, Name, ObjectName, Setting, SourceExpr, TypeName};

#[derive(Clone, Debug)]
pub struct ColumnDefinition {
    pub name: Name,
    pub ty: TypeName,
    pub storage: Option<Name>,
    pub compression: Option<Name>,
    pub collation: Option<Vec<Name>>,
    pub constraints: Vec<ColumnConstraint>,
}

#[derive(Clone, Debug)]
pub struct ColumnConstraint {
    pub name: Option<Name>,
    pub kind: ColumnConstraintKind,
    /// `USING INDEX TABLESPACE`
    pub tablespace: Option<Name>,
    pub deferral: Deferral,
    /// `[NOT] ENFORCED`, if it is written.
    pub enforced: Option<bool>,
    pub at: At,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deferral {
    pub deferrable: bool,
    pub initially_deferred: bool,
}

#[derive(Clone, Debug)]
pub enum ColumnConstraintKind {
    NotNull { no_inherit: bool },
    Null,
    Default(SourceExpr),
    Generated { expression: SourceExpr, is_virtual: bool },
    Identity { always: bool, options: Vec<SequenceOption> },
    Check { condition: SourceExpr, no_inherit: bool },
    PrimaryKey { options: Vec<Setting> },
    Unique { nulls_not_distinct: bool, options: Vec<Setting> },
    References(References),
}

#[derive(Clone, Debug)]
pub struct References {
    pub table: ObjectName,
    pub columns: Vec<Name>,
    /// The last column on both sides is marked PERIOD.
    pub period: bool,
    pub match_full: bool,
    pub on_delete: ReferentialAction,
    /// The column list of `ON DELETE SET NULL (…)` or `SET DEFAULT (…)`.
    pub delete_set_columns: Vec<Name>,
    pub on_update: ReferentialAction,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReferentialAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

#[derive(Clone, Debug)]
pub enum SequenceOption {
    As(TypeName),
    Increment(i64),
    /// `None`: NO MINVALUE.
    MinValue(Option<i64>),
    MaxValue(Option<i64>),
    Start(i64),
    /// `None`: RESTART without a value.
    Restart(Option<i64>),
    Cache(i64),
    Cycle(bool),
    /// `None`: OWNED BY NONE. Else table and column.
    OwnedBy(Option<(ObjectName, Name)>),
    SequenceName(ObjectName),
    Logged(bool),
}
