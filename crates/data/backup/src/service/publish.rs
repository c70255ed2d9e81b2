//! The two ends of a restore: allocating its ids, and creating its objects in one transaction. Until that commits, the
//! loaded rows are unreachable, so a failed restore only has to hand their storage to garbage collection.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catalog::{Catalog, Descriptor, FIRST_USER_OID, LargeObject};
use catalog_store::rows::{descriptor_key, dropped_key, dropped_value, name_key, name_value};
use jobs::{Job, Lease};
use keyspace::{Key, TableId, Timestamp, index_span};
use prost::Message;
use sqlstate::{SCHEMA_CHANGED, SqlError, SqlResult};
use txn::{IDS_PER_REQUEST_MAX, IdKind, LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnClient};
use types::{OBJECT_OID_MAX, Oid};

use super::catalog_history::Source;
use super::{Service, placement, row_ttl, settings, statistics};
use crate::archive::Delta;
use crate::delta::by_storage;
use crate::protocol::{self, Position, Relocation, RestorePlan, Selection};
use crate::relocation::{move_storage, relocation_of, relocations};
use crate::selection::{Restored, highest_oid, not_empty, select};
use crate::time::format_timestamp;
use crate::upgrade;

/// The checkpoint of a restore job.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Checkpoint {
    /// The relations get consecutive storage ids, in the order of their old ones.
    #[prost(uint64, tag = "1")]
    first_storage: u64,
    #[prost(uint32, tag = "2")]
    storage_count: u32,
    #[prost(uint32, tag = "3")]
    first_oid: u32,
    /// A checksum of the type OIDs with which rows are loaded.
    #[prost(fixed32, tag = "4")]
    types: u32,
    #[prost(message, required, tag = "5")]
    pub position: Position,
    /// A checksum of the OIDs that replace those in `regclass` and similar columns. `None` counts as 0, which is
    /// the checksum of no OIDs.
    #[prost(fixed32, optional, tag = "6")]
    objects: Option<u32>,
    /// Some of the storage ids may be used in their form for branches.
    #[prost(bool, tag = "7")]
    has_branches: bool,
}

impl Checkpoint {
    pub fn of(job: &Job) -> SqlResult<Checkpoint> {
        protocol::decode(job.checkpoint.clone())
    }

    /// What the restore creates, under the ids that it has allocated in `cluster`.
    fn select(&self, source: &Catalog, target: &Catalog, selection: &Selection, cluster: u64) -> SqlResult<Restored> {
        let restored = select(source, target, &selection.scope, selection.cluster != cluster, self.first_oid)?;
        if checksum(&restored.types) != self.types
            || relocations_for(&restored, selection, 0).len() != self.storage_count as usize
        {
            let message = "a type that the restored table uses was replaced during the restore";
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        if self.objects.unwrap_or_default() != checksum(&restored.stored_oids.objects) {
            let message = "an object that the restored rows may name by its OID has changed during the restore";
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(restored)
    }
}

fn relocations_for(restored: &Restored, selection: &Selection, first_storage: u64) -> Vec<Relocation> {
    relocations(restored, upgrade::has_large_objects(selection), first_storage)
}

/// Gives the ids of branches to the storages that will be linked. A database is restored as a branch if it was one at the
/// restored time, and its parent is restored too. A table of it is linked if the source of its delta is restored.
fn with_branches(mut relocations: Vec<Relocation>, source: &Source, selection: &Selection) -> Vec<Relocation> {
    let mut deltas = by_storage(&selection.deltas);
    let is_restored = |storage: u64| relocation_of(&relocations, TableId(storage)).is_some();
    deltas.retain(|storage, delta| source.linked.contains(storage) && is_restored(delta.source));
    // The link of its large objects marks a database as a branch.
    let marker = |database: u32| source.catalog.database_by_oid(Oid(database)).map(|it| it.large_object_storage().0);
    let is_marker = |it: &Delta| (marker(it.database), marker(it.parent)) == (Some(it.storage), Some(it.source));
    let branches: BTreeSet<u32> = deltas.values().filter(|it| is_marker(it)).map(|it| it.database).collect();
    for relocation in &mut relocations {
        if deltas.get(&relocation.old_storage).is_some_and(|delta| branches.contains(&delta.database)) {
            relocation.new_storage = TableId(relocation.new_storage).for_branch().0;
        }
    }
    relocations
}

/// Returns the first of `count` consecutive OIDs.
pub(super) async fn allocate_oids(client: &TxnClient, count: u32) -> SqlResult<u32> {
    let first = client.oracle().allocate_ids(IdKind::Oid, count).await?;
    if first + u64::from(count) > u64::from(OBJECT_OID_MAX.0) {
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "the cluster has used all object identifiers"));
    }
    Ok(first as u32)
}

fn checksum(new_oids: &BTreeMap<u32, u32>) -> u32 {
    let oids = new_oids.iter().flat_map(|(old, new)| [old, new]);
    crc32fast::hash(&oids.flat_map(|oid| oid.to_be_bytes()).collect::<Vec<u8>>())
}

impl Service {
    pub(super) async fn plan_restore(&self, lease: Lease, selection: &Selection) -> SqlResult<RestorePlan> {
        upgrade::check_driver(selection)?;
        let source = &self.source(selection).await?;
        let plan = || async move {
            let mut update = self.jobs.begin_update(lease).await?;
            let target = self.catalogs.at(update.txn.timestamp(), None).await?;
            if update.job.checkpoint.is_empty() {
                update.job.checkpoint =
                    self.allocate(&source.catalog, &target, selection).await?.encode_to_vec().into();
            }
            let checkpoint = Checkpoint::of(&update.job)?;
            let restored = checkpoint.select(&source.catalog, &target, selection, self.cluster)?;
            if selection.scope.is_cluster() {
                require_no_large_objects(&update.txn, &target).await?;
            }
            let relocations = relocations_for(&restored, selection, checkpoint.first_storage);
            let relocations = with_branches(relocations, source, selection);
            placement::announce(&update.txn, &restored, &relocations)?;
            update.commit().await?;
            Ok((restored, relocations, checkpoint.position))
        };
        let (restored, relocations, position) = self.jobs.retry(plan).await?;
        placement::wait(&self.txn, &restored, &relocations).await?;
        Ok(RestorePlan { relocations, types: restored.types, objects: restored.stored_oids.objects, position })
    }

    async fn allocate(&self, source: &Catalog, target: &Catalog, selection: &Selection) -> SqlResult<Checkpoint> {
        let is_foreign = selection.cluster != self.cluster;
        let trial = select(source, target, &selection.scope, is_foreign, FIRST_USER_OID)?;
        let storage_count = relocations_for(&trial, selection, 0).len() as u32;
        let first_storage = self.txn.oracle().allocate_ids(IdKind::Storage, storage_count).await?;
        let first_oid = allocate_oids(&self.txn, trial.oid_count).await?;
        let restored = select(source, target, &selection.scope, is_foreign, first_oid)?;
        let types = checksum(&restored.types);
        let objects = Some(checksum(&restored.stored_oids.objects));
        let (position, has_branches) = (Position::default(), !selection.deltas.is_empty());
        Ok(Checkpoint { first_storage, storage_count, first_oid, types, objects, position, has_branches })
    }

    pub(super) async fn publish(&self, lease: Lease, selection: &Selection) -> SqlResult<Job> {
        let source = self.source(selection).await?;
        let job = self.jobs.retry(|| self.try_publish(lease, &source, selection)).await?;
        if selection.scope.is_cluster() {
            self.peers.reload_settings().await;
        }
        Ok(job)
    }

    async fn try_publish(&self, lease: Lease, source: &Source, selection: &Selection) -> SqlResult<Job> {
        let mut update = self.jobs.begin_update(lease).await?;
        let target = self.catalogs.at(update.txn.timestamp(), None).await?;
        let checkpoint = Checkpoint::of(&update.job)?;
        let mut restored = checkpoint.select(&source.catalog, &target, selection, self.cluster)?;
        let mut omissions = std::mem::take(&mut restored.omissions);
        omissions.extend(restored.stored_oids.omissions());
        let relocations = relocations_for(&restored, selection, checkpoint.first_storage);
        let relocations = with_branches(relocations, source, selection);
        omissions.extend(statistics::restore(&update.txn, source, &restored, &relocations)?);
        placement::withdraw(&update.txn, &restored, &relocations).await?;
        move_storage(&mut restored.descriptors, &relocations);
        if selection.scope.is_cluster() {
            omissions.extend(source.excluded.names.iter().map(|name| format!("the excluded database \"{name}\"")));
            restored.descriptors.extend_from_slice(&source.excluded.substitutes);
        } else if selection.cluster != self.cluster {
            settings::move_to_database(&update.txn, source, &target, &mut restored.descriptors).await?;
        }
        write_catalog(&update.txn, &restored).await?;
        if selection.scope.is_cluster() {
            self.take_over(&target, &restored).await?;
            require_no_large_objects(&update.txn, &target).await?;
            omissions.extend(settings::restore(&update.txn, &source.settings).await?);
        }
        let remark = row_ttl::pause_row_ttl(&update.txn, &target, &restored.descriptors).await?;
        update.succeed(&describe(selection, omissions, remark));
        update.commit().await
    }

    /// For a whole cluster, once its initial objects are locked: checks that it is still empty, and makes sure that the
    /// restored OIDs are never allocated.
    async fn take_over(&self, empty: &Catalog, restored: &Restored) -> SqlResult<()> {
        if self.catalogs.latest(None).await?.base() != empty.base() {
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED));
        }
        let (highest, mut count) = (u64::from(highest_oid(&restored.descriptors)), 1);
        while count > 0 {
            let last_allocated = self.txn.oracle().allocate_ids(IdKind::Oid, count).await? + u64::from(count) - 1;
            count = highest.saturating_sub(last_allocated).min(u64::from(IDS_PER_REQUEST_MAX)) as u32;
        }
        Ok(())
    }

    /// Hands the storage of a failed restore to garbage collection.
    pub(crate) async fn drop_restored_storage(&self, job: &Job) -> SqlResult<()> {
        let Checkpoint { first_storage, storage_count, has_branches, .. } = Checkpoint::of(job)?;
        let drop_all = || async move {
            let update = self.jobs.begin_update(job.lease()).await?;
            for storage in (first_storage..).take(storage_count as usize).map(TableId) {
                update.txn.writes().put(dropped_key(storage, None), Some(dropped_value()), false)?;
                if has_branches {
                    update.txn.writes().put(dropped_key(storage.for_branch(), None), Some(dropped_value()), false)?;
                }
            }
            update.commit().await.map(drop)
        };
        self.jobs.retry(drop_all).await
    }
}

/// Large objects have no descriptors, so the catalog alone does not show that a cluster is empty.
async fn require_no_large_objects(txn: &Transaction, target: &Catalog) -> SqlResult<()> {
    for database in target.databases() {
        let span = index_span(database.large_object_storage(), LargeObject::METADATA);
        let mut first = txn.reads().scan(ScanSpec { rows_max: 1, ..ScanSpec::new(txn.snapshot(), span) });
        if !first.next_page().await?.is_empty() {
            return Err(not_empty(&format!("large objects in database \"{}\"", database.name)));
        }
    }
    Ok(())
}

fn describe(selection: &Selection, mut omissions: Vec<String>, remark: Option<String>) -> String {
    omissions.extend(upgrade::omission(selection));
    let mut result = format!("restored {} as of {}", selection.scope, format_timestamp(Timestamp(selection.at)));
    if !omissions.is_empty() {
        result += &format!(", without {}", omissions.join(", "));
    }
    if let Some(original) = selection.original {
        let copy = selection.cluster;
        result += &format!(
            "; the backup is of cluster {copy:016x}, which is a restored copy of cluster {original:016x}, whose own \
             backups need --from-cluster"
        );
    }
    remark.into_iter().fold(result, |result, remark| format!("{result}; {remark}"))
}

/// Takes the locks that DDL takes, so that it conflicts with a statement that uses a name or drops a referenced object.
async fn write_catalog(txn: &Transaction, restored: &Restored) -> SqlResult<()> {
    let mut writes: BTreeMap<Key, Option<Bytes>> = BTreeMap::new();
    writes.extend(restored.replaced.iter().flat_map(rows_of).map(|(key, _)| (key, None)));
    writes.extend(restored.descriptors.iter().flat_map(rows_of).map(|(key, value)| (key, Some(value))));
    let referenced = restored.referenced.iter().map(|(kind, oid)| descriptor_key(*kind, *oid)).collect();
    let locks: [(LockMode, Vec<Key>); 2] =
        [(LockMode::Update, writes.keys().cloned().collect()), (LockMode::KeyShare, referenced)];
    for (mode, keys) in locks.into_iter().filter(|(_, keys)| !keys.is_empty()) {
        let lock = LockSpec { mode, wait: LockWait::Block { timeout: None }, absent_too: true };
        txn.reads().get(txn.snapshot(), &keys, Some(lock)).await?;
    }
    for (key, value) in writes {
        let is_deleted = value.is_none();
        txn.writes().put(key, value, is_deleted)?;
    }
    let changed: Vec<_> = restored.replaced.iter().chain(&restored.descriptors).map(Descriptor::id).collect();
    Ok(catalog_store::record_changes(txn, changed).await?)
}

fn rows_of(descriptor: &Descriptor) -> Vec<(Key, Bytes)> {
    let names = descriptor.names().into_iter().map(|it| (name_key(it.class, it.parent, &it.name), name_value(it.oid)));
    names.chain([(descriptor_key(descriptor.kind(), descriptor.oid()), descriptor.encode().into())]).collect()
}
