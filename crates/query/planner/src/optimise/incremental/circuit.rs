//! The operators of a circuit. Their expressions refer to the columns of their input by position.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::Table;
use functions::Expr;
use types::SqlType;

use super::definitions::UsedDefinitions;
use crate::plan::{JoinKind, Plan};

/// The query of a view under one version of the catalog.
pub struct Circuit {
    pub root: Step,
    /// The result columns in which no two rows agree, if there are such.
    pub key: Option<Vec<usize>>,
    /// The relations whose rows it reads, by ascending storage id.
    pub sources: Vec<Table>,
    /// Circuits with equal signatures differ at most in their [`Member`]s, so one can continue from the other's state.
    pub signature: String,
    /// The signatures of all members.
    pub member_signatures: String,
    /// It adds up floating-point numbers, so the query's result depends on the order of the rows.
    pub is_approximate: bool,
    /// The definitions of the row types whose values its operators pass on.
    pub row_types: BTreeSet<String>,
    pub(super) definitions: UsedDefinitions,
    pub(super) slots: usize,
    /// No plan of the circuit has a column id from this one on.
    pub(super) free_column: usize,
}

pub struct Step {
    pub kind: StepKind,
    pub inputs: Vec<Step>,
    /// The types of the result columns.
    pub types: Vec<SqlType>,
    /// The logical plan of its whole result.
    pub(super) plan: Plan,
}

pub enum StepKind {
    /// The UNION ALL of its members. It stands for a whole subplan without joins and groups.
    Source(Vec<Member>),
    Map(Mapping),
    /// UNION ALL.
    Union,
    Join(JoinStep),
    Group(Grouping),
    /// An operator without a state that treats [groups](Step::group_keys) of rows independently: a window, DISTINCT ON, LIMIT, or
    /// an aggregation that is no [`Grouping`].
    PerGroup,
    /// A subquery or a set-returning function, which is computed for each row of the first input. Each other input has a link.
    PerRow(Vec<SubqueryLink>),
}

/// Tells which outer rows can see a row of a part of their subquery.
pub struct SubqueryLink {
    /// The columns of the part that the condition reads.
    pub keys: Vec<usize>,
    /// The columns that stand for these in the condition, without rows.
    pub(super) list: Plan,
    /// It refers to columns by id. Without it, all outer rows see all rows.
    pub(super) condition: Option<Expr>,
}

/// A table, a partition or constant rows, with the filters and projections above it.
pub struct Member {
    /// `None` for constant rows.
    pub read: Option<TableRead>,
    /// In the order in which they apply.
    pub mappings: Vec<Arc<Mapping>>,
    /// Members with equal signatures compute the same from the same storage.
    pub signature: String,
    /// The logical plan of its rows before the mappings.
    pub(super) plan: Plan,
}

pub struct TableRead {
    pub table: Table,
    /// The position of each result column in a table row.
    pub positions: Vec<usize>,
    /// Over the result columns.
    pub filter: Option<Expr>,
}

#[derive(Debug)]
pub enum Mapping {
    Filter(Expr),
    Project(Vec<Expr>),
}

pub struct JoinStep {
    pub kind: JoinKind,
    /// For each input, the columns that the condition reads. Their values are a row's *join key*.
    pub keys: [Vec<usize>; 2],
    /// It refers to columns by id.
    pub(super) condition: Option<Expr>,
}

/// GROUP BY or DISTINCT. A result row has the keys, and then the aggregates.
#[derive(Debug)]
pub struct Grouping {
    /// Identifies its stored state within the view.
    pub number: u64,
    pub keys: Vec<Expr>,
    pub folds: Vec<Fold>,
    /// There is one group, even for an empty input.
    pub is_global: bool,
    /// It is below a join or another operator that also computes its rows by queries.
    pub is_joined: bool,
}

/// An aggregate from which values can also be removed. It ignores NULLs.
#[derive(Debug)]
pub struct Fold {
    pub kind: FoldKind,
    pub argument: Expr,
    pub filter: Option<Expr>,
    /// Never set for a minimum or maximum.
    pub is_distinct: bool,
    pub ty: SqlType,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoldKind {
    Count,
    Sum,
    Average,
    Min,
    Max,
}

impl Step {
    /// Whether this operator or one below it stores groups.
    pub fn has_state(&self) -> bool {
        matches!(self.kind, StepKind::Group(_)) || self.inputs.iter().any(Step::has_state)
    }
}

impl SubqueryLink {
    pub fn concerns_all_rows(&self) -> bool {
        self.condition.is_none()
    }
}

impl FoldKind {
    pub fn is_extreme(self) -> bool {
        matches!(self, FoldKind::Min | FoldKind::Max)
    }
}
