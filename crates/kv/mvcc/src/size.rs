//! The size of a span, its split keys, and its highest timestamp.

use keyspace::{Key, SPLIT_KEY_BYTES_MAX, Span, Timestamp, row_boundary};
use storage::{Engine, Family, Snapshot, entries_end};

use crate::version::split_data_key;
use crate::{Intents, Record, Result, records};

/// Samples kept while looking for split keys.
const SAMPLES_MAX: usize = 512;

/// The approximate size of a span's versions and intents. It is cheap, and misses recent writes.
pub fn approximate_bytes(engine: &dyn Engine, span: &Span) -> Result<u64> {
    let data = engine.approximate_bytes(Family::Data, &span.start, &entries_end(&span.end))?;
    let intents = engine.approximate_bytes(Family::Intents, &span.start, &span.end)?;
    Ok(data + intents)
}

/// The exact size of a span.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measured {
    /// The bytes of all versions, including their keys. Intents are not counted.
    pub bytes: u64,
    pub versions: u64,
    /// The key of the first row.
    first: Option<Key>,
    /// A sample of the other rows, in key order.
    samples: Vec<Sample>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Sample {
    bytes_before: u64,
    /// The row's key, or a prefix of a long one.
    row: Key,
    /// The split key between the previous row and this one.
    boundary: Key,
}

impl Measured {
    /// A split key that gives halves of similar size. `None` if no split key separates two rows.
    pub fn middle(&self) -> Option<Key> {
        let nearest = self.samples.iter().min_by_key(|sample| sample.bytes_before.abs_diff(self.bytes / 2));
        nearest.map(|sample| sample.boundary.clone())
    }

    /// A sample of the rows, in key order. Each has the bytes from it up to the next one, and each is a valid split key.
    pub fn weighted_rows(&self) -> impl Iterator<Item = (&Key, u64)> {
        let others = self.samples.iter().map(|sample| (&sample.row, sample.bytes_before));
        let ends = self.samples.iter().map(|sample| sample.bytes_before).chain([self.bytes]);
        self.first.iter().map(|row| (row, 0)).chain(others).zip(ends).map(|((row, start), end)| (row, end - start))
    }
}

/// Reads the whole span.
pub fn measure(snapshot: &dyn Snapshot, span: &Span) -> Result<Measured> {
    measure_spans(snapshot, std::slice::from_ref(span))
}

/// Reads all the spans, which must be disjoint and in key order.
pub fn measure_spans(snapshot: &dyn Snapshot, spans: &[Span]) -> Result<Measured> {
    let mut samples = Samples { kept: Vec::new(), stride: 1, seen: 0 };
    let mut measured = Measured::default();
    let mut last: Option<Vec<u8>> = None;
    for span in spans {
        let mut iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
        iter.seek(&span.start)?;
        while iter.valid() {
            let (key, _) = split_data_key(iter.key())?;
            if key >= &span.end[..] {
                break;
            }
            // If the span starts at the successor of a key, the iterator may return entries of that key.
            if span.contains(key) {
                match &mut last {
                    None => {
                        measured.first = Some(Key::from(&key[..key.len().min(SPLIT_KEY_BYTES_MAX)]));
                        last = Some(key.to_vec());
                    }
                    Some(before) if before[..] != *key => {
                        samples.offer(measured.bytes, before, key, span);
                        before.clear();
                        before.extend_from_slice(key);
                    }
                    Some(_) => {}
                }
                measured.bytes += (iter.key().len() + iter.value().len()) as u64;
                measured.versions += 1;
            }
            iter.next()?;
        }
    }
    measured.samples = samples.kept;
    Ok(measured)
}

/// The highest timestamp of any version in the span, or zero. It reads every key.
pub fn last_commit(snapshot: &dyn Snapshot, span: &Span) -> Result<Timestamp> {
    let mut highest = Timestamp::ZERO;
    let mut iter = snapshot.iter(Family::Data, &span.start, &span.end);
    iter.seek(&span.start)?;
    while iter.valid() {
        highest = highest.max(split_data_key(iter.key())?.1);
        iter.next()?;
    }
    Ok(highest)
}

/// The highest timestamp of any version, intent or record in the span. It reads every key.
pub fn highest_timestamp(snapshot: &dyn Snapshot) -> Result<Timestamp> {
    let all = Span::all();
    let mut highest = last_commit(snapshot, &all)?;
    let mut intents = Intents::new(snapshot, &all)?;
    while let Some((_, intent)) = intents.next()? {
        highest = highest.max(intent.at).max(intent.txn.start());
    }
    for (_, txn, record) in records(snapshot, &all)? {
        let at = match record {
            Record::Staging { at, .. } | Record::Committed { at, .. } => at,
            Record::Pending | Record::Prepared | Record::Aborted => Timestamp::ZERO,
        };
        highest = highest.max(at).max(txn.start());
    }
    Ok(highest)
}

/// A split key for the first row of a span at or above `at`: the row's key, or a prefix of a long one. `None` if there is no
/// such row, or if no row of the span is below that split key.
pub fn row_at(snapshot: &dyn Snapshot, span: &Span, at: &Key) -> Result<Option<Key>> {
    let first = |from: &Key| -> Result<Option<Key>> {
        let mut iter = snapshot.iter(Family::Data, from, &entries_end(&span.end));
        iter.seek(from)?;
        while iter.valid() {
            let (key, _) = split_data_key(iter.key())?;
            if key >= &span.end[..] {
                return Ok(None);
            }
            if key >= &from[..] {
                return Ok(Some(Key::from(key)));
            }
            iter.next()?;
        }
        Ok(None)
    };
    let at = at.max(&span.start);
    if *at >= span.end {
        return Ok(None);
    }
    let Some((found, lowest)) = first(at)?.zip(first(&span.start)?) else { return Ok(None) };
    let split_key = &found[..found.len().min(SPLIT_KEY_BYTES_MAX)];
    Ok((split_key > &lowest[..]).then(|| Key::from(split_key)))
}

/// Every n-th key with the bytes before it; n doubles whenever there are too many.
struct Samples {
    kept: Vec<Sample>,
    stride: u64,
    seen: u64,
}

impl Samples {
    fn offer(&mut self, bytes_before: u64, before: &[u8], key: &[u8], span: &Span) {
        // A prefix of a long key separates the two rows too, unless they share it.
        let key = &key[..key.len().min(SPLIT_KEY_BYTES_MAX)];
        if key.len() == SPLIT_KEY_BYTES_MAX && before.starts_with(key) {
            return;
        }
        if self.seen.is_multiple_of(self.stride) {
            let boundary = row_boundary(before, key).max(span.start.clone());
            self.kept.push(Sample { bytes_before, row: Key::from(key), boundary });
        }
        self.seen += 1;
        if self.kept.len() >= SAMPLES_MAX {
            let mut number = 0;
            self.kept.retain(|_| {
                number += 1;
                number % 2 == 1
            });
            self.stride *= 2;
        }
    }
}
