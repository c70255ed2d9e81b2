//! Undoing commits, for the offline recovery of a cluster.

use keyspace::{Span, Timestamp};
use storage::{Batch, Family, Snapshot};

use crate::version::split_data_key;
use crate::{Record, Result, put_record, records};

/// Deletes the versions in `span` above `at`, except those of the keys that `is_spared`. It also aborts the records of those
/// commits, so that their remaining intents are removed as usual.
pub fn undo_commits_above(
    snapshot: &dyn Snapshot,
    span: &Span,
    at: Timestamp,
    is_spared: impl Fn(&[u8]) -> bool,
    batch: &mut Batch,
) -> Result<()> {
    let mut versions = snapshot.iter(Family::Data, &span.start, &span.end);
    versions.seek(&span.start)?;
    while versions.valid() {
        let (key, committed_at) = split_data_key(versions.key())?;
        if committed_at > at && !is_spared(key) {
            batch.delete(Family::Data, versions.key().to_vec());
        }
        versions.next()?;
    }
    for (anchor, txn, record) in records(snapshot, span)? {
        if matches!(record, Record::Staging { at: later, .. } | Record::Committed { at: later, .. } if later > at) {
            put_record(batch, &anchor, txn, &Record::Aborted);
        }
    }
    Ok(())
}
