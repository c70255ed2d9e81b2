//! The keys and the plan node of a join, which all its partitions share.

use functions::Expr;
use planner::plan::{self, JoinKind};
use types::SqlType;

use crate::PlanRef;
use crate::expressions::Evaluator;
use crate::spill::Meter;

/// What the joins of all partitions have in common.
#[derive(Clone)]
pub(super) struct JoinSpec {
    pub node: PlanRef<plan::Join>,
    pub left_keys: Vec<PlanRef<Expr>>,
    pub right_keys: Vec<PlanRef<Expr>>,
    pub evaluator: Evaluator,
    pub meter: Meter,
    /// How often the inputs have been partitioned.
    pub level: u64,
}

impl JoinSpec {
    /// True if right rows without a match are returned.
    pub fn returns_unmatched(&self) -> bool {
        matches!(self.node.kind, JoinKind::Right | JoinKind::Full)
    }

    pub fn key_types(&self) -> Vec<SqlType> {
        self.right_keys.iter().map(|key| key.ty()).collect()
    }
}
