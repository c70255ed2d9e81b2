//! Point reads that neither wait nor send: from the write buffer, or by a call of a leader on this node.

use bytes::Bytes;
use env::FastPath;
use keyspace::{Key, RangeId, Span, Timestamp};
use rpc::local::LocalValue;
use rpc::range::{GetMode, GetRequest, LockSpec, LockWait};

use crate::read::group::ReadGroup;
use crate::state::{Core, State};
use crate::{Reads, Snapshot, TxnError, TxnResult};

impl Reads<'_> {
    /// [`Reads::get`] of one key, or `None` if that would have to wait or send a request. The caller must then await
    /// `get`, because the lock may have been granted already.
    pub fn get_now(self, snapshot: Snapshot, key: &[u8], lock: Option<LockSpec>) -> Option<TxnResult<Option<Bytes>>> {
        self.core().get_now(snapshot, &Key::from(key), lock, false).transpose()
    }

    /// The same for [`Reads::get_latest`].
    pub fn get_latest_now(
        self,
        snapshot: Snapshot,
        key: &[u8],
        lock: Option<LockSpec>,
    ) -> Option<TxnResult<Option<Bytes>>> {
        self.core().get_now(snapshot, &Key::from(key), lock, true).transpose()
    }
}

impl Core {
    /// The reads of a group share their requests instead. A lock that does not wait has to be undone after a conflict, which
    /// only the request can do.
    pub fn may_read_locally(&self, lock: Option<LockSpec>) -> bool {
        self.fast_paths.is_enabled(FastPath::LocalCall)
            && !self.is_speculative()
            && lock.is_none_or(|lock| matches!(lock.wait, LockWait::Block { .. }))
            && ReadGroup::of(self).is_none()
    }

    /// [`Core::get_many`] for one key. The outer `None` means that it is needed.
    fn get_now(
        &self,
        snapshot: Snapshot,
        key: &Key,
        lock: Option<LockSpec>,
        untracked: bool,
    ) -> TxnResult<Option<Option<Bytes>>> {
        if !self.may_read_locally(lock) {
            return Ok(None);
        }
        if self.is_undated {
            return self.get_undated_now(key, lock);
        }
        let is_read_only = self.modes.is_read_only();
        if is_read_only && lock.is_some() {
            return Err(TxnError::ReadOnly);
        }
        let state = &mut *self.state.lock();
        let (own, needs_range) = state.read_own(key, snapshot.command, lock)?;
        if !needs_range {
            return Ok(Some(own.flatten()));
        }
        let is_check = untracked && !is_read_only;
        let is_fresh = is_check && lock.is_none();
        let at = if is_fresh {
            let fresh = self.client.router.local_leader(key).and_then(|_| self.client.try_fresh());
            let Some(fresh) = fresh else { return Ok(None) };
            state.timestamps.raise_commit_floor(fresh.at);
            fresh.at
        } else {
            self.read_timestamp(state, snapshot)
        };
        let Some((_, value)) = self.read_locally(state, key, at, lock)? else { return Ok(None) };
        state.counters.reads_sent.requests += 1;
        match lock {
            Some(lock) if value.is_none() && lock.absent_too => state.inserts.locked += 1,
            // Without a lock, only a read at a fresh timestamp shows that the row is absent.
            Some(_) if value.is_none() && is_check => return Ok(None),
            _ => {}
        }
        if own.is_none() && !untracked && self.tracks_reads() {
            state.reads.add_key(key);
        }
        Ok(Some(own.unwrap_or(value)))
    }

    /// Reads the committed row at a leader on this node, and records its lock. Returns the range too. The caller counts
    /// the request.
    pub fn read_locally(
        &self,
        state: &mut State,
        key: &Key,
        at: Timestamp,
        lock: Option<LockSpec>,
    ) -> TxnResult<Option<(RangeId, Option<Bytes>)>> {
        let Some(leader) = self.client.router.local_leader(key) else { return Ok(None) };
        if lock.is_some_and(|lock| lock.absent_too) && !self.client.placement.is_placed(key) {
            return Ok(None);
        }
        if lock.is_some() {
            // The response may have arrived ahead of the request.
            if state.locker.reread.is_some() {
                return Ok(None);
            }
            state.locker.begin_request(&state.locks)?;
            state.locks.ask(Span::point(key.clone()));
            self.may_lock(state);
        }
        let get = GetRequest::new(key.clone(), GetMode::At { at, txn: self.reader(), lock });
        let Some(LocalValue { value, lock_table }) = leader.get(&get) else { return Ok(None) };
        self.fast_paths.count(FastPath::LocalCall);
        if let Some(value) = &value {
            state.counters.reads_sent.add_row(key, value);
        }
        if let Some(lock) = lock.filter(|lock| value.is_some() || lock.absent_too)
            && let Err(lost) = state.record_locks(std::iter::once(key), lock.mode, at, lock_table)
        {
            // A rollback to a savepoint must release the lock, which is not recorded.
            state.locks.ask_for_rows(Span::point(key.clone()));
            return Err(lost);
        }
        Ok(Some((leader.range, value)))
    }
}
