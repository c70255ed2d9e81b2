//! The change record: the descriptors that one transaction wrote.
//!
//! Every transaction that changes the catalog overwrites one key with its record, next to the version key. The MVCC history
//! of the two keys is therefore a log that needs no cleanup. A record belongs to a version only if both keys have the same
//! commit timestamp, which exposes the commits of earlier releases: they write only the version key.

use std::collections::BTreeSet;

use bytes::Bytes;
use catalog::{DescriptorId, DescriptorKind};
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{Span, catalog_changes_key, catalog_version_key};
use txn::{Transaction, TxnResult};
use types::Oid;

/// The first byte of a record that lists all changes. An empty value stands for too many to list.
const COMPLETE: u8 = 1;

/// Each DDL statement rewrites its transaction's record, so the record must stay small.
const CHANGES_MAX: usize = 512;

/// Marks the transaction as a catalog change, and adds descriptors that it has written or deleted to its change record.
pub async fn record_changes(txn: &Transaction, changed: impl IntoIterator<Item = DescriptorId>) -> TxnResult<()> {
    let mut all: BTreeSet<DescriptorId> = changed.into_iter().collect();
    let (key, snapshot) = (catalog_changes_key(), txn.snapshot().with_own_writes());
    let mut is_complete = true;
    if txn.writes().has_own_writes(snapshot, &Span::point(key.clone())) {
        let earlier = txn.reads().get_latest(snapshot, std::slice::from_ref(&key), None).await?.pop().flatten();
        match earlier.map_or(Some(Vec::new()), |value| decode(&value)) {
            Some(earlier) => all.extend(earlier),
            None => is_complete = false,
        }
    }
    let value = if is_complete && all.len() <= CHANGES_MAX { encode(&all) } else { Bytes::new() };
    txn.writes().put(key, Some(value), false)?;
    txn.mark_catalog_change(catalog_version_key());
    Ok(())
}

fn encode(changes: &BTreeSet<DescriptorId>) -> Bytes {
    let mut value = vec![COMPLETE];
    for (kind, oid) in changes {
        put_uint(&mut value, *kind as u64);
        put_uint(&mut value, u64::from(oid.stored()));
    }
    value.into()
}

/// `None` if the record does not list all changes in a form that this build understands.
pub(crate) fn decode(value: &[u8]) -> Option<Vec<DescriptorId>> {
    let mut rest = value.strip_prefix(&[COMPLETE])?;
    let mut changes = Vec::new();
    while !rest.is_empty() {
        let kind = DescriptorKind::from_code(take_uint(&mut rest)?)?;
        changes.push((kind, Oid::from_stored(take_uint(&mut rest)?.try_into().ok()?)));
    }
    Some(changes)
}
