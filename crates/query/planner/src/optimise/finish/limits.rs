//! Pushes limits down: a sort becomes a top-n, and a scan fetches no more rows than are needed.

use functions::{Expr, Volatility};
use sqlstate::SqlResult;
use types::{Datum, SqlType, operators};

use crate::optimise::analysis::estimate::number;
use crate::optimise::analysis::range_size::COLUMNAR_ROWS_MIN;
use crate::optimise::logical::PassContext;
use crate::plan::expression::is_volatile;
use crate::plan::failure::can_fail;
use crate::plan::{ApplyKind, JoinKind, Node, Plan, Scan};

pub fn push_limits(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let Some((input, rows_max)) = limited_input(plan) {
        push(input, &rows_max, cx);
    }
    if let Node::Apply(apply) = &mut plan.node
        && let Some(rows) = apply.kind.rows_needed()
    {
        push(&mut apply.inner, &count(rows.cast_signed()), cx);
    }
    cx.each_input(plan, push_limits)
}

/// The input of a LIMIT, and the most rows that are read of it.
fn limited_input(plan: &mut Plan) -> Option<(&mut Plan, Expr)> {
    let Node::Limit { input, limit: Some(limit), offset, with_ties: None, .. } = &mut plan.node else { return None };
    let rows_max = match offset {
        None => Some(limit.clone()).filter(|limit| !is_volatile(limit)),
        Some(offset) => together(limit, offset),
    };
    Some((&mut **input, rows_max?))
}

fn count(count: i64) -> Expr {
    Expr::Const { value: Datum::Int8(count), ty: SqlType::INT8 }
}

/// LIMIT and OFFSET as one count.
fn together(limit: &Expr, offset: &Expr) -> Option<Expr> {
    if let (Some(limit), Some(offset)) = (number(limit), number(offset)) {
        return Some(count(i64::try_from(limit.checked_add(offset)?).ok()?));
    }
    // The bounds prevent an overflow. They also replace NULL, which means no limit and no offset.
    let bounded = |value: Expr, bound: i64, greatest: bool| Expr::Extreme {
        args: vec![value, count(bound)],
        greatest,
        ty: SqlType::INT8,
    };
    let args = [limit.clone(), bounded(offset.clone(), 0, true)].map(|value| bounded(value, i64::MAX / 2, false));
    let plus = operators::by_name("+")
        .iter()
        .find(|it| it.left == Some(SqlType::INT8.oid) && it.right == SqlType::INT8.oid)?;
    Some(Expr::Call { function: plus.function, args: args.into(), ty: SqlType::INT8 }).filter(|sum| !is_volatile(sum))
}

/// No more than `rows_max` rows of the plan will be read.
fn push(plan: &mut Plan, rows_max: &Expr, cx: &PassContext<'_>) {
    match &mut plan.node {
        Node::Project { input, .. } | Node::Barrier { input } | Node::InitPlan { body: input, .. } => {
            push(input, rows_max, cx)
        }
        Node::Append(append) => append.inputs.iter_mut().for_each(|input| push(input, rows_max, cx)),
        // These may discard input rows, so the limit goes no further.
        Node::Sort { limit, .. } | Node::LockRows { limit, .. } if limit.is_none() => *limit = Some(rows_max.clone()),
        Node::Scan(scan) => {
            match (scan.limit_hint.as_ref().and_then(number), number(rows_max)) {
                (known, Some(rows)) => scan.limit_hint = Some(count(rows.min(known.unwrap_or(rows)).cast_signed())),
                (None, None) if depends_only_on_parameters(rows_max) => scan.limit_hint = Some(rows_max.clone()),
                (_, None) => {}
            }
            scan.has_rare_matches = has_rare_matches(scan, plan.rows, cx);
        }
        // Each outer row yields at least one row.
        Node::LookupJoin { input, kind: JoinKind::Left, .. } => push(input, rows_max, cx),
        Node::Apply(apply) if !matches!(apply.kind, ApplyKind::Lateral { .. }) => push(&mut apply.outer, rows_max, cx),
        _ => {}
    }
}

/// The filter passes about `matches` rows in all. It must not be able to fail, because a scan in columns tests rows beyond the limit.
fn has_rare_matches(scan: &Scan, matches: f64, cx: &PassContext<'_>) -> bool {
    let (Some(filter), Some(limit), estimator) = (&scan.filter, &scan.limit_hint, cx.estimator()) else { return false };
    let share_read = estimator.count(limit).map_or(0.0, |wanted| (wanted / matches.max(1.0)).min(1.0));
    estimator.size_of_scan(scan).rows * share_read > COLUMNAR_ROWS_MIN && !can_fail(filter)
}

/// Whether a scan that evaluates the count again is sure to get the same value.
fn depends_only_on_parameters(count: &Expr) -> bool {
    count.volatility() == Volatility::Immutable
        && count.any(&mut |part| matches!(part, Expr::Param { .. }))
        && !count.any(&mut |part| matches!(part, Expr::Routine { .. } | Expr::CheckDomain { .. }))
}
