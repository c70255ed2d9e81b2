//! Writes the pointers that new entries need in the directories of their indexes.
//!
//! No pointer is ever deleted. So one that the snapshot shows is sure to exist at the commit, and is read without a lock. An entry
//! with the same value in the same bucket proves as much, and is in the range that the transaction writes anyway. So it touches the
//! directory's range only for the first entry of a value in a bucket.

use keyspace::{Key, PackedWrite, Span};
use sqlstate::SqlResult;
use txn::{ScanSpec, Snapshot};

use crate::Context;
use crate::row_format::WantedPointer;
use crate::spans::SpanScans;

pub(super) async fn add_pointers(ctx: &Context, snapshot: Snapshot, wanted: Vec<WantedPointer>) -> SqlResult<()> {
    // The transaction's own pointers are written again, under the same keys. A large load would otherwise search its buffer.
    let is_private = |pointer: &WantedPointer| ctx.txn().writes().owns(&Span::prefix(Key::from(&pointer.start[..])));
    let (mut missing, shared): (Vec<_>, Vec<_>) = wanted.into_iter().partition(is_private);
    missing.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    missing.dedup_by(|a, b| a.start == b.start);
    let unproven = without_keys(ctx, snapshot.without_own_writes(), shared, |pointer| &pointer.entries).await?;
    missing.extend(missing_pointers(ctx, snapshot.without_own_writes(), unproven).await?);
    if missing.is_empty() {
        return Ok(());
    }
    let keys: Vec<Vec<u8>> = missing.iter().map(|pointer| pointer.key(ctx.txn().began_at().into())).collect();
    let write = PackedWrite { value: Some(&[]), ..PackedWrite::default() };
    Ok(ctx.txn().writes().put_batch(snapshot, keys.iter().map(|key| (&key[..], write)))?)
}

/// The distinct pointers that the snapshot lacks.
pub(crate) async fn missing_pointers(
    ctx: &Context,
    snapshot: Snapshot,
    wanted: Vec<WantedPointer>,
) -> SqlResult<Vec<WantedPointer>> {
    without_keys(ctx, snapshot, wanted, |pointer| &pointer.start).await
}

/// The distinct pointers with whose `prefix` no key of the snapshot begins.
async fn without_keys(
    ctx: &Context,
    snapshot: Snapshot,
    mut wanted: Vec<WantedPointer>,
    prefix: fn(&WantedPointer) -> &[u8],
) -> SqlResult<Vec<WantedPointer>> {
    wanted.sort_unstable_by(|a, b| prefix(a).cmp(prefix(b)));
    wanted.dedup_by(|a, b| prefix(a) == prefix(b));
    let spans = wanted.iter().map(|pointer| Span::prefix(Key::from(prefix(pointer)))).collect();
    let spec = ScanSpec { rows_max: 1, ..ScanSpec::new(snapshot, Span::default()) };
    let (mut scans, mut exists) = (SpanScans::new(spec, spans).outside_read_set(), vec![false; wanted.len()]);
    while !scans.has_ended() {
        for (key, _) in scans.next(ctx).await? {
            exists[wanted.partition_point(|pointer| *prefix(pointer) <= key[..]) - 1] = true;
        }
    }
    Ok(wanted.into_iter().zip(exists).filter(|(_, exists)| !exists).map(|(pointer, _)| pointer).collect())
}
