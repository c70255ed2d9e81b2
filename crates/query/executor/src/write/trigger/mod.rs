//! Selecting and calling the triggers of a table.

mod builtin;
mod call;

pub use call::{TransitionTable, TriggerCall};
use catalog::{ColumnId, Table, TriggerDescriptor, TriggerEvent, TriggerTiming};
use smallvec::SmallVec;
use sqlstate::SqlResult;
use types::{Datum, Row};

use super::plan::{Triggers, WritePlan};
use super::planning::evaluable;
use crate::Context;

impl Triggers {
    pub fn of(ctx: &Context, table: &Table) -> SqlResult<Triggers> {
        let condition = |it: &TriggerDescriptor| it.condition.as_ref().map(|it| evaluable(ctx, table, it)).transpose();
        Ok(Triggers(table.triggers.iter().map(condition).collect::<SqlResult<_>>()?))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The names of the columns that a statement assigns, for `UPDATE OF`. Names are the same in all partitions.
pub(super) type AssignedColumns = [String];

/// An occasion on which triggers may fire.
#[derive(Clone, Copy)]
pub(super) struct Firing<'a> {
    pub plan: &'a WritePlan,
    pub event: TriggerEvent,
    /// Both are `None` at statement level.
    pub old: Option<&'a Row>,
    pub new: Option<&'a Row>,
}

/// Positions in the table's list of triggers.
pub(super) type TriggerNumbers = SmallVec<[usize; 2]>;

impl<'a> Firing<'a> {
    pub fn for_statement(plan: &'a WritePlan, event: TriggerEvent) -> Firing<'a> {
        Firing { plan, event, old: None, new: None }
    }

    /// The triggers for this event and timing, from the first enabled one on. That one may change `session_replication_role`.
    pub fn candidates(&self, ctx: &Context, timing: TriggerTiming, assigned: &AssignedColumns) -> TriggerNumbers {
        let table = &self.plan.table;
        let for_each_row = self.old.is_some() || self.new.is_some();
        let is_assigned = |id: &ColumnId| self.plan.is_updated(*id, assigned);
        let is_affected = |trigger: &TriggerDescriptor| {
            let texts = builtin::text_columns(trigger);
            // A column that does not exist counts as changed, so that the function runs and reports the error.
            let may_change = |name: &String| table.column_named(name).is_none_or(|it| is_assigned(&it.id));
            (trigger.columns.is_empty() || trigger.columns.iter().any(is_assigned))
                && (texts.is_empty() || texts.iter().any(may_change))
        };
        let applies = |trigger: &TriggerDescriptor| {
            (trigger.timing, trigger.for_each_row) == (timing, for_each_row)
                && trigger.events.contains(&self.event)
                && (self.event != TriggerEvent::Update || is_affected(trigger))
        };
        let numbers = (0..table.triggers.len()).filter(|number| applies(&table.triggers[*number]));
        numbers.skip_while(|number| !table.triggers[*number].is_enabled(ctx.is_replica())).collect()
    }

    /// Whether a trigger is enabled now, and its WHEN condition holds.
    pub async fn satisfies(&self, ctx: &Context, number: usize) -> SqlResult<bool> {
        if !self.plan.table.triggers[number].is_enabled(ctx.is_replica()) {
            return Ok(false);
        }
        let Some(condition) = &self.plan.triggers.0[number] else { return Ok(true) };
        let mut both = self.old.cloned().unwrap_or_else(|| vec![Datum::Null; self.plan.width]);
        both.extend(self.new.into_iter().flatten().cloned());
        both.resize(2 * self.plan.width, Datum::Null);
        ctx.holds(condition, &both).await
    }

    /// The triggers that are to fire.
    pub async fn select(
        &self,
        ctx: &Context,
        timing: TriggerTiming,
        assigned: &AssignedColumns,
    ) -> SqlResult<TriggerNumbers> {
        let mut selected = TriggerNumbers::new();
        for number in self.candidates(ctx, timing, assigned) {
            if self.satisfies(ctx, number).await? {
                selected.push(number);
            }
        }
        Ok(selected)
    }

    /// Calls a trigger's function. A row that it returns has the visible columns only.
    pub async fn call(&self, ctx: &Context, number: usize, tables: &[TransitionTable]) -> SqlResult<Option<Row>> {
        self.call_trigger(ctx, &self.plan.table.triggers[number], tables).await
    }

    /// Like [`Firing::call`], for a trigger that may have been dropped since.
    pub async fn call_trigger(
        &self,
        ctx: &Context,
        trigger: &TriggerDescriptor,
        tables: &[TransitionTable],
    ) -> SqlResult<Option<Row>> {
        let call = TriggerCall {
            trigger: trigger.oid,
            name: &trigger.name,
            function: trigger.function,
            arguments: &trigger.arguments,
            table: &self.plan.table,
            timing: trigger.timing.sql(),
            level: if trigger.for_each_row { "ROW" } else { "STATEMENT" },
            operation: self.event.sql(),
            old: self.old.map(|row| &row[..self.plan.visible]),
            new: self.new.map(|row| &row[..self.plan.visible]),
            transition_tables: tables,
        };
        ctx.step().await?;
        builtin::call_function(ctx, &call).await
    }

    /// Calls the statement-level triggers of one timing that need no transition table.
    pub async fn fire_statement(
        &self,
        ctx: &Context,
        timing: TriggerTiming,
        assigned: &AssignedColumns,
    ) -> SqlResult<()> {
        for number in self.candidates(ctx, timing, assigned) {
            if self.satisfies(ctx, number).await? {
                self.call(ctx, number, &[]).await?;
            }
        }
        Ok(())
    }
}
