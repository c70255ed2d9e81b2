//! Saves the requests that lock the parents of foreign keys (protocol.md, rule 20).
//!
//! The request that claims the unique keys of new rows also locks their parents in the same range. The transaction remembers its
//! last few parents, so their checks need no request, in this statement or a later one. The commit validates their locks as usual.

use std::sync::Arc;

use env::FastPath;
use keyspace::cluster_version::V10;
use keyspace::{Key, Span};
use rpc::leader::Backoff;
use rpc::range::{LockMode, LockSpec, RangeBody, RangeReply, ReadOp};

use crate::error::unexpected;
use crate::read::group::ReadGroup;
use crate::route::{Route, Sent};
use crate::state::Core;
use crate::{Locks, Snapshot, TxnResult};

impl Locks<'_> {
    /// True if [`Locks::claim_with_parents`] may save a request, because another node leads the range of `key`.
    pub fn may_claim_with_parents(self, key: &[u8]) -> bool {
        self.core().remote_route(key).is_some()
    }

    /// Locks the unique `keys` of new rows, and those of their `parents` that need no wait and no further request. Returns true if
    /// all keys are free. Otherwise the caller must check them in the ordinary way.
    pub async fn claim_with_parents(
        self,
        snapshot: Snapshot,
        keys: &[Key],
        lock: LockSpec,
        mut parents: Vec<Key>,
    ) -> TxnResult<bool> {
        assert!(lock.absent_too, "a claim locks absent keys");
        let (core, router) = (self.core(), &self.core().client.router);
        let Some(route) = keys.first().and_then(|key| core.remote_route(key)) else { return Ok(false) };
        let lock_spec = core.with_lock_timeout(Some(lock))?;
        let at = {
            let state = &mut *core.state.lock();
            parents.retain(|key| !state.locks.parents.contains(key) && !keys.contains(key));
            let mut is_plain = |key: &Key| {
                let own = state.read_own(key, snapshot.command, None);
                route.contains(key) && !router.may_inherit(key) && matches!(own, Ok((None, true)))
            };
            parents.retain(&mut is_plain);
            if parents.is_empty() || !keys.iter().all(|key| is_plain(key) && core.client.placement.is_placed(key)) {
                return Ok(false);
            }
            core.read_timestamp(state, snapshot)
        };
        keys.iter().chain(&parents).try_for_each(|key| core.ask_for_locks_in(Span::point(key.clone())))?;
        let lock_now = core.within_time_limit(lock_spec);
        let request = || {
            let gets = keys.iter().map(|key| ReadOp::Get { key: key.clone(), program: None }).collect();
            RangeBody::ClaimWithParents { claim: core.read_request(at, lock_now(), gets), parents: parents.clone() }
        };
        let reply = match router.send(&route, &mut Backoff::new(), request).await? {
            Sent::Reply(RangeReply::Read(reply)) => reply,
            Sent::Reply(other) => return Err(unexpected(&other)),
            Sent::Rerouted => return Ok(false),
        };
        core.note_waits(reply.waits);
        core.count_read(&reply);
        // The spans of all other locks stay unanswered, because a copy of the request may have been granted them.
        if reply.results.len() != keys.len() + parents.len() {
            return Ok(false);
        }
        core.fast_paths.count(FastPath::SharedRequest);
        let state = &mut *core.state.lock();
        state.record_locks(keys.iter(), lock.mode, at, reply.lock_table)?;
        state.inserts.locked += keys.len();
        keys.iter().for_each(|key| state.locks.answered(&Span::point(key.clone())));
        let results = parents.iter().zip(&reply.results[keys.len()..]);
        for (parent, _) in results.filter(|(_, result)| !result.rows.is_empty()) {
            state.record_locks(std::iter::once(parent), LockMode::KeyShare, at, reply.lock_table)?;
            state.locks.answered(&Span::point(parent.clone()));
            state.locks.note_parent(parent);
        }
        Ok(true)
    }

    /// True if the row is known to exist and to be locked at least FOR KEY SHARE. It sends no request.
    pub fn has_parent(self, snapshot: Snapshot, key: &Key) -> bool {
        self.core().remembers_parents() && {
            let state = &mut *self.core().state.lock();
            state.locks.parents.contains(key) && matches!(state.read_own(key, snapshot.command, None), Ok((None, _)))
        }
    }

    /// Records that a check has found and locked these rows.
    pub fn note_parents<'k>(self, keys: impl Iterator<Item = &'k Key>) {
        if self.core().remembers_parents() {
            let locks = &mut self.core().state.lock().locks;
            keys.for_each(|key| locks.note_parent(key));
        }
    }
}

impl Core {
    /// On a single node a check is a function call.
    fn remembers_parents(&self) -> bool {
        self.client.router.has_peers() && self.fast_paths.is_enabled(FastPath::SharedRequest)
    }

    fn remote_route(&self, key: &[u8]) -> Option<Arc<Route>> {
        let router = &self.client.router;
        let may_send = self.remembers_parents()
            && router.cluster_version() >= V10
            && self.require_timestamp().is_ok()
            && ReadGroup::of(self).is_none();
        may_send.then(|| router.cached(key)).flatten().filter(|route| !router.leads(route))
    }
}
