//! Reads of many rows that a leader on this node shows to the caller, instead of copying them into a response.

use env::FastPath;
use keyspace::{Key, RangeId, Timestamp};
use rpc::local::{LocalGets, ValueVisitor};
use smallvec::SmallVec;

use crate::read_group::ReadGroup;
use crate::state::{Core, State};
use crate::{ReadCounts, Snapshot, Transaction};

/// The permission to read in place.
pub(crate) struct InPlace<'c> {
    core: &'c Core,
    group: Option<ReadGroup>,
}

impl<'c> InPlace<'c> {
    /// The futures of a group gain nothing from waiting for each other if no read can leave this node.
    pub fn of(core: &'c Core) -> Option<InPlace<'c>> {
        if core.is_undated || !core.fast_paths.are_enabled() {
            return None;
        }
        let group = ReadGroup::of(core);
        let shares_requests = group.is_some() && (core.client.router.has_peers() || core.fast_paths.are_eager());
        (!shares_requests).then_some(InPlace { core, group })
    }

    /// Counts calls as the requests that they replace. Those of a group would have shared theirs.
    pub fn count(&self, state: &mut State, mut counts: ReadCounts) {
        self.core.fast_paths.count(FastPath::LocalCall);
        if self.group.as_ref().is_some_and(ReadGroup::note_call) {
            self.core.fast_paths.count(FastPath::SharedRequest);
            counts.requests = 0;
        }
        state.counters.reads_sent.add(counts);
    }

    /// Visits the committed rows of `keys` in their order. If the result is `None`, the rows that were visited are invalid.
    pub fn get(&self, keys: &[Key], at: Timestamp, visit: ValueVisitor<'_>) -> Option<ReadCounts> {
        let (router, txn) = (&self.core.client.router, self.core.reader());
        if keys.iter().any(|key| router.may_inherit(key)) {
            return None;
        }
        let (mut done, mut counts, mut ranges) = (0, ReadCounts::default(), SmallVec::<[RangeId; 4]>::new());
        while let Some(first) = keys.get(done) {
            let (leader, before) = (router.local_leader(first)?, done);
            done += leader.get_many(LocalGets { keys: &keys[before..], at, txn }, &mut |position, value| {
                counts.add_row(&keys[before + position], value);
                visit(before + position, value)
            })?;
            if !ranges.contains(&leader.range) {
                ranges.push(leader.range);
            }
        }
        Some(ReadCounts { requests: ranges.len() as u64, ..counts })
    }
}

impl Transaction {
    /// [`Transaction::get`] without a lock, which calls `visit` with each row that exists, in the order of `keys`.
    ///
    /// Returns false if `get` is needed: for a request, a wait or the write buffer, or because `visit` has returned false. The
    /// caller must then discard the rows that it has seen.
    pub fn visit_rows(&self, snapshot: Snapshot, keys: &[Key], visit: ValueVisitor<'_>) -> bool {
        let core = &**self.core();
        let Some(in_place) = InPlace::of(core) else { return false };
        let at = {
            let state = &mut *core.state.lock();
            if !keys.iter().all(|key| matches!(state.read_own(key, snapshot.command, false), Ok((None, true)))) {
                return false;
            }
            core.read_timestamp(state, snapshot)
        };
        let Some(counts) = in_place.get(keys, at, visit) else { return false };
        let state = &mut *core.state.lock();
        in_place.count(state, counts);
        if core.tracks_reads() {
            state.reads.add_keys(keys);
        }
        true
    }
}
