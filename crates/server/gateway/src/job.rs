//! Connects jobs, backups and change streams to the server and to the other nodes.

use std::sync::{Arc, Weak};

use backup::{Peers, RangeSpan};
use bytes::Bytes;
use env::BoxFuture;
use external::ExternalDir;
use jobs::{Jobs, ProtectedTimestamps};
use keyspace::NodeId;
use keyspace::cluster_version::FLOOR;
use peers::ClusterView;
use sqlstate::{SqlError, SqlResult};

use crate::job_service::JobService;
use crate::{CatchUpView, Server};

/// The first byte of a backup task from another node.
pub(crate) const FORMAT: u8 = 30;

/// The parts that `node` provides.
pub struct JobsConfig {
    pub cluster: u64,
    pub protections: Arc<dyn ProtectedTimestamps>,
    pub external_dir: Option<ExternalDir>,
    /// True if the node's store is encrypted.
    pub is_encrypted: bool,
}

impl JobService {
    fn new(server: &Arc<Server>, config: JobsConfig) -> JobService {
        let (env, txn) = (server.config.env.clone(), server.config.txn.clone());
        let jobs = Jobs::new(env.clone(), txn.clone());
        let weak = Arc::downgrade(server);
        let changes = changes::Service {
            env: env.clone(),
            cluster: config.cluster,
            txn: txn.clone(),
            catalogs: server.catalogs.clone(),
            jobs: jobs.clone(),
            protections: config.protections.clone(),
            external_dir: config.external_dir.clone(),
            memory: server.config.memory.clone(),
            retention: Box::new(move || {
                let stopped = || SqlError::new(sqlstate::ADMIN_SHUTDOWN, "the node is shutting down");
                let server = weak.upgrade().ok_or_else(stopped);
                Box::pin(async move { server?.settings.change_stream_retention().await })
            }),
        };
        let backup = backup::Service {
            env,
            node: server.config.node,
            cluster: config.cluster,
            txn,
            catalogs: server.catalogs.clone(),
            jobs: jobs.clone(),
            protections: config.protections.clone(),
            peers: Arc::new(OtherNodes { cluster: server.views().cluster.clone(), server: Arc::downgrade(server) }),
            external_dir: config.external_dir,
            is_encrypted: config.is_encrypted,
        };
        JobService {
            jobs,
            backup: Arc::new(backup),
            changes: Arc::new(changes),
            protections: config.protections,
            idle_views: Default::default(),
        }
    }
}

impl Server {
    /// Lets the statements of this node create jobs. Call it after [`Server::register_cluster`].
    pub fn register_jobs(self: &Arc<Self>, config: JobsConfig, catch_up_view: CatchUpView) -> &Arc<JobService> {
        self.catch_up_view.get_or_init(|| catch_up_view);
        self.views().jobs.get_or_init(|| Arc::new(JobService::new(self, config)))
    }

    /// This node's handle to the jobs, once they have started.
    pub fn jobs(&self) -> Option<&Jobs> {
        Some(&self.views().jobs.get()?.jobs)
    }

    /// The catalog at a past timestamp.
    pub fn catalog_as_of(&self, at: keyspace::Timestamp) -> BoxFuture<'_, SqlResult<Arc<catalog::Catalog>>> {
        Box::pin(async move { self.job_service()?.changes.catalog_at(at).await })
    }

    /// Where `file:` URLs lead, once the jobs have started.
    pub fn external_dir(&self) -> Option<&ExternalDir> {
        self.views().jobs.get()?.backup.external_dir.as_ref()
    }

    /// Fails until the jobs have started.
    pub fn job_service(&self) -> SqlResult<&Arc<JobService>> {
        self.views().jobs.get().ok_or_else(|| SqlError::not_supported("a job without a cluster"))
    }

    /// Fails until the jobs have started.
    pub fn change_service(&self) -> SqlResult<&Arc<changes::Service>> {
        Ok(&self.job_service()?.changes)
    }

    /// `task` is what follows [`FORMAT`].
    pub(crate) async fn run_backup_task(&self, task: &[u8]) -> Bytes {
        match self.views().jobs.get() {
            Some(service) => Box::pin(service.backup.serve_peer(Bytes::copy_from_slice(task))).await,
            None => Bytes::new(),
        }
    }
}

/// Without a cluster, this node does all the work.
struct OtherNodes {
    cluster: Option<Arc<dyn ClusterView>>,
    server: Weak<Server>,
}

impl Peers for OtherNodes {
    fn cluster_version(&self) -> u32 {
        self.cluster.as_ref().and_then(|cluster| cluster.version()).unwrap_or(FLOOR)
    }

    fn range_spans(&self) -> BoxFuture<'_, SqlResult<Vec<RangeSpan>>> {
        Box::pin(async move {
            let Some(cluster) = &self.cluster else { return Ok(Vec::new()) };
            let mut spans = Vec::new();
            for range in cluster.ranges().await? {
                let (leader, bytes) = (range.leader.map(NodeId), range.size_bytes / range.spans.len().max(1) as u64);
                spans.extend(range.spans.iter().map(|span| RangeSpan { start: span.start.clone(), leader, bytes }));
            }
            Ok(spans)
        })
    }

    fn reload_settings(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(server) = self.server.upgrade()
                && let Err(error) = server.settings.reload_everywhere().await
            {
                tracing::debug!(%error, "could not load the restored settings");
            }
        })
    }

    fn ask(&self, node: NodeId, request: Bytes) -> BoxFuture<'_, SqlResult<Bytes>> {
        Box::pin(async move {
            let cluster = self
                .cluster
                .as_ref()
                .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "there is no other node"))?;
            cluster.ask_sessions(node, [&[FORMAT], &request[..]].concat().into()).await
        })
    }
}
