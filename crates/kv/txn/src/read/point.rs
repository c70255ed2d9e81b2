//! Point reads, with one request per range and all ranges in parallel.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Key, RangeId, Timestamp, TxnId};
use rpc::KvResult;
use rpc::leader::Backoff;
use rpc::range::{LockSpec, LockWait, Newer, RangeBody, RangeReply, ReadOp, ReadReply, ReadRequest, Waits};
use smallvec::SmallVec;

use crate::error::unexpected;
use crate::read::group::ReadGroup;
use crate::route::{Route, Sent};
use crate::state::Core;
use crate::{Conflict, Snapshot, TxnError, TxnResult};

/// How often a constraint check retries when the rows that it locks keep changing.
pub(crate) const CHECK_TRIES_MAX: u32 = 5;

/// The most keys that are read by a local call each. One request for more is cheaper, and packs their locks.
const LOCAL_KEYS_MAX: usize = 16;

/// Positions in the caller's list of keys.
type Positions = SmallVec<[usize; 4]>;

/// The results of one or more requests.
#[derive(Default)]
struct Found {
    rows: SmallVec<[(usize, Bytes); 4]>,
    newer: Option<Newer>,
    /// A key whose earlier lock was lost, and which may have been written since.
    unguarded: Option<Key>,
    /// Keys to request again because their range has changed.
    rest: Positions,
    /// The results of a fragment, each with the position of its first key, and the count of rows that they stand for.
    results: Vec<(usize, Bytes)>,
    reduced: usize,
}

/// The result of [`Reads::get_reduced`](crate::Reads::get_reduced).
pub struct ReducedRows {
    /// The results of the fragment, and the count of rows over which it has run.
    pub results: Vec<Bytes>,
    pub reduced: usize,
    /// The other rows that exist, each with the position of its key.
    pub rows: Vec<(usize, Bytes)>,
}

impl Core {
    pub fn get_many<'a>(
        &'a self,
        snapshot: Snapshot,
        keys: &'a [Key],
        lock: Option<LockSpec>,
        untracked: bool,
    ) -> BoxFuture<'a, TxnResult<Vec<Option<Bytes>>>> {
        if self.is_undated {
            return Box::pin(self.get_undated(keys, lock));
        }
        if self.is_speculative() {
            return Box::pin(self.get_speculatively(snapshot, keys, lock, untracked));
        }
        Box::pin(async move {
            let lock = self.with_lock_timeout(lock)?;
            if lock.is_some_and(|lock| lock.absent_too) {
                self.client.placement.until_placed(keys).await?;
            }
            let is_check = untracked && !self.modes.is_read_only();
            let mut values = vec![None; keys.len()];
            let (mut at, own, ask) = self.read_buffer(keys, lock, snapshot)?;
            // A lock that finds no newer version is as good as a read at a fresh timestamp.
            let mut is_fresh = is_check && lock.is_none() && !ask.is_empty();
            if is_fresh {
                at = self.fresh_timestamp_for_check().await?;
            }
            for tries in 1.. {
                let (mut found, rest) = self.read_local_positions(keys, &ask, at, lock)?;
                let requested = match (rest, lock) {
                    ([], _) => Found::default(),
                    ([position], Some(lock))
                        if ask.len() == 1
                            && !untracked
                            && self.may_queue_for(lock)
                            && ReadGroup::of(self).is_none() =>
                    {
                        let (value, newer) = Box::pin(self.lock_row(&keys[*position], at, lock)).await?;
                        Found {
                            rows: value.map(|value| (*position, value)).into_iter().collect(),
                            newer,
                            ..Found::default()
                        }
                    }
                    _ => Box::pin(self.read_positions(keys, rest.into(), at, lock, None)).await?,
                };
                found.add(requested);
                // A check would continue with the newer version, which its caller may mistake for the one that it has
                // locked.
                if is_check && found.unguarded.is_some() {
                    return Err(TxnError::serialization(Conflict::LockLost, found.unguarded, None));
                }
                let all_known = found.rows.len() == ask.len() || lock.is_some_and(|lock| lock.absent_too);
                let is_certain = found.newer.is_none() && (is_fresh || all_known);
                if is_check && !is_certain && tries < CHECK_TRIES_MAX {
                    at = self.fresh_timestamp_for_check().await?;
                    is_fresh = true;
                    continue;
                }
                if let Some(newer) = found.newer {
                    return Err(self.newer_version(newer));
                }
                if lock.is_some_and(|lock| lock.absent_too) {
                    self.state.lock().inserts.locked += ask.len() - found.rows.len();
                }
                for (position, value) in found.rows {
                    values[position] = Some(value);
                }
                break;
            }
            if !untracked && self.tracks_reads() {
                let mut state = self.state.lock();
                let skips = lock.is_some_and(|lock| lock.wait == LockWait::SkipLocked);
                // `own` is in the order of positions.
                let is_own = |position: usize| own.binary_search_by_key(&position, |(mine, _)| *mine).is_ok();
                for position in ask {
                    if !is_own(position) && (!skips || values[position].is_some()) {
                        state.reads.add_key(&keys[position]);
                    }
                }
            }
            for (position, value) in own {
                values[position] = value;
            }
            Ok(values)
        })
    }

    pub fn get_reduced<'a>(
        &'a self,
        snapshot: Snapshot,
        keys: &'a [Key],
        fragment: &'a Bytes,
    ) -> BoxFuture<'a, TxnResult<ReducedRows>> {
        Box::pin(async move {
            let (at, own, ask) = self.read_buffer(keys, None, snapshot)?;
            let Found { rows, mut results, reduced, .. } =
                self.read_positions(keys, ask.clone(), at, None, Some(fragment)).await?;
            if self.tracks_reads() {
                let mut state = self.state.lock();
                ask.into_iter().for_each(|position| state.reads.add_key(&keys[position]));
            }
            let own = own.into_iter().filter_map(|(position, value)| Some((position, value?)));
            let mut rows: Vec<(usize, Bytes)> = rows.into_iter().chain(own).collect();
            // The ranges respond in any order.
            rows.sort_unstable_by_key(|(position, _)| *position);
            results.sort_unstable_by_key(|(position, _)| *position);
            Ok(ReducedRows { results: results.into_iter().map(|(_, result)| result).collect(), reduced, rows })
        })
    }

    /// Reads at `checked_at` or else at the snapshot, without adding the keys to the read set.
    pub fn get_untracked<'a>(
        &'a self,
        snapshot: Snapshot,
        keys: &'a [Key],
        checked_at: Option<Timestamp>,
    ) -> BoxFuture<'a, TxnResult<Vec<Option<Bytes>>>> {
        if self.is_speculative() {
            return Box::pin(self.get_speculatively(snapshot, keys, None, false));
        }
        Box::pin(async move {
            let (at, own, ask) = self.read_buffer(keys, None, snapshot)?;
            let at = checked_at.unwrap_or(at);
            let (mut found, rest) = self.read_local_positions(keys, &ask, at, None)?;
            if !rest.is_empty() {
                found.add(Box::pin(self.read_positions(keys, rest.into(), at, None, None)).await?);
            }
            let mut values = vec![None; keys.len()];
            for (position, value) in found.rows.into_iter().map(|(position, value)| (position, Some(value))).chain(own)
            {
                values[position] = value;
            }
            Ok(values)
        })
    }

    /// The transaction that wrote each row, or `None` where the snapshot sees no row.
    pub fn writers<'a>(&'a self, snapshot: Snapshot, keys: &'a [Key]) -> BoxFuture<'a, TxnResult<Vec<Option<TxnId>>>> {
        Box::pin(async move {
            let (at, own, ask) = self.read_buffer(keys, None, snapshot)?;
            let mut wanted: Vec<Key> = ask.into_iter().map(|position| keys[position].clone()).collect();
            wanted.sort_unstable();
            wanted.dedup();
            let request = |keys: &[Key]| {
                let reads = keys.iter().map(|key| ReadOp::Writer { key: key.clone() }).collect();
                RangeBody::Read(ReadRequest { bytes_max: usize::MAX, ..self.read_request(at, None, reads) })
            };
            let mut writers = BTreeMap::new();
            for (_, response) in self.client.router.scatter(wanted, request).await {
                let reply = match response? {
                    RangeReply::Read(reply) => reply,
                    other => return Err(unexpected(&other)),
                };
                self.note_waits(reply.waits);
                self.count_read(&reply);
                let rows = reply.results.into_iter().flat_map(|result| result.rows);
                writers.extend(rows.map(|row| (row.key, TxnId(row.at.0))));
            }
            let mut found: Vec<Option<TxnId>> = keys.iter().map(|key| writers.get(key).copied()).collect();
            for (position, value) in own {
                found[position] = value.map(|_| self.id);
            }
            Ok(found)
        })
    }

    /// Returns the read timestamp, the visible own writes, and the keys to request from ranges.
    fn read_buffer(
        &self,
        keys: &[Key],
        lock: Option<LockSpec>,
        snapshot: Snapshot,
    ) -> TxnResult<(Timestamp, SmallVec<[(usize, Option<Bytes>); 1]>, Positions)> {
        self.require_timestamp()?;
        let mut state = self.state.lock();
        let (mut own, mut ask) = (SmallVec::new(), Positions::new());
        for (position, key) in keys.iter().enumerate() {
            let (written, needs_range) = state.read_own(key, snapshot.command, lock)?;
            if needs_range {
                ask.push(position);
            }
            if let Some(value) = written {
                own.push((position, value));
            }
        }
        Ok((self.read_timestamp(&state, snapshot), own, ask))
    }

    /// Reads the first keys by local calls, and returns the positions that need a request. Locks are thus taken in order.
    fn read_local_positions<'p>(
        &self,
        keys: &[Key],
        ask: &'p [usize],
        at: Timestamp,
        lock: Option<LockSpec>,
    ) -> TxnResult<(Found, &'p [usize])> {
        if lock.is_none()
            && ask.len() > 1
            && ask.len() == keys.len()
            && self.may_read_in_place()
            && let Some(found) = self.copy_local_rows(keys, at)
        {
            return Ok((found, &[]));
        }
        let mut found = Found::default();
        if ask.len() > LOCAL_KEYS_MAX || !self.may_read_locally(lock) {
            return Ok((found, ask));
        }
        let (state, mut ranges) = (&mut *self.state.lock(), SmallVec::<[RangeId; 4]>::new());
        let mut rest = ask;
        while let Some((position, later)) = rest.split_first()
            && let Some((range, value)) = self.read_locally(state, &keys[*position], at, lock)?
        {
            found.rows.extend(value.map(|value| (*position, value)));
            if !ranges.contains(&range) {
                ranges.push(range);
            }
            rest = later;
        }
        // The calls of one range count as one request, together with the request that may follow them.
        let is_requested = |range: RangeId| {
            let mut leaders = rest.iter().filter_map(|position| self.client.router.local_leader(&keys[*position]));
            leaders.any(|leader| leader.range == range)
        };
        ranges.retain(|range| !is_requested(*range));
        state.counters.reads_sent.requests += ranges.len() as u64;
        Ok((found, rest))
    }

    /// `None` unless leaders on this node have all keys, and need not wait.
    fn copy_local_rows(&self, keys: &[Key], at: Timestamp) -> Option<Found> {
        let mut found = Found::default();
        let counts = self.get_in_place(keys, at, &mut |position, value| {
            found.rows.reserve(keys.len() - position);
            found.rows.push((position, Bytes::copy_from_slice(value)));
            true
        })?;
        self.count_calls(&mut self.state.lock(), counts);
        Some(found)
    }

    async fn read_positions(
        &self,
        keys: &[Key],
        mut ask: Positions,
        at: Timestamp,
        lock: Option<LockSpec>,
        fragment: Option<&Bytes>,
    ) -> TxnResult<Found> {
        let mut all = Found::default();
        let mut backoff = Backoff::new();
        while !ask.is_empty() {
            let mut shares = self.divide_positions(keys, &ask, &mut backoff).await?;
            ask.clear();
            if shares.len() == 1 {
                let (route, share) = shares.pop().expect("there is one");
                let found = self.read_share(keys, &route, share, at, lock, fragment, &mut backoff).await?;
                ask.extend(all.add(found));
                continue;
            }
            let mut open: FuturesUnordered<_> = shares
                .into_iter()
                .map(|(route, share)| {
                    let mut backoff = backoff.clone();
                    async move { self.read_share(keys, &route, share, at, lock, fragment, &mut backoff).await }
                })
                .collect();
            while let Some(found) = open.next().await {
                ask.extend(all.add(found?));
            }
        }
        Ok(all)
    }

    async fn divide_positions(
        &self,
        keys: &[Key],
        ask: &[usize],
        backoff: &mut Backoff,
    ) -> TxnResult<SmallVec<[(Arc<Route>, Positions); 1]>> {
        let mut shares: SmallVec<[(Arc<Route>, Positions); 1]> = SmallVec::new();
        for position in ask {
            let key = &keys[*position];
            match shares.iter_mut().find(|(route, _)| route.contains(key)) {
                Some((_, share)) => share.push(*position),
                None => {
                    let route = self.client.router.route(key, backoff).await?;
                    shares.push((route, SmallVec::from_elem(*position, 1)));
                }
            }
        }
        Ok(shares)
    }

    /// Reads the keys of one range, with further requests if a response is cut off by its size limit.
    async fn read_share(
        &self,
        keys: &[Key],
        route: &Arc<Route>,
        share: Positions,
        at: Timestamp,
        lock: Option<LockSpec>,
        fragment: Option<&Bytes>,
        backoff: &mut Backoff,
    ) -> TxnResult<Found> {
        let mut found = Found::default();
        let mut done = 0;
        let lock_now = self.within_time_limit(lock);
        let locks_in = lock.map(|_| route.hulls(share.iter().map(|position| &keys[*position]))).unwrap_or_default();
        for span in &locks_in {
            self.ask_for_locks_in(span.clone())?;
        }
        while done < share.len() {
            let ask = &share[done..];
            let request = || {
                let get = |position: &usize| ReadOp::Get { key: keys[*position].clone(), program: None };
                let first = fragment.map(|it| ReadOp::Get { key: keys[ask[0]].clone(), program: Some(it.clone()) });
                self.read_request(at, lock_now(), first.into_iter().chain(ask.iter().map(get)).collect())
            };
            // In a shared request the fragment would take the rows of the other reads too.
            let group = ReadGroup::of(self).filter(|_| fragment.is_none());
            let mut reply = match self.send_read(group, route, lock, backoff, request).await? {
                Sent::Reply(RangeReply::Read(reply)) => reply,
                Sent::Reply(other) => return Err(unexpected(&other)),
                Sent::Rerouted => {
                    found.rest.extend(ask.iter().copied());
                    break;
                }
            };
            if fragment.is_some() && !reply.results.is_empty() {
                let first = reply.results.remove(0);
                found.reduced += first.rows.len() + first.filtered as usize;
                found.results.extend(first.rows.into_iter().map(|row| (ask[0], row.value)));
            }
            if reply.results.is_empty() || reply.results.len() > ask.len() {
                return Err(TxnError::Corrupt {
                    what: format!("{} results for {} reads", reply.results.len(), ask.len()),
                });
            }
            done += reply.results.len();
            self.note_waits(reply.waits);
            let seen = self.note_newer(&mut found.newer, &reply, at);
            if let Some(lock) = lock {
                let locked = ask.iter().zip(&reply.results).filter(|(_, it)| lock.absent_too || !it.rows.is_empty());
                let (locked, state) = (locked.map(|(position, _)| &keys[*position]), &mut *self.state.lock());
                if let Some(newer) = &reply.newer {
                    let is_unguarded = |key: &&Key| state.locks.was_lost_before(key, reply.lock_table, newer.at);
                    found.unguarded = found.unguarded.or(locked.clone().find(is_unguarded).cloned());
                }
                state.record_locks(locked, lock.mode, seen, reply.lock_table)?;
            }
            for (position, result) in ask.iter().zip(reply.results) {
                if let Some(row) = result.rows.into_iter().next() {
                    found.rows.push((*position, row.value));
                }
            }
        }
        for span in &locks_in {
            self.state.lock().locks.answered(span);
        }
        Ok(found)
    }

    // ---- shared with scans ----

    pub(crate) fn read_request(&self, at: Timestamp, lock: Option<LockSpec>, reads: Vec<ReadOp>) -> ReadRequest {
        ReadRequest {
            at,
            txn: self.reader(),
            reads,
            lock,
            bytes_max: self.client.env.knobs().scan_page_bytes,
            layer: None,
        }
    }

    /// Sends a read, with others of its group if it has one. `lock` is that of the request, with its whole timeout.
    pub(crate) async fn send_read(
        &self,
        group: Option<ReadGroup>,
        route: &Arc<Route>,
        lock: Option<LockSpec>,
        backoff: &mut Backoff,
        request: impl Fn() -> ReadRequest,
    ) -> KvResult<Sent> {
        let share = match group.map(|group| group.enqueue(route, ReadRequest { lock, ..request() }, backoff)) {
            Some(share) => share.await.ok(),
            None => None,
        };
        let (sent, requests) = match share {
            Some(share) => {
                *backoff = share.backoff;
                (share.outcome?, u64::from(share.is_first))
            }
            None => (self.send_read_now(route, backoff, request).await?, 1),
        };
        if let Sent::Reply(RangeReply::Read(reply)) = &sent {
            self.state.lock().counters.reads_sent.add_reply(reply, requests);
        }
        Ok(sent)
    }

    /// Sends a read to the leader. A read far enough in the past first tries a follower on this node.
    pub(crate) async fn send_read_now(
        &self,
        route: &Arc<Route>,
        backoff: &mut Backoff,
        request: impl Fn() -> ReadRequest,
    ) -> KvResult<Sent> {
        let router = &self.client.router;
        if let Some(settled) = self.settled
            && router.follows(route)
            && let Some(reply) = Box::pin(router.read_here(route, request(), settled)).await
        {
            self.client.recent.lock().note_range(route.spans().start(), self.client.env.now());
            return Ok(Sent::Reply(RangeReply::Read(reply)));
        }
        router.send(route, backoff, move || RangeBody::Read(request())).await
    }

    pub(crate) fn count_read(&self, reply: &ReadReply) {
        self.state.lock().counters.reads_sent.add_reply(reply, 1);
    }

    pub(crate) fn reader(&self) -> Option<TxnId> {
        if self.historic { self.reads_for } else { Some(self.id) }
    }

    /// Builds the lock for each copy of a request, with the remaining part of its timeout.
    pub(crate) fn within_time_limit(&self, lock: Option<LockSpec>) -> impl Fn() -> Option<LockSpec> {
        let limit = lock.and_then(|lock| match lock.wait {
            LockWait::Block { timeout: Some(limit) } => Some((self.client.env.now(), limit)),
            LockWait::Block { timeout: None } | LockWait::NoWait | LockWait::SkipLocked => None,
        });
        move || {
            let Some((began, limit)) = limit else { return lock };
            let left = limit.saturating_sub(self.client.env.now().since(began));
            lock.map(|lock| LockSpec { wait: LockWait::Block { timeout: Some(left) }, ..lock })
        }
    }

    /// Checks that the transaction may make a read with `lock`, and applies its lock timeout if the statement sets none.
    pub(crate) fn with_lock_timeout(&self, lock: Option<LockSpec>) -> TxnResult<Option<LockSpec>> {
        self.require_timestamp()?;
        let Some(mut lock) = lock else { return Ok(None) };
        if self.modes.is_read_only() {
            return Err(TxnError::ReadOnly);
        }
        if lock.wait == (LockWait::Block { timeout: None }) {
            lock.wait = LockWait::Block { timeout: self.state.lock().locker.timeout };
        }
        Ok(Some(lock))
    }

    /// Fetches a fresh timestamp for a constraint check. The transaction then commits above it.
    pub(crate) async fn fresh_timestamp_for_check(&self) -> TxnResult<Timestamp> {
        self.require_timestamp()?;
        let shared = match ReadGroup::of(self).map(|group| group.enqueue_for_timestamp()) {
            Some(shared) => shared.await.ok(),
            None => None,
        };
        let at = match shared {
            Some(at) => at?,
            None => Box::pin(self.client.fresh()).await?.at,
        };
        self.state.lock().timestamps.raise_commit_floor(at);
        Ok(at)
    }

    pub(crate) fn note_waits(&self, waits: Waits) {
        if waits != Waits::default() {
            self.state.lock().counters.waits += waits;
        }
    }

    /// Merges the reply's `newer` into ours. Returns the timestamp up to which the locked keys' versions are known.
    pub(crate) fn note_newer(&self, newer: &mut Option<Newer>, reply: &ReadReply, at: Timestamp) -> Timestamp {
        let known = reply.newer.as_ref().map_or(at, |newer| newer.at.max(at));
        *newer = newer.take().max(reply.newer.clone());
        known
    }

    /// The error for a locked row that has a version above the statement's timestamp.
    pub(crate) fn newer_version(&self, newer: Newer) -> TxnError {
        if self.keeps_snapshot() {
            TxnError::serialization(Conflict::Overwritten, Some(newer.key), Some(newer.by))
        } else {
            TxnError::StatementRestart { newer }
        }
    }
}

impl Found {
    /// Merges the results. Returns the keys that must be requested again.
    fn add(&mut self, other: Found) -> Positions {
        self.rows.extend(other.rows);
        self.results.extend(other.results);
        self.reduced += other.reduced;
        self.newer = self.newer.take().max(other.newer);
        self.unguarded = self.unguarded.take().or(other.unguarded);
        other.rest
    }
}
