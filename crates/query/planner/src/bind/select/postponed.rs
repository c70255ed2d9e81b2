//! The volatile entries of a select list are computed above the sort, with their subqueries. They then run in the order of the
//! result, and only for the rows that are fetched.

use functions::Expr;
use types::Datum;

use super::Upper;
use crate::bind::phase::{Applied, any_column, apply_subqueries};
use crate::bind::placeholder::Placeholder;
use crate::bind::subquery::PendingSubquery;
use crate::optimise::logical::ColumnSet;
use crate::plan::expression::{constant, is_volatile};
use crate::plan::{Field, Plan};

pub(super) struct Postponed<'s> {
    /// In the select list.
    positions: Vec<usize>,
    /// The entries, once they have been taken out of the projection below the sort.
    entries: Vec<Expr>,
    subqueries: &'s [PendingSubquery],
    applied: Applied,
}

impl<'s> Postponed<'s> {
    /// Chooses the entries to postpone, and adds the subqueries of all other expressions to the plan.
    pub fn choose(
        plan: Plan,
        upper: &mut Upper,
        is_distinct: bool,
        subqueries: &'s [PendingSubquery],
        mut applied: Applied,
    ) -> (Plan, Postponed<'s>) {
        let sorted = upper.order_by.iter().map(|(key, position)| (&key.expr, *position));
        let keys: Vec<_> = sorted.chain(upper.distinct_on.iter().map(|(expr, position)| (expr, *position))).collect();
        let is_late = |at: &usize| {
            let entry = &upper.targets[*at].expr;
            is_volatile_entry(entry, subqueries)
                && !keys.iter().any(|(key, position)| position.map_or_else(|| key.same_as(entry), |it| it == *at))
        };
        let candidates = if is_distinct || keys.is_empty() { 0 } else { upper.targets.len() };
        let positions: Vec<usize> = (0..candidates).filter(is_late).collect();
        let others = upper.exprs().enumerate().filter(|(at, _)| !positions.contains(at)).map(|(_, expr)| expr);
        let plan = apply_subqueries(plan, others, subqueries, &mut applied);
        (plan, Postponed { positions, entries: Vec::new(), subqueries, applied })
    }

    /// Replaces the entries by NULL in the projection below the sort, and makes it forward the columns of `input` for them.
    pub fn take_entries(&mut self, input: &Plan, exprs: &mut Vec<Expr>, fields: &mut Vec<Field>) {
        if self.positions.is_empty() {
            return;
        }
        for at in &self.positions {
            let nothing = constant(Datum::Null, exprs[*at].ty());
            self.entries.push(std::mem::replace(&mut exprs[*at], nothing));
        }
        let id_of = |expr: &Expr| if let Expr::Column { index, .. } = expr { Some(*index) } else { None };
        let forwarded: ColumnSet = exprs.iter().filter_map(id_of).collect();
        for column in input.outputs().into_iter().filter(|column| !forwarded.contains(column.id)) {
            exprs.push(column.expr());
            fields.push(column.field.clone());
        }
    }

    /// Computes the entries for the sorted rows.
    pub fn compute(mut self, sorted: Plan) -> Plan {
        if self.positions.is_empty() {
            return sorted;
        }
        let (mut exprs, fields) = (sorted.row_exprs(), sorted.result_fields().to_vec());
        let plan = apply_subqueries(sorted, &mut self.entries, self.subqueries, &mut self.applied);
        self.positions.into_iter().zip(self.entries).for_each(|(at, entry)| exprs[at] = entry);
        self.applied.ids.project_as(plan, exprs, fields)
    }
}

fn is_volatile_entry(entry: &Expr, subqueries: &[PendingSubquery]) -> bool {
    let is_volatile_subquery = |subquery: &PendingSubquery| {
        !subquery.inner.is_repeatable() || subquery.operands().iter().any(|it| is_volatile_entry(it, subqueries))
    };
    is_volatile(entry)
        || any_column(
            entry,
            &mut |id| matches!(Placeholder::of(id), Some(Placeholder::Subquery(number)) if is_volatile_subquery(&subqueries[number])),
        )
}
