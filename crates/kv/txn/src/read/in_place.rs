//! Reads of many rows that a leader on this node shows to the caller, instead of copying them into a response.

use env::FastPath;
use keyspace::{Key, RangeId, Timestamp};
use rpc::local::{LocalGets, ValueVisitor};
use smallvec::SmallVec;

use crate::state::{Core, State};
use crate::{ReadCounts, Reads, Snapshot};

impl Core {
    pub(crate) fn may_read_in_place(&self) -> bool {
        !self.is_undated && self.may_read_locally(None)
    }

    /// Counts calls as the requests that they replace.
    pub(crate) fn count_calls(&self, state: &mut State, counts: ReadCounts) {
        self.fast_paths.count(FastPath::LocalCall);
        state.counters.reads_sent.add(counts);
    }

    /// Visits the committed rows of `keys` in their order. If the result is `None`, the rows that were visited are invalid.
    pub(crate) fn get_in_place(&self, keys: &[Key], at: Timestamp, visit: ValueVisitor<'_>) -> Option<ReadCounts> {
        let (router, txn) = (&self.client.router, self.reader());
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

impl Reads<'_> {
    /// [`Reads::get`] without a lock, which calls `visit` with each row that exists, in the order of `keys`.
    ///
    /// Returns false if `get` is needed: for a request, a wait or the write buffer, or because `visit` has returned false. The
    /// caller must then discard the rows that it has seen.
    pub fn visit_rows(self, snapshot: Snapshot, keys: &[Key], visit: ValueVisitor<'_>) -> bool {
        self.visit_keys(snapshot, keys, true, visit)
    }

    /// [`Reads::visit_rows`] in place of [`Reads::get_untracked`].
    pub fn visit_untracked(self, snapshot: Snapshot, keys: &[Key], visit: ValueVisitor<'_>) -> bool {
        self.visit_keys(snapshot, keys, false, visit)
    }

    fn visit_keys(self, snapshot: Snapshot, keys: &[Key], is_tracked: bool, visit: ValueVisitor<'_>) -> bool {
        let core = &**self.core();
        if !core.may_read_in_place() {
            return false;
        }
        let at = {
            let state = &mut *core.state.lock();
            if !keys.iter().all(|key| matches!(state.read_own(key, snapshot.command, None), Ok((None, true)))) {
                return false;
            }
            core.read_timestamp(state, snapshot)
        };
        let Some(counts) = core.get_in_place(keys, at, visit) else { return false };
        let state = &mut *core.state.lock();
        core.count_calls(state, counts);
        if is_tracked && core.tracks_reads() {
            state.reads.add_keys(keys);
        }
        true
    }
}
