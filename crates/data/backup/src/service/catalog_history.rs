//! The catalog within a backup: the rows of descriptors, settings and statistics, exported like any others.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catalog::{Catalog, Descriptor, LargeObject};
use catalog_store::rows::{descriptor_span, parse_setting, setting_span};
use keyspace::{IndexId, Span, TableId, Timestamp};
use planner::statistics;
use sqlstate::{SqlError, SqlResult};
use txn::ExportRequest;

use super::Service;
use crate::block::Block;
use crate::protocol::Selection;
use crate::relocation::stored_indexes;

/// The catalog layers of a backup at the restored time.
pub(super) struct Source {
    pub catalog: Catalog,
    /// Names and texts.
    pub settings: Vec<(String, String)>,
    /// Encoded, by storage id.
    pub statistics: BTreeMap<TableId, Bytes>,
}

/// The spans of the catalog layers, in order.
pub(super) fn catalog_spans() -> Vec<Span> {
    vec![descriptor_span(), setting_span(), statistics::span()]
}

impl Service {
    /// The indexes that the catalog has at `at`, or with `after`, that descriptors written in `(after, at]` have.
    pub(super) async fn indexes_in_catalog(
        &self,
        after: Option<Timestamp>,
        at: Timestamp,
    ) -> SqlResult<BTreeSet<(TableId, IndexId)>> {
        let (mut indexes, mut next) = (BTreeSet::new(), Some(ExportRequest::new(descriptor_span(), after, at)));
        while let Some(request) = next {
            let page = self.txn.export(request).await?;
            for value in page.versions.into_iter().filter_map(|version| version.value) {
                let (storage, ids) = match decode(&value)? {
                    Descriptor::Relation(table) => (table.storage(), stored_indexes(&table)),
                    Descriptor::Database(it) => (Some(it.large_object_storage()), LargeObject::INDEXES.to_vec()),
                    _ => continue,
                };
                indexes.extend(ids.into_iter().filter_map(|index| Some((storage?, index))));
            }
            next = page.resume;
        }
        Ok(indexes)
    }

    pub(super) async fn source(&self, selection: &Selection) -> SqlResult<Source> {
        let (needed, active) = (selection.cluster_version, self.peers.cluster_version());
        if needed > active {
            let message = format!("the backup is too new: it needs cluster version {needed}, and this is {active}");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Upgrade all nodes."));
        }
        let (blocks, at, catalogs) = (selection.catalog.clone(), Timestamp(selection.at), self.catalogs.clone());
        let assemble = move || {
            let mut rows: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
            for block in &blocks {
                rows.extend(Block::decompress(block)?.visible_at(at).map(|row| (row.key.clone(), row.value.clone())));
            }
            let (mut descriptors, mut settings, mut by_storage) = (Vec::new(), Vec::new(), BTreeMap::new());
            for (key, value) in rows.into_iter().filter_map(|(key, value)| Some((key, value?))) {
                if let Some(storage) = statistics::parse_key(&key) {
                    by_storage.insert(storage, value);
                } else if let Some(setting) = parse_setting(&key, &value) {
                    settings.push(setting);
                } else {
                    descriptors.push((at, decode(&value)?));
                }
            }
            Ok(Source { catalog: catalogs.assemble(descriptors), settings, statistics: by_storage })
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
