//! Paths of appends and set operations, which pass a goal on to each of their inputs.

use std::rc::Rc;

use functions::Expr;
use functions::distance::Distance;

use super::cost::{BUILD, COMPARE, Cost};
use super::dispatch::Search;
use super::goal::{Goal, translate_order};
use super::memo::GroupId;
use super::ordering::Sorting;
use super::parameters::may_see_more_rows;
use super::path::{Path, Paths, Step};
use crate::optimise::analysis::sargs::is_scan_constant;
use crate::optimise::analysis::uniqueness::may_tell_equals_apart;
use crate::optimise::logical::Definitions;
use crate::optimise::rewrites::restrict_partitions;
use crate::plan::failure::can_fail;
use crate::plan::{KeyRanges, Node, Plan, SetKind};

/// For a consumer that may stop, there is a path with each input's best for each of these fractions.
const FRACTIONS: [f64; 3] = [1.0, 0.01, 0.0];

impl<'m> Search<'m> {
    /// All rows of all inputs of an `Append` or a UNION.
    pub fn append_paths(&mut self, id: GroupId, goal: &Goal) -> Paths<'m> {
        let (Plan { node, ids, .. }, mut paths) = (&self.memo.nodes[id], self.no_paths(goal));
        // A merge evaluates its keys for rows that a node above may discard, so they must not be able to fail.
        let is_safe = |key: &Expr| !can_fail(key) || goal.may_stop && is_uniform_distance(key);
        let order = translate_order(&goal.order, |key| is_safe(key).then(|| key.clone()));
        // Leading keys that are all constant would make one run of all rows.
        if goal.is_ordered() && order.iter().all(|key| is_scan_constant(&key.expr)) {
            return paths;
        }
        let own = Goal { order, conditions: goal.conditions.clone(), ..*goal };
        let inputs = self.memo.groups[id].inputs.iter().zip(node.input_list());
        let choices: Vec<Paths<'m>> =
            inputs.map(|(group, input)| self.in_order(*group, &by_position(&own, ids, input), Sorting::Full)).collect();
        let share = share_read(node, ids, &goal.conditions);
        for fraction in if goal.may_stop { &FRACTIONS[..] } else { &FRACTIONS[..1] } {
            let inputs: Vec<Rc<Path>> = choices.iter().map(|paths| paths.cheapest_for(*fraction).clone()).collect();
            // One sort above does the same with less memory.
            if own.is_ordered() && !goal.may_stop && inputs.iter().all(|input| matches!(input.step, Step::Sort { .. }))
            {
                continue;
            }
            let rows: f64 = inputs.iter().map(|input| input.rows).sum();
            let cost = combined_cost(&inputs, rows, own.is_ordered()).scaled(share);
            let step = Step::Append { group: id, order: own.order.clone(), conditions: own.conditions.clone() };
            paths.offer(Path { sorted: own.order.len(), ..Path::new(step, inputs, (rows * share).max(1.0), cost) });
        }
        paths
    }

    pub fn set_operation_paths(&mut self, id: GroupId, goal: &Goal) -> Paths<'m> {
        let (group, plan, mut paths) = (&self.memo.groups[id], &self.memo.nodes[id], self.no_paths(goal));
        let (passed, kept) =
            goal.split_conditions(|it| (may_see_more_rows(it) && !may_tell_equals_apart(it)).then(|| it.clone()));
        if goal.is_ordered() {
            if goal.may_stop && matches!(plan.node, Node::SetOperation { kind: SetKind::Union, all: false, .. }) {
                paths = self.merged_union_paths(id, &Goal { order: goal.order.clone(), conditions: passed, ..*goal });
            }
            return self.filtered(paths, &kept, goal);
        }
        let (own, inputs) = (Goal::all_rows(passed), group.inputs.iter().zip(plan.node.input_list()));
        let inputs: Vec<Rc<Path>> = inputs
            .map(|(group, input)| self.cheapest(*group, &by_position(&own, &plan.ids, input).conditions))
            .collect();
        let cost =
            inputs.iter().fold(Cost::default(), |cost, input| cost.after(input.cost).upfront(input.rows * BUILD));
        let rows = self.rows_above(id, group.inputs[0], &inputs[0]);
        paths.offer(Path::new(Step::Node { group: id, ordered: false }, inputs, rows, cost));
        self.filtered(paths, &kept, goal)
    }

    /// A UNION as a merge of its inputs, from which duplicates are dropped as they come.
    fn merged_union_paths(&mut self, id: GroupId, goal: &Goal) -> Paths<'m> {
        let keys: Vec<Expr> = self.memo.nodes[id].own_columns().map(|column| column.expr()).collect();
        let (merges, mut paths) = (self.append_paths(id, goal), self.no_paths(goal));
        // No limit reaches the sorts of the inputs, so one top-n above is better than sorting them all.
        let is_sorted_whole = |input: &Rc<Path>| matches!(input.step, Step::Sort { presorted: 0, .. });
        for merge in merges.iter().filter(|merge| !merge.inputs.iter().all(is_sorted_whole)) {
            let (rows, cost) = (merge.rows.min(self.memo.groups[id].rows), merge.cost.streaming(merge.rows * BUILD));
            paths.offer(Path { rows, ..Path::above(merge, Step::Unique(keys.clone()), cost) });
        }
        paths
    }
}

/// Whether the key is the distance of a column of vectors that all have the same dimensions. It fails for all of them or for none.
fn is_uniform_distance(key: &Expr) -> bool {
    let is_uniform = |arg: &Expr| is_scan_constant(arg) || matches!(arg, Expr::Column { ty, .. } if ty.typmod > 0);
    matches!(key, Expr::Call { function, args, .. } if Distance::of_function(*function).is_some() && args.iter().all(is_uniform))
}

/// A goal over the columns `ids` as one over the corresponding columns of an input.
fn by_position(goal: &Goal, ids: &[usize], input: &Plan) -> Goal {
    let columns: Vec<Expr> = input.own_columns().map(|column| column.expr()).collect();
    let (mut goal, definitions) = (goal.clone(), Definitions::new(ids, &columns));
    for expr in goal.order.iter_mut().map(|key| &mut key.expr).chain(&mut goal.conditions) {
        // The result may have another collation than an input, and decides how values compare.
        expr.walk_mut(&mut |node| {
            if let Expr::Column { index, ty } = *node
                && let Some(column) = definitions.get(index)
            {
                let is_alike = column.ty().collation == ty.collation;
                *node = if is_alike { column.clone() } else { Expr::Collate { arg: Box::new(column.clone()), ty } };
            }
        });
    }
    goal
}

/// A merge starts all inputs before its first row, and a concatenation only the first.
fn combined_cost(inputs: &[Rc<Path>], rows: f64, is_merge: bool) -> Cost {
    let mut all = Cost::default();
    for (position, Path { cost, .. }) in inputs.iter().map(Rc::as_ref).enumerate() {
        let started = if is_merge || position == 0 { cost.startup } else { 0.0 };
        all = Cost { startup: all.startup + started, total: all.total + cost.total, trips: all.trips + cost.trips };
    }
    if is_merge { all.streaming(rows * (inputs.len().max(1) as f64).log2() * COMPARE) } else { all }
}

/// The share of the inputs that run. Conditions that give the partition key leave one.
pub fn share_read(node: &Node, ids: &[usize], conditions: &[Expr]) -> f64 {
    let Node::Append(append) = node else { return 1.0 };
    let Some(partitioning) =
        append.partitioning.as_ref().filter(|it| !conditions.is_empty() && matches!(it.ranges, KeyRanges::All))
    else {
        return 1.0;
    };
    let mut partitioning = (**partitioning).clone();
    restrict_partitions(&mut partitioning, ids, conditions);
    match &partitioning.ranges {
        KeyRanges::Some(ranges) if ranges.iter().all(|range| !range.equal.is_empty()) => {
            1.0 / append.inputs.len().max(1) as f64
        }
        _ => 1.0,
    }
}
