//! Sorted runs of writes: checking them against the stored versions, and turning them into versions or intents.

use bytes::Bytes;
use keyspace::{Block, PackedWrite, Timestamp, TxnId};
use storage::{Batch, Family, Iter, SUFFIX_LEN, Snapshot, SortedBatch, after_entries};

use crate::version::{HEADER_LEN, append_version, decode_head, split_data_key, suffix, suffix_timestamp};
use crate::{Intent, Result, put_intent};

/// After this many entries that are below the next key of a run, a seek is cheaper than further steps.
const STEPS_MAX: u32 = 8;

/// A merge that checks fewer keys was not worth its seek.
const MERGED_KEYS_MIN: usize = 4;

/// The most keys that are looked up between two merges.
const LOOKUPS_MAX: usize = 255;

/// True if no key of the run has a version above `since`, and none that must be absent has a row.
///
/// The run is merged with the stored keys while it is about as dense as they are. Scattered keys are looked up instead, because
/// a lookup of a new key ends at the Bloom filters, and a seek of the iterator reads a block of every level.
pub fn admits_run(snapshot: &dyn Snapshot, run: &Block, since: Timestamp) -> Result<bool> {
    let conflicts = |write: &[u8], at: Timestamp, stored: &[u8]| -> Result<bool> {
        Ok(at > since || PackedWrite::decode(write).must_be_absent && !decode_head(at, stored)?.deleted)
    };
    let mut iter = snapshot.iter(Family::Data, &run.first_key(), &after_entries(&run.last_key()));
    let (mut left, mut lookups) = (run.entries().iter().peekable(), 0);
    while let Some(&(first, _)) = left.peek() {
        iter.seek(first)?;
        let mut merged = 0;
        while let Some(&(key, write)) = left.peek()
            && step_to(&mut *iter, key)?
        {
            if !iter.valid() {
                return Ok(true);
            }
            let (found, at) = split_data_key(iter.key())?;
            if found == key && conflicts(write, at, iter.value())? {
                return Ok(false);
            }
            left.next();
            merged += 1;
        }
        lookups = if merged < MERGED_KEYS_MIN { LOOKUPS_MAX.min(2 * lookups + 1) } else { lookups / 2 };
        for (key, write) in left.by_ref().take(lookups) {
            if let Some((newest, stored)) = snapshot.seek_suffix(key, suffix(Timestamp::MAX))?
                && conflicts(write, suffix_timestamp(newest), &stored)?
            {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Advances to the first entry at or above `key`, or to the end. Returns false if that is too far away.
fn step_to(iter: &mut dyn Iter, key: &[u8]) -> Result<bool> {
    let mut steps = 0;
    while iter.valid() && iter.key() < key {
        if steps == STEPS_MAX {
            return Ok(false);
        }
        steps += 1;
        iter.next()?;
    }
    Ok(true)
}

/// The versions of a run, in key order.
pub fn run_versions(run: &Block, at: Timestamp, writer: TxnId) -> SortedBatch {
    let (entries, mut stored_key) = (run.entries(), Vec::new());
    let mut batch = SortedBatch::with_capacity(run.bytes().len() + entries.len() * (SUFFIX_LEN + HEADER_LEN));
    for (key, write) in entries.iter() {
        let PackedWrite { value, changes_key, .. } = PackedWrite::decode(write);
        stored_key.clear();
        stored_key.extend_from_slice(key);
        stored_key.extend_from_slice(&suffix(at));
        batch.put(&stored_key, |out| append_version(out, writer, value, changes_key || value.is_none()));
    }
    batch
}

/// Replaces the intent that holds `run` by one intent for each key. The first key, whose intent overwrites it, comes last.
pub fn expand_run(batch: &mut Batch, intent: &Intent, run: &Block) {
    let entries = run.entries();
    for (key, write) in (0..entries.len()).rev().map(|position| entries.get(position)) {
        let write = PackedWrite::decode(write);
        let value = write.value.map(Bytes::copy_from_slice);
        let changes_key = write.changes_key || value.is_none();
        put_intent(batch, &key.into(), &Intent { value, changes_key, run_last: None, ..intent.clone() });
    }
}
