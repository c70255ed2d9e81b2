//! In-flight writes: the keys that are about to be written, each with its lowest possible timestamp. This is the
//! writers' half of the latch-free handshake with readers (protocol.md, rules 11 and 12).
//!
//! A writer registers all its keys at once, checks the timestamp cache, proposes, and unregisters when its entry is
//! applied or has failed. A reader raises the cache first, and then waits for every registered writer that may commit
//! at or below its timestamp.
//!
//! An *active* write also excludes other writers of its keys, including its own retries, from evaluation until apply.
//! This cannot deadlock, because all keys are registered in one step and a waiting writer holds none.
//!
//! A *rejected* writer keeps a reservation until it retries with a fresh timestamp or the reservation expires. Readers
//! above its lower bound wait. Otherwise a key that is read constantly could never be written (rule 11). A reservation
//! does not exclude other writers.
//!
//! A write of many ordered keys is registered as one *run*, because map insertions would dominate a bulk load. A run
//! may also stand for every key of its span.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering, fence};

use env::Mono;
use env::sync::Mutex;
use keyspace::{Key, SmallMap, Span, Timestamp, TxnId};
use smallvec::SmallVec;
use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub struct InFlightWrites {
    /// The count of registered keys and runs. Readers skip the mutex when it is zero.
    count: AtomicUsize,
    in_flight_write: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    keys: SmallMap<Key, SmallVec<[Entry; 1]>>,
    /// Runs are always active.
    runs: Vec<Run>,
    /// The time at which the last reservation expires.
    refused_until: Option<Mono>,
    last_id: WriteId,
    waiters: Waiters,
}

/// Identifies one registration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct WriteId(u64);

/// One key of a write.
#[derive(Clone, Copy, Debug)]
struct Entry {
    id: WriteId,
    txn: TxnId,
    /// True if the row is deleted or a column of one of its keys changes (rule 20).
    changes_key: bool,
    /// The lowest timestamp at which it may commit.
    lowest: Timestamp,
    /// The expiry of a reservation. `None` for an active write.
    until: Option<Mono>,
}

/// Many keys of one writer.
#[derive(Debug)]
struct Run {
    id: WriteId,
    txn: TxnId,
    lowest: Timestamp,
    /// In ascending order.
    keys: Keys,
    /// True if it also counts for all keys between its first and its last, as one that changes them.
    is_span: bool,
}

/// Each key with its `changes_key` flag.
type Keys = Arc<[(Key, bool)]>;

/// The waiters of each write that has any. They are woken whenever one of its keys is removed or becomes a reservation.
#[derive(Debug, Default)]
struct Waiters(BTreeMap<WriteId, Vec<oneshot::Sender<()>>>);

/// A write that a request has to wait for.
#[derive(Clone, Copy)]
struct Blocker {
    id: WriteId,
    txn: TxnId,
    until: Option<Mono>,
}

/// A wait that ends when the write is unregistered or rejected. For a reservation it ends at `until` at the latest.
#[derive(Debug)]
pub struct Waiting {
    pub writer: TxnId,
    pub until: Option<Mono>,
    pub changed: oneshot::Receiver<()>,
}

/// The keys that one writer has registered. Dropping it unregisters them.
#[derive(Debug)]
pub struct InFlightWrite {
    home: Arc<InFlightWrites>,
    keys: Keys,
    is_run: bool,
    id: WriteId,
}

impl InFlightWrites {
    /// Registers a write of `keys` at `lowest` or above, and replaces the transaction's own reservations. If another
    /// write is active on one of the keys, returns the wait for it. `run_min` or more keys are registered as a run.
    pub fn register_write(
        self: &Arc<Self>,
        txn: TxnId,
        lowest: Timestamp,
        keys: Keys,
        run_min: usize,
    ) -> Result<InFlightWrite, Waiting> {
        let is_run = keys.len() >= run_min.max(1) && keys.is_sorted_by(|(left, _), (right, _)| left < right);
        let mut guard = self.in_flight_write.lock();
        let state = &mut *guard;
        let id = state.next_id();
        if is_run {
            let run = Run { id, txn, lowest, keys: keys.clone(), is_span: false };
            if let Some(blocker) = state.active_within(&run) {
                return Err(state.waiters.add(blocker));
            }
            state.replace_refused(&run);
            state.runs.push(run);
        } else {
            if let Some(blocker) = keys.iter().find_map(|(key, _)| state.active(key, |_, _| true)) {
                return Err(state.waiters.add(blocker));
            }
            for (key, changes_key) in keys.iter() {
                let entries = state.keys.get_or_default(key.clone());
                state.waiters.remove_entries(entries, |entry| entry.txn == txn);
                entries.push(Entry { id, txn, changes_key: *changes_key, lowest, until: None });
            }
        }
        self.count.store(state.len(), Ordering::SeqCst);
        drop(guard);
        fence(Ordering::SeqCst);
        Ok(InFlightWrite { home: self.clone(), keys, is_run, id })
    }

    /// Like [`InFlightWrites::register_write`], for all keys from `first` to `last`. It cannot become a reservation.
    pub fn register_span(
        self: &Arc<Self>,
        txn: TxnId,
        lowest: Timestamp,
        first: &Key,
        last: &Key,
    ) -> Result<InFlightWrite, Waiting> {
        let keys = Keys::from([(first.clone(), true), (last.clone(), true)]);
        let mut state = self.in_flight_write.lock();
        let id = state.next_id();
        let run = Run { id, txn, lowest, keys: keys.clone(), is_span: true };
        if let Some(blocker) = state.active_within(&run) {
            return Err(state.waiters.add(blocker));
        }
        state.runs.push(run);
        self.count.store(state.len(), Ordering::SeqCst);
        drop(state);
        fence(Ordering::SeqCst);
        Ok(InFlightWrite { home: self.clone(), keys, is_run: true, id })
    }

    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }

    /// A writer that may commit `key` at or below `at`, other than `reader` itself.
    pub fn below(&self, key: &Key, at: Timestamp, reader: Option<TxnId>, now: impl Fn() -> Mono) -> Option<Waiting> {
        self.wait_for(|state| state.below(key, at, reader, &now))
    }

    /// True if [`InFlightWrites::below`] would return a wait.
    #[inline]
    pub fn has_write_below(&self, key: &Key, at: Timestamp, reader: Option<TxnId>, now: impl Fn() -> Mono) -> bool {
        !self.is_empty() && self.in_flight_write.lock().below(key, at, reader, &now).is_some()
    }

    /// The wait for the write that `find` returns.
    #[inline]
    fn wait_for(&self, find: impl FnOnce(&State) -> Option<Blocker>) -> Option<Waiting> {
        if self.is_empty() {
            return None;
        }
        let mut state = self.in_flight_write.lock();
        let blocker = find(&state)?;
        Some(state.waiters.add(blocker))
    }

    /// Like `below`, for all keys of `span`.
    pub fn below_in(
        &self,
        span: &Span,
        at: Timestamp,
        reader: Option<TxnId>,
        now: impl Fn() -> Mono,
    ) -> Option<Waiting> {
        self.below_besides(span, at, reader, now, |_| false)
    }

    /// Like `below_in`, for the refresh of a rejected writer. If two such writers have each read what the other writes,
    /// the older one does not wait, or both would block until they expire.
    pub fn below_refresh(&self, span: &Span, at: Timestamp, txn: TxnId, now: impl Fn() -> Mono) -> Option<Waiting> {
        self.below_besides(span, at, Some(txn), now, |refused| txn < refused)
    }

    fn below_besides(
        &self,
        span: &Span,
        at: Timestamp,
        reader: Option<TxnId>,
        now: impl Fn() -> Mono,
        passes_by: impl Fn(TxnId) -> bool,
    ) -> Option<Waiting> {
        if span.is_empty() {
            return None;
        }
        self.wait_for(|state| {
            if let Some(run) = state.runs.iter().find(|run| run.concerns(at, reader) && run.has_keys_in(span)) {
                return Some(run.blocker());
            }
            let mut keys = state.keys.range::<Key, _>((Bound::Included(&span.start), Bound::Excluded(&span.end)));
            keys.find_map(|(_, entries)| conflicting(entries, at, reader, &now, &passes_by)).map(Entry::blocker)
        })
    }

    /// The wait for this transaction's own active write of `key`, if there is one.
    pub fn active(&self, key: &Key) -> Option<Waiting> {
        self.wait_for(|state| state.active(key, |_, _| true))
    }

    /// The wait for another transaction's active write of `key`, optionally only for one that changes the row's keys.
    pub fn active_of_others(&self, key: &Key, txn: TxnId, only_if_key_changes: bool) -> Option<Waiting> {
        let counts = |writer, changes_key| writer != txn && (changes_key || !only_if_key_changes);
        self.wait_for(|state| state.active(key, counts))
    }

    /// Drops the reservations of a transaction that has ended.
    pub fn withdraw_refused(&self, txn: TxnId, now: Mono) {
        if self.is_empty() {
            return;
        }
        let mut state = self.in_flight_write.lock();
        if state.refused_until.is_none_or(|until| now >= until) {
            return;
        }
        state.remove_entries(|entry| entry.txn == txn && entry.until.is_some());
        self.count.store(state.len(), Ordering::SeqCst);
    }

    /// Drops expired reservations. It is cheap when there are none.
    pub fn expire(&self, now: Mono) {
        if self.is_empty() {
            return;
        }
        let mut state = self.in_flight_write.lock();
        state.remove_entries(|entry| entry.until.is_some_and(|until| now >= until));
        self.count.store(state.len(), Ordering::SeqCst);
    }
}

impl State {
    fn len(&self) -> usize {
        self.keys.len() + self.runs.len()
    }

    fn next_id(&mut self) -> WriteId {
        self.last_id.0 += 1;
        self.last_id
    }

    fn below(&self, key: &Key, at: Timestamp, reader: Option<TxnId>, now: &impl Fn() -> Mono) -> Option<Blocker> {
        if let Some(run) = self.runs.iter().find(|run| run.concerns(at, reader) && run.find(key).is_some()) {
            return Some(run.blocker());
        }
        conflicting(self.keys.get(key)?, at, reader, now, &|_| false).map(Entry::blocker)
    }

    /// An active write of `key` that passes a filter on its transaction and its `changes_key` flag.
    fn active(&self, key: &Key, counts: impl Fn(TxnId, bool) -> bool) -> Option<Blocker> {
        let is_meant = |run: &&Run| run.find(key).is_some_and(|changes_key| counts(run.txn, changes_key));
        if let Some(run) = self.runs.iter().find(is_meant) {
            return Some(run.blocker());
        }
        let is_meant = |entry: &&Entry| entry.until.is_none() && counts(entry.txn, entry.changes_key);
        self.keys.get(key)?.iter().find(is_meant).map(Entry::blocker)
    }

    /// An active write of any key of a run that is about to be registered.
    fn active_within(&self, new: &Run) -> Option<Blocker> {
        if let Some(run) = self.runs.iter().find(|run| run.shares_a_key_with(new)) {
            return Some(run.blocker());
        }
        let mut near = self.keys.range::<Key, _>(new.bounds()).filter(|(key, _)| new.find(key).is_some());
        near.find_map(|(_, entries)| entries.iter().find(|entry| entry.until.is_none())).map(Entry::blocker)
    }

    /// Drops the transaction's reservations on the keys of a new run.
    fn replace_refused(&mut self, new: &Run) {
        let near = self.keys.range::<Key, _>(new.bounds()).map(|(key, _)| key);
        let registered: Vec<Key> = near.filter(|key| new.find(key).is_some()).cloned().collect();
        for key in registered {
            self.keys.remove_if(&key, |entries| {
                self.waiters.remove_entries(entries, |entry| entry.txn == new.txn);
                entries.is_empty()
            });
        }
    }

    fn remove_entries(&mut self, is_removed: impl Fn(&Entry) -> bool) {
        self.keys.retain(|_, entries| {
            self.waiters.remove_entries(entries, &is_removed);
            !entries.is_empty()
        });
    }

    fn take_run(&mut self, id: WriteId) -> Option<Run> {
        let position = self.runs.iter().position(|run| run.id == id)?;
        Some(self.runs.swap_remove(position))
    }
}

impl Waiters {
    fn add(&mut self, Blocker { id, txn, until }: Blocker) -> Waiting {
        let (tell, changed) = oneshot::channel();
        self.0.entry(id).or_default().push(tell);
        Waiting { writer: txn, until, changed }
    }

    #[inline]
    fn take(&mut self, id: WriteId) -> Option<Vec<oneshot::Sender<()>>> {
        if self.0.is_empty() { None } else { self.0.remove(&id) }
    }

    /// Removes some entries of a key, and wakes their waiters.
    #[inline]
    fn remove_entries(&mut self, entries: &mut SmallVec<[Entry; 1]>, is_removed: impl Fn(&Entry) -> bool) {
        while let Some(position) = entries.iter().position(&is_removed) {
            wake(self.take(entries.remove(position).id));
        }
    }
}

fn wake(waiters: Option<Vec<oneshot::Sender<()>>>) {
    let Some(waiters) = waiters else { return };
    for waiter in waiters {
        let _gone = waiter.send(());
    }
}

/// The first writer of a key that a reader must wait for, except for reservations that it `passes_by`. If two rejected
/// writers of a key both read it, the one that was rejected first goes ahead.
fn conflicting<'e>(
    entries: &'e [Entry],
    at: Timestamp,
    reader: Option<TxnId>,
    now: &impl Fn() -> Mono,
    passes_by: &impl Fn(TxnId) -> bool,
) -> Option<&'e Entry> {
    let mut reader_came_first = false;
    entries.iter().find(|entry| {
        reader_came_first |= Some(entry.txn) == reader;
        let is_passed = entry.until.is_some() && (reader_came_first || passes_by(entry.txn));
        entry.concerns(at, reader, now) && !is_passed
    })
}

impl Entry {
    fn concerns(&self, at: Timestamp, reader: Option<TxnId>, now: &impl Fn() -> Mono) -> bool {
        Some(self.txn) != reader && self.lowest <= at && self.until.is_none_or(|until| now() < until)
    }

    fn blocker(&self) -> Blocker {
        Blocker { id: self.id, txn: self.txn, until: self.until }
    }
}

impl Run {
    fn concerns(&self, at: Timestamp, reader: Option<TxnId>) -> bool {
        Some(self.txn) != reader && self.lowest <= at
    }

    fn blocker(&self) -> Blocker {
        Blocker { id: self.id, txn: self.txn, until: None }
    }

    /// The `changes_key` flag for `key`, if the run contains it.
    fn find(&self, key: &Key) -> Option<bool> {
        if self.is_span {
            return self.bounds().contains(key).then_some(true);
        }
        let place = self.keys.binary_search_by(|(in_flight_write, _)| in_flight_write.cmp(key)).ok()?;
        Some(self.keys[place].1)
    }

    fn has_keys_in(&self, span: &Span) -> bool {
        if self.is_span && self.find(&span.start).is_some() {
            return true;
        }
        let place = self.keys.partition_point(|(key, _)| *key < span.start);
        self.keys.get(place).is_some_and(|(key, _)| *key < span.end)
    }

    /// Its first and its last key.
    fn bounds(&self) -> (Bound<&Key>, Bound<&Key>) {
        let (first, last) = (&self.keys[0].0, &self.keys[self.keys.len() - 1].0);
        (Bound::Included(first), Bound::Included(last))
    }

    fn shares_a_key_with(&self, other: &Run) -> bool {
        if self.is_span && other.keys.iter().any(|(key, _)| self.find(key).is_some()) {
            return true;
        }
        // Usually the two runs do not overlap at all.
        let from = self.keys.partition_point(|(key, _)| *key < other.keys[0].0);
        let last = &other.keys[other.keys.len() - 1].0;
        self.keys[from..].iter().take_while(|(key, _)| key <= last).any(|(key, _)| other.find(key).is_some())
    }
}

impl InFlightWrite {
    /// Turns the write into a reservation that lasts until `until`. The retry needs a timestamp above `bound`.
    pub fn refuse(mut self, bound: Timestamp, until: Mono) {
        let keys = std::mem::take(&mut self.keys);
        let (lowest, until) = (Timestamp(bound.0.saturating_add(1)), Some(until));
        let mut state = self.home.in_flight_write.lock();
        state.refused_until = state.refused_until.max(until);
        if let Some(Run { id, txn, .. }) = state.take_run(self.id) {
            for (key, changes_key) in keys.iter() {
                state.keys.get_or_default(key.clone()).push(Entry {
                    id,
                    txn,
                    changes_key: *changes_key,
                    lowest,
                    until,
                });
            }
            self.home.count.store(state.len(), Ordering::SeqCst);
        } else {
            for (key, _) in keys.iter() {
                let entries = state.keys.get_mut(key).expect("a key stays registered while its write is active");
                for entry in entries.iter_mut().filter(|entry| entry.id == self.id) {
                    (entry.lowest, entry.until) = (lowest, until);
                }
            }
        }
        wake(state.waiters.take(self.id));
    }
}

impl Drop for InFlightWrite {
    fn drop(&mut self) {
        // It has become a reservation.
        if self.keys.is_empty() {
            return;
        }
        let mut state = self.home.in_flight_write.lock();
        if self.is_run {
            state.take_run(self.id);
        } else {
            for (key, _) in self.keys.iter() {
                state.keys.remove_if(key, |entries| {
                    if entries.iter().all(|entry| entry.id == self.id) {
                        return true;
                    }
                    entries.retain(|entry| entry.id != self.id);
                    false
                });
            }
        }
        self.home.count.store(state.len(), Ordering::SeqCst);
        let waiters = state.waiters.take(self.id);
        drop(state);
        wake(waiters);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn keys(names: &[&str]) -> Keys {
        names.iter().map(|name| (Key::from(*name), false)).collect()
    }

    const NOW: fn() -> Mono = || Mono(100);

    #[test]
    fn readers_wait_for_writers_at_or_below_their_timestamp() {
        let home = Arc::new(InFlightWrites::default());
        let writer = home.register_write(TxnId(1), Timestamp(10), keys(&["a", "c"]), usize::MAX).unwrap();
        let key = Key::from("a");
        assert!(home.below(&key, Timestamp(9), None, NOW).is_none());
        assert!(home.below(&key, Timestamp(10), Some(TxnId(1)), NOW).is_none(), "one's own write");
        let mut wait = home.below(&key, Timestamp(10), Some(TxnId(2)), NOW).unwrap();
        assert!(home.below_in(&Span::new("b".into(), "d".into()), Timestamp(10), None, NOW).is_some());
        assert!(home.below_in(&Span::new("b".into(), "c".into()), Timestamp(10), None, NOW).is_none());
        assert!(wait.changed.try_recv().is_err());
        drop(writer);
        assert!(wait.changed.try_recv().is_ok());
        assert!(home.below(&key, Timestamp(10), None, NOW).is_none());
        assert_eq!(home.count.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn only_a_request_that_waits_is_listed_and_only_while_its_write_exists() {
        let (home, key) = (Arc::new(InFlightWrites::default()), Key::from("a"));
        let awaited = || home.in_flight_write.lock().waiters.0.len();
        let writer = home.register_write(TxnId(1), Timestamp(10), keys(&["a"]), usize::MAX).unwrap();
        assert_eq!([9, 10].map(|at| home.has_write_below(&key, Timestamp(at), None, NOW)), [false, true]);
        assert_eq!(awaited(), 0);
        writer.refuse(Timestamp(20), Mono(200));
        let mut wait = home.below(&key, Timestamp(30), None, NOW).unwrap();
        assert_eq!(awaited(), 1);
        home.expire(Mono(200));
        assert_eq!((awaited(), wait.changed.try_recv()), (0, Ok(())));
    }

    #[test]
    fn an_ended_transaction_loses_its_reservations() {
        let home = Arc::new(InFlightWrites::default());
        let refused = home.register_write(TxnId(1), Timestamp(10), keys(&["a"]), usize::MAX).unwrap();
        refused.refuse(Timestamp(20), Mono(200));
        let active = home.register_write(TxnId(1), Timestamp(21), keys(&["b"]), usize::MAX).unwrap();
        let mut wait = home.below(&"a".into(), Timestamp(30), None, NOW).unwrap();
        home.withdraw_refused(TxnId(2), Mono(100));
        assert!(wait.changed.try_recv().is_err());
        home.withdraw_refused(TxnId(1), Mono(100));
        assert!(wait.changed.try_recv().is_ok());
        assert!(home.below(&"a".into(), Timestamp(30), None, NOW).is_none());
        assert!(home.below(&"b".into(), Timestamp(30), None, NOW).is_some(), "this one is being written");
        drop(active);
        assert_eq!(home.count.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn active_writers_exclude_each_other_and_register_atomically() {
        let home = Arc::new(InFlightWrites::default());
        let first = home.register_write(TxnId(1), Timestamp(10), keys(&["b"]), usize::MAX).unwrap();
        let mut wait = home.register_write(TxnId(2), Timestamp(11), keys(&["a", "b"]), usize::MAX).unwrap_err();
        assert!(home.active(&"a".into()).is_none(), "nothing of a refused announcement stays");
        drop(first);
        assert!(wait.changed.try_recv().is_ok());
        drop(home.register_write(TxnId(2), Timestamp(11), keys(&["a", "b"]), usize::MAX).unwrap());
    }

    #[test]
    fn the_first_of_two_pushed_writers_continues_to_read() {
        let home = Arc::new(InFlightWrites::default());
        let key = Key::from("a");
        for txn in [1, 2] {
            home.register_write(TxnId(txn), Timestamp(10), keys(&["a"]), usize::MAX)
                .unwrap()
                .refuse(Timestamp(20), Mono(200));
        }
        let span = Span::new("a".into(), "b".into());
        assert!(home.below(&key, Timestamp(30), Some(TxnId(1)), NOW).is_none());
        assert!(home.below_in(&span, Timestamp(30), Some(TxnId(1)), NOW).is_none());
        assert_eq!(home.below(&key, Timestamp(30), Some(TxnId(2)), NOW).unwrap().writer, TxnId(1));
        assert_eq!(home.below_in(&span, Timestamp(30), Some(TxnId(2)), NOW).unwrap().writer, TxnId(1));
        let active = home.register_write(TxnId(3), Timestamp(25), keys(&["a"]), usize::MAX).unwrap();
        assert_eq!(home.below(&key, Timestamp(30), Some(TxnId(1)), NOW).unwrap().writer, TxnId(3));
        drop(active);
    }

    #[test]
    fn the_older_of_two_crossed_writers_proceeds() {
        let home = Arc::new(InFlightWrites::default());
        for (txn, key) in [(1, "a"), (2, "b")] {
            home.register_write(TxnId(txn), Timestamp(10), keys(&[key]), usize::MAX)
                .unwrap()
                .refuse(Timestamp(20), Mono(200));
        }
        let span = Span::new("a".into(), "c".into());
        assert!(home.below_refresh(&span, Timestamp(30), TxnId(1), NOW).is_none());
        assert_eq!(home.below_refresh(&span, Timestamp(30), TxnId(2), NOW).unwrap().writer, TxnId(1));
        assert!(home.below_in(&span, Timestamp(30), Some(TxnId(1)), NOW).is_some(), "others wait for both");
        let active = home.register_write(TxnId(2), Timestamp(25), keys(&["b"]), usize::MAX).unwrap();
        assert_eq!(home.below_refresh(&span, Timestamp(30), TxnId(1), NOW).unwrap().writer, TxnId(2));
        drop(active);
    }

    #[test]
    fn a_reservation_blocks_readers_above_its_bound_until_it_expires() {
        let home = Arc::new(InFlightWrites::default());
        let key = Key::from("a");
        home.register_write(TxnId(1), Timestamp(10), keys(&["a"]), usize::MAX)
            .unwrap()
            .refuse(Timestamp(20), Mono(200));
        assert!(home.below(&key, Timestamp(20), None, NOW).is_none(), "what pushed it reads on");
        let mut wait = home.below(&key, Timestamp(21), None, NOW).unwrap();
        assert_eq!(wait.until, Some(Mono(200)));
        assert!(home.below(&key, Timestamp(21), None, || Mono(200)).is_none(), "its time is up");
        let other =
            home.register_write(TxnId(2), Timestamp(30), keys(&["a"]), usize::MAX).expect("other writers go on");
        drop(other);
        let again = home.register_write(TxnId(1), Timestamp(25), keys(&["a"]), usize::MAX).unwrap();
        assert!(wait.changed.try_recv().is_ok(), "it came back");
        assert!(home.below(&key, Timestamp(24), None, NOW).is_none());
        drop(again);
        assert_eq!(home.count.load(Ordering::SeqCst), 0);
    }

    #[derive(Clone, Debug)]
    enum Act {
        Announce { txn: u64, lowest: u64, keys: BTreeSet<u8>, changes_key: bool },
        Withdraw(usize),
        Refuse { place: usize, bound: u64 },
        Expire(u64),
    }

    fn act() -> impl Strategy<Value = Act> {
        let keys = proptest::collection::btree_set(0..8_u8, 1..5);
        prop_oneof![
            4 => (1..5_u64, 10..20_u64, keys, any::<bool>())
                .prop_map(|(txn, lowest, keys, changes_key)| Act::Announce { txn, lowest, keys, changes_key }),
            2 => any::<usize>().prop_map(Act::Withdraw),
            2 => (any::<usize>(), 10..20_u64).prop_map(|(place, bound)| Act::Refuse { place, bound }),
            1 => (100..110_u64).prop_map(Act::Expire),
        ]
    }

    fn key(number: u8) -> Key {
        Key::from(vec![b'k', number])
    }

    /// The results of all queries.
    fn responses(home: &InFlightWrites) -> Vec<bool> {
        let mut responses = vec![home.is_empty()];
        for number in 0..8 {
            let span = Span::new(key(number), key(number + 2));
            responses.push(home.active(&key(number)).is_some());
            for txn in 1..5 {
                let txn = TxnId(txn);
                responses.push(home.active_of_others(&key(number), txn, false).is_some());
                responses.push(home.active_of_others(&key(number), txn, true).is_some());
                for at in (8..22).map(Timestamp) {
                    responses.push(home.below(&key(number), at, Some(txn), NOW).is_some());
                    responses.push(home.below_in(&span, at, Some(txn), NOW).is_some());
                }
            }
        }
        responses
    }

    proptest! {
        #[test]
        fn a_run_behaves_like_its_keys(acts in proptest::collection::vec(act(), 1..30)) {
            let homes = [Arc::new(InFlightWrites::default()), Arc::new(InFlightWrites::default())];
            let mut open: Vec<[InFlightWrite; 2]> = Vec::new();
            for act in acts {
                match act {
                    Act::Announce { txn, lowest, keys, changes_key } => {
                        let register_write = |home: &Arc<InFlightWrites>, run_min| {
                            let keys = keys.iter().map(|number| (key(*number), changes_key)).collect();
                            home.register_write(TxnId(txn), Timestamp(lowest), keys, run_min)
                        };
                        match (register_write(&homes[0], usize::MAX), register_write(&homes[1], 2)) {
                            (Ok(singly), Ok(run)) => open.push([singly, run]),
                            (Err(singly), Err(run)) => prop_assert_eq!(singly.until, run.until),
                            (singly, run) => prop_assert!(false, "{:?} and {:?}", singly, run),
                        }
                    }
                    Act::Withdraw(place) if !open.is_empty() => drop(open.swap_remove(place % open.len())),
                    Act::Refuse { place, bound } if !open.is_empty() => {
                        for in_flight_write in open.swap_remove(place % open.len()) {
                            in_flight_write.refuse(Timestamp(bound), Mono(105));
                        }
                    }
                    Act::Expire(now) => homes.iter().for_each(|home| home.expire(Mono(now))),
                    Act::Withdraw(_) | Act::Refuse { .. } => {}
                }
                prop_assert_eq!(responses(&homes[0]), responses(&homes[1]));
            }
            drop(open);
            homes.iter().for_each(|home| home.expire(Mono(200)));
            prop_assert!(homes.iter().all(|home| home.is_empty()));
        }
    }
}
