//! Paths of the operators that have no use for an order themselves: what each passes on of a goal, and what it costs.

use std::rc::Rc;

use functions::Expr;
use smallvec::SmallVec;

use super::cost::{BUILD, COMPARE, Cost, EVALUATE, PROBE, SEEK, SUBPLAN};
use super::dispatch::Search;
use super::goal::{Goal, substituted, translate_order, within};
use super::memo::GroupId;
use super::parameters::may_see_more_rows;
use super::path::{Path, Paths, Step};
use crate::optimise::logical::Definitions;
use crate::plan::failure::is_leakproof;
use crate::plan::{Apply, ApplyKind, Node};

/// The assumed number of iterations of a recursive query.
const ITERATIONS: f64 = 10.0;

impl<'m> Search<'m> {
    pub fn operator_paths(&mut self, id: GroupId, goal: &Goal) -> Paths<'m> {
        match &self.memo.nodes[id].node {
            Node::Project { .. }
            | Node::ProjectSet { .. }
            | Node::Filter { .. }
            | Node::Barrier { .. }
            | Node::LockRows { .. }
            | Node::Apply(_) => self.streaming_paths(id, 0, goal),
            Node::With { ctes, .. } => self.streaming_paths(id, ctes.len(), goal),
            Node::InitPlan { .. } => self.streaming_paths(id, 1, goal),
            Node::Limit { limit, offset, .. } => self.limit_paths(id, limit.as_ref(), offset.as_ref(), goal),
            Node::Sort { keys, limit: None, .. } => self.sort_paths(id, keys, goal),
            Node::Aggregate { keys, grouping_sets: None, .. } if !keys.is_empty() => self.group_paths(id, keys, goal),
            Node::Distinct { input, on, .. } => {
                let all_columns = || input.own_columns().map(|column| column.expr()).collect();
                self.distinct_paths(id, &on.clone().unwrap_or_else(all_columns), goal)
            }
            Node::Window { calls, .. } => self.window_paths(id, calls, goal),
            Node::Append(_) => self.append_paths(id, goal),
            Node::SetOperation { .. } => self.set_operation_paths(id, goal),
            Node::VirtualScan { .. } => self.view_paths(id, goal),
            Node::Values { .. }
            | Node::FunctionScan { .. }
            | Node::CteScan { .. }
            | Node::WorkingTable { .. }
            | Node::Sample { .. }
            | Node::Sort { .. }
            | Node::Aggregate { .. }
            | Node::Recursive { .. }
            | Node::Modify(_) => self.opaque_paths(id, goal),
            Node::Scan(_) | Node::Join(_) | Node::LookupJoin { .. } => {
                unreachable!("tables and joins are no operators")
            }
        }
    }

    /// For a node that returns the rows of input number `streamed` as they come, and in their order.
    fn streaming_paths(&mut self, id: GroupId, streamed: usize, goal: &Goal) -> Paths<'m> {
        let (group, plan) = (&self.memo.groups[id], &self.memo.nodes[id]);
        let (input, node) = (group.inputs[streamed], &plan.node);
        let columns = &self.memo.groups[input].columns;
        let translate = |expr: &Expr| match node {
            Node::Project { exprs, .. } => substituted(expr, &Definitions::new(&plan.ids, exprs)),
            Node::ProjectSet { exprs, .. } => {
                within(&substituted(expr, &Definitions::of_scalars(&plan.ids, exprs))?, columns)
            }
            _ => within(expr, columns),
        };
        let may_pass = |condition: &Expr| match node {
            Node::Project { .. } | Node::With { .. } | Node::InitPlan { .. } => true,
            Node::Barrier { .. } => is_leakproof(condition),
            _ => may_see_more_rows(condition),
        };
        let (mut paths, order) = (self.no_paths(goal), translate_order(&goal.order, translate));
        // A sort above row locks has all rows locked, also if a limit then takes only the first.
        if goal.is_ordered() && (order.is_empty() || matches!(node, Node::LockRows { .. })) {
            return paths;
        }
        let (conditions, kept) = goal.split_conditions(|condition| translate(condition).filter(may_pass));
        for path in self.paths(input, &Goal { order, conditions, may_stop: goal.may_stop }).iter() {
            let mut result = Path::above(path, Step::Node { group: id, ordered: false }, path.cost);
            result.rows = self.rows_above(id, input, path);
            match node {
                Node::Apply(apply) => {
                    let (inner, cost) = self.subquery(apply, group.inputs[1], path);
                    result.inputs.push(inner);
                    result.cost = cost;
                }
                Node::With { .. } | Node::InitPlan { .. } => {
                    for (index, first) in group.inputs[..streamed].iter().enumerate() {
                        result.inputs.insert(index, self.cheapest(*first, &[]));
                        result.cost = result.cost.after(result.inputs[index].cost);
                    }
                }
                Node::LockRows { .. } => result.cost = path.cost.streaming(path.rows * SEEK),
                Node::ProjectSet { .. } => result.cost = path.cost.streaming(result.rows * EVALUATE),
                _ => {
                    (result.cost, result.filtered_cost) =
                        (path.cost.streaming(path.rows * EVALUATE), path.filtered_cost)
                }
            }
            paths.offer(result);
        }
        self.filtered(paths, &kept, goal)
    }

    /// The path of a subquery, and its cost together with that of the outer rows.
    fn subquery(&mut self, apply: &Apply, inner: GroupId, outer: &Path) -> (Rc<Path>, Cost) {
        // A scalar subquery is read to its end too, unless it fails.
        let may_stop = matches!(apply.kind, ApplyKind::Exists);
        let paths = self.paths(inner, &Goal { may_stop, ..Goal::default() });
        let (path, each) = paths.first_rows(if may_stop { 1.0 } else { f64::MAX });
        let cost = match apply.kind {
            _ if !apply.bindings.is_empty() => {
                let runs = (outer.rows * self.cx.estimator().optional(apply.guard.as_ref())).max(1.0);
                outer.cost.repeating(each.upfront(SUBPLAN), runs)
            }
            ApplyKind::Compare { .. } => {
                outer.cost.after(each).upfront(path.rows * BUILD).streaming(outer.rows * PROBE)
            }
            _ => outer.cost.after(each),
        };
        (path, cost)
    }

    fn limit_paths(&mut self, id: GroupId, limit: Option<&Expr>, offset: Option<&Expr>, goal: &Goal) -> Paths<'m> {
        let (group, estimator, mut paths) = (&self.memo.groups[id], self.cx.estimator(), self.no_paths(goal));
        // Below a limit, an order decides which rows are returned. A sort only reports how much of it the rows have.
        if goal.is_ordered() && !self.is_sort(group.inputs[0]) {
            return paths;
        }
        let skipped = offset.and_then(|offset| estimator.count(offset)).unwrap_or(0.0);
        let wanted = limit.and_then(|limit| estimator.count(limit));
        let below =
            Goal { order: goal.order.clone(), conditions: Vec::new(), may_stop: goal.may_stop || wanted.is_some() };
        for input in self.paths(group.inputs[0], &below).iter() {
            let read = wanted.map_or(input.rows, |wanted| (skipped + wanted).max(1.0));
            let limited = |below: &Rc<Path>| {
                let cost = below.cost.truncated(read / below.rows).delayed(skipped / read);
                let path = Path::above(below, Step::Node { group: id, ordered: false }, cost);
                Path { rows: group.rows, sorted: input.sorted, ..path }
            };
            let mut path = limited(input);
            if limit.is_some() && self.searched_rows(input) > 0.0 {
                // No vector index is used for a consumer that reads all rows.
                let exact = limited(&self.cheapest(group.inputs[0], &[]));
                match self.keeps_few_searched_rows(input) {
                    true => path = exact,
                    false => path.inputs.push(Rc::new(exact)),
                }
            }
            paths.offer(path);
        }
        self.filtered(paths, &goal.conditions, goal)
    }

    fn is_sort(&self, mut id: GroupId) -> bool {
        while matches!(self.memo.nodes[id].node, Node::Project { .. }) {
            id = self.memo.groups[id].inputs[0];
        }
        matches!(self.memo.nodes[id].node, Node::Sort { .. })
    }

    /// For a node that passes nothing of a goal on, and has no order.
    fn opaque_paths(&mut self, id: GroupId, goal: &Goal) -> Paths<'m> {
        let (group, plan, mut paths) = (&self.memo.groups[id], &self.memo.nodes[id], self.no_paths(goal));
        if goal.is_ordered() {
            return paths;
        }
        let inputs: SmallVec<[Rc<Path>; 2]> = group.inputs.iter().map(|input| self.cheapest(*input, &[])).collect();
        let below = inputs.iter().fold(Cost::default(), |cost, input| cost.after(input.cost));
        let cost = match &plan.node {
            Node::Aggregate { .. } => below.upfront(inputs[0].rows * (COMPARE + self.distinct_arguments(id))),
            Node::Recursive { .. } => inputs[0].cost.streaming(inputs[1].cost.at(1.0) * ITERATIONS),
            Node::Modify(_) => below.upfront(group.rows * SEEK),
            _ => below.streaming(group.rows),
        };
        paths.offer(Path::new(Step::Node { group: id, ordered: false }, inputs, group.rows, cost));
        self.filtered(paths, &goal.conditions, goal)
    }
}
