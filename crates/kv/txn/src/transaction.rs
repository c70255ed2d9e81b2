//! An open transaction: its statements, savepoints and buffered writes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, FastPaths};
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::range::{LockMode, LockSpec, Waits};

use crate::buffer::{OwnPage, Write};
use crate::owned::AheadRows;
use crate::read::ReducedRows;
use crate::read_counts::ReadCounts;
use crate::readers::ReadProtection;
use crate::registered_snapshot::RegisteredSnapshot;
use crate::reuse::CoreHandle;
use crate::scan::{Scan, ScanSpec};
use crate::snapshot::WrittenBy;
use crate::state::{Core, Phase};
use crate::{
    CatalogTimestamp, CommandId, Conflict, Isolation, SchemaGuard, Snapshot, TxnError, TxnResult, commit, release,
};

/// A point that [`Transaction::rollback_to`] can return to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Savepoint(pub CommandId);

/// An open transaction. All methods take `&self`, because the operators of a statement share it. Dropping it without a
/// commit rolls it back in the background.
pub struct Transaction {
    core: CoreHandle,
    protection: Option<ReadProtection>,
}

impl Transaction {
    pub(crate) fn new(core: Arc<Core>, protection: Option<ReadProtection>) -> Transaction {
        Transaction { core: CoreHandle::new(core), protection }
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

    pub fn set_schema_guard(&self, guard: Arc<dyn SchemaGuard>) {
        self.core.state.lock().schema.guard = Some(guard);
    }

    /// Changes the options of a transaction that has at most [held](Transaction::hold) locks so far.
    pub fn set_modes(&self, isolation: Isolation, read_only: bool) {
        let state = self.core.state.lock();
        assert!(state.reads.is_empty() && state.buffer.is_empty(), "the modes are set before any read or write");
        self.core.modes.set(isolation, read_only || self.core.is_anonymous());
        self.core.check_invariants(&state);
    }

    pub fn set_lock_timeout(&self, timeout: Option<Duration>) {
        self.core.state.lock().locker.timeout = timeout;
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

    /// Reports a write to `key` that `snapshot` does not see, as PostgreSQL's `TM_SelfModified` does. It sends no request.
    pub fn written_since(&self, snapshot: Snapshot, key: &Key) -> TxnResult<Option<WrittenBy>> {
        let author = self.core.state.lock().buffer.first_author_since(key, snapshot.command)?;
        Ok(author
            .map(|author| if author == snapshot.command { WrittenBy::ThisCommand } else { WrittenBy::LaterCommand }))
    }

    /// The first command of this transaction that wrote `key`. It sends no request.
    pub fn first_writer(&self, key: &Key) -> TxnResult<Option<CommandId>> {
        self.core.state.lock().buffer.first_author_since(key, CommandId::FIRST)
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

    /// Reads the values of `keys`, with one request per range. `lock` also locks the keys that exist, or with
    /// [`LockSpec::absent_too`] all of them.
    pub async fn get(&self, snapshot: Snapshot, keys: &[Key], lock: Option<LockSpec>) -> TxnResult<Vec<Option<Bytes>>> {
        self.core.get_many(snapshot, keys, lock, false).await
    }

    /// Like [`Transaction::get`] without a lock, but the ranges may run a plan fragment over the rows instead of sending them.
    ///
    /// Each request begins with a further get that carries the fragment, and whose row is the result. A node of the previous
    /// release finds no row for that get, and sends all others.
    pub async fn get_reduced(&self, snapshot: Snapshot, keys: &[Key], fragment: &Bytes) -> TxnResult<ReducedRows> {
        self.core.get_reduced(snapshot, keys, fragment).await
    }

    /// Like [`Transaction::get`] for a constraint check: it reads the latest committed versions, and `snapshot` only selects
    /// the own writes. The keys do not enter the read set, and the transaction commits above what it saw (rules 20 and 21).
    pub async fn get_latest(
        &self,
        snapshot: Snapshot,
        keys: &[Key],
        lock: Option<LockSpec>,
    ) -> TxnResult<Vec<Option<Bytes>>> {
        self.core.get_many(snapshot, keys, lock, true).await
    }

    /// The transaction that wrote each row, or `None` where `snapshot` sees no row.
    pub async fn row_writers(&self, snapshot: Snapshot, keys: &[Key]) -> TxnResult<Vec<Option<TxnId>>> {
        self.core.writers(snapshot, keys).await
    }

    /// Opens a scan, which merges the transaction's own writes into the rows of the ranges.
    pub fn scan(&self, spec: ScanSpec) -> Scan {
        Scan::new(self.core.clone(), spec)
    }

    /// True if `snapshot` may see own writes in `span`. False positives are possible.
    pub fn has_own_writes(&self, snapshot: Snapshot, span: &Span) -> bool {
        self.core.state.lock().buffer.may_show(span, snapshot.command)
    }

    /// True if the command `since` or a later one may have written in `span`. False positives are possible.
    pub fn may_have_writes_since(&self, since: CommandId, span: &Span) -> bool {
        self.core.state.lock().buffer.may_have_writes_since(span, since)
    }

    /// The newest values of the keys in `span` that the command `since` or a later one wrote. It examines up to `keys_max` keys.
    pub fn writes_since(&self, since: CommandId, span: &Span, keys_max: usize) -> TxnResult<OwnPage> {
        self.core.state.lock().buffer.page_since(span, since, keys_max)
    }

    /// Like [`Transaction::writes_since`] for one key. Calls in key order read each spilled block once. `Some(None)` is
    /// a deletion.
    pub fn write_since(&self, since: CommandId, key: &[u8]) -> TxnResult<Option<Option<Bytes>>> {
        let state = self.core.state.lock();
        if state.buffer.first_author_since(key, since)?.is_none() {
            return Ok(None);
        }
        state.buffer.get(key, CommandId::MAX)
    }

    /// The buffered writes in `span` that the snapshot sees, as [`keyspace::PackedWrite`]s for a range to merge with its rows. `None`
    /// if they exceed `bytes_max`, or if the ranges are not asked for the span.
    pub fn own_writes(
        &self,
        snapshot: Snapshot,
        span: &Span,
        bytes_max: usize,
    ) -> TxnResult<Option<keyspace::BlockBuilder>> {
        let state = &mut *self.core.state.lock();
        if state.owned.contains_span(span) {
            return Ok(None);
        }
        state.buffer.packed(span, snapshot.command, bytes_max)
    }

    /// Makes the commit fail, at every isolation level, if another transaction writes to `span` above the top-level
    /// statement's timestamp. For schema changes that read rows, such as an index backfill. A rollback to an earlier
    /// savepoint removes the pin, except under SERIALIZABLE, where it counts as a read.
    pub fn pin(&self, span: Span) {
        let state = &mut *self.core.state.lock();
        // The only other writers of an owned span are the transactions that write it ahead for this commit.
        if !state.owned.contains_span(&span) {
            state.reads.keep_provisional();
            if self.core.modes.isolation() == Isolation::Serializable {
                state.reads.add_span(span.clone());
            }
            state.dependencies.pin(state.commands.current(), state.timestamps.read().at, span);
        }
    }

    /// Declares that no other transaction can know of `span` before this one commits, as for a new table or index. Reads
    /// and locks in the span are then served from the write buffer, without a request.
    ///
    /// With `ahead`, the commit may write the span first, in separate transactions.
    pub fn own(&self, span: Span, ahead: Option<AheadRows>) {
        self.core.state.lock().owned.add(span, ahead);
    }

    /// Makes the commit write an owned span even if the transaction drops it, because its history will be read.
    pub fn keep(&self, span: Span) {
        self.core.state.lock().owned.kept.insert(span.start);
    }

    pub fn owns(&self, span: &Span) -> bool {
        self.core.state.lock().owned.contains_span(span)
    }

    /// Buffers a write of the current command; `None` deletes. `changes_key` is true if the row is deleted or a column of
    /// one of its keys changes (rule 20).
    pub fn put(&self, key: Key, value: Option<Bytes>, changes_key: bool) -> TxnResult<()> {
        self.buffer(key, Write { value, changes_key, must_be_absent: false }, None)
    }

    /// Buffers a write without reading the key. The commit fails with `KeyExists` if the key has a live version.
    pub fn put_new(&self, key: Key, value: Bytes) -> TxnResult<()> {
        assert!(!self.may_inherit(&key), "a commit does not see inherited rows");
        self.buffer(key, Write { value: Some(value), changes_key: false, must_be_absent: true }, None)
    }

    /// [`Transaction::put`] by the statement that has `snapshot`, for a key that [`Transaction::written_since`] is asked about.
    pub fn put_as(&self, snapshot: Snapshot, key: Key, value: Option<Bytes>, changes_key: bool) -> TxnResult<()> {
        self.buffer(key, Write { value, changes_key, must_be_absent: false }, Some(snapshot.command))
    }

    fn buffer(&self, key: Key, write: Write, author: Option<CommandId>) -> TxnResult<()> {
        if self.core.modes.is_read_only() {
            return Err(TxnError::ReadOnly);
        }
        let state = &mut *self.core.state.lock();
        let runs = state.buffer.runs();
        state.put(key, write, author)?;
        if state.buffer.runs() > runs {
            self.core.client.metrics.buffer_spills.inc();
        }
        Ok(())
    }

    /// Buffers all writes of the transaction at once. `rows` are in key order.
    pub(crate) fn put_all(&self, rows: Vec<(Key, Write)>) -> TxnResult<()> {
        let state = &mut *self.core.state.lock();
        state.buffer.fill(rows, state.commands.current())
    }

    /// The number of writes so far, including those that were replaced or rolled back.
    pub fn write_count(&self) -> usize {
        self.core.state.lock().buffer.write_count
    }

    /// The memory that the buffered writes take, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.core.state.lock().buffer.bytes()
    }

    /// An estimate of what a commit stores, in bytes. It includes the writes that were spilled.
    pub fn commit_bytes(&self) -> usize {
        let buffer = &self.core.state.lock().buffer;
        buffer.bytes() + buffer.spilled_bytes()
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
                if undone.changes(&key) && self.try_hold(&key, mode).await {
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

    /// The cost of all reads so far.
    pub fn reads_sent(&self) -> ReadCounts {
        self.core.state.lock().counters.reads_sent
    }

    /// Under SERIALIZABLE, fails with `Serialization` if the read set has changed by now. Call it before reporting a
    /// constraint violation, which may contradict what the transaction has read.
    pub async fn check_reads(&self) -> TxnResult<()> {
        if self.core.modes.isolation() != Isolation::Serializable {
            return Ok(());
        }
        self.forbid_speculation()?;
        let now = self.core.client.fresh().await?;
        self.core.refresh(now.at).await
    }

    /// Releases one lock early. Only for a transaction that holds locks on behalf of a session and writes nothing.
    pub fn release_lock<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, TxnResult<()>> {
        Box::pin(async move {
            self.core.state.lock().locks.forget(key);
            self.core.state.lock().locker.forget_unvalidated(key);
            release::keys(&self.core.client, self.core.id, vec![key.clone()]).await
        })
    }

    /// True if a constraint check may have seen versions that later statements will not see.
    pub fn has_checked_above_snapshot(&self) -> bool {
        self.core.modes.isolation() != Isolation::ReadCommitted && {
            let state = self.core.state.lock();
            state.timestamps.commit_floor() > state.timestamps.read().at
        }
    }

    /// True if a constraint check has locked `key`, which may have a version above the read timestamp. It sends no request.
    pub fn is_locked_above_snapshot(&self, key: &Key) -> bool {
        let state = self.core.state.lock();
        let lock = state.locks.write_lock(key);
        lock.table.is_some_and(|(_, seen)| seen > state.timestamps.read().at) && lock.seen_latest.is_none()
    }

    /// Those of `keys` that the transaction has not locked.
    pub fn unlocked_among(&self, keys: &[Key]) -> Vec<Key> {
        let state = self.core.state.lock();
        keys.iter().filter(|key| !state.locks.holds(key)).cloned().collect()
    }

    /// Releases locks that were taken only to wait for their holders. `keys` are in key order, and come from a call of
    /// [`Transaction::unlocked_among`] just before they were requested. Nothing may have been written under those locks.
    pub fn release_awaited(&self, mut keys: Vec<Key>) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            {
                let state = &mut *self.core.state.lock();
                keys.retain(|key| state.locks.holds(key));
                if keys.is_empty() {
                    return Ok(());
                }
                keys.iter().for_each(|key| state.locks.forget(key));
                state.locker.note_release(&state.locks);
            }
            release::keys(&self.core.client, self.core.id, keys).await
        })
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

    /// The locks that the transaction holds, each with the strongest mode requested.
    pub fn locks(&self) -> Vec<(Key, LockMode)> {
        self.core.state.lock().locks.list()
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
