//! The versions of the catalog that a stream passes through.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, Descriptor};
use catalog_store::rows::{descriptor_span, parse_descriptor_key};
use keyspace::encoding::take_uint;
use keyspace::{TableId, Timestamp};
use sqlstate::{SqlError, SqlResult};
use txn::{ChangesRequest, KeyChange};

use super::Selection;
use super::source::TableSource;
use crate::service::Service;

/// A round ends early if it has more versions than this.
const VERSIONS_MAX: usize = 256;

/// The followed tables under one version of the catalog.
pub(super) struct Schema {
    pub catalog: Arc<Catalog>,
    pub sources: BTreeMap<TableId, TableSource>,
}

impl Schema {
    pub fn new(catalog: Arc<Catalog>, selection: &dyn Selection) -> SqlResult<Schema> {
        let sources = selection.tables(&catalog)?.into_iter().filter_map(|table| TableSource::new(table, &catalog));
        Ok(Schema { sources: sources.map(|source| (source.storage, source)).collect(), catalog })
    }

    /// The commit timestamp of the change that made this version.
    pub fn since(&self) -> Timestamp {
        self.catalog.base()
    }

    /// The followed table that has the key.
    pub fn source_of(&self, mut key: &[u8]) -> Option<&TableSource> {
        self.sources.get(&TableId(take_uint(&mut key)?))
    }
}

/// The version in force at `at`. The first of `schemas` must not be later.
pub(super) fn version_at(schemas: &[Arc<Schema>], at: Timestamp) -> usize {
    schemas.partition_point(|schema| schema.since() <= at).saturating_sub(1)
}

/// Appends the versions in `(after, at]` to `schemas`, which ends with the one at `after`. Returns the timestamp up to which
/// they are complete.
pub(super) async fn read_versions(
    service: &Service,
    selection: &dyn Selection,
    stream: u64,
    (after, at): (Timestamp, Timestamp),
    schemas: &mut Vec<Arc<Schema>>,
) -> SqlResult<Timestamp> {
    let mut commits: BTreeMap<Timestamp, Vec<KeyChange>> = BTreeMap::new();
    let mut next = Some(ChangesRequest { spans: vec![descriptor_span()], after, at, first_key_at: at, stream });
    while let Some(request) = next {
        let page = service.txn.changes(request).await?;
        page.changes.into_iter().for_each(|change| commits.entry(change.at).or_default().push(change));
        next = page.resume;
    }
    let mut catalog = schemas.last().map(|last| Catalog::clone(&last.catalog)).unwrap_or_default();
    for (committed, changes) in commits {
        changes.iter().try_for_each(|change| apply(&mut catalog, change))?;
        catalog.set_base(committed);
        match Schema::new(Arc::new(catalog.clone()), selection) {
            Ok(schema) if schemas.len() < VERSIONS_MAX => schemas.push(Arc::new(schema)),
            Err(error) if committed.before() == after => return Err(error),
            _ => return Ok(committed.before()),
        }
    }
    Ok(at)
}

fn apply(catalog: &mut Catalog, change: &KeyChange) -> SqlResult<()> {
    // A kind of object that a newer build has introduced is skipped.
    let Some((kind, oid)) = parse_descriptor_key(&change.key) else { return Ok(()) };
    let corrupt = || SqlError::new(sqlstate::DATA_CORRUPTED, format!("catalog row {} cannot be decoded", change.key));
    match &change.new {
        Some(value) => catalog.put(change.at, Descriptor::decode(value).ok_or_else(corrupt)?),
        None => catalog.remove(kind, oid),
    }
    Ok(())
}
