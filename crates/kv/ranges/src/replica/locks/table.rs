//! The lock table of one range: the holders and the queue of each key.
//!
//! It is synchronous and returns its changes. [`super::Locks`] adds a mutex and turns the changes into wake-ups. The
//! scripts in `testscripts/lock_table/` specify its behaviour.
//!
//! ```text
//!   key ──► holders  T1:NoKeyUpdate  T4:KeyShare          held together only if compatible
//!       └─► queue    T7:NoKeyUpdate  T2:Update  T9:Share  first come, first served
//! ```
//!
//! Here T7 waits for T1, but not for T4, whose mode is compatible. T2 waits for T7 and for both holders. T9 has only an
//! edge to T2, which implies its other blockers. When T1 releases the key, T7 is granted, and T2 keeps waiting for T7
//! and T4.
//!
//! * A row lock that is compatible with all other holders is granted at once, even past a waiting exclusive request, as
//!   in PostgreSQL. Queueing it would cause deadlocks that PostgreSQL does not have. Requests that must wait are served
//!   in order.
//! * A new table lock also waits for conflicting waiters. Otherwise overlapping writers would starve a schema change.
//! * A transaction that holds the key in a weaker mode *upgrades*: it queues behind earlier upgraders and ahead of all
//!   others, which have to wait for it anyway.
//! * A wait is blocked by incompatible holders and by incompatible waiters ahead of it. These are its edges in the
//!   waits-for graph, except for edges that others imply. Every change is reported, so that the graph stays exact.
//! * A wait may be allowed to *bypass* the queue, to dissolve a cycle. Only holders block it from then on.
//! * A transaction with many locks keeps them [packed](super::packed), each until another transaction requests it.
//! * Locks are only in memory and are lost when the leader crashes. Each locked key is therefore validated at commit
//!   (protocol.md, rule 19).

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::{Block, Key, NodeId, PackedWrite, SmallMap, Span, SpanSet, Timestamp, TxnId};
use rpc::range::LockMode;
use smallvec::SmallVec;

use super::intentions::Intentions;
use super::packed::{PackedLock, PackedLocks};

/// A transaction that has taken this many locks one by one packs the others.
const UNPACKED_KEYS_MAX: usize = 256;

/// The memory of a key that is not packed: a half-full node of the map, and the list of its owner.
const UNPACKED_KEY_BYTES: usize = 2 * size_of::<(Key, KeyLocks)>() + size_of::<Key>();

/// One wait of one transaction; unique within the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WaitId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Acquired {
    Granted,
    /// Granted ahead of waiters, whose new blockers [`LockTable::overtaken`] returns.
    GrantedBeforeOthers,
    /// The request is queued. A later [`Changes::granted`] reports its grant.
    Waiting {
        blockers: Blockers,
    },
    /// The lock is unavailable, and the request does not wait.
    Busy {
        holder: TxnId,
    },
}

/// The result of [`LockTable::access`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The mode in which the transaction holds the key.
    pub held: Option<LockMode>,
    /// True if another transaction holds it in a conflicting mode.
    pub is_blocked: bool,
}

/// The transactions that keep a wait from being granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blockers {
    /// Its edges in the waits-for graph: waiters ahead of it, and the holders that those do not imply.
    pub edges: Vec<TxnId>,
    /// All conflicting holders, which block it at any position in the queue.
    pub holders: SmallVec<[TxnId; 2]>,
}

impl Blockers {
    pub fn holder(txn: TxnId) -> Blockers {
        Blockers { edges: vec![txn], holders: SmallVec::from_elem(txn, 1) }
    }
}

/// The effects of a release or a cancelled wait.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub granted: Vec<WaitId>,
    /// The waits of a transaction that has released everything.
    pub withdrawn: Vec<WaitId>,
    /// The remaining waits, with their current blockers.
    pub blocked: Vec<(WaitId, Blockers)>,
}

#[derive(Debug, Default)]
pub struct LockTable {
    keys: SmallMap<Key, KeyLocks>,
    /// None of their keys is in `keys`.
    packed: PackedLocks,
    pub(super) intentions: Intentions,
    owners: HashMap<TxnId, Owner, FixedState>,
    /// The key each wait is for.
    waits: HashMap<WaitId, Key, FixedState>,
}

#[derive(Debug, Default)]
struct KeyLocks {
    holders: SmallVec<[Holder; 1]>,
    queue: VecDeque<Waiter>,
}

#[derive(Debug)]
struct Holder {
    txn: TxnId,
    mode: LockMode,
}

#[derive(Debug)]
struct Waiter {
    id: WaitId,
    txn: TxnId,
    mode: LockMode,
    upgrades: bool,
    bypasses: bool,
}

#[derive(Debug)]
struct Owner {
    /// The node of the transaction's session.
    node: NodeId,
    /// The keys that it holds. A key that was released individually may still be listed.
    keys: SmallVec<[Key; 4]>,
    waits: SmallVec<[WaitId; 1]>,
}

impl Owner {
    fn new(node: NodeId) -> Owner {
        Owner { node, keys: SmallVec::new(), waits: SmallVec::new() }
    }
}

impl LockTable {
    /// Requests `key`. If it is unavailable, the request queues under the id `wait`, or fails without one.
    pub fn acquire(&mut self, txn: TxnId, node: NodeId, key: &Key, mode: LockMode, wait: Option<WaitId>) -> Acquired {
        if self.acquire_packed(key, PackedLock { txn, node, mode }) {
            return Acquired::Granted;
        }
        let key = &key.detached();
        let locks = self.keys.get_or_default(key.clone());
        let held = locks.mode_of(txn);
        if held.is_some_and(|held| held.includes(mode)) {
            return Acquired::Granted;
        }
        let upgrades = held.is_some();
        let place = locks.place_of_newcomer(txn, upgrades);
        let passes_waiters = upgrades || mode <= LockMode::Update;
        let conflicting = locks.blockers(txn, mode, if passes_waiters { 0 } else { place });
        if conflicting.is_empty() {
            locks.hold(txn, mode);
            let overtakes = !locks.queue.is_empty();
            if !upgrades {
                self.note_owner(txn, node, key);
            }
            return if overtakes { Acquired::GrantedBeforeOthers } else { Acquired::Granted };
        }
        let Some(id) = wait else { return Acquired::Busy { holder: conflicting[0] } };
        locks.queue.insert(place, Waiter { id, txn, mode, upgrades, bypasses: false });
        let blockers = locks.blockers_of_waiter(place);
        let known = self.waits.insert(id, key.clone());
        assert!(known.is_none(), "a wait id is used once");
        self.owners.entry(txn).or_insert_with(|| Owner::new(node)).waits.push(id);
        Acquired::Waiting { blockers }
    }

    /// The usual case: grants a key that has neither a holder nor a waiter, while no locks are packed or due to be.
    pub fn acquire_unused(&mut self, txn: TxnId, node: NodeId, key: &Key, mode: LockMode) -> bool {
        if !self.packed.by_key().is_empty() || self.keys.contains_key(key) {
            return false;
        }
        let owner = self.owners.entry(txn).or_insert_with(|| Owner::new(node));
        if owner.keys.len() >= UNPACKED_KEYS_MAX {
            return false;
        }
        let key = key.detached();
        owner.keys.push(key.clone());
        let locks = || KeyLocks { holders: SmallVec::from_buf([Holder { txn, mode }]), queue: VecDeque::new() };
        self.keys.get_or_insert_with(key, locks);
        true
    }

    /// Grants or upgrades a packed lock if that is possible. Otherwise the key is not packed afterwards.
    fn acquire_packed(&mut self, key: &Key, lock: PackedLock) -> bool {
        let has_many = || self.owners.get(&lock.txn).is_some_and(|owner| owner.keys.len() >= UNPACKED_KEYS_MAX);
        match self.packed.by_key().get(key).copied() {
            Some(held) if held.txn != lock.txn => {
                let key = Key::from(&key[..]);
                self.packed.remove(&key);
                self.note_owner(held.txn, held.node, &key);
                self.keys.get_or_default(key).hold(held.txn, held.mode);
                return false;
            }
            Some(held) if held.mode.includes(lock.mode) => {}
            Some(held) => self.packed.insert(key, PackedLock { mode: held.mode.with(lock.mode), ..held }),
            None if has_many() && !self.keys.contains_key(key) => self.packed.insert(key, lock),
            None => return false,
        }
        true
    }

    /// Locks all keys of a run. Returns false, and locks none, if one of them must be requested by itself.
    pub fn acquire_run(&mut self, txn: TxnId, node: NodeId, keys: &Block, mode: LockMode) -> bool {
        let span = keys.span();
        let is_any_unpacked = self.keys.range::<Key, _>(&span.start..&span.end).next().is_some()
            && keys.entries().iter().any(|(key, _)| self.keys.contains_key(key));
        !is_any_unpacked && self.packed.try_insert_all(keys, PackedLock { txn, node, mode })
    }

    /// True if `txn` holds the keys that the writes name as locked, and no other transaction holds any of their keys.
    pub fn may_write_run(&self, txn: TxnId, writes: &Block) -> bool {
        let (span, writes) = (writes.span(), writes.entries());
        let mut foreign = self.keys.range::<Key, _>(&span.start..&span.end);
        let is_in_the_way = |(key, locks): (&Key, &KeyLocks)| {
            locks.holders.iter().any(|holder| holder.txn != txn) && writes.find(key).is_some()
        };
        let mut packed = self.packed.by_key().ascending_lookup();
        !foreign.any(is_in_the_way)
            && writes.iter().all(|(key, write)| match packed(key) {
                Some(lock) => lock.txn == txn,
                None => !PackedWrite::decode(write).is_locked || self.held(txn, key).is_some(),
            })
    }

    /// The new blockers of the waiters that a grant has overtaken.
    pub fn overtaken(&mut self, key: &Key) -> Changes {
        let mut changes = Changes::default();
        self.settle(key, &mut changes);
        changes
    }

    /// Lets a wait ignore the waiters ahead of it, if it still exists.
    pub fn bypass(&mut self, id: WaitId) -> Changes {
        let Some(key) = self.waits.get(&id).cloned() else { return Changes::default() };
        let waiter = self.keys.get_mut(&key).and_then(|locks| locks.queue.iter_mut().find(|waiter| waiter.id == id));
        waiter.expect("a wait stands in the queue of its key").bypasses = true;
        self.overtaken(&key)
    }

    /// Releases `keys`. Without them it releases all keys, and cancels the transaction's waits.
    pub fn release(&mut self, txn: TxnId, keys: Option<&[Key]>) -> Changes {
        let mut changes = Changes::default();
        match keys {
            Some(keys) => {
                for key in keys {
                    self.release_key(txn, key, &mut changes);
                }
            }
            None => {
                self.packed.release(txn);
                self.intentions.release(txn);
                let Some(owner) = self.owners.remove(&txn) else { return changes };
                for key in &owner.keys {
                    self.release_key(txn, key, &mut changes);
                }
                for id in owner.waits {
                    self.cancel_into(id, &mut changes);
                    changes.withdrawn.push(id);
                }
            }
        }
        changes
    }

    /// Downgrades the locks on `keys` to these modes.
    pub fn weaken(&mut self, txn: TxnId, keys: &[(Key, LockMode)]) -> Changes {
        let mut changes = Changes::default();
        for (key, mode) in keys {
            if let Some(held) = self.packed.by_key().get(key).filter(|it| it.txn == txn && it.mode.includes(*mode)) {
                self.packed.insert(key, PackedLock { mode: *mode, ..*held });
            }
            let Some(locks) = self.keys.get_mut(key) else { continue };
            let held = locks.holders.iter_mut().find(|holder| holder.txn == txn && holder.mode.includes(*mode));
            if let Some(holder) = held.filter(|holder| holder.mode != *mode) {
                holder.mode = *mode;
                self.settle(key, &mut changes);
            }
        }
        changes
    }

    /// Releases all locks and waits of `txn` in `within`, except for `kept` (in key order), which are downgraded to the
    /// given modes.
    pub fn keep_only(&mut self, txn: TxnId, within: &[Span], kept: &[(Key, LockMode)]) -> Changes {
        let is_kept = |key: &Key| kept.binary_search_by(|(kept, _)| kept.cmp(key)).is_ok();
        let packed = within.iter().flat_map(|span| self.packed.by_key().within(span));
        let own: Vec<Key> = packed.filter(|(_, lock)| lock.txn == txn).map(|(key, _)| key.into()).collect();
        own.iter().filter(|key| !is_kept(key)).for_each(|key| self.packed.remove(key));
        let mut changes = self.weaken(txn, kept);
        let Some(owner) = self.owners.get(&txn) else { return changes };
        let is_within = |key: &Key| within.iter().any(|span| span.contains(key));
        let keys: Vec<Key> = owner.keys.iter().filter(|key| is_within(key) && !is_kept(key)).cloned().collect();
        let waits: Vec<WaitId> =
            owner.waits.iter().filter(|id| self.waits.get(*id).is_some_and(is_within)).copied().collect();
        for key in keys {
            self.release_key(txn, &key, &mut changes);
        }
        for id in waits {
            self.cancel_into(id, &mut changes);
            changes.withdrawn.push(id);
        }
        changes
    }

    /// Cancels a wait. It has no effect if the lock was granted meanwhile.
    pub fn cancel(&mut self, id: WaitId) -> Changes {
        let mut changes = Changes::default();
        self.cancel_into(id, &mut changes);
        changes
    }

    /// A wait whose caller has most likely timed out and repeated its request. The server is not told of that. The first
    /// wait is spared because it holds the position in the queue, and the last two because they may have been reordered.
    pub fn superseded_wait(&self, txn: TxnId, key: &Key, mode: LockMode) -> Option<WaitId> {
        let same = self.keys.get(key)?.queue.iter().filter(|waiter| waiter.txn == txn && waiter.mode == mode);
        let mut ids: Vec<WaitId> = same.map(|waiter| waiter.id).collect();
        ids.sort_unstable();
        ids.into_iter().skip(1).nth_back(2)
    }

    /// The mode in which `txn` holds `key`.
    pub fn held(&self, txn: TxnId, key: &[u8]) -> Option<LockMode> {
        match self.packed.by_key().get(key) {
            Some(lock) => (lock.txn == txn).then_some(lock.mode),
            None => self.keys.get(key)?.mode_of(txn),
        }
    }

    /// What a request of `txn` for `key` would find.
    #[inline]
    pub fn access(&self, txn: TxnId, key: &Key, mode: LockMode) -> Access {
        if let Some(lock) = self.packed.by_key().get(key) {
            return Access { held: (lock.txn == txn).then_some(lock.mode), is_blocked: lock.blocks(txn, mode) };
        }
        let Some(locks) = self.keys.get(key) else { return Access { held: None, is_blocked: false } };
        let is_blocked = locks.holders.iter().any(|holder| holder.txn != txn && !mode.is_compatible_with(holder.mode));
        Access { held: locks.mode_of(txn), is_blocked }
    }

    /// The holders of `key` that conflict with `txn`, each with its node.
    pub fn conflicting_holders(&self, txn: TxnId, key: &[u8], mode: LockMode) -> Vec<(TxnId, NodeId)> {
        if let Some(lock) = self.packed.by_key().get(key).filter(|lock| lock.blocks(txn, mode)) {
            return vec![(lock.txn, lock.node)];
        }
        let Some(locks) = self.keys.get(key) else { return Vec::new() };
        let holders = locks.blockers(txn, mode, 0).into_iter();
        holders.filter_map(|holder| Some((holder, self.owners.get(&holder)?.node))).collect()
    }

    /// The transactions of `node` that began before `before`.
    pub fn owned_by_session(&self, node: NodeId, before: Timestamp) -> Vec<TxnId> {
        let is_meant = |(txn, of): &(TxnId, NodeId)| *of == node && txn.start() < before;
        self.owners_with_nodes().into_iter().filter(is_meant).map(|(txn, _)| txn).collect()
    }

    /// The transactions that hold or await a lock or have an intention, in ascending order.
    pub fn owners_with_nodes(&self) -> Vec<(TxnId, NodeId)> {
        let owners = self.owners.iter().map(|(txn, owner)| (*txn, owner.node));
        let owners = owners.chain(self.packed.owners().iter().map(|(txn, node)| (*txn, *node)));
        let mut owners = Vec::from_iter(owners.chain(self.intentions.list().iter().map(|it| (it.txn, it.node))));
        owners.sort_unstable();
        owners.dedup();
        owners
    }

    /// The transactions that may hold an explicit lock. One may occur twice.
    pub fn owners(&self) -> impl Iterator<Item = TxnId> {
        self.owners.keys().chain(self.packed.owners().keys()).copied()
    }

    /// All keys with their holders.
    pub fn holders(&self) -> Vec<(Key, Vec<super::leader_transfer::Held>)> {
        let with_node = |holder: &Holder| {
            let node = self.owners.get(&holder.txn).map_or(NodeId(0), |owner| owner.node);
            (holder.txn, (node, holder.mode))
        };
        let held = self.keys.iter().filter(|(_, locks)| !locks.holders.is_empty());
        let single = held.map(|(key, locks)| (key.clone(), locks.holders.iter().map(with_node).collect()));
        let packed = self.packed.by_key().iter_from(&[]);
        let packed = packed.map(|(key, lock)| (key.into(), vec![(lock.txn, (lock.node, lock.mode))]));
        let intentions =
            self.intentions.list().iter().map(|it| (it.index.clone(), vec![(it.txn, (it.node, it.transfer_mode()))]));
        single.chain(packed).chain(intentions).collect()
    }

    /// Drops all locks and returns all waits, because this replica is no longer the leader.
    pub fn clear(&mut self) -> Vec<WaitId> {
        let mut waits: Vec<WaitId> = self.waits.keys().copied().collect();
        waits.sort_unstable();
        *self = LockTable::default();
        waits
    }

    /// Splits off the locks in `spans`, and copies the intentions that concern those. The waits for those keys are returned, and
    /// retry at the new range.
    pub fn split_off(&mut self, spans: &SpanSet) -> (LockTable, Vec<WaitId>) {
        let (packed, intentions) = (self.packed.split_off(spans), self.intentions.within(spans));
        let mut right = LockTable { packed, intentions, ..LockTable::default() };
        let mut waits = Vec::new();
        self.keys.retain(|key, locks| {
            if !spans.contains(key) {
                return true;
            }
            waits.extend(locks.queue.iter().map(|waiter| waiter.id));
            for holder in &locks.holders {
                let node = self.owners.get(&holder.txn).map_or(NodeId(0), |owner| owner.node);
                right.note_owner(holder.txn, node, key);
            }
            if !locks.holders.is_empty() {
                right.keys.get_or_default(key.clone()).holders = std::mem::take(&mut locks.holders);
            }
            false
        });
        for id in &waits {
            self.waits.remove(id);
        }
        self.owners.retain(|_, owner| {
            owner.keys.retain(|key| !spans.contains(key));
            owner.waits.retain(|id| !waits.contains(id));
            !owner.keys.is_empty() || !owner.waits.is_empty()
        });
        (right, waits)
    }

    /// True if another transaction may hold a key of the index, explicitly or implicitly.
    pub fn is_shared(&self, txn: TxnId, index: &Key) -> bool {
        let mut holders = self.keys.range::<Key, _>(index..&index.prefix_end()).flat_map(|(_, locks)| &locks.holders);
        holders.any(|holder| holder.txn != txn)
            || self.packed.owners().keys().any(|owner| *owner != txn)
            || self.intentions.list().iter().any(|it| it.txn != txn && it.index == *index)
    }

    pub fn has_waiters(&self, key: &Key) -> bool {
        !self.waits.is_empty() && self.keys.get(key).is_some_and(|locks| !locks.queue.is_empty())
    }

    /// Keys with a lock or a wait, and write intentions.
    pub fn len(&self) -> usize {
        self.keys.len() + self.packed.by_key().len() + self.intentions.list().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn bytes(&self) -> usize {
        self.keys.len() * UNPACKED_KEY_BYTES + self.packed.by_key().bytes()
    }

    /// True if `txn` has taken so many locks that some were packed.
    pub fn is_large(&self, txn: TxnId) -> bool {
        self.packed.owners().contains_key(&txn)
    }

    fn note_owner(&mut self, txn: TxnId, node: NodeId, key: &Key) {
        self.owners.entry(txn).or_insert_with(|| Owner::new(node)).keys.push(key.clone());
    }

    /// Removes a wait that was granted or cancelled.
    fn forget_wait(&mut self, id: WaitId, txn: TxnId) {
        self.waits.remove(&id);
        if let Some(owner) = self.owners.get_mut(&txn) {
            owner.waits.retain(|wait| *wait != id);
            if owner.keys.is_empty() && owner.waits.is_empty() {
                self.owners.remove(&txn);
            }
        }
    }

    fn release_key(&mut self, txn: TxnId, key: &Key, changes: &mut Changes) {
        if self.packed.by_key().get(key).is_some_and(|lock| lock.txn == txn) {
            return self.packed.remove(key);
        }
        let mut may_unblock = false;
        self.keys.remove_if(key, |locks| {
            let Some(position) = locks.holders.iter().position(|holder| holder.txn == txn) else { return false };
            locks.holders.remove(position);
            may_unblock = !locks.queue.is_empty();
            locks.holders.is_empty() && locks.queue.is_empty()
        });
        if may_unblock {
            self.settle(key, changes);
        }
    }

    fn cancel_into(&mut self, id: WaitId, changes: &mut Changes) {
        let Some(key) = self.waits.get(&id).cloned() else { return };
        let locks = self.keys.get_mut(&key).expect("a wait stands in the queue of its key");
        let place =
            locks.queue.iter().position(|waiter| waiter.id == id).expect("a wait stands in the queue of its key");
        let waiter = locks.queue.remove(place).expect("the place was just found");
        self.forget_wait(id, waiter.txn);
        self.settle(&key, changes);
    }

    /// Grants the waits that can be granted now, in order, and reports the others.
    fn settle(&mut self, key: &Key, changes: &mut Changes) {
        let Some(locks) = self.keys.get_mut(key) else { return };
        let mut granted: SmallVec<[(WaitId, TxnId, bool); 2]> = SmallVec::new();
        let (mut at, reported) = (0, changes.blocked.len());
        while at < locks.queue.len() {
            let Waiter { id, txn, mode, bypasses, .. } = locks.queue[at];
            let blockers = locks.blockers_of_waiter(at);
            if blockers.edges.is_empty() {
                locks.queue.remove(at);
                granted.push((id, txn, locks.mode_of(txn).is_none()));
                locks.hold(txn, mode);
                if bypasses {
                    // The new holder may block waits that were ahead of it.
                    changes.blocked.truncate(reported);
                    at = 0;
                }
            } else {
                changes.blocked.push((id, blockers));
                at += 1;
            }
        }
        if locks.holders.is_empty() && locks.queue.is_empty() {
            self.keys.remove(key);
        }
        for (id, txn, is_new) in granted {
            if is_new {
                let owner = self.owners.get_mut(&txn).expect("who waits is known as an owner");
                owner.keys.push(key.clone());
            }
            self.forget_wait(id, txn);
            changes.granted.push(id);
        }
    }
}

impl KeyLocks {
    fn mode_of(&self, txn: TxnId) -> Option<LockMode> {
        self.holders.iter().find(|holder| holder.txn == txn).map(|holder| holder.mode)
    }

    fn hold(&mut self, txn: TxnId, mode: LockMode) {
        match self.holders.iter_mut().find(|holder| holder.txn == txn) {
            Some(holder) => holder.mode = holder.mode.with(mode),
            None => self.holders.push(Holder { txn, mode }),
        }
    }

    /// The queue position for a new wait. A duplicate request of a waiting transaction keeps its position, since at the
    /// end it would wait for its own waiters.
    fn place_of_newcomer(&self, txn: TxnId, upgrades: bool) -> usize {
        if let Some(own) = self.queue.iter().rposition(|waiter| waiter.txn == txn) {
            return own + 1;
        }
        if upgrades { self.queue.iter().take_while(|waiter| waiter.upgrades).count() } else { self.queue.len() }
    }

    fn blockers_of_waiter(&self, position: usize) -> Blockers {
        let Waiter { txn, mode, bypasses, .. } = self.queue[position];
        let holders = self.holders.iter().filter(|holder| holder.txn != txn && !mode.is_compatible_with(holder.mode));
        Blockers {
            edges: self.blockers(txn, mode, if bypasses { 0 } else { position }),
            holders: holders.map(|holder| holder.txn).collect(),
        }
    }

    /// The holders, and the waiters ahead of `place`, that block `txn`. A blocker is omitted if it is reachable through
    /// a later waiter. So each waiter in a long queue has one edge, which does not change until its turn.
    fn blockers(&self, txn: TxnId, mode: LockMode, place: usize) -> Vec<TxnId> {
        let is_in_the_way = |other: TxnId, other_mode| other != txn && !mode.is_compatible_with(other_mode);
        let mut blockers = Vec::new();
        for waiter in self.queue.iter().take(place).rev().filter(|waiter| is_in_the_way(waiter.txn, waiter.mode)) {
            if !blockers.contains(&waiter.txn) {
                blockers.push(waiter.txn);
            }
            if waiter.mode.includes(mode) && !waiter.bypasses {
                return blockers;
            }
        }
        for holder in self.holders.iter().filter(|holder| is_in_the_way(holder.txn, holder.mode)) {
            if !blockers.contains(&holder.txn) {
                blockers.push(holder.txn);
            }
        }
        blockers
    }
}
