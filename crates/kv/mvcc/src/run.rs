//! Sorted runs of writes: checking them against the stored versions, and turning them into versions or intents.

use bytes::Bytes;
use keyspace::{Block, PackedWrite, Timestamp, TxnId};
use storage::{Batch, Family, SUFFIX_LEN, Snapshot, SortedBatch, after_entries};

use crate::version::{HEADER_LEN, append_version, decode_head, split_data_key, suffix};
use crate::{Intent, Result, put_intent};

/// After this many entries that are below the next key of a run, a seek is cheaper than further steps.
const STEPS_MAX: u32 = 8;

/// True if no key of the run has a version above `since`, and none that must be absent has a row.
pub fn admits_run(snapshot: &dyn Snapshot, run: &Block, since: Timestamp) -> Result<bool> {
    let first = run.first_key();
    let mut iter = snapshot.iter(Family::Data, &first, &after_entries(&run.last_key()));
    iter.seek(&first)?;
    for (key, write) in run.entries().iter() {
        let mut steps = 0;
        while iter.valid() && iter.key() < key {
            steps += 1;
            if steps > STEPS_MAX { iter.seek(key)? } else { iter.next()? }
        }
        if !iter.valid() {
            break;
        }
        let (found, at) = split_data_key(iter.key())?;
        let is_taken = || decode_head(at, iter.value()).map(|newest| !newest.deleted);
        if found == key && (at > since || PackedWrite::decode(write).must_be_absent && is_taken()?) {
            return Ok(false);
        }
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
