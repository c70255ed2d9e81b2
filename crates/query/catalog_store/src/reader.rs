//! Reads the catalog's rows at one timestamp.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{Catalog, Descriptor, DescriptorId, DescriptorKind};
use keyspace::encoding::take_uint;
use keyspace::{Key, Span, Timestamp, TxnId, catalog_changes_key, catalog_version_key};
use txn::{Isolation, KeyValue, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

use crate::change_log;
use crate::rows::{descriptor_key, descriptor_span, parse_descriptor_key};

/// Each change record costs a round trip. A node that is further behind scans all descriptors instead.
const RECORDS_MAX: usize = 64;

#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    pub client: &'a TxnClient,
    pub at: Timestamp,
    /// A committing transaction whose intents are read instead of waited for.
    pub reads_for: Option<TxnId>,
}

/// The difference between a snapshot and the rows.
#[derive(Default)]
pub(crate) struct Difference {
    /// With the commit timestamps of their rows.
    pub written: Vec<(Timestamp, Descriptor)>,
    pub deleted: Vec<DescriptorId>,
    /// The lengths of the written rows.
    pub sizes: Vec<(DescriptorId, usize)>,
    pub rows_read: usize,
}

/// The last catalog change at or below a timestamp.
struct Change {
    version: Timestamp,
    descriptors: Option<Vec<DescriptorId>>,
}

impl Reader<'_> {
    /// The catalog version. It waits for a change that is being committed.
    pub async fn version(self) -> TxnResult<Timestamp> {
        Ok(self.last_change().await?.version)
    }

    /// Reads what has changed since `base`: only those descriptors if the change records allow it, otherwise all.
    pub async fn difference(self, base: &Catalog) -> TxnResult<Difference> {
        let changed = if base.base() == Timestamp::ZERO { None } else { self.changed_since(base.base()).await? };
        let txn = self.begin().await?;
        let difference = match changed {
            Some(changed) => read_listed(&txn, changed).await,
            None => read_all(&txn, base).await,
        };
        txn.rollback().await;
        difference
    }

    /// The descriptors written after version `base`, each with its last commit timestamp; `None` if a record is missing.
    async fn changed_since(self, base: Timestamp) -> TxnResult<Option<BTreeMap<DescriptorId, Timestamp>>> {
        let mut changed = BTreeMap::new();
        let mut change = self.last_change().await?;
        for _ in 0..RECORDS_MAX {
            let Some(descriptors) = change.descriptors.filter(|_| change.version > base) else { break };
            for id in descriptors {
                changed.entry(id).or_insert(change.version);
            }
            // The history may be below the GC threshold.
            let Ok(earlier) = Reader { at: change.version.before(), ..self }.last_change().await else { break };
            if earlier.version == base {
                return Ok(Some(changed));
            }
            change = earlier;
        }
        Ok(None)
    }

    async fn last_change(self) -> TxnResult<Change> {
        let (version_key, changes_key) = (catalog_version_key(), catalog_changes_key());
        let txn = self.begin().await?;
        let rows = txn.reads().scan_span(Span::new(version_key.clone(), changes_key.successor())).await;
        txn.rollback().await;
        let rows = rows?;
        let find = |key: &Key| rows.iter().find(|row| row.key == *key);
        let version = match find(&version_key) {
            Some(KeyValue { value, .. }) => {
                Timestamp(u64::from_be_bytes(value[..].try_into().map_err(|_| corrupt(&version_key))?))
            }
            None => Timestamp::ZERO,
        };
        let record = find(&changes_key).filter(|row| row.at == version);
        Ok(Change { version, descriptors: record.and_then(|row| change_log::decode(&row.value)) })
    }

    async fn begin(self) -> TxnResult<Transaction> {
        let (isolation, as_of, reads_for) = (Isolation::RepeatableRead, Some(self.at), self.reads_for);
        let _while_it_begins = self.client.protect_reads(self.at);
        self.client.begin(TxnOptions { isolation, read_only: true, as_of, reads_for, ..TxnOptions::default() }).await
    }
}

async fn read_listed(txn: &Transaction, changed: BTreeMap<DescriptorId, Timestamp>) -> TxnResult<Difference> {
    let keys: Vec<Key> = changed.keys().map(|(kind, oid)| descriptor_key(*kind, *oid)).collect();
    let values = txn.reads().get(txn.snapshot(), &keys, None).await?;
    let mut difference = Difference { rows_read: keys.len(), ..Difference::default() };
    for (((id, committed), key), value) in changed.into_iter().zip(&keys).zip(values) {
        match value {
            Some(value) => {
                difference.written.push((committed, decode(id.0, key, &value)?));
                difference.sizes.push((id, value.len()));
            }
            None => difference.deleted.push(id),
        }
    }
    Ok(difference)
}

/// Rows that `base` has with the same commit timestamp are not decoded again.
async fn read_all(txn: &Transaction, base: &Catalog) -> TxnResult<Difference> {
    let mut missing: BTreeSet<DescriptorId> = base.descriptors().map(Descriptor::id).collect();
    let mut difference = Difference::default();
    for KeyValue { key, value, at: committed } in txn.reads().scan_span(descriptor_span()).await? {
        difference.rows_read += 1;
        let (kind, oid) = match parse_descriptor_key(&key) {
            Some(id) => id,
            None if is_of_unknown_kind(&key) => continue,
            None => return Err(corrupt(&key)),
        };
        missing.remove(&(kind, oid));
        if base.get(kind, oid).is_none_or(|(known, _)| known != committed) {
            difference.written.push((committed, decode(kind, &key, &value)?));
            difference.sizes.push(((kind, oid), value.len()));
        }
    }
    difference.deleted.extend(missing);
    Ok(difference)
}

/// True for a kind of object that a newer build has introduced. This build has no statement that could use it.
fn is_of_unknown_kind(key: &Key) -> bool {
    let code = key.strip_prefix(&descriptor_span().start[..]).and_then(|mut rest| take_uint(&mut rest));
    code.is_some_and(|code| DescriptorKind::from_code(code).is_none())
}

fn decode(kind: DescriptorKind, key: &Key, value: &[u8]) -> TxnResult<Descriptor> {
    Descriptor::decode(value).filter(|descriptor| descriptor.kind() == kind).ok_or_else(|| corrupt(key))
}

fn corrupt(key: &Key) -> TxnError {
    TxnError::Corrupt { what: format!("catalog row {key} cannot be decoded") }
}
