//! CREATE INDEX and REINDEX.

use super::*;

#[derive(Clone, Debug)]
pub struct CreateIndex {
    pub name: Option<Name>,
    pub if_not_exists: bool,
    pub unique: bool,
    pub concurrently: bool,
    pub table: ObjectName,
    pub only: bool,
    /// `None` means `btree`.
    pub method: Option<Name>,
    pub columns: Vec<IndexElement>,
    pub include: Vec<Name>,
    pub nulls_not_distinct: bool,
    pub options: Vec<Setting>,
    pub tablespace: Option<Name>,
    pub filter: Option<SourceExpr>,
}

#[derive(Clone, Debug)]
pub struct IndexElement {
    pub expr: IndexExpr,
    pub collation: Option<Vec<Name>>,
    pub operator_class: Option<Vec<Name>>,
    pub operator_class_options: Vec<Setting>,
    pub direction: Direction,
    pub nulls_first: Option<bool>,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum IndexExpr {
    Column(Name),
    Expr(SourceExpr),
}

#[derive(Clone, Debug)]
pub struct Reindex {
    pub kind: ReindexKind,
    /// Empty for the current database.
    pub name: ObjectName,
    pub concurrently: bool,
    pub tablespace: Option<Name>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReindexKind {
    Index,
    Table,
    Schema,
    Database,
    System,
}
