//! A schema change whose commit timestamp is rejected checks the catalog again while it has intents there (protocol rule 33).

use std::sync::Arc;

use bytes::Bytes;
use catalog::Descriptor;
use catalog_store::{CatalogCache, UsedTables, rows};
use env::Knobs;
use keyspace::{Key, Timestamp, catalog_version_key};
use node::{Cluster, ClusterOptions, Disk};
use rpc::KvError;
use rpc::range::{LockTableId, Mutation, PrewriteRequest, RangeBody, RecordOp, RecordRequest, Writes};
use txn::{Transaction, TxnClient, TxnOptions};
use types::Oid;

const ROLE: &str = "uncommitted";

/// A transaction that creates a superuser, and has an intent for its descriptor.
struct Change {
    client: TxnClient,
    txn: Transaction,
    anchor: Key,
}

impl Change {
    async fn begin(cache: &Arc<CatalogCache>) -> Change {
        let client = cache.client().clone();
        let txn = client.begin(TxnOptions::default()).await.unwrap();
        txn.set_schema_guard(UsedTables::new(cache.clone(), txn.isolation()));
        txn.mark_catalog_change(catalog_version_key());
        txn.begin_statement().await.unwrap();
        let role = Descriptor::from(catalog::superuser(Oid(90_000), ROLE));
        let change = Change { client, txn, anchor: rows::descriptor_key(role.kind(), role.oid()) };
        change.prewrite(&change.anchor, |_| role.encode().into()).await;
        change
    }

    async fn prewrite(&self, key: &Key, value: impl Fn(Timestamp) -> Bytes) {
        for attempt in 1..100 {
            self.client.oracle().announce_catalog_change(self.txn.id()).await.unwrap();
            let at = self.client.timestamp().await.unwrap().at;
            let mutations = vec![Mutation {
                key: key.clone(),
                value: Some(value(at)),
                changes_key: false,
                must_be_absent: false,
                lock_table: LockTableId::NONE,
                seen: None,
            }];
            let writes = Writes { txn: self.txn.id(), at, snapshot: at, mutations, locked: Vec::new(), attempt };
            let request = PrewriteRequest { writes, anchor: self.anchor.clone(), stage: None, ignores_pushes: false };
            match self.client.ask(key, RangeBody::Prewrite(request)).await {
                Ok(_) => return,
                Err(KvError::Pushed { .. } | KvError::WriteTooOld { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
        panic!("every timestamp was rejected");
    }

    /// Moves to a fresh timestamp, which consults the schema guard as a commit does, and then aborts.
    async fn move_and_abort(self) {
        self.txn.restart_statement().await.unwrap();
        let abort = RecordRequest { txn: self.txn.id(), anchor: self.anchor.clone(), op: RecordOp::Abort };
        self.client.ask(&self.anchor, RangeBody::Record(abort)).await.unwrap();
        self.txn.rollback().await;
    }
}

async fn start() -> (Cluster, Arc<CatalogCache>) {
    let cluster =
        Cluster::start(ClusterOptions { nodes: 1, disk: Disk::Memory, knobs: Knobs::default() }).await.unwrap();
    let cache = CatalogCache::new(cluster.node(0).txn().clone());
    cache.latest(None).await.unwrap();
    (cluster, cache)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_aborted_change_is_not_cached_under_its_own_version() {
    let (_cluster, cache) = start().await;
    let change = Change::begin(&cache).await;
    change.prewrite(&catalog_version_key(), |at| at.0.to_be_bytes().to_vec().into()).await;
    change.move_and_abort().await;
    assert!(cache.newest().unwrap().role(ROLE).is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_aborted_change_is_not_cached_under_the_version_of_another() {
    let (_cluster, cache) = start().await;
    let change = Change::begin(&cache).await;
    let other = cache.client().begin(TxnOptions::default()).await.unwrap();
    other.mark_catalog_change(catalog_version_key());
    other.commit().await.unwrap();
    change.move_and_abort().await;
    assert!(cache.latest(None).await.unwrap().role(ROLE).is_none());
}
