//! The deferred events of a transaction, and the modes that SET CONSTRAINTS has chosen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{Catalog, ForeignKeyDescriptor, IndexDescriptor, Table, TriggerDescriptor, TriggerEvent};
use env::Reservation;
use env::sync::Mutex;
use imbl::Vector;
use keyspace::Key;
use sqlstate::SqlResult;
use types::{Oid, Row};

use crate::row_bytes;
use crate::write::pending_claims::PendingClaims;

/// The deferred events of one transaction.
#[derive(Default)]
pub struct DeferredChecks(Mutex<State>);

#[derive(Default)]
struct State {
    current: DeferredAtSavepoint,
    /// The events at the start of the running top-level statement.
    at_statement: Vector<Arc<Event>>,
    /// The constraints that have had an event in this transaction.
    used: BTreeSet<Oid>,
    /// For each deferred trigger that is running, the due events behind it.
    waiting: Vec<Vector<Arc<Event>>>,
    /// Shared with every [`UncheckedRows`].
    unchecked: Option<Arc<()>>,
    /// Set while a running statement postpones uniqueness checks.
    claims: Option<PendingClaims>,
}

/// Held by a running statement while it has rows, outside the transaction's list, that await a deferrable exclusion check.
pub(in crate::write) struct UncheckedRows(Arc<()>);

impl UncheckedRows {
    /// True if no other running statement of the transaction has such rows.
    pub fn are_the_only_ones(&self) -> bool {
        Arc::strong_count(&self.0) == 2
    }
}

/// Held while a deferred trigger runs, so that the due events behind it still protect their tables from schema changes.
pub(super) struct WaitingEvents<'d>(&'d DeferredChecks);

impl Drop for WaitingEvents<'_> {
    fn drop(&mut self) {
        self.0.0.lock().waiting.pop();
    }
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
pub(in crate::write) struct Constraint {
    pub(super) oid: Oid,
    /// The table that has the constraint.
    pub(super) table: Oid,
    /// The table whose rows were changed: `table`, or the one that its foreign key references.
    pub(super) changed: Oid,
    is_deferrable: bool,
    is_initially_deferred: bool,
}

pub(super) struct Event {
    pub constraint: Constraint,
    pub work: Work,
    _memory: Reservation,
}

pub(in crate::write) enum Work {
    /// The primary keys of referencing rows that were written.
    Children(Vec<Key>),
    /// Referenced keys that were deleted or changed.
    Parents(Vec<Row>),
    /// The primary keys of rows that were written, for a unique or exclusion constraint.
    Exclusion(Vec<Key>),
    /// The rows have the columns of `table`, and the types of `catalog`.
    Trigger {
        table: Table,
        catalog: Arc<Catalog>,
        event: TriggerEvent,
        old: Option<Row>,
        new: Option<Row>,
        role: Option<Oid>,
    },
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
    pub(in crate::write) fn with_claims<T>(&self, access: impl FnOnce(&mut Option<PendingClaims>) -> T) -> T {
        access(&mut self.0.lock().claims)
    }

    /// Whether the constraint is deferred at present.
    pub(super) fn defers(&self, constraint: &Constraint) -> bool {
        constraint.is_deferrable && self.0.lock().current.modes.defers(constraint)
    }

    pub(in crate::write) fn hold_unchecked(&self) -> UncheckedRows {
        UncheckedRows(self.0.lock().unchecked.get_or_insert_default().clone())
    }

    pub(super) fn hold_waiting(&self, events: &Vector<Arc<Event>>) -> WaitingEvents<'_> {
        self.0.lock().waiting.push(events.clone());
        WaitingEvents(self)
    }

    pub(super) fn push(&self, mut memory: Reservation, constraint: Constraint, work: Work) -> SqlResult<()> {
        memory.grow(size_of::<Event>() + work.bytes())?;
        let state = &mut *self.0.lock();
        state.used.insert(constraint.oid);
        state.current.events.push_back(Arc::new(Event { constraint, work, _memory: memory }));
        Ok(())
    }

    /// True if it is like a new one, and so can serve another transaction.
    pub fn is_unused(&self) -> bool {
        let State { current, at_statement: _, used, waiting, unchecked: _, claims } = &*self.0.lock();
        let has_modes = current.modes.all.is_some() || !current.modes.named.is_empty();
        used.is_empty() && !has_modes && waiting.is_empty() && claims.is_none()
    }

    /// False if the transaction has never had an event.
    pub fn has_had_events(&self) -> bool {
        !self.0.lock().used.is_empty()
    }

    /// Marks the point that [`DeferredChecks::restart_statement`] returns to.
    pub fn begin_statement(&self) {
        let state = &mut *self.0.lock();
        if !state.used.is_empty() {
            state.at_statement = state.current.events.clone();
        }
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

    /// Like [`DeferredChecks::rollback_to`], for the modes of SET CONSTRAINTS alone.
    pub fn restore_modes(&self, savepoint: DeferredAtSavepoint) {
        self.0.lock().current.modes = savepoint.modes;
    }

    /// Discards the events for a retry of the transaction. The modes of SET CONSTRAINTS remain.
    pub fn forget(&self) {
        let mut state = self.0.lock();
        if !state.used.is_empty() {
            state.current.events.clear();
            state.at_statement.clear();
        }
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
    pub fn concern(&self, catalog: &Catalog, table: Oid) -> bool {
        let parent_of = |table: &Oid| catalog.table(*table)?.partition_of;
        let is_within = |changed: Oid| std::iter::successors(Some(changed), parent_of).any(|it| it == table);
        let state = self.0.lock();
        // Most waiting exclusion checks would pass, and PostgreSQL has no event for those. They are still run afterwards.
        let waiting = state.waiting.iter().flatten().filter(|event| !matches!(event.work, Work::Exclusion(_)));
        state.current.events.iter().chain(waiting).any(|event| is_within(event.constraint.changed))
    }

    /// Whether a check of this constraint is pending, so that rows may violate it for now.
    pub fn has_pending(&self, constraint: Oid) -> bool {
        self.0.lock().current.events.iter().any(|event| event.constraint.oid == constraint)
    }

    /// Whether the transaction has ever deferred a check of this constraint, which may no longer be deferrable.
    pub(in crate::write) fn has_deferred(&self, constraint: Oid) -> bool {
        self.0.lock().used.contains(&constraint)
    }

    /// Whether a check of a unique or exclusion constraint is pending.
    pub fn has_exclusions(&self) -> bool {
        self.0.lock().current.events.iter().any(|event| matches!(event.work, Work::Exclusion(_)))
    }

    pub(super) fn exclusions(&self) -> Vec<Arc<Event>> {
        self.0.lock().current.events.iter().filter(|event| matches!(event.work, Work::Exclusion(_))).cloned().collect()
    }

    pub(super) fn remove(&self, done: &[Arc<Event>]) {
        let done: BTreeSet<*const Event> = done.iter().map(Arc::as_ptr).collect();
        let events = &mut self.0.lock().current.events;
        *events = std::mem::take(events).into_iter().filter(|event| !done.contains(&Arc::as_ptr(event))).collect();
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
    pub(super) events: Vector<Arc<Event>>,
    pub(super) at_end: bool,
}
