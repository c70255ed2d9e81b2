//! The state of an open transaction, which its handle, its scans and its commit share.
//!
//! Each part of [`State`] checks its own invariants, and [`Core::check_invariants`] adds those between parts. They hold at the
//! start and the restart of each statement, and at the commit.

mod commands;
pub(crate) mod copies;
mod counters;
mod dependencies;
pub(crate) mod inserts;
pub(crate) mod lock_set;
mod locker;
pub(crate) mod observations;
pub(crate) mod owned;
pub(crate) mod read_counts;
pub(crate) mod read_set;
mod schema;
mod timestamps;
pub(crate) mod vacancies;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use env::sync::Mutex;
use env::{FastPaths, PinnedCharge};
use keyspace::{Key, Span, TableId, Timestamp, TxnId, system_span};
use rpc::range::{LockMode, LockSpec, LockTableId};

pub(crate) use self::locker::Reread;

use self::commands::Commands;
use self::counters::Counters;
use self::dependencies::Dependencies;
use self::locker::Locker;
use self::schema::Schema;
use self::timestamps::Timestamps;
use crate::buffer::{Buffer, Write};
use crate::load_control::Slot;
use crate::options::{Modes, TxnOptions};
use crate::shared::Client;
use crate::state::inserts::Inserts;
use crate::state::lock_set::LockSet;
use crate::state::observations::Observations;
use crate::state::owned::Owned;
use crate::state::read_set::ReadSet;
use crate::{CatalogTimestamp, CommandId, Conflict, Isolation, Snapshot, TxnError, TxnResult};

/// The part of a transaction that it shares with its scans and background tasks.
pub(crate) struct Core {
    pub client: Arc<Client>,
    pub id: TxnId,
    /// See [`Transaction::began_at`](crate::Transaction::began_at).
    pub began_at: Timestamp,
    pub modes: Modes,
    /// True for reads AS OF SYSTEM TIME, which belong to no transaction at the leaders (rule 17).
    pub historic: bool,
    /// See [`TxnClient::begin_undated`](crate::TxnClient::begin_undated).
    pub is_undated: bool,
    /// See [`Transaction::is_speculative`](crate::Transaction::is_speculative).
    pub is_speculative: AtomicBool,
    /// True if it began as a speculative transaction, whose id may have been fetched seconds earlier.
    pub has_spare_id: bool,
    /// Set if the read timestamp is old enough for follower reads: the timestamp up to which a follower may ask to close.
    pub settled: Option<Timestamp>,
    /// The transaction on whose behalf these reads are made, if it is another one.
    pub reads_for: Option<TxnId>,
    pub fast_paths: FastPaths,
    pub state: Mutex<State>,
}

pub(crate) struct State {
    pub timestamps: Timestamps,
    pub commands: Commands,
    pub buffer: Buffer,
    /// Spans that no other transaction reads or writes; see [`BufferedWrites::own`](crate::BufferedWrites::own).
    pub owned: Owned,
    pub reads: ReadSet,
    /// The reads of a speculative transaction until they are validated. It cannot commit from this node before that.
    pub observations: Option<Box<Observations>>,
    pub dependencies: Dependencies,
    pub locks: LockSet,
    pub locker: Locker,
    pub inserts: Inserts,
    pub schema: Schema,
    /// The written storages that have constraints, once [`Transaction::await_placement`](crate::Transaction::await_placement) has run.
    pub constrained: Option<Vec<TableId>>,
    pub counters: Counters,
    pub phase: Phase,
    /// True once an undated transaction has made its one read.
    pub has_read_undated: bool,
    /// Set while the transaction counts for load control.
    pub slot: Option<Slot>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Open,
    /// A commit has begun and is responsible for all cleanup.
    Committing,
    Over,
}

impl State {
    fn new(timestamp: CatalogTimestamp, buffer: Buffer, lock_memory: PinnedCharge) -> State {
        State {
            timestamps: Timestamps::new(timestamp),
            commands: Commands::new(),
            buffer,
            owned: Owned::default(),
            reads: ReadSet::default(),
            observations: None,
            dependencies: Dependencies::default(),
            locks: LockSet::default(),
            locker: Locker::new(lock_memory),
            inserts: Inserts::default(),
            schema: Schema::default(),
            constrained: None,
            counters: Counters::default(),
            phase: Phase::Open,
            has_read_undated: false,
            slot: None,
        }
    }

    pub fn snapshot(&self) -> Snapshot {
        Snapshot { timestamp: self.timestamps.read().at, command: self.commands.current() }
    }

    pub fn set_restart_point(&mut self) {
        self.commands.set_restart_point();
        self.reads.begin_statement();
        if let Some(observations) = &mut self.observations {
            observations.set_restart_point();
        }
        // The first statement's lock may have come with the start timestamp.
        if self.timestamps.has_begun_statement() {
            self.locker.reread = None;
        }
    }

    /// The own write of `key` by a command below `below`, and whether a read with `lock` must ask the key's range.
    #[inline]
    pub fn read_own(
        &mut self,
        key: &Key,
        below: CommandId,
        lock: Option<LockSpec>,
    ) -> TxnResult<(Option<Option<Bytes>>, bool)> {
        if !self.buffer.shows_anything(below) && self.owned.is_empty() {
            return Ok((None, true));
        }
        self.dependencies.copies.note_read(key);
        let written = self.buffer.get(key, below)?;
        // The lock under which the row was written includes KEY SHARE, and no rollback releases it without undoing this read.
        let is_held = |lock: LockSpec| lock.mode == LockMode::KeyShare && self.locks.table_of(key).is_some();
        let needs_range = (written.is_none() || !lock.is_none_or(is_held)) && !self.owned.contains(key);
        Ok((written, needs_range))
    }

    /// Buffers a write of the statement whose snapshot has the command `author`, by default the current one.
    pub fn put(&mut self, key: Key, write: Write, author: Option<CommandId>) -> TxnResult<()> {
        let command = self.commands.current();
        let author = author.unwrap_or(command);
        assert!(author <= command, "a write belongs to a command that has begun");
        self.note_write(&key);
        self.buffer.put(key, write, command, author, self.commands.boundaries())
    }

    /// Records the locks that the current command was granted in `table`, on keys whose versions are known up to `seen`. Fails
    /// if an earlier lock on one of them was lost.
    pub fn record_locks<'k>(
        &mut self,
        keys: impl DoubleEndedIterator<Item = &'k Key> + Clone,
        mode: LockMode,
        seen: Timestamp,
        table: LockTableId,
    ) -> TxnResult<()> {
        match self.locks.grant_page(keys, mode, seen, self.commands.current(), table) {
            Some(lost) => Err(TxnError::serialization(Conflict::LockLost, Some(lost.clone()), None)),
            None => Ok(()),
        }
    }

    /// A write to an existing table may depend on the provisional reads.
    #[inline]
    pub fn note_write(&mut self, key: &[u8]) {
        if self.reads.is_provisional() && !self.owned.contains(key) && !system_span().contains(key) {
            self.reads.keep_provisional();
        }
    }
}

impl Core {
    #[inline]
    pub fn new(client: &Arc<Client>, id: TxnId, timestamp: CatalogTimestamp, options: TxnOptions) -> Core {
        let TxnOptions { isolation, read_only, as_of, reads_for, lock_timeout, fast_paths } = options;
        let mut state = State::new(timestamp, client.buffer(), client.pinned_memory.charge());
        state.locker.timeout = lock_timeout;
        state.buffer.set_fast_paths(&fast_paths);
        Core {
            client: client.clone(),
            id,
            began_at: id.start().max(timestamp.at),
            modes: Modes::new(isolation, read_only || as_of.is_some()),
            historic: as_of.is_some(),
            is_undated: false,
            is_speculative: AtomicBool::new(false),
            has_spare_id: false,
            settled: None,
            reads_for,
            fast_paths,
            state: Mutex::new(state),
        }
    }

    /// The timestamp at which a read with `snapshot` is sent.
    pub fn read_timestamp(&self, state: &State, snapshot: Snapshot) -> Timestamp {
        match self.modes.isolation() {
            // Every range rejects this timestamp, in case a read has not called `require_timestamp`.
            _ if self.is_undated || self.is_speculative() => Timestamp::ZERO,
            // The whole read set is refreshed from one timestamp.
            Isolation::Serializable => state.timestamps.read().at,
            Isolation::ReadCommitted | Isolation::RepeatableRead => snapshot.timestamp,
        }
    }

    #[inline]
    pub fn is_speculative(&self) -> bool {
        self.is_speculative.load(Ordering::Relaxed)
    }

    /// True if the transaction's id may repeat, so that it must not own locks.
    pub fn is_anonymous(&self) -> bool {
        self.historic || self.is_undated
    }

    /// True if ordinary reads enter the read set.
    pub fn tracks_reads(&self) -> bool {
        self.modes.isolation() == Isolation::Serializable && !self.modes.is_read_only() && !self.is_speculative()
    }

    pub fn keeps_snapshot(&self) -> bool {
        let is_fixed = match self.modes.isolation() {
            Isolation::ReadCommitted => false,
            Isolation::RepeatableRead => true,
            // A read-only transaction has no read set, so it cannot be refreshed.
            Isolation::Serializable => self.modes.is_read_only(),
        };
        let state = self.state.lock();
        (is_fixed || state.timestamps.is_adopted()) && !state.timestamps.is_suspended() && !self.is_speculative()
    }

    /// Records that a request for locks in `span` is about to be sent. Fails if the node has no memory for them.
    pub fn ask_for_locks_in(&self, span: Span) -> TxnResult<()> {
        let state = &mut *self.state.lock();
        state.locker.begin_request(&state.locks)?;
        state.locks.ask_for_rows(span);
        self.may_lock(state);
        Ok(())
    }

    /// The start of the transaction's locks, unless the node's lease covers them now.
    pub fn unconfirmed_since(&self) -> Option<Timestamp> {
        let since = self.state.lock().locker.leased_since;
        since.filter(|since| !self.client.lease.covers(*since))
    }

    /// Succeeds only if every timestamp so far was issued before any other session could take over the transaction's locks.
    pub async fn confirm_lease(&self) -> TxnResult<()> {
        match self.unconfirmed_since() {
            Some(since) => Box::pin(self.client.lease.confirm(since)).await,
            None => Ok(()),
        }
    }

    /// Registers the transaction as a possible lock holder, so that waiters learn that it is alive.
    pub fn may_lock(&self, state: &mut State) {
        if state.locker.register() {
            self.client.lockers.add(self.id);
        }
    }

    #[inline]
    pub fn check_invariants(&self, state: &State) {
        if !self.client.env.knobs().checks_invariants {
            return;
        }
        let (State { timestamps, commands, .. }, isolation) = (state, self.modes.isolation());
        timestamps.check_invariants(isolation);
        commands.check_invariants();
        state.dependencies.check_invariants(isolation, timestamps.read().at, commands.current());
        let is_after_start = timestamps.earliest_commit() >= self.id.start();
        assert!(is_after_start || state.buffer.is_empty(), "no write commits below the start timestamp");
        assert!(state.observations.is_some() || !self.is_speculative(), "speculative reads are noted");
        assert_eq!(state.locks.reads_latest, timestamps.is_suspended(), "locks know of a suspended snapshot");
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        if state.locker.is_registered() {
            self.client.lockers.remove(self.id);
        }
        if state.inserts.is_registered {
            self.client.inserters.lock().remove(&self.id);
        }
    }
}
