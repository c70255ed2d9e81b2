//! The state of one search, and the step from a group and a goal to their paths.

use std::rc::Rc;

use functions::Expr;

use super::cost::EVALUATE;
use super::goal::Goal;
use super::memo::{GroupId, GroupKind, Memo};
use super::path::{Path, Paths, Step};
use crate::optimise::logical::PassContext;
use crate::plan::deeper;

/// Each level of a query can multiply the goals of the level below. A group that has had this many goals passes no
/// further orders or conditions to its inputs, which keeps the search linear in the number of groups.
const GOALS_MAX: usize = 32;

/// The pairs of relation sets that one statement may try beyond greedy searches.
const PAIRS_PER_STATEMENT: usize = 200_000;

/// Reading one row for each `min` and `max` may cost this much more than the aggregate, whose rows are only an estimate.
const EXTREMES_MARGIN: f64 = 200.0;

pub struct Search<'m> {
    pub memo: &'m Memo,
    pub cx: &'m PassContext<'m>,
    pub pairs_left: usize,
    /// By group.
    known: Vec<Vec<(Goal, Paths<'m>)>>,
}

impl<'m> Search<'m> {
    pub fn new(memo: &'m Memo, cx: &'m PassContext<'m>) -> Search<'m> {
        Search { memo, cx, pairs_left: PAIRS_PER_STATEMENT, known: vec![Vec::new(); memo.groups.len()] }
    }

    /// The paths of a group that meet a goal. There is at least one unless the goal has an order.
    pub fn paths(&mut self, group: GroupId, goal: &Goal) -> Paths<'m> {
        if let Some((_, paths)) = self.known[group].iter().find(|(known, _)| known.same_as(goal)) {
            return paths.clone();
        }
        let is_exhausted = self.known[group].len() >= GOALS_MAX;
        let is_table = matches!(self.memo.groups[group].kind, GroupKind::Table(_));
        match (is_exhausted, goal.is_ordered(), &goal.conditions[..]) {
            (false, ..) | (true, false, []) => {}
            _ if is_table => return self.explore(group, goal),
            (true, true, _) => return self.no_paths(goal),
            (true, false, conditions) => {
                let paths = self.paths(group, &Goal { may_stop: goal.may_stop, ..Goal::default() });
                return self.filtered(paths, conditions, goal);
            }
        }
        let paths = deeper(|| self.explore(group, goal));
        assert!(goal.is_ordered() || !paths.is_empty(), "a goal without an order has a path");
        self.known[group].push((goal.clone(), paths.clone()));
        paths
    }

    /// The cheapest path for all rows that meet the conditions, in any order.
    pub fn cheapest(&mut self, group: GroupId, conditions: &[Expr]) -> Rc<Path> {
        self.paths(group, &Goal::all_rows(conditions.to_vec())).cheapest().clone()
    }

    pub fn no_paths(&self, goal: &Goal) -> Paths<'m> {
        Paths::new(goal, &self.memo.noise)
    }

    /// Tests the conditions of a goal that could not be passed further down.
    pub fn filtered(&self, paths: Paths<'m>, conditions: &[Expr], goal: &Goal) -> Paths<'m> {
        if conditions.is_empty() {
            return paths;
        }
        let (mut filtered, selectivity) = (self.no_paths(goal), self.cx.estimator().of_all(conditions));
        for input in paths.iter() {
            let (step, cost) = (Step::Filter(conditions.to_vec()), input.cost.streaming(input.rows * EVALUATE));
            filtered.offer(Path { rows: (input.rows * selectivity).max(1.0), ..Path::above(input, step, cost) });
        }
        filtered
    }

    /// The rows of a group, of whose input a goal's conditions have left only those of `path`.
    pub fn rows_above(&self, group: GroupId, input: GroupId, path: &Path) -> f64 {
        (self.memo.groups[group].rows * path.rows / self.memo.groups[input].rows).max(1.0)
    }

    fn explore(&mut self, id: GroupId, goal: &Goal) -> Paths<'m> {
        let group = &self.memo.groups[id];
        match &group.kind {
            GroupKind::Table(accesses) => self.scan_paths(id, accesses, goal),
            GroupKind::Joins(graph) => self.join_paths(id, graph, goal),
            GroupKind::Operator { .. } => self.operator_paths(id, goal),
            GroupKind::Alternatives => {
                let mut paths = self.paths(group.inputs[0], goal);
                let rows = paths.iter().next().map(|written| written.rows);
                for path in self.paths(group.inputs[1], goal).iter() {
                    paths.offer(Path { rows: rows.unwrap_or(path.rows), ..Path::clone(path) });
                }
                paths
            }
            GroupKind::Extremes => {
                let (aggregate, ends) = (self.cheapest(group.inputs[0], &[]), self.cheapest(group.inputs[1], &[]));
                let reads_ends = !ends.sorts() && ends.cost.at(1.0) <= aggregate.cost.at(1.0) + EXTREMES_MARGIN;
                self.paths(group.inputs[usize::from(reads_ends)], goal)
            }
        }
    }
}
