//! Row locks for the request path: acquiring, waiting and releasing.
//!
//! Each range has a [`LockTable`] under a mutex, and the node has one [`Deadlocks`] graph. The graph is touched only
//! when a request waits, so sessions without conflicts share no mutex.
//!
//! Requests of an ended transaction or session are rejected. Otherwise a delayed request would leave an orphaned lock.

mod deadlocks;
mod intentions;
mod leader_transfer;
mod packed;
mod split_merge;
mod table;
mod table_ids;
mod waits_for;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono, PinnedCharge, probe};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use keyspace::{Block, Key, NodeId, RangeId, Span, SpanSet, Timestamp, TxnId};
use rpc::KvError;
use rpc::range::{LockMode, LockTableId, LockWait, Mutation};

pub use deadlocks::{Deadlocks, Wait};
use deadlocks::{Outcome, SessionsOver, Signals};
pub use intentions::WriteIntention;
use table::Access;
pub use table::{Acquired, Changes, LockTable, WaitId};
use table_ids::TableIds;
pub use table_ids::TxnTableIds;

/// The least count of ended transactions that a range remembers, to reject their late lock requests.
const ENDED_MIN: usize = 16_384;

/// The most holders whose last check a range remembers.
const CHECKED_HOLDERS_MAX: usize = 4096;

/// The result of a non-blocking lock request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    New,
    /// The transaction already held the key, in this mode or a weaker one.
    Held,
    Busy {
        holder: TxnId,
    },
}

impl Taken {
    pub fn is_ok(self) -> bool {
        !matches!(self, Taken::Busy { .. })
    }
}

/// The state of the locks that a write needs, if none of them would have to be waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    AllHeld,
    SomeFree,
}

/// The locks that a commit request has taken itself. They are released on drop unless the request succeeds, because the
/// client does not know of them.
pub struct OwnLocks<'l> {
    locks: &'l Locks,
    txn: TxnId,
    keys: Vec<Key>,
}

impl OwnLocks<'_> {
    pub fn add(&mut self, key: &Key) {
        self.keys.push(key.clone());
    }

    /// Leaves the locks to the transaction.
    pub fn keep(mut self) {
        self.keys.clear();
    }
}

impl Drop for OwnLocks<'_> {
    fn drop(&mut self) {
        if !self.keys.is_empty() {
            self.locks.release(self.txn, &self.keys);
        }
    }
}

fn another_table(env: &Env) -> LockTableId {
    LockTableId(1 + u32::try_from(env.random_below(u64::from(u32::MAX))).expect("it is below that"))
}

/// The locks of one range.
#[derive(Debug)]
pub struct Locks {
    env: Env,
    range: RangeId,
    deadlocks: Arc<Deadlocks>,
    state: Mutex<State>,
    /// Counts the revocations of locks from transactions that may still be running. It is incremented before the locks
    /// are removed.
    revocations: AtomicU64,
}

#[derive(Debug)]
struct State {
    table: LockTable,
    /// The size of `table`.
    memory: PinnedCharge,
    ids: TableIds,
    ended: Ended,
    sessions_over: SessionsOver,
    /// The last round of [`Locks::keep_only`] for each transaction, by which delayed requests are ignored.
    rounds: HashMap<TxnId, u64, FixedState>,
    /// When each blocking holder was first seen or last checked.
    checked_holders: HashMap<TxnId, Mono, FixedState>,
}

impl State {
    fn charge(&mut self) {
        self.memory.set(self.table.bytes());
    }

    /// True if the transaction has ended, so that its new locks would never be released.
    fn is_over(&self, txn: TxnId, node: NodeId) -> bool {
        self.ended.contains(txn) || self.sessions_over.get(&node).is_some_and(|before| txn.start() < *before)
    }
}

/// Recently ended transactions, in two generations so that eviction is cheap.
#[derive(Clone, Debug, Default)]
struct Ended {
    young: HashSet<TxnId, FixedState>,
    old: HashSet<TxnId, FixedState>,
}

impl Ended {
    fn insert(&mut self, txn: TxnId) {
        if self.young.len() >= ENDED_MIN {
            std::mem::swap(&mut self.old, &mut self.young);
            self.young.clear();
        }
        self.young.insert(txn);
    }

    /// Takes over the transactions that have ended in a subsumed range. The youngest stay if there are too many.
    fn absorb(&mut self, other: Ended) {
        let mut all: Vec<TxnId> = self.old.drain().chain(other.old).chain(other.young).collect();
        all.sort_unstable();
        self.old.extend(all.into_iter().rev().take(2 * ENDED_MIN));
    }

    fn contains(&self, txn: TxnId) -> bool {
        self.young.contains(&txn) || self.old.contains(&txn)
    }
}

impl Locks {
    pub fn new(env: Env, range: RangeId, deadlocks: Arc<Deadlocks>, memory: PinnedCharge) -> Locks {
        let sessions_over = deadlocks.sessions_over.lock().clone();
        let ids = TableIds::new(another_table(&env));
        let (table, ended, rounds, checked_holders) = Default::default();
        let state = Mutex::new(State { table, memory, ids, ended, sessions_over, rounds, checked_holders });
        Locks { env, range, deadlocks, state, revocations: AtomicU64::new(0) }
    }

    /// If this count is unchanged, a running transaction still has all its locks.
    pub fn revocations(&self) -> u64 {
        self.revocations.load(Ordering::SeqCst)
    }

    /// The table's ids for `txn`. A lock that is found under the id that granted it has been held continuously.
    pub fn table_ids(&self, txn: TxnId) -> TxnTableIds {
        self.state.lock().ids.of(txn)
    }

    /// The table's id for one key of `txn`.
    pub fn table_id(&self, txn: TxnId, key: &Key) -> LockTableId {
        self.state.lock().ids.at(txn, key)
    }

    /// One id for a request that cannot be divided. If its keys differ, those that `txn` does not hold get the current id, and
    /// the others count as lost.
    pub fn common_table_id(&self, txn: TxnId, keys: &[Key]) -> LockTableId {
        let state = &mut *self.state.lock();
        let ids = state.ids.of(txn);
        let first = keys.first().map_or(ids.current, |key| ids.at(key));
        if keys.iter().all(|key| ids.at(key) == first) {
            return first;
        }
        let free = keys.iter().filter(|key| state.table.held(txn, key).is_none());
        let free: SpanSet = free.cloned().map(Span::point).collect();
        state.ids.renew(txn, &free);
        ids.current
    }

    /// Locks `key` for `txn`. Returns true if it had to wait.
    ///
    /// # Errors
    /// `LockNotAvailable` (NOWAIT, SKIP LOCKED or a timeout), `Deadlock`, `TxnAborted` if the transaction has ended
    /// here, and `NotLeader` if the leadership or the key has moved.
    pub async fn acquire(
        &self,
        txn: TxnId,
        node: NodeId,
        key: &Key,
        mode: LockMode,
        wait: LockWait,
    ) -> Result<bool, KvError> {
        let holder = match self.acquire_now(txn, node, key, mode)? {
            Taken::New | Taken::Held => return Ok(false),
            Taken::Busy { holder } => holder,
        };
        let timeout = match wait {
            LockWait::NoWait | LockWait::SkipLocked => {
                return Err(KvError::LockNotAvailable { key: key.clone(), holder, timed_out: false });
            }
            LockWait::Block { timeout } => timeout,
        };
        let Some(mut queued) = self.enqueue(txn, node, key, mode)? else { return Ok(false) };
        let outcome = match timeout {
            None => queued.outcome().await,
            Some(limit) => match self.env.timeout(limit, queued.outcome()).await {
                Some(outcome) => outcome,
                None => return queued.timed_out(key, holder),
            },
        };
        queued.finished(outcome)
    }

    /// Locks `key` if that needs no wait.
    pub fn acquire_now(&self, txn: TxnId, node: NodeId, key: &Key, mode: LockMode) -> Result<Taken, KvError> {
        let mut state = self.state.lock();
        if state.is_over(txn, node) {
            return Err(KvError::TxnAborted);
        }
        if state.table.acquire_unused(txn, node, key, mode) {
            state.charge();
            return Ok(Taken::New);
        }
        let held = state.table.access(txn, key, mode).held;
        if held.is_some_and(|held| held.includes(mode)) {
            return Ok(Taken::Held);
        }
        let acquired = state.table.acquire(txn, node, key, mode, None);
        state.charge();
        if acquired == Acquired::GrantedBeforeOthers {
            let changes = state.table.overtaken(key);
            self.publish(&mut state, changes);
        }
        match acquired {
            Acquired::Granted | Acquired::GrantedBeforeOthers if held.is_some() => Ok(Taken::Held),
            Acquired::Granted | Acquired::GrantedBeforeOthers => Ok(Taken::New),
            Acquired::Busy { holder } => Ok(Taken::Busy { holder }),
            Acquired::Waiting { .. } => unreachable!("a request that does not wait is granted or refused"),
        }
    }

    /// Locks all of `keys`. Returns false, and locks none, if one of them must be requested by itself.
    pub fn acquire_run(&self, txn: TxnId, node: NodeId, keys: &Block, mode: LockMode) -> Result<bool, KvError> {
        let mut state = self.state.lock();
        if state.is_over(txn, node) {
            return Err(KvError::TxnAborted);
        }
        let is_granted = state.table.acquire_run(txn, node, keys, mode);
        state.charge();
        Ok(is_granted)
    }

    /// True if `txn` still has the locks that its writes rely on, from `table`, and no other transaction has one of their
    /// keys.
    pub fn may_write_run(&self, txn: TxnId, node: NodeId, table: LockTableId, writes: &Block) -> bool {
        let state = self.state.lock();
        let (ids, span) = (state.ids.of(txn), writes.span());
        let is_same_table =
            table == LockTableId::NONE || table == ids.at(&span.start) && ids.limit_span(span.clone(), false) == span;
        is_same_table && !state.is_over(txn, node) && state.table.may_write_run(txn, writes)
    }

    /// Checks the locks of a write without taking any. `None` if a lock that `txn` relies on is lost, or if another
    /// transaction holds a conflicting one.
    pub fn coverage(&self, txn: TxnId, mutations: &[Mutation]) -> Option<Coverage> {
        let state = self.state.lock();
        let mut coverage = Coverage::AllHeld;
        for mutation in mutations {
            let (key, mode) = (&mutation.key, mutation.lock_mode());
            let (Access { held, is_blocked }, table) = (state.table.access(txn, key, mode), mutation.lock_table);
            if table != LockTableId::NONE && (held.is_none() || state.ids.at(txn, key) != table) {
                return None;
            }
            if held.is_none_or(|held| !held.includes(mode)) {
                if is_blocked {
                    return None;
                }
                coverage = Coverage::SomeFree;
            }
        }
        Some(coverage)
    }

    /// Records an intention. Returns true if no other transaction holds a key of its index.
    pub fn intend(&self, intention: WriteIntention) -> Result<bool, KvError> {
        let mut state = self.state.lock();
        if state.is_over(intention.txn, intention.node) {
            return Err(KvError::TxnAborted);
        }
        let is_shared = state.table.is_shared(intention.txn, &intention.index);
        state.table.intentions.add(intention);
        Ok(!is_shared)
    }

    pub fn has_intentions(&self) -> bool {
        !self.state.lock().table.intentions.list().is_empty()
    }

    pub fn intentions(&self) -> Vec<WriteIntention> {
        self.state.lock().table.intentions.list().to_vec()
    }

    pub fn release_intentions(&self, txn: TxnId) {
        self.state.lock().table.intentions.release(txn);
    }

    /// Turns implicit locks into explicit ones, if the intention still exists. A key that has another holder is left to
    /// the checks of the commits.
    pub fn make_explicit(&self, intention: &WriteIntention, keys: &[Key]) {
        let mut state = self.state.lock();
        if !state.table.intentions.list().contains(intention) {
            return;
        }
        for key in keys {
            let _granted_or_busy = state.table.acquire(intention.txn, intention.node, key, intention.key_mode(), None);
            let changes = state.table.overtaken(key);
            self.publish(&mut state, changes);
        }
    }

    /// True if no other transaction has an explicit lock on one of `keys`.
    pub fn are_free_for(&self, txn: TxnId, keys: &[Key]) -> bool {
        let state = self.state.lock();
        keys.iter().all(|key| !state.table.access(txn, key, LockMode::Update).is_blocked)
    }

    /// Starts tracking the locks that a commit request of `txn` takes.
    pub fn own(&self, txn: TxnId) -> OwnLocks<'_> {
        OwnLocks { locks: self, txn, keys: Vec::new() }
    }

    /// True if `txn` is known to have ended. Its locks may belong to others by now.
    pub fn is_over(&self, txn: TxnId, node: NodeId) -> bool {
        self.state.lock().is_over(txn, node)
    }

    pub fn held_mode(&self, txn: TxnId, key: &[u8]) -> Option<LockMode> {
        self.state.lock().table.held(txn, key)
    }

    /// True if `txn` holds `key` in `mode` or a stronger one.
    pub fn holds(&self, txn: TxnId, key: &[u8], mode: LockMode) -> bool {
        self.state.lock().table.held(txn, key).is_some_and(|held| held.includes(mode))
    }

    /// True if a holder of `key` conflicts with `txn`.
    pub fn is_blocked(&self, txn: TxnId, key: &Key, mode: LockMode) -> bool {
        self.state.lock().table.access(txn, key, mode).is_blocked
    }

    /// The holders of `key` that conflict with `txn`, each with its node.
    pub fn conflicting_holders(&self, txn: TxnId, key: &[u8], mode: LockMode) -> Vec<(TxnId, NodeId)> {
        self.state.lock().table.conflicting_holders(txn, key, mode)
    }

    /// True if this blocking holder is due for a liveness check: one `interval` after it was first seen, and then once
    /// per interval.
    pub fn is_due_for_check(&self, holder: TxnId, now: Mono, interval: Duration) -> bool {
        let mut state = self.state.lock();
        if state.checked_holders.len() >= CHECKED_HOLDERS_MAX {
            state.checked_holders.clear();
        }
        let last = state.checked_holders.entry(holder).or_insert(now);
        let is_due = now.since(*last) >= interval;
        if is_due {
            *last = now;
        }
        is_due
    }

    /// Releases these keys, after a rollback to a savepoint.
    pub fn release(&self, txn: TxnId, keys: &[Key]) {
        self.revocations.fetch_add(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        let changes = state.table.release(txn, Some(keys));
        self.publish(&mut state, changes);
    }

    /// Releases the locks of a transaction whose node does not know it. Unlike [`Locks::end`], it admits later requests.
    pub fn release_all(&self, txn: TxnId) {
        self.revocations.fetch_add(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        let changes = state.table.release(txn, None);
        self.publish(&mut state, changes);
    }

    /// See [`LockTable::owners_with_nodes`].
    pub fn owners(&self) -> Vec<(TxnId, NodeId)> {
        self.state.lock().table.owners_with_nodes()
    }

    /// Downgrades these locks, after a rollback to a savepoint.
    pub fn weaken(&self, txn: TxnId, keys: &[(Key, LockMode)]) {
        if keys.is_empty() {
            return;
        }
        self.revocations.fetch_add(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        let changes = state.table.weaken(txn, keys);
        self.publish(&mut state, changes);
    }

    /// Releases all locks and waits of `txn` in `within`, except for `kept`, which are downgraded to the given modes.
    pub fn keep_only(&self, txn: TxnId, round: u64, within: &[Span], kept: &[(Key, LockMode)]) {
        let mut state = self.state.lock();
        let last = state.rounds.entry(txn).or_default();
        if round <= *last {
            return;
        }
        *last = round;
        self.revocations.fetch_add(1, Ordering::SeqCst);
        let changes = state.table.keep_only(txn, within, kept);
        self.publish(&mut state, changes);
    }

    /// Releases all locks of an ended transaction, and rejects its later requests.
    pub fn end(&self, txn: TxnId) {
        let mut state = self.state.lock();
        state.ended.insert(txn);
        if !state.rounds.is_empty() {
            state.rounds.remove(&txn);
        }
        state.ids.inherited.remove(&txn);
        let changes = state.table.release(txn, None);
        self.publish(&mut state, changes);
    }

    /// Ends the transactions of a node's earlier sessions, and rejects their later requests.
    pub fn end_session(&self, node: NodeId, before: Timestamp) {
        raise(&mut self.deadlocks.sessions_over.lock(), node, before);
        let mut state = self.state.lock();
        raise(&mut state.sessions_over, node, before);
        self.end_transactions(&mut state, node, before);
    }

    /// Ends the transactions of a silent node that hold or await locks here.
    pub fn end_transactions_of(&self, node: NodeId) {
        self.end_transactions(&mut self.state.lock(), node, Timestamp::MAX);
    }

    fn end_transactions(&self, state: &mut State, node: NodeId, before: Timestamp) {
        for txn in state.table.owned_by_session(node, before) {
            probe!("locks_of_a_dead_session_released");
            state.ended.insert(txn);
            state.rounds.remove(&txn);
            state.ids.inherited.remove(&txn);
            let changes = state.table.release(txn, None);
            self.publish(state, changes);
        }
    }

    /// Drops all locks, because the leadership is lost.
    pub fn clear(&self) {
        self.revocations.fetch_add(1, Ordering::SeqCst);
        let waits = {
            let mut state = self.state.lock();
            state.ids = TableIds::new(another_table(&self.env));
            state.rounds.clear();
            state.memory.set(0);
            state.table.clear()
        };
        self.send_away(waits);
    }

    /// Ends waits that the table no longer has. Their requests are routed again.
    fn send_away(&self, waits: Vec<WaitId>) {
        for id in waits {
            self.deadlocks.end(id, Outcome::Gone);
        }
    }

    /// True if a request waits for one of `keys`.
    pub fn are_awaited<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> bool {
        let state = self.state.lock();
        keys.into_iter().any(|key| state.table.has_waiters(key))
    }

    /// See [`LockTable::is_large`].
    pub fn is_large(&self, txn: TxnId) -> bool {
        self.state.lock().table.is_large(txn)
    }

    /// All locks, each with its key and its holder.
    pub fn held(&self) -> Vec<(Key, TxnId, LockMode)> {
        let holders = self.state.lock().table.holders();
        holders.iter().flat_map(|(key, held)| held.iter().map(|(txn, (_, mode))| (key.clone(), *txn, *mode))).collect()
    }

    /// Keys with a lock or a wait.
    pub fn len(&self) -> usize {
        self.state.lock().table.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Joins the queue, unless the lock has become free.
    fn enqueue(&self, txn: TxnId, node: NodeId, key: &Key, mode: LockMode) -> Result<Option<Queued<'_>>, KvError> {
        let (id, signals) = self.deadlocks.begin();
        let queued = Queued { locks: self, id, signals };
        let mut state = self.state.lock();
        if state.is_over(txn, node) {
            drop(state);
            return Err(KvError::TxnAborted);
        }
        match state.table.acquire(txn, node, key, mode, Some(id)) {
            Acquired::Granted => {
                drop(state);
                Ok(None)
            }
            Acquired::GrantedBeforeOthers => {
                let changes = state.table.overtaken(key);
                self.publish(&mut state, changes);
                drop(state);
                Ok(None)
            }
            Acquired::Busy { .. } => unreachable!("a request that waits is granted or queued"),
            Acquired::Waiting { blockers } => {
                let cycle =
                    self.deadlocks.change(|graph| graph.set(id, txn, self.range, Some((key.clone(), mode)), blockers));
                if let Some(superseded) = state.table.superseded_wait(txn, key, mode) {
                    self.deadlocks.end(superseded, Outcome::Gone);
                }
                drop(state);
                match cycle {
                    Some(cycle) => {
                        probe!("deadlock_within_a_node");
                        Err(KvError::Deadlock { cycle })
                    }
                    None => Ok(Some(queued)),
                }
            }
        }
    }

    /// Follows a change of the table: wakes the waiters that were granted, and updates the graph and the memory charge.
    fn publish(&self, state: &mut State, changes: Changes) {
        state.charge();
        if changes.granted.is_empty() && changes.withdrawn.is_empty() && changes.blocked.is_empty() {
            return;
        }
        let mut todo = vec![changes];
        while let Some(changes) = todo.pop() {
            for id in changes.granted {
                self.deadlocks.end(id, Outcome::Granted);
            }
            for id in changes.withdrawn {
                self.deadlocks.end(id, Outcome::Ended);
            }
            for (id, blockers) in changes.blocked {
                if let Some(cycle) = self.deadlocks.change(|graph| graph.update(id, blockers)) {
                    self.deadlocks.end(id, Outcome::Deadlock(cycle));
                    todo.push(state.table.cancel(id));
                }
            }
        }
    }
}

fn raise(over: &mut SessionsOver, node: NodeId, before: Timestamp) {
    let known = over.entry(node).or_default();
    *known = before.max(*known);
}

/// A position in a queue. Dropping it, on a cancellation or timeout, leaves the queue.
struct Queued<'a> {
    locks: &'a Locks,
    id: WaitId,
    signals: Signals,
}

impl Queued<'_> {
    async fn outcome(&mut self) -> Outcome {
        // The end of the wait closes this channel.
        if (&mut self.signals.bypass).await.is_ok() {
            let mut state = self.locks.state.lock();
            let changes = state.table.bypass(self.id);
            self.locks.publish(&mut state, changes);
        }
        (&mut self.signals.outcome).await.unwrap_or(Outcome::Gone)
    }

    fn finished(self, outcome: Outcome) -> Result<bool, KvError> {
        match outcome {
            Outcome::Granted => Ok(true),
            Outcome::Deadlock(cycle) => Err(KvError::Deadlock { cycle }),
            Outcome::Ended => Err(KvError::TxnAborted),
            Outcome::Gone => Err(KvError::NotLeader { range: self.locks.range, leader: None }),
        }
    }

    /// Handles a timeout, which may have raced with the grant.
    fn timed_out(mut self, key: &Key, holder: TxnId) -> Result<bool, KvError> {
        match self.signals.outcome.try_recv() {
            Ok(outcome) => self.finished(outcome),
            Err(_) => Err(KvError::LockNotAvailable { key: key.clone(), holder, timed_out: true }),
        }
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.locks.deadlocks.end(self.id, Outcome::Gone);
        let mut state = self.locks.state.lock();
        let changes = state.table.cancel(self.id);
        self.locks.publish(&mut state, changes);
    }
}

#[cfg(test)]
mod tests;
