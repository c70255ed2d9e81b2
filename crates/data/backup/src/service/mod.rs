//! The cluster's side of the [protocol](crate::protocol). It keeps no state between requests, except in the job's row.

mod branch;
mod catalog_history;
mod deltas;
mod load;
mod pack;
mod placement;
mod plan;
mod publish;
mod row_ttl;
mod settings;
mod statistics;
mod template;

pub use self::branch::Branch;
pub use self::row_ttl::pause_row_ttl;
pub use self::template::{Template, copy_database};

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog_store::CatalogCache;
use env::{BoxFuture, Env};
use external::ExternalDir;
use jobs::{Job, JobState, Jobs, Lease, NewJob, ProtectedTimestamps, lasting_protection_owner, protection_owner};
use keyspace::{Key, NodeId, Timestamp};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::TxnClient;

pub(crate) use self::pack::pack;
use crate::archive::Archive;
use crate::protocol::{self, ActiveJobs, Call, FinishBackup, Request, Start, Started};

/// The kinds of jobs.
pub const BACKUP: &str = jobs::BACKUP;
pub const RESTORE: &str = "restore";

/// One per node.
pub struct Service {
    pub env: Env,
    pub node: NodeId,
    pub cluster: u64,
    pub txn: TxnClient,
    pub catalogs: Arc<CatalogCache>,
    pub jobs: Jobs,
    pub protections: Arc<dyn ProtectedTimestamps>,
    pub peers: Arc<dyn Peers>,
    pub external_dir: Option<ExternalDir>,
    /// True if this node's store is encrypted.
    pub is_encrypted: bool,
}

/// The rest of the cluster.
pub trait Peers: Send + Sync {
    fn cluster_version(&self) -> u32;

    /// It only divides the work, so it may be stale or incomplete.
    fn range_spans(&self) -> BoxFuture<'_, SqlResult<Vec<RangeSpan>>>;

    /// Lets all nodes read the stored cluster settings now. They also do that every few seconds.
    fn reload_settings(&self) -> BoxFuture<'_, ()>;

    /// Calls [`Service::serve_peer`] on another node.
    fn ask(&self, node: NodeId, request: Bytes) -> BoxFuture<'_, SqlResult<Bytes>>;
}

/// One span of a range, with an equal share of the range's size.
pub struct RangeSpan {
    pub start: Key,
    pub leader: Option<NodeId>,
    pub bytes: u64,
}

/// The session that sends a request. The SQL layer has checked its privileges.
pub struct Caller {
    pub user: String,
    pub database: String,
    pub as_of: Option<Timestamp>,
}

impl Service {
    /// Serves `BACKUP PROTOCOL`.
    pub async fn serve_client(&self, request: Bytes, caller: Caller) -> SqlResult<Bytes> {
        match protocol::decode(request)? {
            Request { call: Some(Call::Start(start)), .. } => encoded(self.start(start, caller).await),
            request => self.serve(&request).await,
        }
    }

    /// Fails if the archive belongs to another cluster.
    pub fn check_owner<'a>(&'a self, archive: &'a Archive) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { archive.backups().await?.check_owner(self.cluster) })
    }

    pub(crate) async fn serve(&self, request: &Request) -> SqlResult<Bytes> {
        let lease = request.lease;
        match &request.call {
            Some(Call::Report(progress)) => {
                let reported = self.jobs.update(lease, |update| {
                    if *progress > update.job.progress {
                        (update.job.progress, update.job.error) = (progress.min(1.0), None);
                    }
                });
                self.unless_succeeded(lease, reported.await).await
            }
            Some(Call::Abort(error)) => {
                let error = SqlError::from(error.clone());
                let cause = Some(&error).filter(|error| error.state() != sqlstate::QUERY_CANCELED);
                encoded(self.jobs.update(lease, |update| update.revert(cause)).await)
            }
            Some(Call::ListJobs(())) => encoded(self.active_jobs().await),
            Some(Call::PlanBackup(request)) => encoded(self.plan_backup(lease, request).await),
            Some(Call::Pack(request)) => encoded(pack(&self.env, &self.txn, request).await),
            Some(Call::FinishBackup(finish)) => self.unless_succeeded(lease, self.finish(lease, finish).await).await,
            Some(Call::PlanRestore(selection)) => encoded(self.plan_restore(lease, selection).await),
            Some(Call::Load(load)) => encoded(self.load(lease, load).await),
            Some(Call::Link(links)) => encoded(self.jobs.retry(|| self.link_restored(lease, links)).await),
            Some(Call::Advance(position)) => encoded(self.advance(lease, *position).await),
            Some(Call::Publish(selection)) => self.unless_succeeded(lease, self.publish(lease, selection).await).await,
            Some(Call::Start(_)) | None => Err(SqlError::not_supported("this request of the backup protocol")
                .with_hint("Use a cairn command of the same release as the cluster.")),
        }
    }

    /// Ignores the error if the job has succeeded. The lease ends with the job, so a request that is repeated
    /// afterwards fails.
    async fn unless_succeeded(&self, lease: Lease, outcome: SqlResult<Job>) -> SqlResult<Bytes> {
        let Err(error) = outcome else { return encoded(outcome) };
        let job = self.jobs.get(lease.job).await?;
        encoded(if job.state() == JobState::Succeeded { Ok(job) } else { Err(error) })
    }

    async fn start(&self, start: Start, caller: Caller) -> SqlResult<Started> {
        let (kind, description) = (if start.is_restore { RESTORE } else { BACKUP }, start.description);
        let new = NewJob { kind, description, user: caller.user, is_client_driven: true, ..NewJob::default() };
        Ok(Started {
            job: self.jobs.create(&new).await?,
            as_of: caller.as_of.map(|at| at.0),
            database: caller.database,
        })
    }

    async fn active_jobs(&self) -> SqlResult<ActiveJobs> {
        let (jobs, now_ms) = self.jobs.active().await?;
        let is_restoring = jobs.iter().any(|job| job.kind == RESTORE);
        Ok(ActiveJobs {
            cluster: self.cluster,
            jobs: jobs.iter().map(|job| job.id).collect(),
            now_ms,
            is_restoring,
            created_ms: jobs.iter().map(|job| (job.id, job.created_ms)).collect(),
            cluster_version: self.peers.cluster_version(),
            is_encrypted: self.is_encrypted,
        })
    }

    async fn finish(&self, lease: Lease, finish: &FinishBackup) -> SqlResult<Job> {
        self.jobs.update(lease, |_| {}).await?;
        if finish.hold_ms > 0 {
            let hold = Duration::from_millis(finish.hold_ms);
            self.try_protect(&lasting_protection_owner(lease.job), Timestamp(finish.at), hold).await?;
        }
        self.protections.release(&protection_owner(lease.job)).await?;
        let earlier: BTreeSet<String> =
            finish.earlier_jobs.iter().chain(&finish.previous_job).map(|job| lasting_protection_owner(*job)).collect();
        for protection in self.protections.list().await? {
            if earlier.contains(&protection.owner) {
                self.protections.release(&protection.owner).await?;
            }
        }
        self.jobs.update(lease, |update| update.succeed(&finish.result)).await
    }

    /// False if the GC threshold has passed `at`.
    async fn try_protect(&self, owner: &str, at: Timestamp, ttl: Duration) -> SqlResult<bool> {
        match self.protections.protect(owner, at, ttl).await {
            Err(error) if error.state() == sqlstate::SNAPSHOT_TOO_OLD => Ok(false),
            protected => protected.map(|()| true),
        }
    }
}

fn encoded(response: SqlResult<impl Message>) -> SqlResult<Bytes> {
    response.map(|response| response.encode_to_vec().into())
}
