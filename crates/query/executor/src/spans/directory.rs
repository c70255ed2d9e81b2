//! Finds the buckets that have the entries of a value, through the directory of an index.

use std::collections::BTreeMap;

use keyspace::{Key, Span};
use smallvec::{SmallVec, smallvec};
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::Row;

use super::SpanScans;
use crate::Context;
use crate::row_format::{IndexFormat, malformed};

/// Distinct buckets.
pub type Buckets = SmallVec<[u32; 2]>;

/// For each list of leading key values, the buckets that may have such entries. The result is empty if the directory cannot tell
/// that, or if the values determine the bucket. `spec` must see the transaction's own writes.
pub async fn listed_buckets(
    ctx: &Context,
    index: &IndexFormat,
    keys: &[Row],
    spec: ScanSpec,
) -> SqlResult<Vec<Buckets>> {
    let is_listed = |key: &Row| key.first().is_some_and(|value| !value.is_null()) && index.bucket_of_key(key).is_none();
    if !index.has_directory() || !keys.iter().all(is_listed) {
        return Ok(Vec::new());
    }
    let starts = keys.iter().map(|key| index.pointers_from(&key[0])).collect::<SqlResult<Vec<_>>>()?;
    let mut listed: BTreeMap<&[u8], Buckets> = BTreeMap::new();
    for (start, key) in starts.iter().zip(keys) {
        listed.insert(start, smallvec![index.bucket_of(&key[0]).expect("an index with a directory has buckets")]);
    }
    let mut scans = SpanScans::new(spec, listed.keys().map(|start| Span::prefix(Key::from(*start))).collect());
    while !scans.has_ended() {
        for (pointer, _) in scans.next(ctx).await? {
            let (start, bucket) = IndexFormat::read_pointer(&pointer).ok_or_else(|| malformed(&pointer))?;
            let buckets = listed.get_mut(start).ok_or_else(|| malformed(&pointer))?;
            if !buckets.contains(&bucket) {
                buckets.push(bucket);
            }
        }
    }
    Ok(starts.iter().map(|start| listed[&start[..]].clone()).collect())
}
