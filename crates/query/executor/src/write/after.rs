//! The queue of AFTER events: foreign key checks and actions, deferrable constraints, and AFTER triggers.
//!
//! It runs in rounds when the statement ends. Referential actions write rows, whose events form the next round, so
//! cascades proceed breadth first as in PostgreSQL. Statements inside a trigger have queues of their own.
//!
//! Foreign key work is batched for each constraint, with the deleted keys of a command before its changed ones. An
//! action on a partitioned table is one command for all partitions. If the child table has a BEFORE row trigger for the
//! action, each parent gets its own command, unless one has taken another's key.
//!
//! In PostgreSQL that work is done by triggers, which fire in the order of their names like all others. The row triggers whose names
//! sort first therefore precede it.
//!
//! The statement triggers of a command follow the rows that were written before it ended. They wait for the next round
//! if an action has just written to the same table.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use catalog::{Table, TriggerDescriptor, TriggerEvent, TriggerTiming};
use env::Reservation;
use keyspace::Key;
use sqlstate::SqlResult;
use txn::CommandId;
use types::{Oid, Row};

use super::change::Change;
use super::claims::ClaimBatch;
use super::deferred::{Constraint, UncheckedRows, Work};
use super::exclusion::{self, ExclusionRead};
use super::foreign_key::ReferentialQueue;
use super::plan::WritePlan;
use super::queued_rows::QueuedRows;
use super::trigger::{AssignedColumns, Firing, TransitionTable, TriggerNumbers};
use crate::{Context, Spool};

/// How the names of PostgreSQL's triggers for foreign keys begin.
const FOREIGN_KEY_TRIGGERS: &str = "RI_ConstraintTrigger_";

/// The AFTER queue that the parts of a statement with data-modifying CTEs share. By default each part has its own.
#[derive(Clone, Default)]
pub struct StatementWrites(Option<SharedQueue>);

type SharedQueue = Arc<tokio::sync::Mutex<AfterQueue>>;

impl StatementWrites {
    pub fn shared() -> StatementWrites {
        StatementWrites(Some(SharedQueue::default()))
    }

    pub fn is_shared(&self) -> bool {
        self.0.is_some()
    }

    /// Runs the queue, after the last part has ended.
    pub async fn finish(&self, ctx: &Context) -> SqlResult<()> {
        match &self.0 {
            Some(queue) => queue.lock().await.run(ctx).await,
            None => Ok(()),
        }
    }

    /// Discards the queued events. See [`Operator::reset`](crate::Operator::reset).
    #[must_use]
    pub fn reset(&self) -> bool {
        self.0.as_ref().is_none_or(|queue| queue.try_lock().map(|mut queue| queue.clear()).is_ok())
    }
}

/// The AFTER queue as one part of a statement uses it.
pub(super) enum QueueHandle {
    Own(Box<AfterQueue>),
    Shared(SharedQueue),
}

pub(super) enum QueueGuard<'q> {
    Own(&'q mut AfterQueue),
    Shared(tokio::sync::MutexGuard<'q, AfterQueue>),
}

impl QueueHandle {
    pub fn of(writes: &StatementWrites) -> QueueHandle {
        writes.0.clone().map_or_else(|| QueueHandle::Own(Box::default()), QueueHandle::Shared)
    }

    pub async fn lock(&mut self) -> QueueGuard<'_> {
        match self {
            QueueHandle::Own(queue) => QueueGuard::Own(queue),
            QueueHandle::Shared(queue) => QueueGuard::Shared(queue.lock().await),
        }
    }

    /// The queue, unless the statement runs it after its last part.
    pub fn own(&mut self) -> Option<&mut AfterQueue> {
        match self {
            QueueHandle::Own(queue) => Some(queue),
            QueueHandle::Shared(_) => None,
        }
    }
}

impl Deref for QueueGuard<'_> {
    type Target = AfterQueue;

    fn deref(&self) -> &AfterQueue {
        match self {
            QueueGuard::Own(queue) => queue,
            QueueGuard::Shared(queue) => queue,
        }
    }
}

impl DerefMut for QueueGuard<'_> {
    fn deref_mut(&mut self) -> &mut AfterQueue {
        match self {
            QueueGuard::Own(queue) => queue,
            QueueGuard::Shared(queue) => queue,
        }
    }
}

/// Fires the BEFORE or AFTER TRUNCATE triggers of a table.
pub async fn fire_truncate_triggers(ctx: &Context, table: &Table, timing: TriggerTiming) -> SqlResult<()> {
    if !table.triggers.iter().any(|trigger| trigger.events.contains(&TriggerEvent::Truncate)) {
        return Ok(());
    }
    let plan = WritePlan::of(ctx, table)?;
    Firing::for_statement(&plan, TriggerEvent::Truncate).fire_statement(ctx, timing, &[]).await
}

#[derive(Default)]
pub(super) struct AfterQueue {
    pub foreign_keys: ReferentialQueue,
    rechecks: Vec<Recheck>,
    unchecked: Option<UncheckedRows>,
    rows: Vec<RowEvent>,
    queued_rows: QueuedRows,
    statements: Vec<StatementEvent>,
    memory: Option<Reservation>,
    /// An event may have been queued since the queue was created or cleared.
    is_used: bool,
}

/// Rows for which a deferrable unique or exclusion constraint must be checked.
struct Recheck {
    plan: Arc<WritePlan>,
    index: usize,
    row_keys: Vec<Key>,
}

/// Consecutive changes that fire the same triggers.
struct RowEvent {
    plan: Arc<WritePlan>,
    event: TriggerEvent,
    triggers: TriggerNumbers,
    changes: usize,
    role: Option<Oid>,
    /// The widths of the old and the new row of each, if it has them.
    widths: [Option<usize>; 2],
    /// Set once the transition tables that its triggers read are closed.
    tables: Option<Transition>,
}

/// The rows of the transition tables; `None` for one that no trigger references.
#[derive(Clone)]
struct Transition {
    old: Option<Arc<Spool>>,
    new: Option<Arc<Spool>>,
}

/// One kind of write to one table. All commands of a statement share it until it is closed or its triggers fire.
struct StatementEvent {
    plan: Arc<WritePlan>,
    event: TriggerEvent,
    triggers: TriggerNumbers,
    role: Option<Oid>,
    tables: Transition,
    /// A row trigger has read the transition tables, so later commands start another event.
    is_closed: bool,
    /// A command has joined it in the current round, which postpones its triggers to the next one.
    is_postponed: bool,
    /// The number of row events that fire before it, once its last command has ended.
    rows_before: Option<usize>,
}

impl StatementEvent {
    fn is_open_for(&self, table: Oid, event: TriggerEvent) -> bool {
        !self.is_closed && self.plan.table.oid == table && self.event == event
    }
}

impl Transition {
    fn named_by(&self, trigger: &TriggerDescriptor) -> Vec<TransitionTable> {
        let table = |(name, rows): (&Option<String>, &Option<Arc<Spool>>)| {
            Some(TransitionTable { name: name.clone()?, rows: rows.clone()? })
        };
        [(&trigger.old_table, &self.old), (&trigger.new_table, &self.new)].into_iter().filter_map(table).collect()
    }
}

impl AfterQueue {
    pub fn is_empty(&self) -> bool {
        self.foreign_keys.is_empty() && self.rechecks.is_empty() && self.rows.is_empty() && self.statements.is_empty()
    }

    /// Discards all events, and what earlier rounds have left behind.
    #[inline]
    pub fn clear(&mut self) {
        debug_assert!(self.is_used || self.is_empty());
        if self.is_used {
            *self = AfterQueue::default();
        }
    }

    /// Fires the BEFORE STATEMENT triggers of a command in the order of `events`, and opens its transition tables.
    pub async fn begin(
        &mut self,
        ctx: &Context,
        root: &Arc<WritePlan>,
        assigned: &AssignedColumns,
        events: &[TriggerEvent],
    ) -> SqlResult<()> {
        self.is_used = true;
        for event in events {
            self.begin_event(ctx, root, assigned, *event).await?;
        }
        Ok(())
    }

    /// Queues the AFTER STATEMENT triggers of a command behind all events so far, in the opposite order of `events`.
    pub async fn end(
        &mut self,
        ctx: &Context,
        root: &WritePlan,
        assigned: &AssignedColumns,
        events: &[TriggerEvent],
    ) -> SqlResult<()> {
        for event in events.iter().rev() {
            if let Some(position) = self.statements.iter().position(|it| it.is_open_for(root.table.oid, *event)) {
                let triggers = Firing::for_statement(root, *event).select(ctx, TriggerTiming::After, assigned).await?;
                let statement = self.statements.remove(position);
                let role = if triggers.is_empty() { None } else { ctx.session()?.trigger_role() };
                self.statements.push(StatementEvent {
                    triggers,
                    role,
                    rows_before: Some(self.rows.len()),
                    ..statement
                });
            }
        }
        Ok(())
    }

    async fn begin_event(
        &mut self,
        ctx: &Context,
        plan: &Arc<WritePlan>,
        assigned: &AssignedColumns,
        event: TriggerEvent,
    ) -> SqlResult<()> {
        if let Some(joined) = self.statements.iter_mut().find(|it| it.is_open_for(plan.table.oid, event)) {
            (joined.is_postponed, joined.rows_before) = (true, None);
            return Ok(());
        }
        Firing::for_statement(plan, event).fire_statement(ctx, TriggerTiming::Before, assigned).await?;
        let capture = |name: fn(&TriggerDescriptor) -> &Option<String>| {
            plan.table.triggers.iter().any(|it| it.events.contains(&event) && name(it).is_some()).then(Arc::default)
        };
        self.statements.push(StatementEvent {
            plan: plan.clone(),
            event,
            triggers: TriggerNumbers::new(),
            role: None,
            tables: Transition {
                old: capture(|trigger| &trigger.old_table),
                new: capture(|trigger| &trigger.new_table),
            },
            is_closed: false,
            is_postponed: true,
            rows_before: None,
        });
        Ok(())
    }

    /// Queues the foreign key events of the changes that `command` has stored, which are all of one table.
    pub fn record_keys(&mut self, ctx: &Context, command: CommandId, changes: &[Change]) -> SqlResult<()> {
        self.is_used = true;
        self.foreign_keys.record(ctx, command, changes)
    }

    /// Queues the row triggers of stored changes, and adds their rows to the transition tables.
    pub async fn record_triggers(
        &mut self,
        ctx: &Context,
        root: &WritePlan,
        assigned: &AssignedColumns,
        changes: &[Change],
    ) -> SqlResult<()> {
        self.is_used = true;
        for change in changes {
            self.capture(ctx, root, change)?;
            let (plan, event) = (&change.plan, change.event());
            let firing = Firing { plan, event, old: change.old.as_ref(), new: change.new.as_ref() };
            let triggers = firing.select(ctx, TriggerTiming::After, assigned).await?;
            if !triggers.is_empty() {
                self.queue_row_event(ctx, change, triggers)?;
            }
        }
        Ok(())
    }

    fn queue_row_event(&mut self, ctx: &Context, change: &Change, triggers: TriggerNumbers) -> SqlResult<()> {
        let (event, rows) = (change.event(), [change.old.as_ref(), change.new.as_ref()]);
        rows.into_iter().flatten().try_for_each(|row| self.queued_rows.push(ctx, row))?;
        let (widths, role) = (rows.map(|row| row.map(Row::len)), ctx.session()?.trigger_role());
        if let Some(last) = self.rows.last_mut().filter(|last| last.tables.is_none())
            && Arc::ptr_eq(&last.plan, &change.plan)
            && (last.event, last.widths, &last.triggers, last.role) == (event, widths, &triggers, role)
        {
            last.changes += 1;
            return Ok(());
        }
        self.rows.push(RowEvent { plan: change.plan.clone(), event, triggers, changes: 1, role, widths, tables: None });
        self.charge(ctx, size_of::<RowEvent>())
    }

    /// Adds the rows of a change to the transition tables of the table that the command names.
    fn capture(&mut self, ctx: &Context, root: &WritePlan, change: &Change) -> SqlResult<()> {
        let event = if change.is_move { TriggerEvent::Update } else { change.event() };
        let Some(statement) = self.statements.iter_mut().find(|it| it.is_open_for(root.table.oid, event)) else {
            return Ok(());
        };
        for (table, row) in [(&mut statement.tables.old, &change.old), (&mut statement.tables.new, &change.new)] {
            if let (Some(table), Some(row)) = (table, row) {
                let mut row = change.plan.to_ancestor(root, row.clone());
                row.truncate(root.visible);
                Arc::get_mut(table).expect("an open transition table has no readers").push(ctx, row)?;
            }
        }
        Ok(())
    }

    pub fn recheck_later(
        &mut self,
        ctx: &Context,
        plan: &Arc<WritePlan>,
        index: usize,
        row_keys: Vec<Key>,
    ) -> SqlResult<()> {
        if !row_keys.is_empty() {
            self.is_used = true;
            self.charge(ctx, row_keys.iter().map(|key| size_of::<Key>() + key.len()).sum())?;
            self.unchecked = ctx.shared.deferred.as_ref().map(|deferred| deferred.hold_unchecked());
            self.rechecks.push(Recheck { plan: plan.clone(), index, row_keys });
        }
        Ok(())
    }

    fn charge(&mut self, ctx: &Context, bytes: usize) -> SqlResult<()> {
        Ok(self.memory.get_or_insert_with(|| ctx.reservation()).grow(bytes)?)
    }

    pub async fn run(&mut self, ctx: &Context) -> SqlResult<()> {
        while !self.is_empty() {
            ctx.yield_if_due().await?;
            self.run_round(ctx).await?;
        }
        Ok(())
    }

    async fn run_round(&mut self, ctx: &Context) -> SqlResult<()> {
        let (mut rows, mut queued_rows) = (std::mem::take(&mut self.rows), std::mem::take(&mut self.queued_rows));
        self.statements.iter_mut().for_each(|statement| statement.is_postponed = false);
        // Checks wait for the last action, unless a trigger would otherwise see rows that violate them.
        let has_triggers = !rows.is_empty() || !self.statements.is_empty();
        // The rarer steps are boxed, to keep the future of a plain check small.
        if !self.foreign_keys.is_empty() && rows.iter().any(|row| row.first_after_foreign_keys() > 0) {
            Box::pin(self.fire_before_foreign_keys(ctx, &mut rows, &mut queued_rows)).await?;
        }
        let mut references = if has_triggers { self.foreign_keys.take_references() } else { Vec::new() };
        if self.foreign_keys.has_actions() {
            Box::pin(self.run_referential_actions(ctx)).await?;
        }
        if !has_triggers && !self.foreign_keys.has_actions() {
            references = self.foreign_keys.take_references();
        }
        if !self.rechecks.is_empty() {
            Box::pin(self.run_rechecks(ctx)).await?;
        }
        self.foreign_keys.check_references(ctx, references).await?;
        self.close_transition_tables(&mut rows);
        let statements: Vec<_> = self.statements.extract_if(.., |statement| !statement.is_postponed).collect();
        let mut fired = 0;
        for statement in statements {
            let due = statement.rows_before.unwrap_or(usize::MAX).clamp(fired, rows.len());
            fire_row_events(ctx, &rows[fired..due], &mut queued_rows).await?;
            fired = due;
            let _as_role = ctx.run_as(statement.role)?;
            for number in &statement.triggers {
                let tables = statement.tables.named_by(&statement.plan.table.triggers[*number]);
                Firing::for_statement(&statement.plan, statement.event).call(ctx, *number, &tables).await?;
            }
        }
        fire_row_events(ctx, &rows[fired..], &mut queued_rows).await
    }

    /// Fires the triggers whose names sort before those of foreign keys, and removes them from `events`.
    async fn fire_before_foreign_keys(
        &mut self,
        ctx: &Context,
        events: &mut [RowEvent],
        rows: &mut QueuedRows,
    ) -> SqlResult<()> {
        self.close_transition_tables(events);
        let early: Vec<RowEvent> = events.iter_mut().map(RowEvent::split_off_early).collect();
        fire_row_events(ctx, &early, rows).await?;
        rows.rewind();
        Ok(())
    }

    /// Closes the transition tables that one of the events `due` reads, and gives them to all their row events.
    fn close_transition_tables(&mut self, due: &mut [RowEvent]) {
        for statement in &mut self.statements {
            let reads_it = |row: &RowEvent| {
                row.tables.is_none()
                    && statement.is_open_for(row.plan.table.oid, row.event)
                    && row.reads_transition_table()
            };
            if due.iter().any(reads_it) {
                for row in due.iter_mut().chain(&mut self.rows).filter(|row| reads_it(row)) {
                    row.tables = Some(statement.tables.clone());
                }
                statement.is_closed = true;
            }
        }
    }

    async fn run_rechecks(&mut self, ctx: &Context) -> SqlResult<()> {
        // The transaction's list has no checks of a constraint that is not deferred.
        let unchecked = self.unchecked.take();
        let read = ExclusionRead::of_recheck(unchecked.as_ref().is_some_and(UncheckedRows::are_the_only_ones));
        for Recheck { plan, index, row_keys } in std::mem::take(&mut self.rechecks) {
            let index = &plan.indexes[index];
            let constraint = Constraint::of_index(&plan.table, index.descriptor());
            match constraint.deferred_in(ctx) {
                Some(deferred) => deferred.add(ctx, constraint, Work::Exclusion(row_keys))?,
                None => exclusion::recheck(ctx, index, &row_keys, read).await?,
            }
        }
        Ok(())
    }
}

async fn fire_row_events(ctx: &Context, events: &[RowEvent], rows: &mut QueuedRows) -> SqlResult<()> {
    if events.is_empty() {
        return Ok(());
    }
    let claims = ClaimBatch::open(ctx);
    let outcome = fire_claiming(ctx, events, rows, &claims).await;
    claims.finish(ctx, outcome).await
}

async fn fire_claiming(
    ctx: &Context,
    events: &[RowEvent],
    rows: &mut QueuedRows,
    claims: &ClaimBatch<'_>,
) -> SqlResult<()> {
    for event in events {
        for _ in 0..event.changes {
            ctx.step().await?;
            let [old, new] = event.widths.map(|width| width.map(|width| rows.pop(width)).transpose());
            event.fire(ctx, old?, new?).await?;
            claims.check_if_full(ctx).await?;
        }
    }
    Ok(())
}

impl RowEvent {
    /// The position of its first trigger that follows those of foreign keys.
    fn first_after_foreign_keys(&self) -> usize {
        self.triggers.partition_point(|number| self.plan.table.triggers[*number].name.as_str() < FOREIGN_KEY_TRIGGERS)
    }

    /// The same changes, with the triggers that precede those of foreign keys. This event keeps the others.
    fn split_off_early(&mut self) -> RowEvent {
        let count = self.first_after_foreign_keys();
        let triggers = self.triggers.drain(..count).collect();
        RowEvent { plan: self.plan.clone(), triggers, tables: self.tables.clone(), ..*self }
    }

    fn reads_transition_table(&self) -> bool {
        let mut triggers = self.triggers.iter().map(|number| &self.plan.table.triggers[*number]);
        triggers.any(|trigger| trigger.old_table.is_some() || trigger.new_table.is_some())
    }

    /// Calls its triggers for one change, or hands those that are deferred to the transaction.
    async fn fire(&self, ctx: &Context, old: Option<Row>, new: Option<Row>) -> SqlResult<()> {
        let (plan, event, tables) = (&self.plan, self.event, &self.tables);
        for &number in &self.triggers {
            let trigger = &plan.table.triggers[number];
            let constraint = Constraint::of_trigger(&plan.table, trigger);
            if let Some(deferred) = constraint.deferred_in(ctx) {
                let (table, catalog) = (plan.table.clone(), ctx.shared.catalog.clone());
                let work = Work::Trigger { table, catalog, event, old: old.clone(), new: new.clone(), role: self.role };
                deferred.add(ctx, constraint, work)?;
                continue;
            }
            let tables = tables.as_ref().map(|tables| tables.named_by(trigger)).unwrap_or_default();
            let _as_role = ctx.run_as(self.role)?;
            Firing { plan, event, old: old.as_ref(), new: new.as_ref() }.call(ctx, number, &tables).await?;
        }
        Ok(())
    }
}
