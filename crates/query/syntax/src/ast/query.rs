//! Queries: SELECT, VALUES, set operations, FROM.

use super::{At, ColumnDefinition, Expr, Name, ObjectName, OperatorName, PreparableStatement, SourceExpr, WindowSpec};

#[derive(Clone, Debug)]
pub struct Query {
    pub with: Option<With>,
    pub body: QueryBody,
    pub order_by: Vec<OrderItem>,
    /// `None` also for `LIMIT ALL`.
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
    /// `FETCH FIRST … WITH TIES`.
    pub with_ties: bool,
    pub locking: Vec<Locking>,
    pub at: At,
}

/// A query inside an expression.
#[derive(Clone, Debug)]
pub struct Subquery {
    pub query: Query,
    /// A hash of its tokens. It lets ORDER BY, DISTINCT ON and GROUP BY recognise a subquery that is written twice.
    pub fingerprint: u64,
}

impl std::ops::Deref for Subquery {
    type Target = Query;

    fn deref(&self) -> &Query {
        &self.query
    }
}

#[derive(Clone, Debug)]
pub enum QueryBody {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    SetOperation {
        kind: SetKind,
        all: bool,
        left: Box<Query>,
        right: Box<Query>,
        at: At,
    },
    /// A query in parentheses that has clauses of its own.
    Nested(Box<Query>),
}

impl QueryBody {
    /// The `AS OF SYSTEM TIME` clause of a top-level query.
    pub fn system_time(&self) -> Option<&SourceExpr> {
        match self {
            QueryBody::Select(select) => select.system_time.as_ref(),
            QueryBody::Values(_) => None,
            QueryBody::SetOperation { left, right, .. } => left.body.system_time().or_else(|| right.body.system_time()),
            QueryBody::Nested(query) => query.body.system_time(),
        }
    }
}

#[derive(Clone, Debug)]
pub struct With {
    pub recursive: bool,
    pub ctes: Vec<Cte>,
    pub at: At,
}

#[derive(Clone, Debug)]
pub struct Cte {
    pub name: Name,
    pub columns: Vec<Name>,
    pub materialized: Option<bool>,
    pub statement: PreparableStatement,
    pub search: Option<Search>,
    pub cycle: Option<Box<Cycle>>,
}

#[derive(Clone, Debug, Default)]
pub struct Select {
    pub distinct: Distinctness,
    pub targets: Vec<Target>,
    /// `SELECT … INTO`.
    pub into: Option<ObjectName>,
    pub into_persistence: Persistence,
    pub from: Vec<TableRef>,
    /// `AS OF SYSTEM TIME …`: as in CockroachDB, it applies to the whole statement.
    pub system_time: Option<SourceExpr>,
    pub filter: Option<Expr>,
    pub group_by: Vec<GroupItem>,
    pub group_distinct: bool,
    pub having: Option<Expr>,
    pub windows: Vec<(Name, WindowSpec)>,
}

#[derive(Clone, Debug, Default)]
pub enum Distinctness {
    #[default]
    All,
    Distinct,
    On(Vec<Expr>),
}

/// An entry of a select list or of RETURNING.
#[derive(Clone, Debug)]
pub struct Target {
    pub expr: Expr,
    pub alias: Option<Name>,
}

#[derive(Clone, Debug)]
pub enum GroupItem {
    Expr(Expr),
    /// `()`
    Empty,
    Rollup(Vec<Expr>, At),
    Cube(Vec<Expr>, At),
    Sets(Vec<GroupItem>, At),
}

#[derive(Clone, Debug)]
pub struct OrderItem {
    pub expr: Expr,
    pub direction: Direction,
    pub nulls_first: Option<bool>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Direction {
    Default,
    Ascending,
    Descending,
    /// `USING <`, with the position of the operator.
    Using(OperatorName, At),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl LockStrength {
    pub fn sql(self) -> &'static str {
        match self {
            LockStrength::KeyShare => "FOR KEY SHARE",
            LockStrength::Share => "FOR SHARE",
            LockStrength::NoKeyUpdate => "FOR NO KEY UPDATE",
            LockStrength::Update => "FOR UPDATE",
        }
    }
}

#[derive(Clone, Debug)]
pub struct Locking {
    pub strength: LockStrength,
    pub of: Vec<ObjectName>,
    pub wait: LockWait,
}

#[derive(Clone, Debug)]
pub struct Alias {
    pub name: Name,
    pub columns: Vec<Name>,
}

#[derive(Clone, Debug)]
pub enum TableRef {
    Relation { name: ObjectName, only: bool, alias: Option<Alias>, sampled: Option<Box<TableSample>> },
    Query { query: Box<Query>, lateral: bool, alias: Option<Alias>, at: At },
    Functions(Box<FunctionsRef>),
    Join(Box<JoinRef>),
}

/// `f(…)`, or `ROWS FROM (f(…), g(…))`.
#[derive(Clone, Debug)]
pub struct FunctionsRef {
    pub lateral: bool,
    pub calls: Vec<FunctionRef>,
    pub ordinality: bool,
    pub alias: Option<Alias>,
    pub trailing_definitions: Option<TrailingDefinitions>,
    pub at: At,
}

/// A column definition list after the functions of a FROM item. Its columns are stored in the first function.
#[derive(Clone, Copy, Debug)]
pub struct TrailingDefinitions {
    /// The function had a list of its own. Only a stored query may have both.
    pub replaces_own: bool,
    pub at: At,
}

#[derive(Clone, Debug)]
pub struct FunctionRef {
    /// A call without OVER or FILTER, or a construct that is written like one, such as `CAST(…)`.
    pub expr: Expr,
    /// `AS (a int, b text)`
    pub columns: Vec<ColumnDefinition>,
    pub at: At,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinType {
    Inner,
    Left,
    Right,
    Full,
    Cross,
}

#[derive(Clone, Debug)]
pub struct JoinRef {
    pub join: JoinType,
    pub left: TableRef,
    pub right: TableRef,
    pub constraint: JoinConstraint,
    /// `(a JOIN b …) AS x`
    pub alias: Option<Alias>,
    pub at: At,
}

#[derive(Clone, Debug)]
pub enum JoinConstraint {
    None,
    Natural,
    On(Expr),
    Using { columns: Vec<Name>, alias: Option<Name> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetKind {
    Union,
    Intersect,
    Except,
}

/// What a locking clause does about a row that another transaction has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    Block,
    NoWait,
    SkipLocked,
}

/// `SEARCH {DEPTH | BREADTH} FIRST BY columns SET sequence_column`
#[derive(Clone, Debug)]
pub struct Search {
    pub breadth_first: bool,
    pub columns: Vec<Name>,
    pub sequence_column: Name,
    pub at: At,
}

/// `CYCLE columns SET mark_column [TO value DEFAULT default] USING path_column`
#[derive(Clone, Debug)]
pub struct Cycle {
    pub columns: Vec<Name>,
    pub mark_column: Name,
    /// TRUE unless written.
    pub mark_value: Expr,
    /// FALSE unless written.
    pub mark_default: Expr,
    pub path_column: Name,
    pub at: At,
}

/// `TABLESAMPLE method (args) [REPEATABLE (seed)]`
#[derive(Clone, Debug)]
pub struct TableSample {
    pub method: Vec<Name>,
    pub args: Vec<Expr>,
    pub seed: Option<Expr>,
    pub at: At,
}

/// A query together with its source text.
#[derive(Clone, Debug)]
pub struct SourceQuery {
    pub query: Query,
    pub text: String,
}

/// How long the rows of a new relation last, also of one that `SELECT … INTO` creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Persistence {
    #[default]
    Permanent,
    Temporary,
    Unlogged,
}
