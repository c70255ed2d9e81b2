//! Moves a lateral item behind the joins, subqueries and conditions that do not read it.
//!
//! ```text
//! Filter i.payer NOT IN (…)                  Lateral cancel(i.id)
//!   Join ┬ Lateral cancel(i.id)        →       Filter i.payer NOT IN (…)
//!        │   Scan invoice i                      Join ┬ Scan invoice i
//!        └ Scan customer                              └ Scan customer
//! ```
//!
//! An item that can fail or is volatile then sees only the rows that the rest of the query keeps, whatever the estimates are. The
//! search never runs it sooner. It chooses the place of a harmless item itself, which therefore moves only if a subquery or a
//! volatile condition would confine the search.
//!
//! A join that can repeat a row would also repeat the item's run for it. Such a join stays behind the item, and a semi join
//! with a copy of its other side precedes the item. Only if no exact copy can be made does the join itself move.

mod steps;
mod volatile_calls;

use sqlstate::SqlResult;

use self::steps::{Action, Step, take_steps};
pub use self::volatile_calls::place_volatile_calls;
use super::pull_up::put_above;
use super::push_filters::push_filters;
use crate::optimise::analysis::lateral::{Risk, lateral_item, risk_of};
use crate::optimise::analysis::slots::{bound_by, fill_slots, refers_to_slots};
use crate::optimise::analysis::uniqueness::matches_at_most_one;
use crate::optimise::logical::{ColumnSet, PassContext, renew_ids};
use crate::plan::expression::{is_volatile, map_columns};
use crate::plan::{ApplyKind, JoinKind, Node, Plan, deeper};

/// The most nodes of a relation that is copied. Nested queries would otherwise double the plan at each level.
const COPIED_NODES_MAX: usize = 200;

pub fn postpone_lateral_items(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if !plan.nodes().any(|node| lateral_item(node).is_some()) {
        return Ok(());
    }
    if !cx.changes_settings {
        narrow_items(plan, cx)?;
    }
    reorder(plan, cx)?;
    push_filters(plan, cx)
}

fn narrow_items(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, narrow_items)?;
    take_out_independent_sides(plan);
    Ok(())
}

/// Takes the relations that do not read the outer row out of an item that is an inner join, as in `FROM a, f(a.x) CROSS JOIN b`.
fn take_out_independent_sides(plan: &mut Plan) {
    let Node::Apply(item) = &mut plan.node else { return };
    let slots = bound_by(item);
    let ApplyKind::Lateral { left_join: false, condition: of_item } = &mut item.kind else { return };
    let Node::Join(join) = &mut item.inner.node else { return };
    if join.kind != JoinKind::Inner || join.condition.as_ref().is_some_and(is_volatile) {
        return;
    }
    let is_independent = |side: &Plan| side.is_repeatable() && !refers_to_slots(side, &slots);
    let (dependent, independent) = match (is_independent(&join.left), is_independent(&join.right)) {
        (false, true) => (join.left.take(), join.right.take()),
        (true, false) => (join.right.take(), join.left.take()),
        _ => return,
    };
    let mut conditions: Vec<_> = join.condition.take().into_iter().chain(of_item.take()).collect();
    conditions.iter_mut().for_each(|condition| fill_slots(condition, &item.bindings));
    *item.inner = dependent;
    deeper(|| take_out_independent_sides(plan));
    *plan = plan.take().joined(JoinKind::Inner, independent, conditions);
}

fn reorder(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    let (mut steps, mut init_plans) = take_steps(plan);
    cx.each_input(plan, reorder)?;
    for input in steps.iter_mut().filter_map(Step::input_mut) {
        cx.step(|cx| reorder(input, cx))?;
    }
    for init_plan in &mut init_plans {
        cx.each_input(init_plan, reorder)?;
    }
    // The steps behind an item may read a setting that it changes.
    if !steps.iter().filter_map(Step::lateral_item).any(|item| item.inner.calls_set_config()) {
        for position in (0..steps.len()).rev() {
            let Some(risk) = steps[position].lateral_item().map(risk_of) else { continue };
            cx.check_cancelled()?;
            let (later, mut columns) = (steps.split_off(position + 1), plan.output_set());
            steps[..position].iter().for_each(|step| _ = columns.insert_all(&step.defines));
            let (early, late) = divide(later, columns, risk, Uncopyable::Precedes, cx);
            steps.splice(position..position, early);
            steps.extend(late);
        }
    }
    steps.into_iter().for_each(|step| step.apply_to(plan));
    init_plans.into_iter().rev().for_each(|init_plan| put_above(plan, init_plan));
    Ok(())
}

/// Where a join goes that can repeat the rows of a call, if no semi join can stand in for it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Uncopyable {
    /// The call runs for each match.
    Precedes,
    /// The call also runs for rows without a match.
    Follows,
}

/// Divides the steps behind an item, whose input has `columns`, into those that will precede it and those that will follow it.
fn divide(
    steps: Vec<Step>,
    columns: ColumnSet,
    risk: Risk,
    uncopyable: Uncopyable,
    cx: &mut PassContext<'_>,
) -> (Vec<Step>, Vec<Step>) {
    let mut selection = Selection { steps: &steps, is_chosen: vec![false; steps.len()], columns };
    selection.grow(steps.len(), |selection, step| selection.repeats_no_row(step, risk));
    let semi_joins = if risk == Risk::Harmless { Vec::new() } else { selection.add_repeating_joins(uncopyable, cx) };
    let mut moved = selection.essential(semi_joins.iter().flat_map(|step| &step.reads).copied().collect());
    if risk == Risk::Harmless && !moved.iter().any(|position| steps[*position].divides_join_graph()) {
        moved.clear();
    }
    let (mut early, mut late) = (Vec::new(), Vec::new());
    for (position, step) in steps.into_iter().enumerate() {
        if moved.binary_search(&position).is_ok() { early.push(step) } else { late.push(step) }
    }
    early.extend(semi_joins);
    (early, late)
}

/// Some of the steps behind an item, which can run without it.
#[derive(Clone)]
struct Selection<'s> {
    steps: &'s [Step],
    is_chosen: Vec<bool>,
    /// Those of the item's input and of the chosen steps.
    columns: ColumnSet,
}

impl Selection<'_> {
    fn may_add(&self, position: usize) -> bool {
        !self.is_chosen[position] && self.steps[position].reads.iter().all(|id| self.columns.contains(*id))
    }

    fn add(&mut self, position: usize) {
        self.is_chosen[position] = true;
        self.columns.insert_all(&self.steps[position].defines);
    }

    /// Adds steps before `end` for as long as one of them is `wanted`.
    fn grow(&mut self, end: usize, wanted: impl Fn(&Self, &Step) -> bool) {
        let mut has_grown = true;
        while std::mem::take(&mut has_grown) {
            for position in 0..end {
                if self.may_add(position) && wanted(self, &self.steps[position]) {
                    self.add(position);
                    has_grown = true;
                }
            }
            interrupt::checkpoint();
        }
    }

    /// The conditions that joining `relation` would make ready.
    fn conditions_on<'a>(&'a self, relation: &'a Step) -> impl Iterator<Item = &'a Step> {
        let is_known = move |id: &usize| self.columns.contains(*id) || relation.defines.contains(*id);
        self.steps.iter().filter(move |step| {
            step.condition().is_some()
                && step.reads_any(|id| relation.defines.contains(id))
                && step.reads.iter().all(is_known)
        })
    }

    /// Whether a step returns each row at most once, and may precede an item with this risk.
    fn repeats_no_row(&self, step: &Step, risk: Risk) -> bool {
        match &step.action {
            // PostgreSQL tests a volatile condition as soon as it has its columns, and one without columns last.
            Action::Test(condition) => !step.reads.is_empty() || !is_volatile(condition),
            Action::Compute(..) => true,
            Action::Join(relation) => {
                let conditions: Vec<_> = self.conditions_on(step).filter_map(Step::condition).cloned().collect();
                matches_at_most_one(relation, &self.columns, &conditions)
            }
            Action::Extend(Plan { node: Node::Join(join), .. }) => {
                join.kind != JoinKind::Left
                    || matches_at_most_one(&join.right, &self.columns, join.condition.as_slice())
            }
            Action::Extend(_) => step
                .lateral_item()
                .is_none_or(|item| risk_of(item) < risk && matches_at_most_one(&item.inner, &self.columns, &[])),
        }
    }

    /// Considers the joins that can repeat rows. Returns the semi joins that stand in for some of them, and adds the others.
    fn add_repeating_joins(&mut self, uncopyable: Uncopyable, cx: &mut PassContext<'_>) -> Vec<Step> {
        let steps = self.steps;
        // A later item has done the same with the joins behind it, and a volatile subquery must not see more rows.
        let is_end = |position: &usize| match &steps[*position].action {
            Action::Extend(Plan { node: Node::Apply(apply), .. }) => match apply.kind {
                ApplyKind::Lateral { .. } => risk_of(apply) != Risk::Harmless,
                _ => !apply.bindings.is_empty() && !apply.inner.is_repeatable(),
            },
            _ => false,
        };
        let end = (0..steps.len()).find(is_end).unwrap_or(steps.len());
        let (mut semi_joins, mut copied) = (Vec::new(), Vec::new());
        for position in 0..end {
            if copied.contains(&position) {
                continue;
            }
            let Some(joined) = self.with_join(position, end) else { continue };
            let mut added = joined.essential(ColumnSet::default());
            added.retain(|position| !self.is_chosen[*position]);
            match semi_join(added.iter().map(|position| &steps[*position]), &self.columns, cx) {
                Some(semi_join) => {
                    semi_joins.push(semi_join);
                    copied.extend(added);
                }
                None if uncopyable == Uncopyable::Precedes => *self = joined,
                None => {}
            }
        }
        semi_joins
    }

    /// The selection with a further join, and with the steps before `end` that build on it. `None` if the join is a cross
    /// product, or if a condition ties it to the item, whose result may be the only cheap way to find its rows.
    fn with_join(&self, position: usize, end: usize) -> Option<Self> {
        let step = &self.steps[position];
        let is_linked = match &step.action {
            Action::Join(_) => self.conditions_on(step).any(|it| it.reads_any(|id| self.columns.contains(id))),
            Action::Extend(plan) => matches!(plan.node, Node::Join(_)),
            Action::Test(_) | Action::Compute(..) => false,
        };
        if !is_linked || !self.may_add(position) {
            return None;
        }
        let reads_new =
            |joined: &Self, step: &Step| step.reads_any(|id| joined.columns.contains(id) && !self.columns.contains(id));
        let mut joined = self.clone();
        joined.add(position);
        joined.grow(end, |joined, step| match step.action {
            Action::Join(_) => joined.conditions_on(step).any(|condition| reads_new(joined, condition)),
            _ => step.lateral_item().is_none() && reads_new(joined, step),
        });
        let is_tie =
            |(step, is_chosen): (&Step, &bool)| !is_chosen && step.condition().is_some() && reads_new(&joined, step);
        let is_tied = self.steps[..end].iter().zip(&joined.is_chosen).any(is_tie);
        (!is_tied).then_some(joined)
    }

    /// The positions of the chosen steps that can remove rows, and of those that define what these read or what is in `read`.
    fn essential(&self, mut read: ColumnSet) -> Vec<usize> {
        let mut positions = Vec::new();
        for (position, step) in self.steps.iter().enumerate().rev() {
            if self.is_chosen[position] && (step.may_remove_rows() || read.overlaps(&step.defines)) {
                read.extend(step.reads.iter().copied());
                positions.push(position);
            }
        }
        positions.reverse();
        positions
    }
}

/// A semi join that keeps exactly the rows, with these `columns`, for which the steps return any.
fn semi_join<'s>(steps: impl Iterator<Item = &'s Step>, columns: &ColumnSet, cx: &mut PassContext<'_>) -> Option<Step> {
    let (mut rows, mut conditions) = (None, Vec::new());
    for step in steps {
        match &step.action {
            Action::Test(condition) if !is_volatile(condition) => conditions.push(condition.clone()),
            Action::Join(relation) if rows.is_none() && may_copy(relation) => rows = Some(relation.clone()),
            Action::Join(plan) | Action::Extend(plan)
                if may_copy(plan) && !step.reads_any(|id| columns.contains(id)) =>
            {
                step.clone().apply_to(rows.as_mut()?)
            }
            _ => return None,
        }
    }
    let ids_of = |plan: &Plan| plan.outputs().iter().map(|column| column.id).collect::<Vec<usize>>();
    let mut copy = rows?;
    let old = ids_of(&copy);
    renew_ids(&mut copy, &mut || cx.new_column());
    let new = ids_of(&copy);
    for condition in &mut conditions {
        map_columns(condition, &mut |id| old.iter().position(|it| *it == id).map_or(id, |position| new[position]));
    }
    Some(Step::extending(Plan::one_row().joined(JoinKind::Semi, copy, conditions)))
}

/// Whether a copy is sure to return the same rows. Those of a limit or a window, for example, can depend on the chosen plan.
fn may_copy(plan: &Plan) -> bool {
    let is_determined = |node: &Node| match node {
        Node::Apply(apply) => !matches!(apply.kind, ApplyKind::Array),
        _ => matches!(
            node,
            Node::Scan(_)
                | Node::Values { .. }
                | Node::FunctionScan { .. }
                | Node::CteScan { .. }
                | Node::Filter { .. }
                | Node::Barrier { .. }
                | Node::Project { .. }
                | Node::Join(_)
                | Node::Append(_)
        ),
    };
    plan.nodes().nth(COPIED_NODES_MAX).is_none() && plan.nodes().all(is_determined) && plan.is_repeatable()
}
