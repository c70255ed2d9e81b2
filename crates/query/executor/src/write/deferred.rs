//! Constraint checks and constraint triggers that wait for COMMIT or SET CONSTRAINTS … IMMEDIATE.
//!
//! A check records which rows to look at, not their values. A row that has changed again is therefore checked in its
//! final state, and a row that no longer exists is not checked. The list is persistent, so a savepoint copies it in
//! constant time.
//!
//! After each deferred trigger the events move to the session's catalog, which that trigger may have changed. Those
//! that wait behind a trigger still count as pending for its schema changes. A table keeps the triggers that it had at
//! its first due event, as in PostgreSQL.

mod queue;

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor, Table};
use imbl::Vector;
use keyspace::Key;
use sqlstate::{SqlError, SqlResult};
use types::Row;

use self::queue::Event;
pub(super) use self::queue::{Constraint, UncheckedRows, Work};
pub use self::queue::{DeferredAtSavepoint, DeferredChecks, Due};
use super::exclusion::{self, ExclusionRead};
use super::plan::WritePlan;
use super::trigger::Firing;
use crate::Context;
use crate::altered_rows::adjust_rows;

impl Constraint {
    /// The transaction's list, if the constraint is deferred at present.
    pub fn deferred_in<'c>(&self, ctx: &'c Context) -> Option<&'c DeferredChecks> {
        ctx.shared.deferred.as_deref().filter(|deferred| deferred.defers(self))
    }
}

impl DeferredChecks {
    pub(super) fn add(&self, ctx: &Context, constraint: Constraint, work: Work) -> SqlResult<()> {
        self.push(ctx.reservation(), constraint, work)
    }

    /// Runs the pending checks of unique and exclusion constraints, and removes those that pass. Their guard keys stay
    /// locked, and a later write of this transaction queues its own check.
    pub fn remove_passing_exclusions<'a>(&'a self, ctx: &'a Context) -> env::BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let events = self.exclusions();
            let read = ExclusionRead::of_recheck(self.hold_unchecked().are_the_only_ones());
            let mut passed = passing_exclusions(ctx, &events, read).await?;
            if passed.len() < events.len() && read == ExclusionRead::Locked {
                passed = passing_exclusions(ctx, &events, ExclusionRead::AmongUnchecked).await?;
            }
            self.remove(&passed);
            Ok(())
        })
    }
}

async fn passing_exclusions(ctx: &Context, events: &[Arc<Event>], read: ExclusionRead) -> SqlResult<Vec<Arc<Event>>> {
    let mut passed = Vec::new();
    for event in events {
        let Work::Exclusion(row_keys) = &event.work else { continue };
        let Some(plan) = plan_of(ctx, &event.constraint)? else { continue };
        let index = plan.indexes.iter().find(|it| it.descriptor().constraint == Some(event.constraint.oid));
        if let Some(index) = index
            && !exclusion::is_violated(ctx, index, row_keys, read).await?
        {
            passed.push(event.clone());
        }
    }
    Ok(passed)
}

impl Due {
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Runs the events, and then those that their triggers have made due.
    pub async fn check(&self, ctx: &Context) -> SqlResult<()> {
        let (mut events, mut ctx) = (self.events.clone(), ctx.clone());
        while !events.is_empty() {
            ctx.yield_if_due().await?;
            run(&mut ctx, events).await?;
            events = ctx.shared.deferred.as_ref().map(|it| it.take_due(self.at_end).events).unwrap_or_default();
        }
        Ok(())
    }
}

/// Runs triggers in their order. The checks between two triggers are combined by constraint, to save round trips.
///
/// A trigger may change the schema, or wait for another session's change. Later events then belong to the new definitions.
/// As in PostgreSQL, however, a table keeps the triggers that it had at its first event.
async fn run(ctx: &mut Context, mut events: Vector<Arc<Event>>) -> SqlResult<()> {
    let mut checks = CombinedChecks::default();
    let unchecked = ctx.shared.deferred.as_ref().map(|deferred| deferred.hold_unchecked());
    let is_alone = unchecked.as_ref().is_some_and(UncheckedRows::are_the_only_ones);
    let after_exclusions = events.iter().rev().take_while(|event| !matches!(event.work, Work::Exclusion(_))).count();
    let mut at_first_event = BTreeMap::new();
    while let Some(event) = events.pop_front() {
        let changed = event.constraint.changed;
        // PostgreSQL has no event for an exclusion check that has passed at once.
        if !matches!(event.work, Work::Exclusion(_)) {
            at_first_event.entry(changed).or_insert_with(|| ctx.shared.catalog.table(changed).cloned());
        }
        match &event.work {
            Work::Children(keys) | Work::Exclusion(keys) => {
                checks.of(event.constraint).row_keys.extend_from_slice(keys)
            }
            Work::Parents(keys) => checks.of(event.constraint).parent_keys.extend_from_slice(keys),
            Work::Trigger { table, catalog, event: trigger_event, old, new, role } => {
                checks.run(ctx, is_alone && events.len() < after_exclusions).await?;
                let Some(plan) = plan_of(ctx, &event.constraint)? else { continue };
                check_same_columns(table, &plan.table)?;
                let triggers = at_first_event[&changed].as_ref().map_or(&[][..], |table| &table.triggers);
                if let Some(trigger) = triggers.iter().find(|it| it.constraint == Some(event.constraint.oid)) {
                    let [old, new] =
                        [old, new].map(|row| row.as_ref().map(|row| with_current_types(ctx, &plan, row, catalog)));
                    let firing = Firing { plan: &plan, event: *trigger_event, old: old.as_ref(), new: new.as_ref() };
                    let waiting = ctx.shared.deferred.as_deref().map(|deferred| deferred.hold_waiting(&events));
                    let as_role = ctx.run_as(*role)?;
                    firing.call_trigger(ctx, trigger, &[]).await?;
                    drop((as_role, waiting));
                    ctx.follow_session_catalog();
                }
            }
        }
    }
    checks.run(ctx, is_alone).await
}

/// ALTER TABLE refuses a table with pending events, but a cascading DROP of another object can still remove a column.
fn check_same_columns(then: &Table, now: &Table) -> SqlResult<()> {
    let layout = |column: &ColumnDescriptor| (column.id, column.ty);
    if Arc::ptr_eq(then, now) || then.visible_columns().map(layout).eq(now.visible_columns().map(layout)) {
        return Ok(());
    }
    let message = format!("table \"{}\" was altered while it had pending trigger events", now.name);
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
}

/// ALTER TYPE does not wait for pending events, so their rows may have been made under an earlier definition.
fn with_current_types(ctx: &Context, plan: &WritePlan, row: &Row, then: &Arc<Catalog>) -> Row {
    let mut row = row.clone();
    if !Arc::ptr_eq(then, &ctx.shared.catalog) {
        for (position, ty) in &plan.alterable {
            adjust_rows(&mut row[*position], *ty, then, &ctx.shared.catalog);
        }
    }
    row
}

/// `None` if the transaction has dropped the table since.
fn plan_of(ctx: &Context, constraint: &Constraint) -> SqlResult<Option<Arc<WritePlan>>> {
    ctx.shared.catalog.table(constraint.table).map(|table| WritePlan::of(ctx, table)).transpose()
}

/// In the order of each constraint's first event.
#[derive(Default)]
struct CombinedChecks(Vec<CombinedCheck>);

struct CombinedCheck {
    constraint: Constraint,
    row_keys: Vec<Key>,
    parent_keys: Vec<Row>,
}

impl CombinedChecks {
    fn of(&mut self, constraint: Constraint) -> &mut CombinedCheck {
        let at = self.0.iter().position(|check| check.constraint.oid == constraint.oid).unwrap_or_else(|| {
            self.0.push(CombinedCheck { constraint, row_keys: Vec::new(), parent_keys: Vec::new() });
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// `is_last` is true if all other pending exclusion checks are in the transaction's list.
    async fn run(&mut self, ctx: &Context, is_last: bool) -> SqlResult<()> {
        for CombinedCheck { constraint, row_keys, parent_keys } in std::mem::take(&mut self.0) {
            let Some(plan) = plan_of(ctx, &constraint)? else { continue };
            if let Some(index) = plan.indexes.iter().find(|index| index.descriptor().constraint == Some(constraint.oid))
            {
                let is_complete =
                    is_last && ctx.shared.deferred.as_ref().is_some_and(|it| !it.has_pending(constraint.oid));
                exclusion::recheck(ctx, index, &row_keys, ExclusionRead::of_recheck(is_complete)).await?;
            } else if let Some(key) = plan.foreign_keys(ctx)?.iter().find(|key| key.descriptor.oid == constraint.oid)
                && !key.descriptor.not_enforced
            {
                key.check_no_action(ctx, &parent_keys).await?;
                key.check_children(ctx, &row_keys).await?;
            }
        }
        Ok(())
    }
}
