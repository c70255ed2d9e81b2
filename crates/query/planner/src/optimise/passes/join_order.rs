//! Chooses the order of inner joins.
//!
//! A tree of inner joins is split into relations and conditions. With statistics, and up to a limit of relations, the
//! cheapest tree is found by dynamic programming. Otherwise the joins are ordered greedily.
//!
//! Below `ORDER BY … LIMIT`, a plan that starts from an index in that order stops after a few rows. The scan of such a
//! plan records how many rows it is expected to return, and the later passes choose join methods for that many.

mod exhaustive;
mod graph;
mod greedy;

use functions::SortKey;
use sqlstate::SqlResult;

use self::graph::JoinGraph;
use super::access::{cost_in_order, expected_limit, is_indexable};
use crate::optimise::logical::{Definitions, PassContext};
use crate::plan::expression::is_volatile;
use crate::plan::{JoinKind, Node, Plan};

/// The consumer reads only so many rows, in this order.
#[derive(Clone)]
struct Goal {
    rows: u64,
    /// Empty if no sort has been passed yet.
    order: Vec<SortKey>,
}

pub fn order_joins(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    visit(plan, None, cx)
}

fn visit(plan: &mut Plan, goal: Option<Goal>, cx: &mut PassContext<'_>) -> SqlResult<()> {
    match (&mut plan.node, goal) {
        (Node::Join(join), goal) if join.kind == JoinKind::Inner => reorder(plan, goal, cx),
        (Node::Join(join), Some(goal)) if join.kind == JoinKind::Left => {
            if cost_in_order(&join.left, &goal.order, goal.rows, cx).is_some() {
                expect_rows(&mut join.left, goal.rows);
            }
            cx.step(|cx| visit(&mut join.left, Some(goal), cx))?;
            cx.step(|cx| order_joins(&mut join.right, cx))
        }
        (Node::Limit { input, limit, offset, with_ties: None }, _) if cx.estimator().has_statistics() => {
            let goal = expected_limit(limit.as_ref(), offset.as_ref()).map(|rows| Goal { rows, order: Vec::new() });
            cx.step(|cx| visit(input, goal, cx))
        }
        (Node::Sort { input, keys, .. }, Some(goal)) if goal.order.is_empty() => {
            cx.step(|cx| visit(input, Some(Goal { order: keys.clone(), ..goal }), cx))
        }
        (Node::Project { input, exprs }, Some(mut goal)) if !exprs.iter().any(is_volatile) => {
            let definitions = Definitions::new(&plan.ids, exprs.iter());
            goal.order.iter_mut().for_each(|key| definitions.substitute(&mut key.expr));
            let goal = Some(goal).filter(|goal| is_indexable(&goal.order));
            cx.step(|cx| visit(input, goal, cx))
        }
        (Node::LockRows { input, .. }, goal) => cx.step(|cx| visit(input, goal, cx)),
        _ => cx.each_input(plan, order_joins),
    }
}

fn reorder(plan: &mut Plan, goal: Option<Goal>, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let mut graph = JoinGraph::of(plan.take(), cx)?;
    let tree = match cx.estimator().has_statistics() && graph.relations.len() <= exhaustive::RELATIONS_MAX {
        true => exhaustive::cheapest(&mut graph, goal.as_ref(), cx)?,
        false => greedy::smallest_first(&graph, cx)?,
    };
    *plan = graph.build(&tree);
    Ok(())
}

fn expect_rows(plan: &mut Plan, rows: u64) {
    if let Node::Scan(scan) = &mut plan.node {
        scan.rows_expected = Some(rows);
    }
}
