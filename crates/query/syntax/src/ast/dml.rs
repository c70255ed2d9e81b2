//! INSERT, UPDATE, DELETE and MERGE.

use super::{At, Expr, Name, ObjectName, Query, Subscript, TableRef, Target, With};

/// A query, or a statement that changes rows: `PreparableStmt` in PostgreSQL's grammar. Only these can be part of a query.
#[derive(Clone, Debug)]
pub enum PreparableStatement {
    Query(Box<Query>),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

#[derive(Clone, Debug)]
pub struct Insert {
    pub with: Option<With>,
    pub table: ObjectName,
    pub alias: Option<Name>,
    pub columns: Vec<AssignTarget>,
    pub overriding: Option<Overriding>,
    /// `None`: DEFAULT VALUES.
    pub source: Option<Query>,
    pub on_conflict: Option<OnConflict>,
    pub returning: Returning,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overriding {
    UserValue,
    SystemValue,
}

/// `a`, `a[1]`, `a.b`
#[derive(Clone, Debug)]
pub struct AssignTarget {
    pub column: Name,
    pub indirection: Vec<Indirection>,
}

#[derive(Clone, Debug)]
pub enum Indirection {
    Field(Name),
    Subscript(Subscript),
}

#[derive(Clone, Debug)]
pub struct OnConflict {
    pub target: Option<ConflictTarget>,
    /// `None`: DO NOTHING.
    pub update: Option<ConflictUpdate>,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum ConflictTarget {
    Constraint(Name),
    Columns { items: Vec<ConflictKey>, filter: Option<Expr>, at: At },
}

/// A key part of the index that ON CONFLICT infers.
#[derive(Clone, Debug)]
pub struct ConflictKey {
    /// Includes its COLLATE clause.
    pub expr: Expr,
    pub operator_class: Option<Vec<Name>>,
    /// It has ASC, DESC or a NULLS clause.
    pub has_order: bool,
}

#[derive(Clone, Debug)]
pub struct ConflictUpdate {
    pub assignments: Vec<Assignment>,
    pub filter: Option<Expr>,
}

/// `a = expr`, `(a, b) = (x, y)`, `(a, b) = (SELECT …)`
#[derive(Clone, Debug)]
pub enum Assignment {
    One(AssignTarget, Expr),
    Many(Vec<AssignTarget>, Expr),
}

#[derive(Clone, Debug)]
pub struct Update {
    pub with: Option<With>,
    pub table: ObjectName,
    pub only: bool,
    pub alias: Option<Name>,
    pub assignments: Vec<Assignment>,
    pub from: Vec<TableRef>,
    pub filter: Option<Expr>,
    pub returning: Returning,
}

#[derive(Clone, Debug)]
pub struct Delete {
    pub with: Option<With>,
    pub table: ObjectName,
    pub only: bool,
    pub alias: Option<Name>,
    pub using: Vec<TableRef>,
    pub filter: Option<Expr>,
    pub returning: Returning,
}

#[derive(Clone, Debug)]
pub struct Merge {
    pub with: Option<With>,
    pub table: ObjectName,
    pub only: bool,
    pub alias: Option<Name>,
    pub source: TableRef,
    pub condition: Expr,
    pub clauses: Vec<MergeClause>,
    pub returning: Returning,
}

/// `RETURNING [WITH (OLD AS o, NEW AS n)] targets`
#[derive(Clone, Debug, Default)]
pub struct Returning {
    /// Empty if the statement has no such clause.
    pub targets: Vec<Target>,
    /// For OLD and NEW.
    pub aliases: [Option<Name>; 2],
    /// False if the clause has neither word, and so cannot refer to those rows.
    pub mentions_versions: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeMatch {
    Matched,
    NotMatchedBySource,
    NotMatchedByTarget,
}

/// `WHEN [NOT] MATCHED [BY SOURCE | BY TARGET] [AND condition] THEN action`
#[derive(Clone, Debug)]
pub struct MergeClause {
    pub matched: MergeMatch,
    pub condition: Option<Expr>,
    pub action: MergeAction,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum MergeAction {
    Update(Vec<Assignment>),
    Delete,
    /// `values` is `None` for DEFAULT VALUES.
    Insert {
        columns: Vec<AssignTarget>,
        overriding: Option<Overriding>,
        values: Option<Vec<Expr>>,
    },
    DoNothing,
}
