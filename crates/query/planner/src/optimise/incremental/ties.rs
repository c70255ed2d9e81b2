//! Decides the orders that a query leaves open and that its result shows.
//!
//! A circuit removes a row only by computing it again, perhaps with another plan. `array_agg`, DISTINCT ON, LIMIT and
//! `row_number` must then choose as they did before. So ties are broken by all columns, and a sort that nothing observes is removed.

use functions::{Aggregate, Expr, SortKey};
use sqlstate::SqlResult;
use types::keys;

use super::folds::{depends_on_order, fold_kind, is_folded, queries_inputs};
use super::groups::spelling_of;
use super::refusal::refuse;
use crate::optimise::analysis::order::has_observable_order;
use crate::optimise::analysis::sargs::plain_column;
use crate::optimise::analysis::uniqueness::is_unique_on;
use crate::optimise::logical::{ColumnSet, PassContext};
use crate::plan::expression::{ascending, columns};
use crate::plan::{
    ApplyKind, FrameBound, FrameExclude, FrameUnit, Node, Plan, WindowCall, WindowFrame, WindowFunction,
};

const WHOLE_PARTITION: WindowFrame = WindowFrame {
    unit: FrameUnit::Rows,
    start: FrameBound::UnboundedPreceding,
    end: FrameBound::UnboundedFollowing,
    exclude: FrameExclude::NoOthers,
};

/// Whether the result of a node can depend on a sort below it.
pub(super) fn may_observe_order(node: &Node) -> bool {
    match node {
        Node::Aggregate { .. } => !is_folded(node, false),
        Node::Apply(apply) => matches!(apply.kind, ApplyKind::Array),
        Node::Distinct { on, .. } => on.is_some(),
        _ => matches!(node, Node::Limit { .. } | Node::Window { .. }),
    }
}

/// `is_observed`: the order of the plan's rows matters. `is_queried`: an operator above computes them by queries.
pub(super) fn break_ties(
    plan: &mut Plan,
    is_observed: bool,
    is_queried: bool,
    cx: &mut PassContext<'_>,
) -> SqlResult<()> {
    while !is_observed && let Node::Sort { input, limit: None, .. } = &mut plan.node {
        *plan = input.take();
    }
    if is_observed && !is_ordered(plan) && !plan.outputs().is_empty() {
        *plan = Plan::passing(Node::Sort { input: Box::new(plan.take()), keys: Vec::new(), limit: None, presorted: 0 });
    }
    let (is_recomputed, inputs_are_queried) =
        (!is_folded(&plan.node, is_queried), is_queried || queries_inputs(&plan.node, is_queried));
    let [first, others] = match &mut plan.node {
        Node::Sort { input, keys, .. } => {
            add_keys(keys, tie_breakers(input, |_| true));
            [false; 2]
        }
        Node::Aggregate { input, aggregates, .. } => [is_recomputed && order_aggregates(input, aggregates); 2],
        Node::Window { input, calls, .. } => {
            let mut follows_input = false;
            for call in calls {
                follows_input |= order_window(input, call)?;
            }
            [follows_input; 2]
        }
        Node::Limit { .. } | Node::Distinct { on: Some(_), .. } => [true; 2],
        Node::Apply(apply) => match apply.kind {
            ApplyKind::Array => [is_observed, true],
            ApplyKind::Lateral { .. } => [is_observed; 2],
            ApplyKind::Scalar | ApplyKind::Exists | ApplyKind::Compare { .. } => [is_observed, false],
        },
        Node::Join(_) => [is_observed, false],
        _ => [is_observed; 2],
    };
    for (index, input) in plan.node.inputs_mut().into_iter().enumerate() {
        cx.step(|cx| break_ties(input, if index == 0 { first } else { others }, inputs_are_queried, cx))?;
    }
    Ok(())
}

/// Whether the query gives the rows an order. That of a window is left to its plan.
fn is_ordered(plan: &Plan) -> bool {
    has_observable_order(plan) && !matches!(plan.node, Node::Window { .. })
}

/// Returns whether an aggregate follows the order of the input. The others break ties alike, so that two arrays stay parallel.
fn order_aggregates(input: &Plan, aggregates: &mut [Aggregate]) -> bool {
    let is_plain = |call: &Aggregate| types::aggregates::by_kind(call.function).is_none_or(|entry| entry.kind == 'n');
    let calls: Vec<&mut Aggregate> = aggregates.iter_mut().filter(|it| depends_on_order(it) && is_plain(it)).collect();
    let (mut read, mut follows_input) = (ColumnSet::default(), false);
    calls.iter().flat_map(|call| &call.args).for_each(|arg| columns(arg, &mut |id| _ = read.insert(id)));
    for call in calls {
        if call.distinct {
            let sortable = call.args.iter().filter(|arg| keys::is_sortable(arg.ty()));
            add_keys(&mut call.order_by, sortable.cloned().collect());
        } else if call.order_by.is_empty() && fold_kind(call, false).is_none() && is_ordered(input) {
            follows_input = true;
        } else {
            add_keys(&mut call.order_by, tie_breakers(input, |id| read.contains(id)));
        }
    }
    follows_input
}

/// Returns whether the call follows the order of the input.
fn order_window(input: &Plan, call: &mut WindowCall) -> SqlResult<bool> {
    let (name, is_symmetric) = match &call.function {
        WindowFunction::Builtin(function) => (functions::by_id(*function).map_or("", |entry| entry.name), false),
        WindowFunction::Aggregate(aggregate) => ("", !depends_on_order(aggregate)),
    };
    let WindowFrame { unit, start, end, exclude } = &call.frame;
    let (has_peers, excludes_peers) =
        (*unit != FrameUnit::Rows, matches!(exclude, FrameExclude::Group | FrameExclude::Ties));
    if matches!(name, "rank" | "dense_rank" | "percent_rank" | "cume_dist") || is_symmetric && has_peers {
        return Ok(false);
    }
    if call.partition_by.is_empty() && call.order_by.is_empty() && is_ordered(input) {
        return Ok(true);
    }
    let reaches_end = matches!(end, FrameBound::UnboundedFollowing)
        || matches!(end, FrameBound::CurrentRow) && (name == "first_value" || has_peers && call.order_by.is_empty());
    let is_whole = matches!(start, FrameBound::UnboundedPreceding) && reaches_end && *exclude == FrameExclude::NoOthers;
    if is_whole || matches!(name, "row_number" | "ntile" | "lag" | "lead") {
        call.frame = WHOLE_PARTITION;
    } else if has_peers || excludes_peers {
        // Further keys would change the peers of a row, and so its frame.
        let sorted = call.partition_by.iter().chain(call.order_by.iter().map(|key| &key.expr));
        if is_unique_on(input, &sorted.filter_map(plain_column).collect()) {
            return Ok(false);
        }
        return Err(refuse("a window function whose result depends on the order of peer rows")
            .with_hint("Order the window by a unique key, or give it a frame of ROWS."));
    }
    add_keys(&mut call.order_by, tie_breakers(input, |_| true));
    Ok(false)
}

/// Expressions in which only rows agree whose `wanted` columns are identical. The text of a value tells `1.0` from `1.00`, and
/// orders the types that have no order.
fn tie_breakers(input: &Plan, wanted: impl Fn(usize) -> bool) -> Vec<Expr> {
    let (mut values, mut texts) = (Vec::new(), Vec::new());
    for column in input.outputs().into_iter().filter(|column| wanted(column.id)) {
        let scalar = column.field.ty.element().unwrap_or(column.field.ty);
        if keys::is_sortable(scalar) && !scalar.is_row() {
            values.push(column.expr());
        }
        if !keys::restores(scalar) {
            texts.push(spelling_of(&column.expr()));
        }
    }
    values.extend(texts);
    values
}

fn add_keys(keys: &mut Vec<SortKey>, exprs: Vec<Expr>) {
    for expr in exprs {
        if !keys.iter().any(|key| key.expr.same_as(&expr)) {
            keys.push(ascending(expr));
        }
    }
}
