//! An open transaction: its statements, snapshots and savepoints, and its end.

use std::sync::Arc;

use env::{BoxFuture, FastPaths};
use keyspace::{Key, Timestamp, TxnId};
use rpc::range::{LockMode, Waits};

use crate::lock::release;
use crate::readers::ReadProtection;
use crate::registered_snapshot::RegisteredSnapshot;
use crate::state::{Core, Phase};
use crate::{CatalogTimestamp, CommandId, Conflict, Isolation, SchemaGuard, Snapshot, TxnError, TxnResult, commit};

/// A point that [`Transaction::rollback_to`] can return to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Savepoint(pub CommandId);

/// An open transaction. All methods take `&self`, because the operators of a statement share it. Dropping it without a
/// commit rolls it back in the background. [`Reads`](crate::Reads), [`Locks`](crate::Locks) and
/// [`BufferedWrites`](crate::BufferedWrites) do its work on rows.
pub struct Transaction {
    core: Arc<Core>,
    protection: Option<ReadProtection>,
}

impl Transaction {
    pub(crate) fn new(core: Arc<Core>, protection: Option<ReadProtection>) -> Transaction {
        Transaction { core, protection }
    }

    /// Lets the GC threshold pass this transaction, for one that stays open only to own locks.
    pub fn without_protection(mut self) -> Transaction {
        drop(self.protection.take());
        self
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.core
    }

    pub fn id(&self) -> TxnId {
        self.core.id
    }

    /// The timestamp that was fetched to begin it. It equals the id, except that a forwarded transaction has an older id.
    pub fn began_at(&self) -> Timestamp {
        self.core.began_at
    }

    /// The read timestamp of the top-level statement, with the catalog version at that timestamp.
    pub fn timestamp(&self) -> CatalogTimestamp {
        self.core.state.lock().timestamps.read()
    }

    /// Exports the read timestamp for [`Transaction::adopt_snapshot`]. The transaction then commits above it, so that
    /// importers do not see its writes.
    pub fn share_snapshot(&self) -> CatalogTimestamp {
        self.require_later_commit();
        self.timestamp()
    }

    /// Rules out the current read timestamp as the commit timestamp: unless the transaction moves before, its commit fetches
    /// a fresh one.
    pub fn require_later_commit(&self) {
        let mut state = self.core.state.lock();
        let later = Timestamp(state.timestamps.read().at.0.saturating_add(1));
        state.timestamps.raise_commit_floor(later);
    }

    /// True if the transaction may write, and has buffered writes or holds locks.
    pub fn is_writer(&self) -> bool {
        let state = self.core.state.lock();
        !self.core.modes.is_read_only() && (!state.buffer.is_empty() || !state.locks.is_empty())
    }

    /// Imports the snapshot of another open transaction, before the first read. Versions committed since then conflict
    /// with this transaction's writes at every isolation level.
    pub fn adopt_snapshot(&self, snapshot: CatalogTimestamp) -> TxnResult<()> {
        let start = self.core.id.start();
        if snapshot.at >= start {
            return Err(TxnError::NotSupported { what: format!("reading at {}, which is in the future", snapshot.at) });
        }
        let mut state = self.core.state.lock();
        assert!(state.reads.is_empty() && state.buffer.is_empty(), "a snapshot is adopted before any read or write");
        state.timestamps.adopt(snapshot, start);
        Ok(())
    }

    /// True if the read timestamp cannot advance, so that a conflict fails the transaction instead of restarting a statement.
    pub fn keeps_snapshot(&self) -> bool {
        self.core.keeps_snapshot()
    }

    /// The cluster version as far as this node knows it.
    pub fn cluster_version(&self) -> u32 {
        self.core.client.router.cluster_version()
    }

    pub fn isolation(&self) -> Isolation {
        self.core.modes.isolation()
    }

    #[inline]
    pub fn fast_paths(&self) -> &FastPaths {
        &self.core.fast_paths
    }

    /// A number that this transaction has not returned before, not even in work that was rolled back.
    pub fn next_serial(&self) -> u64 {
        self.core().state.lock().counters.next_serial()
    }

    #[inline]
    pub fn knobs(&self) -> &env::Knobs {
        self.core().client.env.knobs()
    }

    pub fn set_schema_guard(&self, guard: Arc<dyn SchemaGuard>) {
        self.core.state.lock().schema.guard = Some(guard);
    }

    /// Changes the options of a transaction that has at most [held](crate::Locks::hold) locks so far.
    pub fn set_modes(&self, isolation: Isolation, read_only: bool) {
        let state = self.core.state.lock();
        assert!(state.reads.is_empty() && state.buffer.is_empty(), "the modes are set before any read or write");
        self.core.modes.set(isolation, read_only || self.core.is_anonymous());
        self.core.check_invariants(&state);
    }

    /// Starts a top-level statement with a new command. Under READ COMMITTED every statement but the first also fetches a
    /// fresh timestamp.
    pub async fn begin_statement(&self) -> TxnResult<()> {
        let moves = {
            let mut state = self.core.state.lock();
            state.set_restart_point();
            let is_first = state.timestamps.begin_statement();
            self.core.check_invariants(&state);
            self.core.modes.isolation() == Isolation::ReadCommitted
                && !is_first
                && !self.core.historic
                && !self.is_speculative()
        };
        if moves { self.core.move_statement().await } else { Ok(()) }
    }

    /// Prepares to retry the top-level statement after `StatementRestart`. It discards the writes, reads and savepoints of
    /// the statement and of its nested statements, keeps their locks, and moves to a fresh timestamp. Fails with
    /// `Serialization` if the isolation level forbids that, or if the reads of earlier statements cannot be refreshed. A speculative
    /// transaction becomes an ordinary one.
    pub async fn restart_statement(&self) -> TxnResult<()> {
        self.undo_statement()?;
        if self.is_speculative() { self.stop_speculating().await } else { self.core.move_for_restart().await }
    }

    /// Makes the work so far permanent for restarts, before a nested statement whose enclosing statements cannot restart.
    pub fn set_restart_point(&self) {
        self.core.state.lock().set_restart_point();
    }

    /// Like [`Transaction::restart_statement`], back to [`Transaction::set_restart_point`]. The enclosing statements continue.
    pub async fn restart_nested_statement(&self) -> TxnResult<()> {
        self.undo_statement()?;
        self.core.move_within_statement().await
    }

    fn undo_statement(&self) -> TxnResult<()> {
        self.core.client.metrics.statement_restarts.inc();
        {
            let mut state = self.core.state.lock();
            let (from, to) = state.commands.restart();
            state.counters.restarts += 1;
            state.buffer.undo(from, to);
            state.reads.restart_statement();
            state.observations.iter_mut().for_each(|observations| observations.restart());
            state.dependencies.restart(from);
            state.locks.restart(from);
            self.core.check_invariants(&state);
        }
        if self.core.keeps_snapshot() {
            return Err(TxnError::serialization(Conflict::Overwritten, None, None));
        }
        Ok(())
    }

    /// Lets a schema change under REPEATABLE READ read, lock and overwrite the latest data, until the guard is dropped.
    /// The transaction then returns to its snapshot if it `has_read`, and otherwise keeps the new timestamp.
    pub async fn read_now(&self, has_read: bool) -> TxnResult<ReadsNow> {
        assert!(self.core.modes.isolation() == Isolation::RepeatableRead, "other levels have no snapshot to suspend");
        let reads_now = {
            let mut state = self.core.state.lock();
            state.timestamps.suspend(has_read);
            state.locks.reads_latest = true;
            ReadsNow { core: self.core.clone() }
        };
        self.core.move_statement().await?;
        Ok(reads_now)
    }

    /// True if the transaction reads at [`TxnOptions::as_of`](crate::TxnOptions::as_of).
    pub fn is_historic(&self) -> bool {
        self.core.historic
    }

    /// Moves a transaction that has read nothing yet to a fresh timestamp. It keeps its locks.
    pub async fn renew(&self) -> TxnResult<()> {
        self.core.move_statement().await
    }

    /// Moves to a fresh timestamp if the isolation level, the reads and the schema in use allow that. Returns true if it has.
    pub async fn try_advance(&self) -> TxnResult<bool> {
        if self.core.keeps_snapshot() || self.core.historic || self.is_speculative() {
            return Ok(false);
        }
        match self.core.move_within_statement().await {
            Err(TxnError::Serialization { .. } | TxnError::SchemaChanged { .. }) => Ok(false),
            moved => moved.map(|()| true),
        }
    }

    /// The transaction's read timestamp and its current command. A statement takes it once, after
    /// [`Transaction::begin_statement`] or [`Transaction::restart_statement`]: a later call may see the statement's own writes.
    pub fn snapshot(&self) -> Snapshot {
        self.core.state.lock().snapshot()
    }

    /// Registers a snapshot that was just taken, for a statement that may run nested statements or stay open as a cursor.
    pub fn register(&self, snapshot: Snapshot) -> RegisteredSnapshot {
        RegisteredSnapshot::new(self.core.clone(), snapshot)
    }

    /// Starts a nested statement. Its snapshot sees all writes so far, and under READ COMMITTED has a fresh timestamp.
    /// The outer statement's snapshot, scans and restart point do not change.
    pub async fn nested_snapshot(&self) -> TxnResult<RegisteredSnapshot> {
        let core = &self.core;
        let fresh = match core.modes.isolation() {
            Isolation::ReadCommitted if !core.historic && !core.is_speculative() => Some(core.client.fresh().await?),
            _ => None,
        };
        let snapshot = {
            let mut state = core.state.lock();
            let command = state.commands.advance();
            if let Some(fresh) = fresh {
                state.timestamps.note_nested(fresh);
            }
            Snapshot { timestamp: fresh.unwrap_or(state.timestamps.read()).at, command }
        };
        Ok(self.register(snapshot))
    }

    /// A timestamp that has the same catalog version as `snapshot`. It is `None` if all snapshots of the running statement
    /// have the version of [`Transaction::timestamp`].
    pub fn catalog_timestamp_of(&self, snapshot: Snapshot) -> Option<CatalogTimestamp> {
        self.core.state.lock().timestamps.catalog_of(snapshot.timestamp)
    }

    /// True if the snapshot's timestamp was fetched while the current top-level statement was running.
    pub fn is_fresh(&self, snapshot: Snapshot) -> bool {
        let core = &self.core;
        let state = core.state.lock();
        let is_current = core.read_timestamp(&state, snapshot) >= state.timestamps.read().at;
        is_current && state.timestamps.is_fresh() && !core.historic
    }

    /// Puts the commit timestamp a further `count` above those of all earlier commits, so that logical replication can
    /// number the changes in between. It costs nothing while the total is below [`Timestamp::SPACING`].
    pub fn reserve_positions(&self, count: usize) {
        self.core.state.lock().counters.positions += count;
    }

    /// Starts a new command, so that the next [`Transaction::snapshot`] sees all writes so far.
    pub fn next_command(&self) -> CommandId {
        self.core.state.lock().commands.advance()
    }

    /// Creates a savepoint, between statements or inside one. It sends no request.
    pub fn savepoint(&self) -> Savepoint {
        Savepoint(self.core.state.lock().commands.add_savepoint())
    }

    /// The number of savepoints that have not been released.
    pub fn savepoint_depth(&self) -> usize {
        self.core.state.lock().commands.boundaries().savepoints.len()
    }

    /// The implicit savepoint before the first statement.
    pub fn beginning(&self) -> Savepoint {
        Savepoint(CommandId::FIRST)
    }

    /// Releases the savepoint and all later ones.
    pub fn release_savepoint(&self, savepoint: Savepoint) {
        self.core.state.lock().commands.release_savepoint(savepoint.0);
    }

    /// Discards the writes and releases the locks since the savepoint, in time proportional to their count. The savepoint
    /// stays valid, and reads stay in the read set (rule 23).
    pub fn rollback_to(&self, savepoint: Savepoint) -> BoxFuture<'_, TxnResult<()>> {
        self.rollback_keeping(savepoint, Vec::new())
    }

    /// Like [`Transaction::rollback_to`], but downgrades the locks on the keys in `kept` no further than to the given modes.
    pub fn rollback_keeping(&self, savepoint: Savepoint, kept: Vec<(Key, LockMode)>) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            self.core.refresh_locked_reads().await?;
            let (mut undone, inserts, unanswered) = {
                let state = &mut *self.core.state.lock();
                let to = state.commands.roll_back_to(savepoint.0);
                state.buffer.undo(savepoint.0, to);
                state.dependencies.unpin(savepoint.0);
                let mut undone = state.locks.undo(savepoint.0);
                state.keep_implicit_locks(&mut undone);
                state.locker.roll_back(&mut state.locks, &mut undone);
                (undone, state.take_undone_inserts(), state.locks.take_unanswered())
            };
            release::unknown(&self.core, unanswered).await?;
            release::abandoned_waits(&self.core).await?;
            for (key, mode) in kept {
                // A downgrade needs a lock that includes the mode, and SHARE does not include ROW EXCLUSIVE.
                if undone.changes(&key) && self.locks().try_hold(&key, mode).await {
                    undone.keep_at_least(&key, mode);
                }
            }
            if !inserts.is_empty() {
                release::keys(&self.core.client, self.core.id, inserts).await?;
            }
            release::undone(&self.core.client, self.core.id, &undone).await
        })
    }

    /// The time that statements have waited, and the count of their restarts.
    pub fn waits(&self) -> (Waits, u64) {
        let state = self.core.state.lock();
        (state.counters.waits, state.counters.restarts)
    }

    /// True if a constraint check may have seen versions that later statements will not see.
    pub fn has_checked_above_snapshot(&self) -> bool {
        self.core.modes.isolation() != Isolation::ReadCommitted && {
            let state = self.core.state.lock();
            state.timestamps.commit_floor() > state.timestamps.read().at
        }
    }

    /// Marks the transaction as a catalog change. Its commit notifies the oracle first (rule 31) and sets `version_key` to
    /// the commit timestamp, as 8 bytes in big-endian order.
    pub fn mark_catalog_change(&self, version_key: Key) {
        let schema = &mut self.core.state.lock().schema;
        (schema.version_key, schema.has_unexamined_changes) = (Some(version_key), true);
    }

    /// Until the guard is dropped, nested statements do not move the transaction to another catalog version. The running
    /// schema change would miss what has changed in between.
    #[must_use]
    pub fn edit_catalog(&self) -> impl Send + use<> {
        self.core.state.lock().schema.edit()
    }

    pub fn changes_catalog(&self) -> bool {
        self.core.state.lock().schema.is_changed()
    }

    /// Commits, and returns the commit timestamp. For a transaction without writes that is the last statement's timestamp.
    pub async fn commit(self) -> TxnResult<Timestamp> {
        if let Some(at) = commit::without_effects(&self.core) {
            return Ok(at);
        }
        if self.is_speculative() {
            self.stop_speculating().await?;
        }
        if self.may_need_placement() {
            self.await_placement().await?;
        }
        if self.may_need_announcement() {
            self.announce_changes().await?;
        }
        env::urgent(commit::commit(&self.core)).await.map_err(|error| self.core.client.classify(error))
    }

    pub async fn rollback(self) {
        self.core.state.lock().phase = Phase::Over;
        self.core.client.metrics.rollbacks.inc();
        env::urgent(release::all(&self.core)).await;
    }
}

/// The guard of [`Transaction::read_now`].
pub struct ReadsNow {
    core: Arc<Core>,
}

impl Drop for ReadsNow {
    fn drop(&mut self) {
        let mut state = self.core.state.lock();
        state.locks.reads_latest = false;
        state.timestamps.resume();
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let (phase, _slot, _announced) = {
            let state = &mut *self.core.state.lock();
            (state.phase, state.slot.take(), state.schema.announced.take())
        };
        if phase == Phase::Open {
            self.core.client.metrics.rollbacks.inc();
            release::all_in_background(&self.core);
        }
    }
}
