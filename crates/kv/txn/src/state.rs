//! The state of an open transaction, which its handle, its scans and its commit share.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{FastPaths, PinnedCharge};
use keyspace::{Key, Span, Timestamp, TxnId, system_span};
use rpc::range::{LockMode, LockTableId, ReadReply, Waits};

use crate::buffer::{Buffer, Write};
use crate::copies::Copies;
use crate::inserts::Inserts;
use crate::load_control::Slot;
use crate::lock_set::LockSet;
use crate::options::Modes;
use crate::owned::Owned;
use crate::read_counts::ReadCounts;
use crate::read_set::ReadSet;
use crate::shared::Client;
use crate::snapshot::Boundaries;
use crate::{CatalogTimestamp, CommandId, Isolation, SchemaGuard, Snapshot, TxnResult};

/// The part of a transaction that it shares with its scans and background tasks.
pub(crate) struct Core {
    pub client: Arc<Client>,
    pub id: TxnId,
    pub modes: Modes,
    /// True for reads AS OF SYSTEM TIME, which belong to no transaction at the leaders (rule 17).
    pub historic: bool,
    /// Set if the read timestamp is old enough for follower reads: the timestamp up to which a follower may ask to close.
    pub settled: Option<Timestamp>,
    /// The transaction on whose behalf these reads are made, if it is another one.
    pub reads_for: Option<TxnId>,
    pub fast_paths: FastPaths,
    pub state: Mutex<State>,
}

pub(crate) struct State {
    /// The read timestamp of the running top-level statement.
    pub timestamp: CatalogTimestamp,
    /// The highest timestamp that a nested statement has fetched under READ COMMITTED.
    pub nested_timestamp: Timestamp,
    /// The timestamps of nested statements since `timestamp` at which the catalog version may have changed, in order.
    pub nested_catalogs: Vec<CatalogTimestamp>,
    /// The lowest permitted commit timestamp: the highest one at which a constraint was checked or a nested statement read.
    pub commit_floor: Timestamp,
    /// The highest permitted commit timestamp. Only a forwarded transaction has a limit.
    pub commit_deadline: Timestamp,
    /// See `Transaction::reserve_positions`.
    pub positions: usize,
    /// The last result of `Transaction::next_serial`.
    pub serial: u64,
    pub is_id_revealed: bool,
    /// See `Transaction::pin_lock_table`.
    pub pinned_lock_table: Option<LockTableId>,
    /// The locks that were granted with `Keep::ToTheEnd`, and not released since.
    pub unvalidated_locks: BTreeMap<Key, LockMode>,
    /// See `Transaction::depend_on_lease`.
    pub leased_since: Option<Timestamp>,
    /// The command that new writes and locks are tagged with.
    pub command: CommandId,
    pub boundaries: Boundaries,
    pub statements_begun: u64,
    /// The value of `statements_begun` when `timestamp` was fetched.
    pub fetched_for: u64,
    pub buffer: Buffer,
    pub reads: ReadSet,
    pub copies: Copies,
    /// The previous storage of the existing tables that were truncated or rewritten.
    pub replaced_tables: Vec<Span>,
    /// See [`Transaction::mark_derived`].
    pub derived: Vec<Span>,
    /// Spans that must not change after a timestamp at any isolation level, each with the command that pinned it.
    pub pins: Vec<(CommandId, Timestamp, Span)>,
    /// Spans that no other transaction reads or writes; see [`Transaction::own`].
    pub owned: Owned,
    pub locks: LockSet,
    pub inserts: Inserts,
    /// The memory charged for `locks`, as of the last lock request.
    lock_memory: PinnedCharge,
    /// The result of the last lock request at a later timestamp, for the restart that it has caused.
    pub reread: Option<Box<Reread>>,
    /// Reads of locked rows that a restart has not refreshed, each with the timestamp at which it was last known to be valid.
    pub unrefreshed: Vec<(Span, Timestamp)>,
    /// True if the transaction is registered in the client's [`Lockers`](crate::lockers::Lockers).
    is_locker: bool,
    /// The time that statements have spent waiting.
    pub waits: Waits,
    /// See [`Transaction::reads_sent`].
    pub reads_sent: ReadCounts,
    /// The count of statement restarts.
    pub restarts: u64,
    pub lock_timeout: Option<Duration>,
    pub guard: Option<Arc<dyn SchemaGuard>>,
    /// The catalog's version key, if the transaction changes the catalog.
    pub catalog_change: Option<Key>,
    /// Shared with the guards of [`Transaction::edit_catalog`].
    pub catalog_editors: Weak<()>,
    /// True if the snapshot was imported from another transaction.
    pub has_adopted: bool,
    /// See [`Transaction::read_now`].
    pub reads_now: Option<SuspendedSnapshot>,
    pub phase: Phase,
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

/// A REPEATABLE READ snapshot while a statement reads the latest data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SuspendedSnapshot {
    /// The timestamp to restore afterwards. `None` keeps the statement's timestamp.
    pub timestamp: Option<CatalogTimestamp>,
}

impl State {
    pub fn new(
        timestamp: CatalogTimestamp,
        lock_timeout: Option<Duration>,
        buffer: Buffer,
        lock_memory: PinnedCharge,
    ) -> State {
        State {
            timestamp,
            nested_timestamp: Timestamp::ZERO,
            nested_catalogs: Vec::new(),
            positions: 0,
            serial: 0,
            is_id_revealed: false,
            pinned_lock_table: None,
            unvalidated_locks: BTreeMap::new(),
            leased_since: None,
            commit_floor: Timestamp::ZERO,
            commit_deadline: Timestamp::MAX,
            command: CommandId::FIRST,
            boundaries: Boundaries::new(),
            statements_begun: 0,
            fetched_for: 1,
            buffer,
            reads: ReadSet::default(),
            copies: Copies::default(),
            replaced_tables: Vec::new(),
            derived: Vec::new(),
            pins: Vec::new(),
            owned: Owned::default(),
            locks: LockSet::default(),
            inserts: Inserts::default(),
            lock_memory,
            reread: None,
            unrefreshed: Vec::new(),
            is_locker: false,
            waits: Waits::default(),
            reads_sent: ReadCounts::default(),
            restarts: 0,
            lock_timeout,
            guard: None,
            catalog_change: None,
            catalog_editors: Weak::new(),
            has_adopted: false,
            reads_now: None,
            phase: Phase::Open,
            slot: None,
        }
    }

    pub fn snapshot(&self) -> Snapshot {
        Snapshot { timestamp: self.timestamp.at, command: self.command }
    }

    pub fn next_command(&mut self) -> CommandId {
        self.command = CommandId(self.command.0 + 1);
        self.command
    }

    pub fn set_restart_point(&mut self) {
        self.boundaries.statement = self.next_command();
        self.reads.begin_statement();
        // The first statement's lock may have come with the start timestamp.
        if self.statements_begun > 0 {
            self.reread = None;
        }
    }

    /// Buffers a write of the statement whose snapshot has the command `author`, by default the current one.
    pub fn put(&mut self, key: Key, write: Write, author: Option<CommandId>) -> TxnResult<()> {
        let author = author.unwrap_or(self.command);
        assert!(author <= self.command, "a write belongs to a command that has begun");
        self.note_write(&key);
        self.buffer.put(key, write, self.command, author, &self.boundaries)
    }

    /// A write to an existing table may depend on the provisional reads.
    #[inline]
    pub fn note_write(&mut self, key: &[u8]) {
        if self.reads.is_provisional() && !self.owned.contains(key) && !system_span().contains(key) {
            self.reads.keep_provisional();
        }
    }

    pub fn charge_locks(&mut self) {
        self.lock_memory.set(self.locks.bytes());
    }

    /// Advances the read timestamp to `timestamp`, which was just fetched.
    pub fn move_to(&mut self, timestamp: CatalogTimestamp) {
        (self.timestamp, self.fetched_for) = (timestamp, self.statements_begun);
        self.nested_catalogs.clear();
    }

    /// Like [`State::move_to`], while READ COMMITTED statements still read at earlier timestamps and need their catalogs.
    pub fn move_keeping_catalogs(&mut self, timestamp: CatalogTimestamp) {
        self.note_nested(timestamp);
        if self.nested_catalogs.first().is_some_and(|first| first.at > self.timestamp.at) {
            self.nested_catalogs.insert(0, self.timestamp);
        }
        (self.timestamp, self.fetched_for) = (timestamp, self.statements_begun);
    }

    /// Records the timestamp of a nested statement.
    pub fn note_nested(&mut self, fresh: CatalogTimestamp) {
        // `timestamp` stays, so the commit still checks the schema from the outer statement's timestamp on.
        self.raise_commit_floor(fresh.at);
        self.nested_timestamp = self.nested_timestamp.max(fresh.at);
        let last = self.nested_catalogs.last().copied().unwrap_or(self.timestamp);
        if fresh.at > last.at && (fresh.catalog != last.catalog || fresh.unsettled || last.unsettled) {
            self.nested_catalogs.push(fresh);
        }
    }

    pub fn raise_commit_floor(&mut self, to: Timestamp) {
        self.commit_floor = self.commit_floor.max(to);
    }

    /// The lowest timestamp at which a new statement may read.
    pub fn oldest_read(&self) -> Timestamp {
        let suspended = self.reads_now.and_then(|suspended| suspended.timestamp);
        suspended.map_or(self.timestamp.at, |timestamp| timestamp.at.min(self.timestamp.at))
    }
}

impl Core {
    /// The timestamp at which a read with `snapshot` is sent.
    pub fn read_timestamp(&self, state: &State, snapshot: Snapshot) -> Timestamp {
        match self.modes.isolation() {
            // The whole read set is refreshed from one timestamp.
            Isolation::Serializable => state.timestamp.at,
            Isolation::ReadCommitted | Isolation::RepeatableRead => snapshot.timestamp,
        }
    }

    pub fn keeps_snapshot(&self) -> bool {
        let is_fixed = match self.modes.isolation() {
            Isolation::ReadCommitted => false,
            Isolation::RepeatableRead => true,
            // A read-only transaction has no read set, so it cannot be refreshed.
            Isolation::Serializable => self.modes.is_read_only(),
        };
        let state = self.state.lock();
        (is_fixed || state.has_adopted) && state.reads_now.is_none()
    }

    /// Records that a request for locks in `span` is about to be sent. Fails if the node has no memory for them.
    pub fn ask_for_locks_in(&self, span: Span) -> TxnResult<()> {
        let mut state = self.state.lock();
        state.charge_locks();
        state.lock_memory.check()?;
        state.locks.ask_for_rows(span);
        state.reread = None;
        self.may_lock(&mut state);
        Ok(())
    }

    /// The start of the transaction's locks, unless the node's lease covers them now.
    pub fn unconfirmed_since(&self) -> Option<Timestamp> {
        let since = self.state.lock().leased_since;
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
        if !std::mem::replace(&mut state.is_locker, true) {
            self.client.lockers.add(self.id);
        }
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        if self.state.get_mut().is_locker {
            self.client.lockers.remove(self.id);
        }
        if self.state.get_mut().inserts.is_registered {
            self.client.inserters.lock().remove(&self.id);
        }
    }
}

/// A response that has arrived ahead of its request. It is valid until the statement ends or releases a lock.
pub(crate) struct Reread {
    pub timestamp: CatalogTimestamp,
    pub key: Key,
    pub mode: LockMode,
    pub reply: ReadReply,
}
