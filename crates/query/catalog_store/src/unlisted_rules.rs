//! The placement rules of constrained storage that no descriptor lists, because it is still being filled or has been dropped
//! (protocol.md, rule 76). Placement follows these rows beside the catalog. They need cluster version 10.
//!
//! | row | written | deleted |
//! | --- | --- | --- |
//! | [`Reason::New`] | before the first row of the storage | once a descriptor has the storage, or it is cleared |
//! | [`Reason::Dropped`] | with the drop | once the storage is cleared |
//!
//! A value is a format byte, the count of voters or 0, whether the table is global, and the texts of its two constraints.

use std::collections::BTreeMap;

use bytes::Bytes;
use keyspace::encoding::{put_bytes, put_uint, take_bytes, take_uint};
use keyspace::{IndexId, Key, PlacementRules, Span, TableId, index_span};
use txn::{Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

const TABLE: TableId = TableId(12);
const FORMAT: u8 = 1;

/// Why no descriptor lists a storage. If it has both rows, the later one holds.
#[derive(Clone, Copy)]
pub enum Reason {
    New = 0,
    Dropped = 1,
}

pub fn span() -> Span {
    index_span(TABLE, IndexId::PRIMARY)
}

/// The key that is written with each change of the rows, unless that is part of a catalog change.
pub fn version_key() -> Key {
    index_span(TABLE, IndexId(2)).start
}

pub fn key(storage: TableId, reason: Reason) -> Key {
    let mut key = span().start.to_vec();
    put_uint(&mut key, storage.0);
    put_uint(&mut key, reason as u64);
    key.into()
}

pub fn value(rules: &PlacementRules) -> Bytes {
    let mut value = vec![FORMAT];
    put_uint(&mut value, rules.replicas.unwrap_or(0).into());
    put_uint(&mut value, rules.is_global.into());
    put_bytes(&mut value, rules.constraints.to_string().as_bytes());
    put_bytes(&mut value, rules.leader_preference.to_string().as_bytes());
    value.into()
}

pub fn parse(key: &[u8], value: &[u8]) -> TxnResult<(TableId, PlacementRules)> {
    let parse = || {
        let storage = TableId(take_uint(&mut key.strip_prefix(&span().start[..])?)?);
        let mut rest = value.strip_prefix(&[FORMAT])?;
        let replicas = Some(u32::try_from(take_uint(&mut rest)?).ok()?).filter(|replicas| *replicas > 0);
        let is_global = take_uint(&mut rest)? == 1;
        let mut constraints = || String::from_utf8(take_bytes(&mut rest)?).ok()?.parse().ok();
        Some((
            storage,
            PlacementRules { replicas, constraints: constraints()?, leader_preference: constraints()?, is_global },
        ))
    };
    parse().ok_or_else(|| TxnError::Corrupt { what: format!("the placement rules at {}", Key::from(key)) })
}

/// All rules at the transaction's snapshot.
pub async fn read(txn: &Transaction) -> TxnResult<BTreeMap<TableId, PlacementRules>> {
    let mut all = BTreeMap::new();
    for row in txn.reads().scan_span(span()).await? {
        let (storage, rules) = parse(&row.key, &row.value)?;
        all.insert(storage, rules);
    }
    Ok(all)
}

/// The storages that have rules now.
pub async fn storages(client: &TxnClient) -> TxnResult<Vec<TableId>> {
    let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    let storages = read(&txn).await?.into_keys().collect();
    txn.commit().await?;
    Ok(storages)
}

/// Announces the rules of a storage that is about to be filled.
pub fn add_new(txn: &Transaction, storage: TableId, rules: &PlacementRules) -> TxnResult<()> {
    txn.writes().put(key(storage, Reason::New), Some(value(rules)), false)?;
    txn.writes().put(version_key(), Some(Bytes::new()), false)
}

/// Deletes those of the rows at `keys` that exist.
pub async fn remove(txn: &Transaction, keys: Vec<Key>) -> TxnResult<()> {
    let found = txn.reads().get(txn.snapshot(), &keys, None).await?;
    for (key, _) in keys.into_iter().zip(found).filter(|(_, value)| value.is_some()) {
        txn.writes().put(key, None, true)?;
        txn.writes().put(version_key(), Some(Bytes::new()), false)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_round_trip() {
        let constraints = "region=eu,-zone=b".parse().unwrap();
        let plain = PlacementRules { constraints, ..PlacementRules::default() };
        let leader_preference = "zone=a".parse().unwrap();
        let full = PlacementRules { replicas: Some(5), leader_preference, is_global: true, ..plain.clone() };
        for (rules, reason) in [(plain, Reason::New), (full, Reason::Dropped)] {
            assert_eq!(parse(&key(TableId(1000), reason), &value(&rules)), Ok((TableId(1000), rules)));
        }
    }
}
