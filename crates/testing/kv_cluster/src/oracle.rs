//! An oracle without a log or a leader. Its timestamps follow the wall clock, unless a test moves them ahead.

use std::collections::BTreeMap;
use std::sync::Weak;

use env::sync::Mutex;
use env::{BoxFuture, Env, Mono};
use keyspace::{FIRST_USER_TABLE, Key, Timestamp, TxnId, catalog_version_key};
use placement::ANNOUNCEMENT;
use rpc::cluster::{IdKind, TimestampReply};
use storage::Engine;
use txn::{CatalogTimestamp, TxnResult};

use crate::Cluster;

pub struct Oracle {
    env: Env,
    cluster: Weak<Cluster>,
    state: Mutex<State>,
}

struct State {
    last: Timestamp,
    /// How far the timestamps are ahead of the wall clock.
    ahead_ms: u64,
    issued: u64,
    issued_to_clients: Vec<Timestamp>,
    version_key: Key,
    catalog: Timestamp,
    /// The catalog changes that may still write the version key, each with the time by which it must have done so.
    announced: BTreeMap<TxnId, Mono>,
    /// False until the first announcement.
    has_catalog: bool,
    ids: BTreeMap<u8, u64>,
}

impl Oracle {
    pub(crate) fn new(env: Env, cluster: Weak<Cluster>) -> Oracle {
        let state = State {
            last: Timestamp::ZERO,
            ahead_ms: 0,
            issued: 0,
            issued_to_clients: Vec::new(),
            version_key: catalog_version_key(),
            catalog: Timestamp::ZERO,
            announced: BTreeMap::new(),
            has_catalog: false,
            ids: BTreeMap::new(),
        };
        Oracle { env, cluster, state: Mutex::new(state) }
    }

    /// The count of timestamps that clients and stores have fetched.
    pub fn issued(&self) -> u64 {
        self.state.lock().issued
    }

    /// The count of timestamps up to `at` that clients have fetched.
    pub fn ordinal(&self, at: Timestamp) -> usize {
        self.state.lock().issued_to_clients.partition_point(|issued| *issued <= at)
    }

    /// Makes the oracle's clock jump to this Unix time, from which it runs on.
    pub fn advance_to(&self, unix_ms: u64) {
        let ahead_ms = &mut self.state.lock().ahead_ms;
        *ahead_ms = unix_ms.saturating_sub(self.env.wall_ms()).max(*ahead_ms);
    }

    /// Replaces the key whose newest version is the catalog version.
    pub fn set_version_key(&self, key: Key) {
        self.state.lock().version_key = key;
    }

    pub(crate) fn issue(&self) -> TimestampReply {
        let state = &mut *self.state.lock();
        if let Some(cluster) = self.cluster.upgrade().filter(|_| state.has_catalog) {
            state.settle(&cluster);
        }
        let next = Timestamp(state.last.0 + u64::from(Timestamp::SPACING));
        state.last = next.max(Timestamp::new(self.env.wall_ms() + state.ahead_ms, 0));
        state.issued += 1;
        TimestampReply { first: state.last, count: 1, catalog: state.catalog, unsettled: !state.announced.is_empty() }
    }
}

impl State {
    /// Reads the catalog version, and forgets the announced changes that have ended.
    fn settle(&mut self, cluster: &Cluster) {
        let Some(leader) = cluster.range_of(&self.version_key).1 else { return };
        let (engine, now) = (cluster.node(leader).engine, cluster.env().now());
        let snapshot = engine.snapshot();
        let newest = mvcc::newest(&*snapshot, &self.version_key).expect("the engine is readable");
        let intent = mvcc::get_intent(&*snapshot, &self.version_key).expect("the engine is readable");
        self.catalog = self.catalog.max(newest.map_or(Timestamp::ZERO, |version| version.at));
        self.announced.retain(|txn, until| {
            let is_staged = intent.as_ref().is_some_and(|intent| intent.txn == *txn);
            is_staged || now < *until && newest.is_none_or(|version| version.writer != *txn)
        });
    }
}

impl txn::Oracle for Oracle {
    fn fresh(&self) -> BoxFuture<'_, TxnResult<CatalogTimestamp>> {
        Box::pin(async {
            let reply = self.issue();
            self.state.lock().issued_to_clients.push(reply.first);
            Ok(reply.into())
        })
    }

    fn skip(&self, count: usize) -> BoxFuture<'_, TxnResult<()>> {
        self.state.lock().last.0 += count as u64;
        Box::pin(std::future::ready(Ok(())))
    }

    fn announce_catalog_change(&self, txn: TxnId) -> BoxFuture<'_, TxnResult<()>> {
        let mut state = self.state.lock();
        state.announced.insert(txn, self.env.now() + ANNOUNCEMENT);
        state.has_catalog = true;
        Box::pin(std::future::ready(Ok(())))
    }

    fn allocate_ids(&self, kind: IdKind, count: u32) -> BoxFuture<'_, TxnResult<u64>> {
        let first = match kind {
            IdKind::Storage => FIRST_USER_TABLE.0,
            IdKind::Oid => 16_384,
            // The first ranges and their replicas have lower ids.
            IdKind::Range => 1001,
            IdKind::Node | IdKind::Replica => 100_000,
        };
        let mut state = self.state.lock();
        let next = state.ids.entry(kind as u8).or_insert(first);
        Box::pin(std::future::ready(Ok(std::mem::replace(next, *next + u64::from(count)))))
    }
}
