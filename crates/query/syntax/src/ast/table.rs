//! CREATE TABLE, with its table constraints.

use super::*;

#[derive(Clone, Debug)]
pub struct CreateTable {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub persistence: Persistence,
    pub elements: Vec<TableElement>,
    pub inherits: Vec<ObjectName>,
    pub partition_by: Option<PartitionBy>,
    pub partition_of: Option<PartitionOf>,
    pub storage: TableStorage,
}

/// The clauses that follow the columns of a new table.
#[derive(Clone, Debug, Default)]
pub struct TableStorage {
    pub access_method: Option<Name>,
    /// `WITH (…)`
    pub options: Vec<Setting>,
    pub on_commit: Option<OnCommit>,
    pub tablespace: Option<Name>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnCommit {
    PreserveRows,
    DeleteRows,
    Drop,
}

#[derive(Clone, Debug)]
pub enum TableElement {
    Column(ColumnDefinition),
    Constraint(TableConstraint),
    Like { table: ObjectName, options: Vec<LikeOption> },
}

/// `INCLUDING property` or `EXCLUDING property`.
#[derive(Clone, Debug)]
pub struct LikeOption {
    pub including: bool,
    pub property: String,
}

#[derive(Clone, Debug)]
pub struct TableConstraint {
    pub name: Option<Name>,
    pub kind: TableConstraintKind,
    /// `USING INDEX TABLESPACE`
    pub tablespace: Option<Name>,
    pub deferral: Deferral,
    pub not_valid: bool,
    /// `[NOT] ENFORCED`, if it is written.
    pub enforced: Option<bool>,
    /// The last column of a key is marked WITHOUT OVERLAPS.
    pub without_overlaps: bool,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum TableConstraintKind {
    Check { condition: SourceExpr, no_inherit: bool },
    PrimaryKey { columns: Vec<Name>, include: Vec<Name>, options: Vec<Setting> },
    Unique { columns: Vec<Name>, include: Vec<Name>, nulls_not_distinct: bool, options: Vec<Setting> },
    NotNull { column: Name, no_inherit: bool },
    UsingIndex { primary: bool, index: Name },
    ForeignKey { columns: Vec<Name>, references: References },
    Exclude(Box<Exclusion>),
}

/// `EXCLUDE [USING method] (element WITH operator, …)`
#[derive(Clone, Debug)]
pub struct Exclusion {
    pub method: Option<Name>,
    pub elements: Vec<(IndexElement, OperatorName)>,
    pub include: Vec<Name>,
    pub options: Vec<Setting>,
    pub filter: Option<SourceExpr>,
}

#[derive(Clone, Debug)]
pub struct CreateTableAs<Query = SourceQuery> {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub persistence: Persistence,
    pub materialized: bool,
    /// It was written as SELECT INTO.
    pub is_select_into: bool,
    pub columns: Vec<Name>,
    pub storage: TableStorage,
    pub query: Query,
    pub with_data: bool,
}

impl<Query> CreateTableAs<Query> {
    pub fn with_query<Other>(self, query: Other) -> CreateTableAs<Other> {
        let CreateTableAs {
            name,
            if_not_exists,
            persistence,
            materialized,
            is_select_into,
            columns,
            storage,
            with_data,
            ..
        } = self;
        CreateTableAs {
            name,
            if_not_exists,
            persistence,
            materialized,
            is_select_into,
            columns,
            storage,
            query,
            with_data,
        }
    }
}

/// `EXECUTE name [(arguments)]` as the source of a table.
#[derive(Clone, Debug)]
pub struct PreparedQuery {
    pub name: Name,
    pub args: Vec<Expr>,
}
