//! Which pairs of rows match in a join, and what a left row yields by itself.

use functions::Expr;
use planner::plan::JoinKind;
use sqlstate::SqlResult;
use types::{Datum, Row};

use crate::expressions::Predicate;
use crate::{Batch, Context, PlanRef};

/// The optional condition of a join, over the left row followed by the right row.
pub struct JoinCondition {
    predicate: Option<Predicate>,
    joined: Row,
}

impl JoinCondition {
    pub fn new(condition: Option<PlanRef<Expr>>) -> JoinCondition {
        let condition = condition.filter(|it| !matches!(**it, Expr::Const { value: Datum::Bool(true), .. }));
        JoinCondition { predicate: condition.map(Predicate::new), joined: Row::new() }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) {
        self.joined.clear();
        if let Some(predicate) = &mut self.predicate {
            predicate.reset();
        }
    }

    pub fn is_absent(&self) -> bool {
        self.predicate.is_none()
    }

    pub async fn holds(&mut self, ctx: &Context, left: &[Datum], right: &[Datum]) -> SqlResult<bool> {
        let Some(predicate) = &mut self.predicate else { return Ok(true) };
        self.joined.clear();
        self.joined.extend_from_slice(left);
        self.joined.extend_from_slice(right);
        predicate.holds(ctx, &self.joined).await
    }
}

/// Whether a left row is returned by itself after all its matches have been looked for, and with how many NULLs.
pub(super) fn padding(kind: JoinKind, has_match: bool, right_width: usize) -> Option<usize> {
    match (kind, has_match) {
        (JoinKind::Semi, true) | (JoinKind::Anti, false) => Some(0),
        (JoinKind::Left | JoinKind::Full, false) => Some(right_width),
        _ => None,
    }
}

/// Appends the row that a left row yields by itself, if any.
pub fn push_left_only(output: &mut Batch, kind: JoinKind, left: &[Datum], has_match: bool, right_width: usize) {
    if let Some(nulls) = padding(kind, has_match, right_width) {
        output.push(left.iter().cloned().chain(std::iter::repeat_n(Datum::Null, nulls)));
    }
}
