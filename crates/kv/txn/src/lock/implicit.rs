//! The gateway's side of implicit locks (protocol.md, rule 50).
//!
//! A key that a large transaction inserts or frees is locked by being in its write buffer, which costs no further memory. The
//! transaction only announces to each range that it writes the index. That range's leader then asks here about the
//! keys that other transactions claim.

use std::sync::Arc;

use env::BoxFuture;
use keyspace::{Key, TxnId, index_prefix};
use rpc::range::{LockMode, RangeBody, RangeReply};

use crate::error::unexpected;
use crate::route::hull::hull;
use crate::state::inserts::WriteKind;
use crate::state::lock_set::Undone;
use crate::state::{Phase, State};
use crate::{CommandId, Locks, TxnClient, TxnResult};

impl<'t> Locks<'t> {
    /// Makes other transactions wait for `keys`, which ascend, from the moment at which they are written. Returns false if
    /// another transaction has locked one of them.
    pub fn lock_implicitly(self, keys: &'t [&'t [u8]]) -> BoxFuture<'t, TxnResult<bool>> {
        self.lock_for(WriteKind::Insert, keys)
    }

    /// The same for the entries of one index that are about to be deleted, in any order. Their rows must be locked, so that no
    /// other transaction can change them.
    pub async fn lock_freed_implicitly(self, keys: &mut [&[u8]]) -> TxnResult<bool> {
        if self.txn.is_speculative() {
            return Ok(false);
        }
        let Some((first, last)) = keys.iter().min().zip(keys.iter().max()) else { return Ok(true) };
        if self.core().state.lock().inserts.free_until(WriteKind::Delete, first).is_some_and(|end| **last < **end) {
            return Ok(true);
        }
        keys.sort_unstable();
        self.lock_for(WriteKind::Delete, keys).await
    }

    /// The count of keys that the transaction has locked explicitly.
    pub fn count(self) -> usize {
        self.core().state.lock().locks.len()
    }

    fn lock_for(self, kind: WriteKind, keys: &'t [&'t [u8]]) -> BoxFuture<'t, TxnResult<bool>> {
        Box::pin(async move {
            let mut rest = keys;
            while let Some(first) = rest.first() {
                let of_index;
                (of_index, rest) = rest.split_at(rest.partition_point(|key| index_prefix(key) == index_prefix(first)));
                let unknown = self.core().state.lock().maybe_locked(kind, of_index);
                if !self.intend(kind, unknown).await? {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    async fn intend(self, kind: WriteKind, keys: Vec<Key>) -> TxnResult<bool> {
        let (core, Some(span)) = (self.core(), hull(keys.iter())) else { return Ok(true) };
        core.require_timestamp()?;
        core.client.placement.until_placed(&keys).await?;
        {
            let state = &mut *core.state.lock();
            state.locks.ask(span);
            core.may_lock(state);
            state.inserts.is_registered = true;
        }
        core.client.inserters.lock().insert(core.id, Arc::downgrade(core));
        let request = |keys: &[Key]| match kind {
            WriteKind::Insert => RangeBody::IntendInserts { txn: core.id, keys: keys.to_vec() },
            WriteKind::Delete => RangeBody::IntendDeletes { txn: core.id, keys: keys.to_vec() },
        };
        let mut are_free = true;
        for (_, response) in core.client.router.scatter(keys, request).await {
            let intention = match response? {
                RangeReply::Intended(intention) => intention,
                other => return Err(unexpected(&other)),
            };
            are_free &= intention.are_keys_free;
            let state = &mut *core.state.lock();
            // A split copies the intention, so the release must reach the whole span.
            state.locks.ask(intention.span.clone());
            if intention.is_span_free {
                state.inserts.note_free(kind, intention.span);
            }
        }
        Ok(are_free)
    }
}

impl TxnClient {
    /// Responds to a [`ClusterRequest::ImplicitLocks`](rpc::cluster::ClusterRequest::ImplicitLocks).
    pub fn implicit_locks(&self, txn: TxnId, mut keys: Vec<Key>) -> Option<Vec<Key>> {
        let core = self.shared.inserters.lock().get(&txn)?.upgrade()?;
        let state = &mut *core.state.lock();
        if state.phase == Phase::Over {
            return None;
        }
        let Some(span) = hull(keys.iter()) else { return Some(keys) };
        state.inserts.note_contended(&span.start);
        let may_be_written = state.buffer.may_show(&span, CommandId::MAX);
        keys.retain(|key| may_be_written && state.may_have_written(key));
        // An explicit lock counts too, because a rollback may leave only the implicit one.
        state.inserts.made_explicit.extend(keys.iter().map(|key| Key::from(&key[..])));
        keys.retain(|key| !state.locks.holds(key));
        Some(keys)
    }
}

impl State {
    /// Those of the ascending keys of one index that another transaction may have locked.
    fn maybe_locked(&self, kind: WriteKind, mut keys: &[&[u8]]) -> Vec<Key> {
        let mut unknown = Vec::new();
        while let Some(first) = keys.first() {
            let free_until = self.inserts.free_until(kind, first);
            if free_until.is_none() && !self.owned.contains(first) {
                unknown.push(Key::from(*first));
            }
            keys = &keys[free_until.map_or(1, |end| keys.partition_point(|key| **key < **end))..];
        }
        unknown
    }

    /// An unreadable spill file fails the commit, so its error need not be reported here.
    fn may_have_written(&self, key: &Key) -> bool {
        self.buffer.writes(key).unwrap_or(true)
    }

    /// Removes from `undone` the locks of inserts that the rollback keeps.
    pub fn keep_implicit_locks(&self, undone: &mut Undone) {
        for key in self.inserts.made_explicit.iter().filter(|key| self.may_have_written(key)) {
            undone.keep(key, LockMode::NoKeyUpdate);
        }
    }

    /// The locks that leaders have made explicit, and whose writes a rollback has discarded. They are in key order.
    pub fn take_undone_inserts(&mut self) -> Vec<Key> {
        let is_undone = |key: &&Key| !self.may_have_written(key) && !self.locks.holds(key);
        let undone: Vec<Key> = self.inserts.made_explicit.iter().filter(is_undone).cloned().collect();
        self.inserts.made_explicit.retain(|key| undone.binary_search(key).is_err());
        undone
    }
}
