//! The last versions that a leader has applied, which let it refresh a short transaction's reads without scanning the engine
//! (protocol.md, rule 14).
//!
//! The list has every version of the range above its *horizon*. A new leader's horizon is its low-water mark, since a
//! version above that timestamp is applied after it was fetched. Evicting a version raises the horizon to its timestamp.

use std::collections::VecDeque;

use keyspace::{Key, Span, Timestamp};
use mvcc::VersionHead;
use parking_lot::RwLock;
use smallvec::SmallVec;

/// A refresh compares each of its spans with up to this many keys.
const CAPACITY: usize = 1024;

#[derive(Debug, Default)]
pub struct RecentWrites(RwLock<State>);

#[derive(Debug, Default)]
struct State {
    /// In the order in which they were applied.
    writes: VecDeque<Write>,
    /// The highest timestamp of a version that may be missing.
    horizon: Timestamp,
    /// False until the horizon covers the versions of earlier leaders.
    is_complete: bool,
}

#[derive(Debug)]
struct Write {
    key: SmallVec<[u8; 32]>,
    head: VersionHead,
    /// The highest timestamp of this and all earlier writes.
    highest: Timestamp,
}

impl RecentWrites {
    /// Records a version before its in-flight write or intent is removed.
    pub fn note(&self, key: &[u8], head: VersionHead) {
        let state = &mut *self.0.write();
        let highest = state.writes.back().map_or(head.at, |last| last.highest.max(head.at));
        if state.writes.len() == CAPACITY
            && let Some(evicted) = state.writes.pop_front()
        {
            state.horizon = state.horizon.max(evicted.head.at);
        }
        state.writes.push_back(Write { key: SmallVec::from_slice(key), head, highest });
    }

    /// Starts to answer. All versions that were not recorded must be at or below `horizon`.
    pub fn begin(&self, horizon: Timestamp) {
        self.raise_horizon(horizon);
        self.0.write().is_complete = true;
    }

    /// The range has gained versions at or below `horizon` that were not recorded.
    pub fn raise_horizon(&self, horizon: Timestamp) {
        let state = &mut *self.0.write();
        state.horizon = state.horizon.max(horizon);
    }

    /// Frees the memory by evicting everything.
    pub fn collapse(&self) {
        let state = &mut *self.0.write();
        let highest = std::mem::take(&mut state.writes).back().map(|last| last.highest);
        state.horizon = state.horizon.max(highest.unwrap_or_default());
    }

    /// Stops answering, because this replica no longer leads.
    pub fn clear(&self) {
        *self.0.write() = State::default();
    }

    /// A version in `(from, to]` in one of `spans`, if there is one. The outer `None` means that the engine must be asked.
    pub fn changed_in(&self, spans: &[Span], from: Timestamp, to: Timestamp) -> Option<Option<(Key, VersionHead)>> {
        let state = self.0.read();
        if !state.is_complete || from < state.horizon {
            return None;
        }
        let candidates = state.writes.iter().rev().take_while(|write| write.highest > from);
        let mut between = candidates.filter(|write| from < write.head.at && write.head.at <= to);
        let changed = between.find(|write| spans.iter().any(|span| span.contains(&write.key)));
        Some(changed.map(|write| (Key::from(&write.key[..]), write.head)))
    }
}

#[cfg(test)]
mod tests {
    use keyspace::TxnId;

    use super::*;

    fn note(recent: &RecentWrites, key: &str, at: u64) {
        let head = VersionHead { at: Timestamp(at), writer: TxnId(at), deleted: false, changes_key: false };
        recent.note(key.as_bytes(), head);
    }

    fn change(recent: &RecentWrites, from: u64, to: u64) -> Option<Option<u64>> {
        let changed = recent.changed_in(&[Span::new("b".into(), "d".into())], Timestamp(from), Timestamp(to))?;
        Some(changed.map(|(_, head)| head.at.0))
    }

    #[test]
    fn it_answers_only_above_its_horizon() {
        let recent = RecentWrites::default();
        note(&recent, "c", 30);
        assert_eq!(change(&recent, 20, 40), None, "earlier leaders are not accounted for");
        recent.begin(Timestamp(10));
        note(&recent, "d", 35);
        note(&recent, "b", 15);
        assert_eq!(
            [(9, 40), (20, 40), (30, 40), (10, 29)].map(|(from, to)| change(&recent, from, to)),
            [None, Some(Some(30)), Some(None), Some(Some(15))]
        );
        (0..CAPACITY - 2).for_each(|_| note(&recent, "x", 50));
        assert_eq!((change(&recent, 29, 60), change(&recent, 30, 60)), (None, Some(None)));
        recent.collapse();
        assert_eq!((change(&recent, 49, 60), change(&recent, 50, 60)), (None, Some(None)));
    }
}
