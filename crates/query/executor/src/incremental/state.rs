//! The keys that a view stores beside its rows, and access to them.
//!
//! ```text
//! /view/VIEW_STATE/0                                   → the progress
//! /view/VIEW_STATE/1/hash of a row                     → the number of its copies, in a view without a key
//! /view/VIEW_STATE/2/grouping/hash of a group          → its keys and the states of its aggregates
//! /view/VIEW_STATE/3/grouping/hash/aggregate/value     → the counts of its spellings, for min, max and DISTINCT
//! /view/VIEW_STATE/4/grouping                          → a mark that a group below a join has several spellings
//! ```

use bytes::Bytes;
use catalog::TableDescriptor;
use keyspace::{IndexId, Key, Span, index_span};
use sha2::{Digest, Sha256};
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::{Datum, PartTypes, SqlType, keys, stored};

use crate::Context;

pub(super) const HASH_BYTES: usize = 16;

#[derive(Clone, Copy)]
pub(super) enum Section {
    Progress = 0,
    Copies = 1,
    Groups = 2,
    Values = 3,
    Ambiguous = 4,
}

impl Section {
    pub fn prefix(self, view: &TableDescriptor) -> Vec<u8> {
        let storage = view.storage().expect("a materialized view has storage");
        let mut key = index_span(storage, IndexId::VIEW_STATE).start.to_vec();
        key.push(self as u8);
        key
    }
}

/// A hash that stands for its input, so users must not be able to find collisions.
pub(super) fn hash(bytes: &[u8]) -> u128 {
    let mut first = [0; HASH_BYTES];
    first.copy_from_slice(&Sha256::digest(bytes)[..HASH_BYTES]);
    u128::from_be_bytes(first)
}

/// A hash that is the same for the values of one group.
pub(super) fn group_hash(values: &[Datum], types: &[SqlType]) -> u128 {
    let mut out = Vec::new();
    for (value, ty) in values.iter().zip(types) {
        if keys::is_sortable(*ty) { keys::put_grouping(&mut out, value, *ty) } else { stored::put(&mut out, value) }
    }
    hash(&out)
}

pub(super) fn with_hash(prefix: &[u8], hash: u128) -> Key {
    Key::from([prefix, &hash.to_be_bytes()[..]].concat())
}

pub(super) async fn get(ctx: &Context, keys: &[Key]) -> SqlResult<Vec<Option<Bytes>>> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    Ok(ctx.txn().reads().get(ctx.snapshot().with_own_writes(), keys, None).await?)
}

pub(super) fn put(ctx: &Context, key: Key, value: Option<Vec<u8>>) -> SqlResult<()> {
    let is_deletion = value.is_none();
    Ok(ctx.txn().writes().put(key, value.map(Bytes::from), is_deletion)?)
}

pub(super) fn scan_of(ctx: &Context, prefix: &[u8]) -> ScanSpec {
    ScanSpec::new(ctx.snapshot().with_own_writes(), Span::prefix(Key::from(prefix)))
}

/// Reads a value in its stored form.
pub(super) fn take_value(ctx: &Context, input: &mut &[u8], ty: SqlType) -> SqlResult<Datum> {
    let mut value = stored::take(input)?;
    if ty.has_parts()
        && let Some(parts) = PartTypes::of(ty, ctx.eval().environment.definitions())
    {
        parts.restore(&mut value);
    }
    Ok(value)
}
