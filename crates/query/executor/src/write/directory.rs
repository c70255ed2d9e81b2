//! Writes the pointers that new entries need in the directories of their indexes.
//!
//! No pointer is ever deleted. So one that the snapshot shows is sure to exist at the commit, and is read without a lock. A
//! transaction touches the directory's range only for the first entry of a value in a bucket.

use keyspace::{Key, PackedWrite, Span};
use sqlstate::SqlResult;
use txn::{ScanSpec, Snapshot};

use crate::Context;
use crate::row_format::IndexFormat;
use crate::spans::SpanScans;

/// `wanted` are results of [`IndexFormat::pointers_to`].
pub(super) async fn add_pointers(ctx: &Context, snapshot: Snapshot, wanted: Vec<Vec<u8>>) -> SqlResult<()> {
    // The transaction's own pointers are written again, under the same keys. A large load would otherwise search its buffer.
    let is_private = |start: &Vec<u8>| ctx.txn().writes().owns(&Span::prefix(Key::from(&start[..])));
    let (mut missing, shared): (Vec<_>, Vec<_>) = wanted.into_iter().partition(is_private);
    missing.sort_unstable();
    missing.dedup();
    missing.extend(missing_pointers(ctx, snapshot.without_own_writes(), shared).await?);
    if missing.is_empty() {
        return Ok(());
    }
    let keys: Vec<Vec<u8>> =
        missing.iter().map(|start| IndexFormat::pointer(start, ctx.txn().began_at().into())).collect();
    let write = PackedWrite { value: Some(&[]), ..PackedWrite::default() };
    Ok(ctx.txn().writes().put_batch(snapshot, keys.iter().map(|key| (&key[..], write)))?)
}

/// The distinct results of [`IndexFormat::pointers_to`] with which no pointer in the snapshot begins.
pub(crate) async fn missing_pointers(
    ctx: &Context,
    snapshot: Snapshot,
    mut wanted: Vec<Vec<u8>>,
) -> SqlResult<Vec<Vec<u8>>> {
    wanted.sort_unstable();
    wanted.dedup();
    let spans = wanted.iter().map(|start| Span::prefix(Key::from(&start[..]))).collect();
    let mut scans = SpanScans::new(ScanSpec { untracked: true, ..ScanSpec::new(snapshot, Span::default()) }, spans);
    let mut exists = vec![false; wanted.len()];
    while !scans.has_ended() {
        for (pointer, _) in scans.next(ctx).await? {
            exists[wanted.partition_point(|start| start[..] <= pointer[..]) - 1] = true;
        }
    }
    Ok(wanted.into_iter().zip(exists).filter(|(_, exists)| !exists).map(|(start, _)| start).collect())
}
