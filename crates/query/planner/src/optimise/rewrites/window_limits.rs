//! Turns an upper bound on `row_number()` or `rank()` over a single partition into a LIMIT.
//!
//! The condition stays, so the limit only has to be large enough. It stands below the window if no call looks at later
//! rows, and the window's sort is then a top-n.

use functions::Expr;
use sqlstate::SqlResult;
use types::{CastMethod, Datum, SqlType, operators};

use super::pull_up::input_of;
use crate::optimise::analysis::sargs::{conditions_of, is_scan_constant, plain_column};
use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::analysis::uniqueness::determined_by;
use crate::optimise::logical::{ColumnSet, PassContext, forwards};
use crate::plan::expression::constant;
use crate::plan::{Node, Plan, WindowCall, WindowFunction};

pub fn limit_ranked_rows(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, limit_ranked_rows)?;
    if let Node::Filter { input, condition } = &mut plan.node {
        limit_window(input, conditions_of(condition));
    }
    Ok(())
}

fn limit_window(window: &mut Plan, conditions: &[Expr]) -> Option<()> {
    let Node::Window { input, calls, .. } = &window.node else { return None };
    let (ranking, bound) = calls.iter().zip(&window.ids).find_map(|(call, id)| {
        let is_ranking = name(call) == Some("row_number") || name(call) == Some("rank") && !call.order_by.is_empty();
        conditions.iter().find_map(|term| upper_bound(term, *id)).filter(|_| is_ranking).map(|bound| (call, bound))
    })?;
    let fixed = determined_by(input, &ColumnSet::default());
    let is_fixed = |key: &Expr| plain_column(key).is_some_and(|id| fixed.contains(id));
    if !calls.iter().all(|call| call.partition_by.iter().all(is_fixed) && sort_alike(call, ranking))
        || !window.is_repeatable()
    {
        return None;
    }
    let (keys, limit) = (ranking.order_by.clone(), Some(row_count(bound)?));
    let with_ties = (name(ranking) == Some("rank")).then(|| keys.clone());
    let only_ranks = calls.iter().all(|call| matches!(name(call), Some("row_number" | "rank" | "dense_rank")));
    let rows = if only_ranks { input_of(window, 0) } else { window };
    if only_ranks && !keys.is_empty() {
        *rows = Plan::passing(Node::Sort { input: Box::new(rows.take()), keys, limit: None, presorted: 0 });
    }
    *rows = Plan::passing(Node::Limit { input: Box::new(rows.take()), limit, offset: None, with_ties, exact: None });
    Some(())
}

fn name(call: &WindowCall) -> Option<&'static str> {
    match call.function {
        WindowFunction::Builtin(function) => functions::by_id(function).map(|entry| entry.name),
        WindowFunction::Aggregate(_) => None,
    }
}

fn sort_alike(a: &WindowCall, b: &WindowCall) -> bool {
    let mut pairs = a.order_by.iter().zip(&b.order_by);
    a.order_by.len() == b.order_by.len()
        && pairs.all(|(a, b)| (a.descending, a.nulls_first) == (b.descending, b.nulls_first) && a.expr.same_as(&b.expr))
}

/// A value that the column `id` does not exceed where the condition holds.
fn upper_bound(condition: &Expr, id: usize) -> Option<&Expr> {
    let Expr::Call { function, args, .. } = condition else { return None };
    match (operators::by_function(*function)?.name, &args[..]) {
        ("<" | "<=" | "=", [column, bound]) | (">" | ">=" | "=", [bound, column])
            if forwards(column, id) && is_scan_constant(bound) =>
        {
            Some(bound)
        }
        _ => None,
    }
}

/// The bound as the count of a LIMIT. No row meets a bound that is NULL or negative.
fn row_count(bound: &Expr) -> Option<Expr> {
    let ty = SqlType::INT8;
    let bound = match bound.ty().base() {
        SqlType::INT8 => bound.clone(),
        SqlType::INT2 | SqlType::INT4 => {
            Expr::Cast { arg: Box::new(bound.clone()), method: CastMethod::Function, ty, explicit: false }
        }
        _ => return None,
    };
    let mut count = Expr::Extreme { args: vec![bound, constant(Datum::Int8(0), ty)], greatest: true, ty };
    simplify_expr(&mut count);
    Some(count)
}
