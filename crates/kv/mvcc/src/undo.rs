//! Undoing commits, for the offline recovery of a cluster.

use keyspace::{Span, Timestamp};
use storage::{Batch, Family, Snapshot};

use crate::version::split_data_key;
use crate::{Record, Result, get, put_record, records};

/// Deletes the versions in `span` above `at`, except those of the keys that `is_spared`. It also aborts the records of those
/// commits, so that their remaining intents are removed as usual.
///
/// A prepared transaction without a decision at `at` is aborted too. It may have lost intents to a later commit.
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
        let is_undone = match record {
            Record::Staging { at: committed_at, .. } | Record::Committed { at: committed_at, .. } => committed_at > at,
            Record::Prepared => get(snapshot, &anchor, at)?.is_none(),
            Record::Pending | Record::Aborted => false,
        };
        if is_undone {
            put_record(batch, &anchor, txn, &Record::Aborted);
        }
    }
    Ok(())
}
