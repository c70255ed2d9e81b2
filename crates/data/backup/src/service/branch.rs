//! Links the storage of a new or a restored database to a snapshot of its parent, and lists the branches.
//!
//! The links are written ahead of the catalog commit, like the rows of a large new table, so a failed statement leaves nothing
//! behind. Only then is the GC threshold checked: any later collection finds the links.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, DatabaseDescriptor, Descriptor};
use catalog_store::rows::ahead_rows;
use env::BoxFuture;
use futures::future::try_join_all;
use jobs::Lease;
use keyspace::{IndexId, Span, TableId, Timestamp, index_span, table_span};
use sqlstate::{SqlError, SqlResult};
use txn::{Base, Link, Transaction, TxnOptions, TypeOid};
use types::Oid;

use super::Service;
use crate::protocol::{LinkStorages, Relocation, RestorePlan};
use crate::selection::Restored;

/// A read asks each base, so a template that has this many is copied.
const BASES_MAX: usize = 8;

/// The tables whose snapshots are closed at the same time.
const CONCURRENCY: usize = 32;

/// A database that inherits rows.
pub struct Branch {
    pub database: Arc<DatabaseDescriptor>,
    pub parent: Oid,
    pub as_of: Timestamp,
    /// The tables and materialized views that inherit rows.
    pub shared_tables: usize,
    pub stored_bytes: u64,
    /// The size of the storage from which it inherits.
    pub shared_bytes: u64,
}

/// True unless a branch of `template` would have too many bases.
pub(super) fn may_branch(links: &BTreeMap<TableId, Link>, template: &DatabaseDescriptor) -> bool {
    links.get(&template.large_object_storage()).is_none_or(|link| link.bases.len() < BASES_MAX)
}

impl Service {
    /// Links each table that has rows at `at`, and changes its new storage id in `plan`. A table whose OIDs are replaced is
    /// copied instead. The large objects are always linked, which marks the database as a branch.
    /// `txn` will commit the descriptors.
    pub(super) async fn link_storage(
        &self,
        txn: &Transaction,
        at: Timestamp,
        existing: &BTreeMap<TableId, Link>,
        parent: Oid,
        copy: &Restored,
        plan: &mut RestorePlan,
    ) -> SqlResult<()> {
        let relations = copy.stored_relations();
        let database = copy.descriptors.iter().find(|it| matches!(it, Descriptor::Database(_))).map(Descriptor::oid);
        let (database, parent) = (database.expect("the copy has a database").0, parent.0);
        let ahead = self.txn.begin(TxnOptions::default()).await?;
        for group in plan.relocations.chunks_mut(CONCURRENCY) {
            let mut closing = Vec::with_capacity(group.len());
            for relocation in group.iter() {
                closing.push(self.txn.close_span(table_span(TableId(relocation.old_storage)), at));
            }
            let have_rows = try_join_all(closing).await?;
            for (relocation, has_rows) in group.iter_mut().zip(have_rows) {
                let (old, new) = (TableId(relocation.old_storage), TableId(relocation.new_storage).for_branch());
                let older = existing.get(&old);
                if relocation.oids.is_some()
                    || relations.get(&old).is_some_and(|table| !table.stores_rows() || !has_rows && older.is_none())
                {
                    continue;
                }
                relocation.new_storage = new.0;
                if relations.get(&old).is_some_and(|table| table.is_maintained()) {
                    relocation.indexes.push(IndexId::VIEW_STATE.0);
                }
                let (bases, rows) = (bases_of(relocation, at, older, &plan.types), ahead_rows(new, None));
                ahead.put_link(&Link { storage: new.0, bases, database, parent, is_detached: false })?;
                ahead.writes().put(rows.note.0, Some(rows.note.1), false)?;
                txn.writes().put_new(rows.claim, Bytes::new())?;
            }
        }
        ahead.commit().await?;
        // This checks the GC threshold: the protection is granted only if no threshold has passed the snapshot.
        self.protections.protect("a new branch", at, Duration::ZERO).await
    }

    /// Only the restore writes to the sources, and not before its next phase. So no collection can remove their present rows
    /// before it finds the links.
    pub(super) async fn link_restored(&self, lease: Lease, request: &LinkStorages) -> SqlResult<()> {
        let txn = self.begin_at_phase(lease, request.phase).await?;
        for delta in &request.deltas {
            let (storage, source) = (TableId(delta.storage), TableId(delta.source));
            if !storage.may_have_base() {
                return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "the storage to link is not that of a branch"));
            }
            if txn.link(storage).await?.is_some() {
                continue;
            }
            let (indexes, older) = (delta.indexes.clone(), txn.link(source).await?);
            let relocation =
                Relocation { old_storage: source.0, indexes, has_user_types: true, ..Relocation::default() };
            let bases = bases_of(&relocation, txn.timestamp().at, older.as_ref(), &delta.types);
            let (database, parent) = (delta.database, delta.parent);
            txn.put_link(&Link { storage: storage.0, bases, database, parent, is_detached: false })?;
        }
        txn.commit().await?;
        Ok(())
    }

    /// The branches among `databases`.
    pub fn branches<'a>(
        &'a self,
        catalog: &'a Catalog,
        databases: Vec<Arc<DatabaseDescriptor>>,
    ) -> BoxFuture<'a, SqlResult<Vec<Branch>>> {
        Box::pin(async move {
            let markers: Vec<TableId> = databases.iter().map(|database| database.large_object_storage()).collect();
            let (markers, mut branches) = (self.txn.links_of(markers).await?, Vec::new());
            // Siblings mostly share the same spans.
            let mut measured = BTreeMap::<Vec<Span>, u64>::new();
            for database in databases {
                let Some(marker) = markers.get(&database.large_object_storage()) else { continue };
                let tables: Vec<TableId> =
                    catalog.relations(database.oid).iter().filter_map(|it| it.storage()).collect();
                let links = self.txn.links_of(tables.clone()).await?;
                let own: Vec<Span> = tables.into_iter().chain([TableId(marker.storage)]).map(table_span).collect();
                let (shared_tables, stored_bytes) = (links.len(), self.txn.stored_bytes(own).await?);
                let shared = shared_spans(links.values().chain([marker]));
                let shared_bytes = match measured.get(&shared).copied() {
                    Some(bytes) => bytes,
                    None => self.txn.stored_bytes(shared.clone()).await?,
                };
                measured.insert(shared, shared_bytes);
                let (parent, as_of) = (Oid(marker.parent), Timestamp(marker.bases[0].at));
                branches.push(Branch { database, parent, as_of, shared_tables, stored_bytes, shared_bytes });
            }
            Ok(branches)
        })
    }
}

/// The template's storage, followed by its own bases. `types` maps the template's OIDs to those of the branch.
fn bases_of(relocation: &Relocation, at: Timestamp, older: Option<&Link>, types: &BTreeMap<u32, u32>) -> Vec<Base> {
    let mut parent =
        Base { storage: relocation.old_storage, at: at.0, indexes: relocation.indexes.clone(), types: Vec::new() };
    if relocation.has_user_types {
        parent.types.extend(types.iter().map(|(stored, wanted)| TypeOid { stored: *stored, wanted: *wanted }));
    }
    let mut bases = vec![parent];
    for base in older.iter().flat_map(|link| &link.bases) {
        let onward = |ty: &TypeOid| Some(TypeOid { stored: ty.stored, wanted: *types.get(&ty.wanted)? });
        let indexes = base.indexes.iter().copied().filter(|index| relocation.indexes.contains(index)).collect();
        bases.push(Base { indexes, types: base.types.iter().filter_map(onward).collect(), ..*base });
    }
    bases
}

fn shared_spans<'l>(links: impl Iterator<Item = &'l Link>) -> Vec<Span> {
    let mut spans = BTreeSet::new();
    for base in links.flat_map(|link| &link.bases) {
        spans.extend(base.indexes.iter().map(|index| index_span(TableId(base.storage), IndexId(*index))));
    }
    spans.into_iter().collect()
}
