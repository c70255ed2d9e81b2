//! Constraint checks and constraint triggers that wait for COMMIT or SET CONSTRAINTS … IMMEDIATE.
//!
//! A check records which rows to look at, not their values. A row that has changed again is therefore checked in its
//! final state, and a row that no longer exists is not checked. The list is persistent, so a savepoint copies it in
//! constant time.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{
    ColumnDescriptor, ForeignKeyDescriptor, IndexDescriptor, SqlError, SqlResult, Table, TriggerDescriptor,
    TriggerEvent,
};
use env::Reservation;
use expr::{Oid, Row};
use imbl::Vector;
use keyspace::Key;
use parking_lot::Mutex;

use super::exclusion;
use super::plan::WritePlan;
use super::trigger::Firing;
use crate::{Context, row_bytes};

/// The deferred events of one transaction.
#[derive(Default)]
pub struct DeferredChecks(Mutex<State>);

#[derive(Default)]
struct State {
    current: DeferredAtSavepoint,
    /// The events at the start of the running top-level statement.
    at_statement: Vector<Arc<Event>>,
}

/// The state that a savepoint restores.
#[derive(Clone, Default)]
pub struct DeferredAtSavepoint {
    modes: Modes,
    events: Vector<Arc<Event>>,
}

/// The effect of SET CONSTRAINTS. A constraint that it does not cover has its declared mode.
#[derive(Clone, Default)]
struct Modes {
    all: Option<bool>,
    named: BTreeMap<Oid, bool>,
}

#[derive(Clone, Copy)]
pub(super) struct Constraint {
    oid: Oid,
    /// The table that has the constraint.
    table: Oid,
    /// The table whose rows were changed: `table`, or the one that its foreign key references.
    changed: Oid,
    is_deferrable: bool,
    is_initially_deferred: bool,
}

struct Event {
    constraint: Constraint,
    work: Work,
    /// The partitioned tables above the changed one.
    ancestors: Vec<Oid>,
    _memory: Reservation,
}

pub(super) enum Work {
    /// The primary keys of referencing rows that were written.
    Children(Vec<Key>),
    /// Referenced keys that were deleted or changed.
    Parents(Vec<Row>),
    /// The primary keys of rows that were written, for a unique or exclusion constraint.
    Exclusion(Vec<Key>),
    /// The rows have the columns of `table`.
    Trigger { table: Table, event: TriggerEvent, old: Option<Row>, new: Option<Row> },
}

impl Constraint {
    fn new(table: &Table, oid: Option<Oid>, is_deferrable: bool, is_initially_deferred: bool) -> Constraint {
        let oid = oid.unwrap_or(Oid(0));
        Constraint { oid, table: table.oid, changed: table.oid, is_deferrable, is_initially_deferred }
    }

    pub fn of_foreign_key(table: &Table, key: &ForeignKeyDescriptor, changed: Oid) -> Constraint {
        Constraint { changed, ..Constraint::new(table, Some(key.oid), key.deferrable, key.initially_deferred) }
    }

    pub fn of_index(table: &Table, index: &IndexDescriptor) -> Constraint {
        Constraint::new(table, index.constraint, index.deferrable, index.initially_deferred)
    }

    pub fn of_trigger(table: &Table, trigger: &TriggerDescriptor) -> Constraint {
        Constraint::new(table, trigger.constraint, trigger.deferrable, trigger.initially_deferred)
    }

    /// The transaction's list, if the constraint is deferred at present.
    pub fn deferred_in<'c>(&self, ctx: &'c Context) -> Option<&'c DeferredChecks> {
        let deferred = ctx.shared.deferred.as_deref().filter(|_| self.is_deferrable)?;
        let is_deferred = deferred.0.lock().current.modes.defers(self);
        is_deferred.then_some(deferred)
    }
}

impl Modes {
    fn defers(&self, constraint: &Constraint) -> bool {
        self.named.get(&constraint.oid).copied().or(self.all).unwrap_or(constraint.is_initially_deferred)
    }
}

impl Work {
    fn bytes(&self) -> usize {
        match self {
            Work::Children(keys) | Work::Exclusion(keys) => keys.iter().map(|key| size_of::<Key>() + key.len()).sum(),
            Work::Parents(values) => values.iter().map(row_bytes).sum(),
            Work::Trigger { old, new, .. } => old.iter().chain(new).map(row_bytes).sum(),
        }
    }
}

impl DeferredChecks {
    pub(super) fn add(&self, ctx: &Context, constraint: Constraint, work: Work) -> SqlResult<()> {
        let mut memory = ctx.reservation();
        memory.grow(size_of::<Event>() + work.bytes())?;
        let parent_of = |table: &Oid| ctx.shared.catalog.table(*table)?.partition_of;
        let ancestors = std::iter::successors(parent_of(&constraint.changed), parent_of).collect();
        self.0.lock().current.events.push_back(Arc::new(Event { constraint, work, ancestors, _memory: memory }));
        Ok(())
    }

    /// Marks the point that [`DeferredChecks::restart_statement`] returns to.
    pub fn begin_statement(&self) {
        let state = &mut *self.0.lock();
        state.at_statement = state.current.events.clone();
    }

    pub fn restart_statement(&self) {
        let state = &mut *self.0.lock();
        state.current.events = state.at_statement.clone();
    }

    pub fn at_savepoint(&self) -> DeferredAtSavepoint {
        self.0.lock().current.clone()
    }

    pub fn rollback_to(&self, savepoint: DeferredAtSavepoint) {
        self.0.lock().current = savepoint;
    }

    /// Discards the events for a retry of the transaction. The modes of SET CONSTRAINTS remain.
    pub fn forget(&self) {
        let mut state = self.0.lock();
        state.current.events.clear();
        state.at_statement.clear();
    }

    /// SET CONSTRAINTS; `None` is ALL.
    pub fn set(&self, constraints: Option<Vec<Oid>>, deferred: bool) {
        let modes = &mut self.0.lock().current.modes;
        match constraints {
            None => *modes = Modes { all: Some(deferred), named: BTreeMap::new() },
            Some(named) => modes.named.extend(named.into_iter().map(|oid| (oid, deferred))),
        }
    }

    /// Whether a change to this table, or to one of its partitions, has a pending event.
    pub fn concern(&self, table: Oid) -> bool {
        self.0
            .lock()
            .current
            .events
            .iter()
            .any(|event| event.constraint.changed == table || event.ancestors.contains(&table))
    }

    /// Whether a check of this constraint is pending, so that rows may violate it for now.
    pub fn has_pending(&self, constraint: Oid) -> bool {
        self.0.lock().current.events.iter().any(|event| event.constraint.oid == constraint)
    }

    /// Removes the events that are no longer deferred. At the end of the transaction, that is all of them.
    pub fn take_due(&self, at_end: bool) -> Due {
        let DeferredAtSavepoint { modes, events } = &mut self.0.lock().current;
        if events.is_empty() {
            return Due { events: Vector::new(), at_end };
        }
        let is_due = |event: &Arc<Event>| at_end || !modes.defers(&event.constraint);
        let (due, deferred) = std::mem::take(events).into_iter().partition(is_due);
        *events = deferred;
        Due { events: due, at_end }
    }
}

/// Events that must run now.
pub struct Due {
    events: Vector<Arc<Event>>,
    at_end: bool,
}

impl Due {
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Runs the events, and then those that their triggers have made due.
    pub async fn check(&self, ctx: &Context) -> SqlResult<()> {
        let mut events = self.events.clone();
        while !events.is_empty() {
            ctx.yield_if_due().await?;
            run(ctx, events).await?;
            events = ctx.shared.deferred.as_ref().map(|it| it.take_due(self.at_end).events).unwrap_or_default();
        }
        Ok(())
    }
}

/// Runs triggers in their order. The checks between two triggers are combined by constraint, to save round trips.
async fn run(ctx: &Context, events: Vector<Arc<Event>>) -> SqlResult<()> {
    let mut checks = CombinedChecks::default();
    for event in events {
        match &event.work {
            Work::Children(keys) | Work::Exclusion(keys) => {
                checks.of(event.constraint).row_keys.extend_from_slice(keys)
            }
            Work::Parents(keys) => checks.of(event.constraint).parent_keys.extend_from_slice(keys),
            Work::Trigger { table, event: trigger_event, old, new } => {
                checks.run(ctx).await?;
                let Some(plan) = plan_of(ctx, &event.constraint)? else { continue };
                check_same_columns(table, &plan.table)?;
                let mut triggers = plan.table.triggers.iter();
                if let Some(number) = triggers.position(|it| it.constraint == Some(event.constraint.oid)) {
                    let firing = Firing { plan: &plan, event: *trigger_event, old: old.as_ref(), new: new.as_ref() };
                    firing.call(ctx, number, &[]).await?;
                }
            }
        }
    }
    checks.run(ctx).await
}

/// ALTER TABLE refuses a table with pending events, but a cascading DROP of another object can still remove a column.
fn check_same_columns(then: &Table, now: &Table) -> SqlResult<()> {
    let layout = |column: &ColumnDescriptor| (column.id, column.ty);
    if Arc::ptr_eq(then, now) || then.row_columns().map(layout).eq(now.row_columns().map(layout)) {
        return Ok(());
    }
    let message = format!("table \"{}\" was altered while it had pending trigger events", now.name);
    Err(SqlError::new(sqlstate::OBJECT_IN_USE, message))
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

    async fn run(&mut self, ctx: &Context) -> SqlResult<()> {
        for CombinedCheck { constraint, row_keys, parent_keys } in std::mem::take(&mut self.0) {
            let Some(plan) = plan_of(ctx, &constraint)? else { continue };
            if let Some(index) = plan.indexes.iter().find(|index| index.descriptor().constraint == Some(constraint.oid))
            {
                exclusion::recheck(ctx, index, &row_keys).await?;
            } else if let Some(key) = plan.foreign_keys(ctx)?.iter().find(|key| key.descriptor.oid == constraint.oid) {
                key.check_no_action(ctx, &parent_keys).await?;
                key.check_children(ctx, &row_keys).await?;
            }
        }
        Ok(())
    }
}
