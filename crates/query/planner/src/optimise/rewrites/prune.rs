//! Drops the columns that nothing reads, and the subqueries, left joins and group keys that only provide such columns.
//!
//! Only the ancestors of a node can read its columns. So one walk from the root, which collects the columns that it has
//! seen read, knows at each node which ones are needed.

use functions::{Aggregate, Expr};
use sqlstate::SqlResult;

use crate::optimise::analysis::sargs::plain_column;
use crate::optimise::analysis::uniqueness::{determined_by, matches_at_most_one};
use crate::optimise::logical::{ColumnSet, InputUse, PassContext, forwards, retain_marked};
use crate::plan::expression::{columns, is_volatile};
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan, SetExpr};

pub fn prune(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.needed = plan.output_set();
    prune_node(plan, Consumer::Positional, cx)
}

/// How the consumer of a plan refers to its output columns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Consumer {
    /// The order of the columns matters.
    Positional,
    Join,
    Other,
}

fn prune_node(plan: &mut Plan, consumer: Consumer, cx: &mut PassContext<'_>) -> SqlResult<()> {
    while only_adds_unread_columns(plan, &cx.needed) {
        cx.check_cancelled()?;
        let rows = plan.node.inputs_mut().swap_remove(0).take();
        *plan = rows;
    }
    drop_own_columns(plan, &cx.needed);
    if let Node::Window { input, calls, .. } = &mut plan.node
        && calls.is_empty()
    {
        *plan = input.take();
        return cx.step(|cx| prune_node(plan, consumer, cx));
    }
    if let Node::Apply(apply) = &mut plan.node
        && matches!(apply.kind, ApplyKind::Exists)
    {
        drop_order(&mut apply.inner);
    }
    if !matches!(plan.node, Node::Scan(_) | Node::VirtualScan { .. }) {
        plan.node.column_refs(&mut |id| _ = cx.needed.insert(id));
    }
    let consumers: Vec<Consumer> =
        (0..plan.node.input_list().len()).map(|index| consumer_of(plan, index, consumer)).collect();
    let whole: Vec<bool> = (0..consumers.len()).map(|index| plan.node.reads_whole_input(index)).collect();
    // Last input first, so that the columns of a CTE do not count as needed by its first reader, which shares their ids.
    for ((input, consumer), is_read_whole) in plan.node.inputs_mut().into_iter().zip(consumers).zip(whole).rev() {
        if is_read_whole {
            cx.needed.insert_all(&input.output_set());
        }
        cx.step(|cx| prune_node(input, consumer, cx))?;
    }
    plan.merge_projections();
    if consumer != Consumer::Positional {
        remove_forwarding_projection(plan, consumer);
    }
    Ok(())
}

/// Whether a node returns each row of its first input once, and nothing else that is needed.
fn only_adds_unread_columns(plan: &Plan, needed: &ColumnSet) -> bool {
    match &plan.node {
        Node::Join(Join { kind: JoinKind::Left, left, right, condition, .. })
        | Node::Apply(Apply {
            outer: left,
            inner: right,
            kind: ApplyKind::Lateral { left_join: true, condition },
            ..
        }) => {
            !right.outputs().iter().any(|column| needed.contains(column.id))
                && !plan.node.is_volatile()
                && right.is_repeatable()
                && matches_at_most_one(right, &left.output_set(), condition.as_slice())
        }
        Node::Apply(apply) => {
            !matches!(apply.kind, ApplyKind::Lateral { .. })
                && !needed.contains(plan.ids[0])
                && apply.inner.is_repeatable()
        }
        _ => false,
    }
}

/// Removes the final sort of a plan of which only the number of rows matters.
fn drop_order(plan: &mut Plan) {
    if plan.node.is_volatile() {
        return;
    }
    match &mut plan.node {
        Node::Sort { input, limit: None, .. } => *plan = input.take(),
        Node::Project { input, .. } | Node::Limit { input, with_ties: None, .. } => drop_order(input),
        _ => {}
    }
}

fn consumer_of(plan: &Plan, input: usize, of_plan: Consumer) -> Consumer {
    match &plan.node {
        node if node.reads_whole_input(input) => Consumer::Positional,
        Node::Join(_) => Consumer::Join,
        node if node.input_use(input) == InputUse::PassedThrough && of_plan == Consumer::Positional => {
            Consumer::Positional
        }
        _ => Consumer::Other,
    }
}

fn drop_own_columns(plan: &mut Plan, needed: &ColumnSet) {
    let mut keep: Vec<bool> = plan.ids.iter().map(|id| needed.contains(*id)).collect();
    if !keep.contains(&false) {
        return;
    }
    match &mut plan.node {
        Node::Scan(_) | Node::VirtualScan { .. } => return drop_scan_columns(plan, needed),
        Node::Project { exprs, .. } => {
            // A volatile expression may be there for its side effect.
            keep.iter_mut().zip(&*exprs).for_each(|(keep, expr)| *keep = *keep || is_volatile(expr));
            retain_marked(exprs, &keep);
        }
        Node::ProjectSet { exprs, .. } => keep_set_calls(exprs, &mut keep),
        Node::Aggregate { input, keys, grouping_sets, aggregates, .. } => {
            match grouping_sets {
                Some(_) => keep[..keys.len()].fill(true),
                None => keep_determining_keys(input, keys, &mut keep[..keys.len()]),
            }
            for (keep, call) in keep[keys.len()..].iter_mut().zip(&*aggregates) {
                *keep = *keep || has_volatile_input(call);
            }
            retain_marked(aggregates, &keep[keys.len()..]);
            retain_marked(keys, &keep);
        }
        Node::Window { calls, .. } => {
            for (keep, call) in keep.iter_mut().zip(&*calls) {
                call.exprs(&mut |expr| *keep = *keep || is_volatile(expr));
            }
            retain_marked(calls, &keep);
        }
        Node::Append(append) => {
            for input in &mut append.inputs {
                let mut keep = keep.iter();
                *input = input.take().forwarding(|_| keep.next() == Some(&true));
            }
            append.partitioning.iter_mut().for_each(|partitioning| retain_marked(&mut partitioning.columns, &keep));
        }
        _ => return,
    }
    plan.retain_own(&keep);
}

/// Drops the scalar expressions that are not kept. All calls stay, because they decide the number of rows.
fn keep_set_calls(exprs: &mut Vec<SetExpr>, keep: &mut [bool]) {
    let mut position = 0;
    exprs.retain(|expr| {
        let is_kept = match expr {
            SetExpr::Scalar(scalar) => keep[position] || is_volatile(scalar),
            SetExpr::Set(_) => true,
        };
        keep[position..position + expr.width()].fill(is_kept);
        position += expr.width();
        is_kept
    });
}

/// Adds to the group keys that are kept those that they do not determine. One stays in any case, since an aggregation
/// without keys has a row even for an empty input.
fn keep_determining_keys(input: &Plan, keys: &[Expr], keep: &mut [bool]) {
    for (position, key) in keys.iter().enumerate() {
        if !keep[position] {
            let kept = keys.iter().zip(&*keep).filter(|(_, keep)| **keep).filter_map(|(key, _)| plain_column(key));
            let is_determined = keep.contains(&true)
                && plain_column(key).is_some_and(|id| determined_by(input, &kept.collect()).contains(id));
            keep[position] = !is_determined;
        }
    }
}

fn has_volatile_input(call: &Aggregate) -> bool {
    call.args.iter().chain(&call.filter).chain(call.order_by.iter().map(|key| &key.expr)).any(is_volatile)
}

/// Drops the columns of a table scan that are neither `needed` nor read by its filter.
pub fn drop_scan_columns(plan: &mut Plan, needed: &ColumnSet) {
    let (table_columns, filter): (_, &Option<Expr>) = match &mut plan.node {
        Node::Scan(scan) => (&mut scan.columns, &scan.filter),
        Node::VirtualScan { columns, filter, .. } => (columns, filter),
        _ => return,
    };
    let mut filtered = ColumnSet::default();
    filter.iter().for_each(|filter| columns(filter, &mut |id| _ = filtered.insert(id)));
    let keep: Vec<bool> = plan.ids.iter().map(|id| needed.contains(*id) || filtered.contains(*id)).collect();
    retain_marked(table_columns, &keep);
    plan.retain_own(&keep);
}

/// A projection that computes nothing stays only to make the rows narrower. Between a join and a scan it goes anyway,
/// because it would prevent a lookup join.
fn remove_forwarding_projection(plan: &mut Plan, consumer: Consumer) {
    if let Node::Project { input, exprs } = &mut plan.node
        && exprs.iter().zip(&plan.ids).all(|(expr, id)| forwards(expr, *id))
        && (consumer == Consumer::Join && matches!(input.node, Node::Scan(_) | Node::VirtualScan { .. })
            || input.outputs().len() == exprs.len())
    {
        *plan = input.take();
    }
}
