//! The keys of one index of a range that were written since a scan has cached its columns.
//!
//! A write only appends its key. The next scan sorts the new keys in, and keeps the newest timestamp of each. That suffices,
//! because it is harmless to read a row again that has not changed. A list that exceeds its memory is lost, and costs later
//! writes nothing.

use std::collections::BTreeMap;

use env::sync::{Mutex, RwLock};
use env::{Budget, Reservation};
use keyspace::{Key, Span, Timestamp};

/// The memory of a key beside its bytes.
const ENTRY_BYTES: usize = 64;
/// Memory is reserved in such steps, because the budget is shared by the node.
const STEP_BYTES: usize = 4 << 10;

#[derive(Debug)]
pub struct ChangedKeys {
    /// It is locked before `appended`, and never by a writer.
    sorted: RwLock<Sorted>,
    appended: Mutex<Appended>,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Sorted {
    newest: BTreeMap<Key, Timestamp>,
    /// Versions up to this timestamp may be missing.
    horizon: Timestamp,
}

#[derive(Debug)]
struct Appended {
    keys: Vec<(Key, Timestamp)>,
    /// The size of these keys and of the sorted ones.
    bytes: usize,
    memory: Reservation,
    is_lost: bool,
}

impl ChangedKeys {
    /// The caller must [note](ChangedKeys::note) every version of the index above `horizon`.
    pub fn new(horizon: Timestamp, budget: &Budget) -> ChangedKeys {
        let mut memory = budget.reservation();
        let is_lost = memory.grow(STEP_BYTES).is_err();
        ChangedKeys {
            sorted: RwLock::new(Sorted { newest: BTreeMap::new(), horizon }),
            appended: Mutex::new(Appended { keys: Vec::new(), bytes: 0, memory, is_lost }),
            bytes_max: budget.limit_bytes(),
        }
    }

    /// Records versions. Returns false if the list is lost.
    pub fn note<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>, at: Timestamp) -> bool {
        let appended = &mut *self.appended.lock();
        for key in keys {
            appended.bytes += key.len() + ENTRY_BYTES;
            let missing = appended.bytes.saturating_sub(appended.memory.bytes());
            if appended.is_lost || missing > 0 && appended.memory.grow(missing.max(STEP_BYTES)).is_err() {
                (appended.is_lost, appended.keys) = (true, Vec::new());
                break;
            }
            appended.keys.push((key.into(), at));
        }
        !appended.is_lost
    }

    /// Marks the list as lost, because versions may no longer be recorded in it.
    pub fn lose(&self) {
        self.appended.lock().is_lost = true;
    }

    pub fn is_lost(&self) -> bool {
        self.appended.lock().is_lost
    }

    /// The first `limit` keys of `span` that have a version above `after`. `None` if that is not known.
    pub fn changed_in(&self, span: &Span, after: Timestamp, limit: usize) -> Option<Vec<Key>> {
        let is_sorted = Some(self.appended.lock()).filter(|appended| !appended.is_lost)?.keys.is_empty();
        if !is_sorted {
            self.sort()?;
        }
        let sorted = self.sorted.read();
        let changed = sorted.newest.range::<Key, _>(&span.start..&span.end).filter(|(_, at)| **at > after);
        (after >= sorted.horizon).then(|| changed.take(limit).map(|(key, _)| key.clone()).collect())
    }

    /// `None` if the list is lost.
    fn sort(&self) -> Option<()> {
        let sorted = &mut *self.sorted.write();
        let (keys, bytes) = {
            let mut appended = Some(self.appended.lock()).filter(|appended| !appended.is_lost)?;
            (std::mem::take(&mut appended.keys), appended.bytes)
        };
        // Old keys are evicted first, because earlier scans have mostly patched them in already.
        let new_bytes: usize = keys.iter().map(|(key, _)| key.len() + ENTRY_BYTES).sum();
        let is_due = bytes - new_bytes > self.bytes_max / 2;
        let mut freed = if is_due { sorted.forget_older_half() } else { 0 };
        for (key, at) in keys {
            let bytes = key.len() + ENTRY_BYTES;
            let known = sorted.newest.entry(key).and_modify(|_| freed += bytes).or_insert(at);
            *known = at.max(*known);
        }
        let appended = &mut *self.appended.lock();
        appended.bytes -= freed;
        let spare = appended.memory.bytes().saturating_sub(appended.bytes + STEP_BYTES);
        if spare > 0 {
            appended.memory.shrink(spare);
        }
        Some(())
    }
}

impl Sorted {
    /// Returns the memory that it has freed.
    fn forget_older_half(&mut self) -> usize {
        let mut timestamps: Vec<Timestamp> = self.newest.values().copied().collect();
        let (middle, mut freed) = (timestamps.len() / 2, 0);
        self.horizon = self.horizon.max(*timestamps.select_nth_unstable(middle).1);
        self.newest.retain(|key, at| {
            let is_kept = *at > self.horizon;
            freed += if is_kept { 0 } else { key.len() + ENTRY_BYTES };
            is_kept
        });
        freed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(list: &ChangedKeys, number: u64) -> bool {
        list.note([&number.to_be_bytes()[..]], Timestamp(number))
    }

    fn count_after(list: &ChangedKeys, after: u64) -> Option<usize> {
        list.changed_in(&Span::all(), Timestamp(after), usize::MAX).map(|keys| keys.len())
    }

    #[test]
    fn a_list_that_is_read_forgets_only_old_keys() {
        let list = ChangedKeys::new(Timestamp::ZERO, &Budget::new(4 * STEP_BYTES));
        for number in 1..1000 {
            assert!(note(&list, number) && note(&list, number));
            assert_eq!(count_after(&list, number.saturating_sub(20)), Some(number.min(20) as usize));
        }
        assert_eq!(count_after(&list, 0), None);
    }

    #[test]
    fn a_list_that_is_not_read_is_lost_at_its_memory_limit() {
        let budget = Budget::new(STEP_BYTES);
        let list = ChangedKeys::new(Timestamp::ZERO, &budget);
        assert_eq!((1..1000).filter(|number| note(&list, *number)).count(), STEP_BYTES / (8 + ENTRY_BYTES));
        assert_eq!(count_after(&list, 998), None);
        drop(list);
        assert_eq!(budget.used_bytes(), 0);
    }
}
