//! The keys of the writes that are in progress or have just ended, which tell whether a loaded leaf may be stale.
//!
//! Each thread has its own log, so writers do not contend. Keys are truncated, and those of a large batch are widened to one
//! interval for each index. Both can only make a span seem written that was not.

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use env::sync::{CachePadded, PerWorker, RwLock};
use keyspace::{Span, index_prefix};

/// The ended writes that a thread remembers. A load that outlasts more is not cached.
const ENDED_MAX: usize = 256;
/// The intervals of one write that are kept exactly.
const EXACT_MAX: usize = 128;
/// A further interval joins one of this many last ones, if that is of the same index.
const JOINED_MAX: usize = 32;
/// A larger buffer is not reused, or all remembered writes would end up with one.
const SPARE_CAPACITY_MAX: usize = 8;

#[derive(Default)]
pub(super) struct WriteLog {
    logs: PerWorker<WorkerLog>,
    ended: CachePadded<AtomicU64>,
}

#[derive(Default)]
struct WorkerLog {
    /// The sequence number of the last write that has ended, or `u64::MAX` while one is in progress.
    newest: AtomicU64,
    writes: RwLock<Writes>,
}

#[derive(Default)]
struct Writes {
    /// The writes in progress, each with an id.
    open: Vec<(u64, WrittenKeys)>,
    last_id: u64,
    /// The ended writes in ascending order, each with its sequence number among those of all threads.
    ended: VecDeque<(u64, WrittenKeys)>,
    /// The number of the last write that was dropped from `ended`.
    forgotten: u64,
    /// The empty buffer of that write.
    spare: WrittenKeys,
}

/// The start of a key, padded with zeros. If one key is below another, its prefix is not above the other's.
type Prefix = [u8; 32];

fn prefix(key: &[u8]) -> Prefix {
    let (mut prefix, len) = (Prefix::default(), key.len().min(size_of::<Prefix>()));
    prefix[..len].copy_from_slice(&key[..len]);
    prefix
}

/// Closed intervals that contain the keys of one write.
#[derive(Default)]
pub(super) struct WrittenKeys(Vec<(Prefix, Prefix)>);

impl WrittenKeys {
    pub fn add(&mut self, first: &[u8], last: &[u8]) {
        let (low, high) = (prefix(first), prefix(last));
        if let Some(inexact) = self.0.get_mut(EXACT_MAX..) {
            let index = index_prefix(first).unwrap_or_default();
            if let Some(joined) = inexact.iter_mut().rev().take(JOINED_MAX).find(|it| it.0.starts_with(index)) {
                *joined = (joined.0.min(low), joined.1.max(high));
                return;
            }
        }
        self.0.push((low, high));
    }
}

/// A write in progress. Its keys gain no leaves until this is dropped.
pub(super) struct OpenWrite<'l> {
    log: &'l WorkerLog,
    ended: &'l AtomicU64,
    id: u64,
}

impl WriteLog {
    /// The count of writes that a snapshot includes if it is taken after this call.
    pub fn ended(&self) -> u64 {
        self.ended.0.load(SeqCst)
    }

    /// An empty set, in the buffer of a forgotten write if there is one.
    pub fn spare_keys(&self) -> WrittenKeys {
        std::mem::take(&mut self.logs.local().writes.write().spare)
    }

    /// `None` if there are no keys.
    pub fn begin(&self, keys: WrittenKeys) -> Option<OpenWrite<'_>> {
        if keys.0.is_empty() {
            return None;
        }
        let log = self.logs.local();
        let writes = &mut *log.writes.write();
        writes.last_id += 1;
        writes.open.push((writes.last_id, keys));
        log.newest.store(u64::MAX, SeqCst);
        Some(OpenWrite { log, ended: &self.ended.0, id: writes.last_id })
    }

    /// True only if every write to `span` that has begun is among the first `seen` that have ended.
    pub fn is_unwritten(&self, span: &Span, seen: u64) -> bool {
        let (start, end) = (prefix(&span.start), prefix(&span.end));
        self.logs.iter().filter(|log| log.newest.load(SeqCst) > seen).all(|log| {
            let writes = log.writes.read();
            let unseen = writes.ended.iter().rev().take_while(|(number, _)| *number > seen).chain(&writes.open);
            let mut intervals = unseen.flat_map(|(_, keys)| &keys.0);
            writes.forgotten <= seen && intervals.all(|(low, high)| *high < start || end < *low)
        })
    }
}

impl Drop for OpenWrite<'_> {
    fn drop(&mut self) {
        let writes = &mut *self.log.writes.write();
        let position = writes.open.iter().position(|(id, _)| *id == self.id).expect("the write is open");
        if writes.ended.len() == ENDED_MAX
            && let Some((oldest, mut keys)) = writes.ended.pop_front()
        {
            writes.forgotten = oldest;
            if keys.0.capacity() <= SPARE_CAPACITY_MAX {
                keys.0.clear();
                writes.spare = keys;
            }
        }
        let number = self.ended.fetch_add(1, SeqCst) + 1;
        writes.ended.push_back((number, writes.open.swap_remove(position).1));
        if writes.open.is_empty() {
            self.log.newest.store(number, SeqCst);
        }
    }
}
