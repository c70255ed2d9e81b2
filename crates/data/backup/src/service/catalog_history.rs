//! The catalog within a backup: the rows of descriptors, settings, statistics and links, exported like any others.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catalog::{Catalog, Descriptor, LargeObject};
use catalog_store::rows::{descriptor_span, parse_setting, setting_span};
use keyspace::{IndexId, Span, TableId, Timestamp};
use planner::statistics;
use sqlstate::{SqlError, SqlResult};
use txn::{ExportRequest, Link};

use super::Service;
use crate::block::Block;
use crate::protocol::Selection;
use crate::relocation::stored_indexes;
use crate::selection::{Excluded, remove_databases};

/// The catalog layers of a backup at the restored time.
#[derive(Default)]
pub(super) struct Source {
    pub catalog: Catalog,
    /// Names and texts.
    pub settings: Vec<(String, String)>,
    /// Encoded, by storage id.
    pub statistics: BTreeMap<TableId, Bytes>,
    /// The storages that have an attached link.
    pub linked: BTreeSet<u64>,
    /// The databases that the backup has left out. The catalog no longer has them.
    pub excluded: Excluded,
}

pub(super) type Indexes = BTreeSet<(TableId, IndexId)>;

/// The databases and indexes that some versions of descriptors name.
#[derive(Default)]
pub(super) struct Contents {
    /// With the OID of the database.
    indexes: BTreeMap<(TableId, IndexId), u32>,
    /// OIDs and names. A database that was renamed has several.
    pub databases: BTreeSet<(u32, String)>,
}

impl Contents {
    /// The indexes outside these databases.
    pub fn indexes_without(&self, excluded: &BTreeSet<u32>) -> Indexes {
        self.indexes.iter().filter(|(_, database)| !excluded.contains(database)).map(|(index, _)| *index).collect()
    }
}

/// The spans of the catalog layers, in order. Statistics hold values of rows, so a backup that has `only` some indexes has only
/// those of their tables.
pub(super) fn catalog_spans(only: Option<&Indexes>, with_links: bool) -> Vec<Span> {
    let mut spans = vec![descriptor_span(), setting_span()];
    match only {
        Some(indexes) => spans.extend(indexes.iter().map(|(storage, _)| Span::point(statistics::key_of(*storage)))),
        None => spans.push(statistics::span()),
    }
    spans.dedup();
    spans.extend(with_links.then(Link::span));
    spans
}

/// `None` for a detached link, and for the watermark.
fn attached_link(key: &[u8], value: &[u8]) -> SqlResult<Option<Link>> {
    if *key == Link::watermark_key()[..] {
        return Ok(None);
    }
    let corrupt = || SqlError::new(sqlstate::DATA_CORRUPTED, "the link of a branch cannot be decoded");
    Ok(Some(Link::from_row(value).ok_or_else(corrupt)?).filter(|link| !link.is_detached))
}

impl Service {
    /// What the catalog has at `at`, or with `after`, what the descriptors written in `(after, at]` have.
    pub(super) async fn contents(&self, after: Option<Timestamp>, at: Timestamp) -> SqlResult<Contents> {
        let (mut contents, mut next) = (Contents::default(), Some(ExportRequest::new(descriptor_span(), after, at)));
        while let Some(request) = next {
            let page = self.txn.export(request).await?;
            for value in page.versions.into_iter().filter_map(|version| version.value) {
                let (database, storage, ids) = match decode(&value)? {
                    Descriptor::Relation(table) => (table.database, table.storage(), stored_indexes(&table)),
                    Descriptor::Database(it) => {
                        contents.databases.insert((it.oid.0, it.name.clone()));
                        (it.oid, Some(it.large_object_storage()), LargeObject::INDEXES.to_vec())
                    }
                    _ => continue,
                };
                contents.indexes.extend(ids.into_iter().filter_map(|index| Some(((storage?, index), database.0))));
            }
            next = page.resume;
        }
        Ok(contents)
    }

    /// The links that are attached at some time from `since` to `at`, by storage.
    pub(super) async fn links_between(&self, since: Timestamp, at: Timestamp) -> SqlResult<BTreeMap<u64, Link>> {
        let mut requests = vec![ExportRequest::new(Link::span(), None, since)];
        requests.extend((since < at).then(|| ExportRequest::new(Link::span(), Some(since), at)));
        let mut links = BTreeMap::new();
        while let Some(request) = requests.pop() {
            let page = self.txn.export(request).await?;
            for (key, value) in page.versions.into_iter().filter_map(|version| Some((version.key, version.value?))) {
                links.extend(attached_link(&key, &value)?.map(|link| (link.storage, link)));
            }
            requests.extend(page.resume);
        }
        Ok(links)
    }

    pub(super) async fn source(&self, selection: &Selection) -> SqlResult<Source> {
        let (needed, active) = (selection.cluster_version, self.peers.cluster_version());
        if needed > active {
            let message = format!("the backup is too new: it needs cluster version {needed}, and this is {active}");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Upgrade all nodes."));
        }
        let (blocks, at, catalogs) = (selection.catalog.clone(), Timestamp(selection.at), self.catalogs.clone());
        let (excluded, scope) = (selection.excluded.clone(), selection.scope.clone());
        let assemble = move || {
            let mut rows: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
            for block in &blocks {
                rows.extend(Block::decompress(block)?.visible_at(at).map(|row| (row.key.clone(), row.value.clone())));
            }
            let (mut descriptors, mut settings, mut by_storage) = (Vec::new(), Vec::new(), BTreeMap::new());
            let (links, mut linked) = (Link::span(), BTreeSet::new());
            for (key, value) in rows.into_iter().filter_map(|(key, value)| Some((key, value?))) {
                if let Some(storage) = statistics::parse_key(&key) {
                    by_storage.insert(storage, value);
                } else if let Some(setting) = parse_setting(&key, &value) {
                    settings.push(setting);
                } else if links.contains(&key) {
                    linked.extend(attached_link(&key, &value)?.map(|link| link.storage));
                } else {
                    descriptors.push((at, decode(&value)?));
                }
            }
            let mut catalog = catalogs.assemble(descriptors);
            let excluded = remove_databases(&mut catalog, &excluded, &scope)?;
            Ok(Source { catalog, settings, statistics: by_storage, linked, excluded })
        };
        self.env.blocking(assemble).await
    }
}

fn decode(value: &[u8]) -> SqlResult<Descriptor> {
    let descriptor = Descriptor::decode(value);
    let descriptor =
        descriptor.ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "a descriptor cannot be decoded"))?;
    if let Descriptor::Relation(table) = &descriptor {
        table.check_supported()?;
    }
    Ok(descriptor)
}
