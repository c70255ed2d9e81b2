//! What a [speculative](crate::speculation) transaction has read, as digests.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use keyspace::{Key, Span, TableId, encoding, table_span};
use rpc::forward::{ObservedKey, ObservedSpan, PredictedValues, Speculation};
use rpc::range::{KeyValue, LockMode, LockWait, SequenceOptions};
use sha2::{Digest, Sha256};

use crate::forward::ids::SpareId;
use crate::{TxnError, TxnResult};

/// The most that a transaction reads speculatively. The proxy reads it all again, and the general path is faster for more.
const ROWS_MAX: usize = 10_000;
const BYTES_MAX: usize = 8 << 20;

pub(crate) struct Observations {
    pub id: SpareId,
    /// How the transaction waits if it takes the noted locks itself. No lock waits longer than its statement allowed.
    wait: LockWait,
    /// A key that was read twice has two entries, so that different results fail the validation.
    keys: Vec<ObservedKey>,
    /// For each row that was read under a lock, its first such entry in `keys`.
    locked: BTreeMap<Bytes, usize>,
    spans: Vec<ObservedSpan>,
    /// One entry for each value.
    sequences: Vec<PredictedValues>,
    /// The lengths of those lists when the statement that can restart began.
    restart_point: [usize; 3],
    rows: usize,
    bytes: usize,
}

/// The digest of an [`ObservedKey`].
pub(crate) fn digest_of_row(value: Option<&Bytes>, is_only_checked: bool) -> Option<Bytes> {
    value.map(|value| if is_only_checked { Bytes::new() } else { Sha256::digest(value).to_vec().into() })
}

/// The digest of an [`ObservedSpan`].
pub(crate) fn digest_of_rows<'r>(rows: impl Iterator<Item = &'r KeyValue>) -> Bytes {
    let mut digest = Sha256::new();
    for part in rows.flat_map(|row| [&row.key[..], &row.value[..]]) {
        digest.update((part.len() as u64).to_le_bytes());
        digest.update(part);
    }
    digest.finalize().to_vec().into()
}

impl Observations {
    pub fn new(id: SpareId, wait: LockWait) -> Observations {
        Observations {
            id,
            wait,
            keys: Vec::new(),
            locked: BTreeMap::new(),
            spans: Vec::new(),
            sequences: Vec::new(),
            restart_point: [0; 3],
            rows: 0,
            bytes: 0,
        }
    }

    pub fn wait(&self) -> LockWait {
        self.wait
    }

    /// Precedes a lock with this policy. Fails if that lock cannot be taken later.
    pub fn add_wait(&mut self, wanted: LockWait) -> TxnResult<()> {
        self.wait = match (self.wait, wanted) {
            (LockWait::NoWait, LockWait::NoWait | LockWait::Block { .. }) => LockWait::NoWait,
            (LockWait::Block { timeout: known }, LockWait::Block { timeout }) => {
                LockWait::Block { timeout: known.into_iter().chain(timeout).min() }
            }
            // The result of the statement depends on the locks of others.
            _ => return Err(TxnError::NeedsTimestamp),
        };
        Ok(())
    }

    pub fn set_restart_point(&mut self) {
        self.restart_point = [self.keys.len(), self.spans.len(), self.sequences.len()];
    }

    pub fn restart(&mut self) {
        self.keys.truncate(self.restart_point[0]);
        self.locked.retain(|_, first| *first < self.keys.len());
        self.spans.truncate(self.restart_point[1]);
        self.sequences.truncate(self.restart_point[2]);
    }

    /// With `is_only_checked`, the transaction depends on the row's existence, and not on its value.
    ///
    /// A noted lock does not keep a row from changing, but callers rely on that. So this fails if a locked row has changed.
    pub fn add_key(
        &mut self,
        key: &Key,
        value: Option<&Bytes>,
        lock: Option<LockMode>,
        is_only_checked: bool,
    ) -> TxnResult<()> {
        let digest = digest_of_row(value, is_only_checked);
        if lock.is_some() && !is_only_checked {
            let first = *self.locked.entry(key.to_bytes()).or_insert(self.keys.len());
            if self.keys.get(first).is_some_and(|first| first.digest != digest) {
                return Err(TxnError::NeedsTimestamp);
            }
        }
        let lock = lock.and_then(|mode| LockMode::ALL.iter().position(|it| *it == mode)).map(|at| at as u32);
        self.keys.push(ObservedKey { key: key.to_bytes(), digest, lock });
        self.count(1, key.len() + value.map_or(0, Bytes::len))
    }

    /// `rows` are all that `span` has, in either direction.
    pub fn add_span(&mut self, span: &Span, rows: &[KeyValue], reverse: bool) -> TxnResult<()> {
        let digest = if reverse { digest_of_rows(rows.iter().rev()) } else { digest_of_rows(rows.iter()) };
        let (start, end) = (span.start.to_bytes(), span.end.to_bytes());
        let bytes = start.len() + end.len() + rows.iter().map(|row| row.key.len() + row.value.len()).sum::<usize>();
        self.spans.push(ObservedSpan { start, end, rows: rows.len() as u64, digest });
        self.count(rows.len() + 1, bytes)
    }

    pub fn add_prediction(&mut self, key: &Key, options: SequenceOptions, first: i64) -> TxnResult<()> {
        let SequenceOptions { start, increment, min, max, cycle } = options;
        self.sequences.push(PredictedValues {
            key: key.to_bytes(),
            first,
            count: 1,
            start,
            increment,
            min,
            max,
            cycle,
        });
        self.count(1, key.len())
    }

    fn count(&mut self, rows: usize, bytes: usize) -> TxnResult<()> {
        (self.rows, self.bytes) = (self.rows + rows, self.bytes + bytes);
        if self.rows > ROWS_MAX || self.bytes > BYTES_MAX { Err(TxnError::NeedsTimestamp) } else { Ok(()) }
    }

    /// The storages that were read. `None` if a row was locked, a value was predicted, or a read was not within one storage.
    pub fn storages_without_locks(&self) -> Option<BTreeSet<TableId>> {
        let storage_of = |mut key: &[u8]| encoding::take_uint(&mut key).map(TableId);
        let of_keys = self.keys.iter().map(|read| storage_of(&read.key).filter(|_| read.lock.is_none()));
        let is_within = |read: &ObservedSpan, storage: TableId| read.end[..] <= table_span(storage).end[..];
        let of_spans = self.spans.iter().map(|read| storage_of(&read.start).filter(|it| is_within(read, *it)));
        self.sequences.is_empty().then(|| of_keys.chain(of_spans).collect())?
    }

    /// The reads in key order, without repetitions.
    pub fn to_message(&self) -> Speculation {
        let (mut keys, mut spans) = (self.keys.clone(), self.spans.clone());
        keys.sort_unstable_by(|a, b| (&a.key, a.lock, &a.digest).cmp(&(&b.key, b.lock, &b.digest)));
        keys.dedup();
        spans.sort_unstable_by(|a, b| (&a.start, &a.end, &a.digest).cmp(&(&b.start, &b.end, &b.digest)));
        spans.dedup();
        let mut sequences = self.sequences.clone();
        sequences.sort_by(|a, b| a.key.cmp(&b.key));
        sequences.dedup_by(|next, run| {
            let follows = next.key == run.key
                && i128::from(next.first) == i128::from(run.first) + i128::from(run.increment) * i128::from(run.count);
            run.count += u64::from(follows);
            follows
        });
        Speculation { keys, spans, sequences, ..Speculation::default() }
    }
}
