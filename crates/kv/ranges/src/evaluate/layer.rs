//! A range's part in reading a branch. The gateway sends the rows of the other layers with its request, in a [`Layer`].
//!
//! A page treats those rows like the intents that its reader sees, so programs, limits and locks apply to them as to stored rows.

use std::borrow::Cow;

use keyspace::branch::{INHERITED, index_of};
use keyspace::encoding::take_uint;
use keyspace::{Block, IndexId, Key, PackedWrite, Span, Timestamp};
use mvcc::Version;
use rpc::KvResult;
use rpc::branch::{Layer, TypeOid};
use rpc::range::ReadRequest;
use storage::Snapshot;
use types::stored::{Malformed, remap_row};
use types::{Oid, UserTypeId};

use super::{Evaluation, engine_error};

/// The most inherited rows that [`get`] should have to search.
const SEARCHED_ROWS_MAX: usize = 8;

#[inline]
pub fn reads_base(read: &ReadRequest) -> bool {
    read.layer.as_ref().is_some_and(|layer| layer.is_base)
}

/// Those of a branch's buffered writes that belong in `span` of its base, under the keys of that base.
pub fn writes_in_base<'w>(writes: &'w Block, span: &Span) -> Vec<(Key, Option<&'w [u8]>)> {
    let (entries, base) = (writes.entries(), split_storage(&span.start).0);
    let key_in_base = |key: &[u8]| Key::from([base, split_storage(key).1].concat());
    let count_below = |bound: &Key| entries.partition_point(|key| key_in_base(key) < *bound);
    let within = (count_below(&span.start)..count_below(&span.end)).map(|position| entries.get(position));
    within.map(|(key, write)| (key_in_base(key), PackedWrite::decode(write).value)).collect()
}

/// The encoded storage id of a key, and the rest.
fn split_storage(key: &[u8]) -> (&[u8], &[u8]) {
    let mut rest = key;
    let length = take_uint(&mut rest).map_or(0, |_| key.len() - rest.len());
    key.split_at(length)
}

/// True if a reader at `at` sees a row or a deletion that the storage has written itself.
///
/// The copy of an inherited row does not count. It is written below running readers, whose iterators may miss it.
pub fn is_overwritten(snapshot: &dyn Snapshot, key: &[u8], at: Timestamp) -> KvResult<bool> {
    Ok(mvcc::head_at(snapshot, key, at).map_err(engine_error)?.is_some_and(|head| head.at > INHERITED))
}

/// See [`rpc::range::ReadReply::overwritten_at`]. Only versions count, because an intent may be aborted.
pub fn overwritten_at(request: &Evaluation<'_>, layer: Option<&Layer>, at: Timestamp) -> KvResult<Option<Timestamp>> {
    let Some(layer) = layer.filter(|layer| !layer.is_base) else { return Ok(None) };
    let (latest, mut newest) = (request.latest(), None);
    // A queue consumes its last row last, so that one is the most likely to be still inherited.
    for row in layer.below.iter().rev() {
        match mvcc::head_at(&latest, &row.key, at).map_err(engine_error)? {
            Some(head) if head.at > INHERITED => newest = Some(head.at).max(newest),
            _ => return Ok(None),
        }
    }
    Ok(newest)
}

/// True if [`get`] is enough to serve a read with this layer.
pub fn is_simple(layer: &Layer) -> bool {
    layer.below.len() <= SEARCHED_ROWS_MAX && layer.above.is_empty() && layer.types.is_empty()
}

/// The stored or the inherited row of a key.
#[inline]
pub fn get(snapshot: &dyn Snapshot, read: &ReadRequest, key: &[u8]) -> KvResult<Option<Version>> {
    if let Some(layer) = &read.layer
        && let Some(row) = layer.below.iter().find(|row| row.key[..] == *key)
        && !is_overwritten(snapshot, key, read.at)?
    {
        return Ok(row.value().map(|value| Version { value, at: INHERITED, writer: INHERITED.into() }));
    }
    mvcc::get(snapshot, key, read.at).map_err(engine_error)
}

/// A stored value with the type OIDs of the branch that reads it.
#[inline]
pub fn translate<'v>(read: &ReadRequest, key: &[u8], value: &'v [u8]) -> Result<Cow<'v, [u8]>, Malformed> {
    // The references in the rows translate the types within large values.
    let is_row = || !matches!(index_of(key), Some(IndexId::LARGE_VALUES | IndexId::VIEW_STATE));
    match &read.layer {
        Some(layer) if !layer.types.is_empty() && !value.is_empty() && is_row() => {
            remap_row(value, &mut |oid| wanted_type(&layer.types, oid).unwrap_or(oid)).map(Cow::Owned)
        }
        _ => Ok(Cow::Borrowed(value)),
    }
}

fn wanted_type(types: &[TypeOid], stored: Oid) -> Option<Oid> {
    let ty = UserTypeId::of(stored)?;
    let found = types.binary_search_by_key(&ty.object.0, |it| it.stored).ok()?;
    Some(UserTypeId { object: Oid(types[found].wanted), ..ty }.oid())
}
