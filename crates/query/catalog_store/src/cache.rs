//! The catalog snapshots of a node.
//!
//! A timestamp from the oracle comes with the catalog version that holds at it. If the node has that version, no message is
//! needed. Otherwise it applies the descriptors that changed to an earlier snapshot. A session passes in the snapshot that
//! it holds, so the shared lock is taken only when the catalog has changed.
//!
//! A held snapshot may contain temporary objects and uncommitted changes. They are carried over to the version that holds.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use catalog::upgrade::{self, Converter};
use catalog::{Catalog, Descriptor, DescriptorId, DescriptorKind, Mark, Table};
use env::BoxFuture;
use env::sync::RwLock;
use keyspace::{TableId, Timestamp};
use tokio::sync::Mutex;
use txn::{CatalogTimestamp, GuardedTxn, TxnClient, TxnResult};

use crate::reader::{Difference, Reader};

/// The number of snapshots that are kept, for transactions that began before the last few changes.
const SNAPSHOTS_MAX: usize = 8;

/// What a node has heard of schema changes. Each one is announced to all nodes before it commits, like a table lock.
#[derive(Clone, Copy)]
pub struct SchemaAnnouncements {
    /// A counter that changes whenever an announcement ends.
    pub ended: u64,
    /// A change is announced that may have committed already.
    pub is_pending: bool,
}

pub struct CatalogCache {
    client: TxnClient,
    converter: Option<&'static dyn Converter>,
    /// Sorted by version.
    snapshots: RwLock<VecDeque<Arc<Catalog>>>,
    /// The newest snapshot is the latest version while [`SchemaAnnouncements::ended`] is below this count.
    outdated_from: AtomicU64,
    /// Held while a version is loaded, so that only one session loads it.
    loading: Mutex<()>,
    rows_read: AtomicUsize,
    /// The descriptors that were converted when they were loaded.
    converted: RwLock<BTreeSet<DescriptorId>>,
}

impl CatalogCache {
    /// A cache for callers that evaluate no expressions and views: it does not convert the descriptors of older releases.
    pub fn new(client: TxnClient) -> Arc<CatalogCache> {
        CatalogCache::create(client, None)
    }

    pub fn with_converter(client: TxnClient, converter: &'static dyn Converter) -> Arc<CatalogCache> {
        CatalogCache::create(client, Some(converter))
    }

    fn create(client: TxnClient, converter: Option<&'static dyn Converter>) -> Arc<CatalogCache> {
        let (snapshots, outdated_from, loading, rows_read, converted) = Default::default();
        Arc::new(CatalogCache { client, converter, snapshots, outdated_from, loading, rows_read, converted })
    }

    /// The catalog at `timestamp`, with the temporary objects and uncommitted changes in `held`, which the caller used last.
    pub async fn at(&self, timestamp: CatalogTimestamp, held: Option<&Arc<Catalog>>) -> TxnResult<Arc<Catalog>> {
        let reader = Reader { client: &self.client, at: timestamp.at, reads_for: None };
        let version = if timestamp.unsettled { Box::pin(reader.version()).await? } else { timestamp.catalog };
        if let Some(held) = held.filter(|held| held.base() == version) {
            return Ok(held.clone());
        }
        let base = match self.cached(version) {
            Some(snapshot) => snapshot,
            None => self.load(reader, version).await?,
        };
        Ok(rebase(held, base))
    }

    /// Like [`CatalogCache::at`], at a fresh timestamp.
    pub async fn latest(&self, held: Option<&Arc<Catalog>>) -> TxnResult<Arc<Catalog>> {
        self.at(self.client.timestamp().await?, held).await
    }

    /// Like [`CatalogCache::latest`], but it sends no message unless `announcements` show that a change may be missing.
    pub async fn current(
        &self,
        held: Option<&Arc<Catalog>>,
        announcements: SchemaAnnouncements,
    ) -> TxnResult<Arc<Catalog>> {
        let SchemaAnnouncements { ended, is_pending } = announcements;
        if let Some(current) = self.current_now(held, SchemaAnnouncements { ended, is_pending }) {
            return Ok(current);
        }
        let latest = Box::pin(self.latest(held)).await?;
        if !is_pending {
            self.outdated_from.fetch_max(ended + 1, Ordering::SeqCst);
        }
        Ok(latest)
    }

    /// [`CatalogCache::current`], or `None` if that needs a message.
    pub fn current_now(&self, held: Option<&Arc<Catalog>>, announcements: SchemaAnnouncements) -> Option<Arc<Catalog>> {
        if announcements.is_pending || announcements.ended >= self.outdated_from.load(Ordering::SeqCst) {
            return None;
        }
        let newest = self.newest()?;
        Some(held.filter(|held| held.base() == newest.base()).cloned().unwrap_or_else(|| rebase(held, newest)))
    }

    /// The catalog at `timestamp`, read on behalf of a transaction so that it does not wait for its own commit.
    ///
    /// The result may contain that transaction's uncommitted changes, and is then not cached (protocol rule 33). Nor may such
    /// a read queue behind another load, which could be waiting for those changes.
    pub(crate) async fn at_for(&self, timestamp: CatalogTimestamp, txn: GuardedTxn) -> TxnResult<Arc<Catalog>> {
        let reader = Reader { client: &self.client, at: timestamp.at, reads_for: Some(txn.id) };
        let version = if timestamp.unsettled { reader.version().await? } else { timestamp.catalog };
        match self.cached(version) {
            Some(snapshot) => Ok(snapshot),
            None if txn.changes_catalog && !env::sabotage("cache_own_intents") => self.read(reader, version).await,
            None => self.load(reader, version).await,
        }
    }

    /// Like [`CatalogCache::at`], for a statement that changes the catalog. It always rebases, because `held` may show
    /// relations as the transaction's queries see them ([`Catalog::shown_at`]).
    pub(crate) async fn to_change(
        &self,
        timestamp: CatalogTimestamp,
        held: Option<&Arc<Catalog>>,
    ) -> TxnResult<Arc<Catalog>> {
        Ok(rebase(held, self.at(timestamp, None).await?))
    }

    /// A catalog of descriptors that are not stored in this cluster, such as those of a backup.
    pub fn assemble(&self, written: Vec<(Timestamp, Descriptor)>) -> Catalog {
        let mut catalog = Catalog::default();
        self.apply(Difference { written, ..Difference::default() }, &mut catalog);
        catalog
    }

    /// The newest snapshot that this node has loaded. No message is sent.
    pub fn newest(&self) -> Option<Arc<Catalog>> {
        self.snapshots.read().back().cloned()
    }

    /// The relation that has this storage in the newest snapshot that knows it, and when its descriptor was written.
    pub fn table_with_storage(&self, storage: TableId) -> Option<(Table, Timestamp)> {
        self.snapshots.read().iter().rev().find_map(|snapshot| {
            let table = snapshot.relation_with_storage(storage)?;
            Some((table.clone(), snapshot.get(DescriptorKind::Relation, table.oid)?.0))
        })
    }

    pub fn client(&self) -> &TxnClient {
        &self.client
    }

    /// The number of descriptor rows that this cache has read so far.
    pub fn rows_read(&self) -> usize {
        self.rows_read.load(Ordering::Relaxed)
    }

    pub(crate) fn converted(&self) -> Vec<DescriptorId> {
        self.converted.read().iter().copied().collect()
    }

    fn cached(&self, version: Timestamp) -> Option<Arc<Catalog>> {
        self.snapshots.read().iter().rev().find(|snapshot| snapshot.base() == version).cloned()
    }

    /// Reads a version and caches it.
    fn load<'a>(&'a self, reader: Reader<'a>, version: Timestamp) -> BoxFuture<'a, TxnResult<Arc<Catalog>>> {
        env::urgent(Box::pin(async move {
            let _protection = self.client.protect_reads(reader.at);
            let _loading = self.loading.lock().await;
            if let Some(snapshot) = self.cached(version) {
                return Ok(snapshot);
            }
            let catalog = self.read(reader, version).await?;
            if catalog.marked(Mark::PlacementRules).next().is_some() {
                self.client.expect_placement_rules();
            }
            let mut snapshots = self.snapshots.write();
            let position = snapshots.partition_point(|snapshot| snapshot.base() < version);
            snapshots.insert(position, catalog.clone());
            while snapshots.len() > SNAPSHOTS_MAX
                || snapshots.len() > 1 && snapshots.back().is_some_and(|newest| newest.displaces_older_versions())
            {
                snapshots.pop_front();
            }
            Ok(catalog)
        }))
    }

    async fn read(&self, reader: Reader<'_>, version: Timestamp) -> TxnResult<Arc<Catalog>> {
        let mut catalog = self.nearest(version);
        let difference = reader.difference(&catalog).await?;
        self.apply(difference, &mut catalog);
        catalog.set_base(version);
        Ok(Arc::new(catalog))
    }

    /// The snapshot to start from: the newest one before `version`, or else the oldest.
    fn nearest(&self, version: Timestamp) -> Catalog {
        let snapshots = self.snapshots.read();
        let earlier = snapshots.iter().rev().find(|snapshot| snapshot.base() < version);
        earlier.or(snapshots.front()).map(|snapshot| Catalog::clone(snapshot)).unwrap_or_default()
    }

    fn apply(&self, difference: Difference, catalog: &mut Catalog) {
        self.rows_read.fetch_add(difference.rows_read, Ordering::Relaxed);
        difference.deleted.iter().for_each(|id| catalog.set_stored_size(*id, 0));
        difference.sizes.iter().for_each(|(id, bytes)| catalog.set_stored_size(*id, *bytes));
        difference.deleted.into_iter().for_each(|(kind, oid)| catalog.remove_stored(kind, oid));
        difference
            .written
            .iter()
            .for_each(|(committed, descriptor)| catalog.put_stored(*committed, descriptor.clone()));
        let Some(converter) = self.converter else { return };
        catalog.set_row_tracer(converter);
        let converted =
            upgrade::convert(catalog, converter, difference.written.iter().map(|(_, descriptor)| descriptor));
        self.converted.write().extend(converted);
    }
}

fn rebase(held: Option<&Arc<Catalog>>, base: Arc<Catalog>) -> Arc<Catalog> {
    match held.filter(|held| held.version().is_none()) {
        Some(held) => Arc::new(held.rebase(&base)),
        None => base,
    }
}
