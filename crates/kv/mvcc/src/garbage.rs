//! Garbage collection below the GC threshold (rule 16).
//!
//! Reads happen only above the GC threshold. So each key keeps all versions above it, and the newest one at or below it
//! unless that is a deletion. The state that readers see does not change. It also keeps what [`Pins`] ask for.

use keyspace::{Key, Span, Timestamp, TxnId};
use storage::{Batch, Family, Snapshot, after_entries, entries_end};

use crate::pins::{Pin, Pins};
use crate::record::{record_key, records_from};
use crate::version::{data_key, decode_head, split_data_key};
use crate::{Record, Result, remove_record};

/// A chunk ends once its batch has this size. Each deletion repeats its key, and the batch must fit into a log entry.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// One chunk of work.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Collected {
    /// Removes the garbage that was found.
    pub batch: Batch,
    /// Versions that the batch removes.
    pub versions: u64,
    /// The bytes of their values, which the batch does not contain. With a range deletion, their keys count too.
    pub value_bytes: u64,
    /// The span to continue with after the batch is applied.
    pub resume: Option<Span>,
    /// The last visited version, if the chunk ends among the replaced versions of a key. See [`collect_replaced`].
    pub stopped_at: Option<(Key, Timestamp)>,
    /// The lowest GC threshold at which a visited version that stays becomes garbage.
    pub next_threshold: Option<Timestamp>,
    /// The count of such versions, and the GC threshold at which the last of them becomes garbage.
    pub future_versions: u64,
    pub last_threshold: Timestamp,
}

impl Collected {
    /// True if the batch takes no further versions, however few it has.
    pub fn is_full(&self) -> bool {
        self.batch.bytes() >= BATCH_BYTES_MAX
    }

    fn ends_chunk(&self, versions_max: u64) -> bool {
        self.versions >= versions_max || self.is_full()
    }

    fn becomes_garbage_at(&mut self, threshold: Timestamp) {
        self.future_versions += 1;
        self.last_threshold = self.last_threshold.max(threshold);
        self.next_threshold = Some(self.next_threshold.map_or(threshold, |next| next.min(threshold)));
    }
}

/// Finds the versions in `span` that are invisible above `threshold`. It stops after finding `versions_max` or visiting
/// `visited_max` entries, or when the batch [is full](Collected::is_full).
pub fn collect_versions(
    snapshot: &dyn Snapshot,
    span: &Span,
    threshold: Timestamp,
    pins: &Pins,
    versions_max: u64,
    visited_max: u64,
) -> Result<Collected> {
    let mut collector = Collector::new(threshold);
    let mut visited = 0;
    let mut iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
    iter.seek(&span.start)?;
    while iter.valid() {
        let (key, at) = split_data_key(iter.key())?;
        if key >= &span.end[..] {
            break;
        }
        if key < &span.start[..] {
            let next = after_entries(key);
            iter.seek(&next)?;
            continue;
        }
        let is_new_key = key != collector.key;
        // The visit limit applies only between keys, or a key with very many versions could never be passed.
        if collector.collected.ends_chunk(versions_max) || (is_new_key && visited >= visited_max) {
            if is_new_key {
                collector.leave_key();
            } else if collector.covered {
                collector.collected.stopped_at = Some((Key::from(key), collector.replaced_at));
            }
            // A deletion is removed only with or after the versions that it hides. The next call meets it again.
            collector.collected.resume = Some(Span::new(Key::from(key), span.end.clone()));
            return Ok(collector.collected);
        }
        if is_new_key {
            collector.enter_key(key);
            collector.pin = pins.of(key);
        }
        collector.visit(iter.key(), at, iter.value())?;
        visited += 1;
        iter.next()?;
    }
    collector.leave_key();
    Ok(collector.collected)
}

/// Finds up to `versions_max` further versions of the key at which a chunk has [stopped](Collected::stopped_at). Resuming with
/// [`collect_versions`] alone would visit all newer versions of the key again for each chunk.
pub fn collect_replaced(
    snapshot: &dyn Snapshot,
    (key, replaced_at): (Key, Timestamp),
    pins: &Pins,
    versions_max: u64,
) -> Result<Collected> {
    let mut collector = Collector { covered: true, pin: pins.of(&key), replaced_at, ..Collector::new(replaced_at) };
    let (mut start, end) = (data_key(&key, replaced_at), after_entries(&key));
    start.push(0);
    let mut iter = snapshot.iter(Family::Data, &start, &end);
    iter.seek(&start)?;
    while iter.valid() {
        let (found, at) = split_data_key(iter.key())?;
        if found != &key[..] {
            break;
        }
        if collector.collected.ends_chunk(versions_max) {
            collector.collected.stopped_at = Some((key, collector.replaced_at));
            break;
        }
        collector.visit(iter.key(), at, iter.value())?;
        iter.next()?;
    }
    Ok(collector.collected)
}

/// Finds up to `versions_max` versions of an unreachable span, at any timestamp. The span must have no intents, since
/// those could still become versions.
pub fn clear_versions(snapshot: &dyn Snapshot, span: &Span, versions_max: u64) -> Result<Collected> {
    visit_versions(snapshot, span, versions_max, |batch, entry| batch.delete(Family::Data, entry.to_vec()))
}

/// Counts up to `versions_max` versions, and passes the batch and the key of each one's entry to `visit`.
fn visit_versions(
    snapshot: &dyn Snapshot,
    span: &Span,
    versions_max: u64,
    mut visit: impl FnMut(&mut Batch, &[u8]),
) -> Result<Collected> {
    let mut cleared = Collected::default();
    let mut iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
    iter.seek(&span.start)?;
    while iter.valid() {
        let (key, _) = split_data_key(iter.key())?;
        if key >= &span.end[..] {
            break;
        }
        if span.contains(key) {
            if cleared.ends_chunk(versions_max) {
                cleared.resume = Some(Span::new(Key::from(key), span.end.clone()));
                break;
            }
            cleared.value_bytes += iter.value().len() as u64;
            visit(&mut cleared.batch, iter.key());
            cleared.versions += 1;
        }
        iter.next()?;
    }
    Ok(cleared)
}

/// Like [`clear_versions`], with one range deletion instead of a deletion for each version.
pub fn clear_versions_at_once(snapshot: &dyn Snapshot, span: &Span, versions_max: u64) -> Result<Collected> {
    let (mut first, mut end, mut key_bytes) = (None, Vec::new(), 0);
    let mut cleared = visit_versions(snapshot, span, versions_max, |_, entry| {
        first.get_or_insert_with(|| entry.to_vec());
        entry.clone_into(&mut end);
        key_bytes += entry.len() as u64;
    })?;
    if let Some(first) = first {
        end.push(0);
        cleared.batch.delete_range(Family::Data, first, end);
        cleared.value_bytes += key_bytes;
    }
    Ok(cleared)
}

struct Collector<'p> {
    threshold: Timestamp,
    collected: Collected,
    key: Vec<u8>,
    /// The last visited version above the GC threshold.
    newer: Option<Timestamp>,
    /// True once a version at or below the GC threshold was visited.
    covered: bool,
    pin: Option<&'p Pin>,
    /// The timestamp of the key's last visited version.
    replaced_at: Timestamp,
    /// The entry of the newest version at or below the GC threshold, if it is a deletion.
    deletion: Option<(Vec<u8>, usize)>,
}

impl Collector<'_> {
    fn new(threshold: Timestamp) -> Self {
        Collector {
            threshold,
            collected: Collected::default(),
            key: Vec::new(),
            newer: None,
            covered: false,
            pin: None,
            replaced_at: Timestamp::MAX,
            deletion: None,
        }
    }

    fn enter_key(&mut self, key: &[u8]) {
        self.leave_key();
        self.key.clear();
        self.key.extend_from_slice(key);
        self.newer = None;
        self.covered = false;
        self.replaced_at = Timestamp::MAX;
    }

    fn visit(&mut self, data_key: &[u8], at: Timestamp, stored: &[u8]) -> Result<()> {
        let replaced_at = std::mem::replace(&mut self.replaced_at, at);
        if self.covered {
            if self.pin.is_some_and(|pin| pin.sees(at, replaced_at)) {
                // The deletion must be kept, or this pinned version would become visible again.
                self.deletion = None;
            } else {
                self.remove(data_key.to_vec(), stored.len());
            }
            return Ok(());
        }
        let is_deletion = decode_head(at, stored)?.deleted;
        if at > self.threshold {
            let next = if is_deletion { Some(at) } else { self.newer };
            next.into_iter().for_each(|threshold| self.collected.becomes_garbage_at(threshold));
            self.newer = Some(at);
            return Ok(());
        }
        self.covered = true;
        if is_deletion && !self.pin.is_some_and(|pin| pin.keeps_deletions) {
            self.deletion = Some((data_key.to_vec(), stored.len()));
        } else if let Some(newer) = self.newer {
            self.collected.becomes_garbage_at(newer);
        }
        Ok(())
    }

    fn leave_key(&mut self) {
        if let Some((data_key, value_bytes)) = self.deletion.take() {
            self.remove(data_key, value_bytes);
        }
    }

    fn remove(&mut self, data_key: Vec<u8>, value_bytes: usize) {
        self.collected.value_bytes += value_bytes as u64;
        self.collected.batch.delete(Family::Data, data_key);
        self.collected.versions += 1;
    }
}

/// One chunk of records.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CollectedRecords {
    /// Removes them.
    pub batch: Batch,
    /// The key to resume at.
    pub resume: Option<Vec<u8>>,
    /// The lowest GC threshold at which a visited record that stays becomes garbage or abandoned.
    pub next_threshold: Option<Timestamp>,
    /// The anchors and ids of the transactions at or below the threshold that their coordinators have not finished.
    pub abandoned: Vec<(Key, TxnId)>,
}

/// Finds the records at or below the GC threshold that are aborted, or committed with all intents resolved. It visits
/// `records_max` records from `from` on, which is initially the span's start.
pub fn collect_records(
    snapshot: &dyn Snapshot,
    span: &Span,
    from: &[u8],
    threshold: Timestamp,
    records_max: usize,
) -> Result<CollectedRecords> {
    let mut collected = CollectedRecords::default();
    let records = records_from(snapshot, span, from, records_max)?;
    if records.len() == records_max {
        collected.resume = records.last().map(|(anchor, txn, _)| {
            let mut after = record_key(anchor, *txn);
            after.push(0);
            after
        });
    }
    for (anchor, txn, record) in records {
        let is_settled = matches!(record, Record::Aborted | Record::Committed { resolved: true, .. });
        if is_settled && txn.start() <= threshold {
            remove_record(&mut collected.batch, &anchor, txn);
        } else if record != Record::Prepared {
            if txn.start() <= threshold {
                collected.abandoned.push((anchor, txn));
            }
            let next = collected.next_threshold.unwrap_or(txn.start());
            collected.next_threshold = Some(next.min(txn.start()));
        }
    }
    Ok(collected)
}
