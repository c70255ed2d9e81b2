//! The jobs that run on nodes: backups, restores and schedules whose archive is a URL.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::BoxFuture;
use env::sync::Mutex;
use jobs::{Job, JobKind, NewJob, protection_owner};
use keyspace::NodeId;
use prost::Message;
use sqlstate::{SqlError, SqlResult};

use crate::archive::{Access, Archive, RestorePoint};
use crate::detach::{DETACH, DetachJob};
use crate::driver::Driver;
use crate::options::BackupOptions;
use crate::protocol::{self, Cluster, Pack, Request, Written};
use crate::selection::scope::Scope;
use crate::service::{self, BACKUP, RESTORE, Service};

pub const SCHEDULE: &str = "backup schedule";

/// The files that all nodes together write at once.
const PARALLEL_FILES: usize = 6;

/// A job fails when its store has been unavailable for this long.
const OUTAGE_MAX: Duration = Duration::from_secs(24 * 3600);
const OUTAGE_PAUSE: Duration = Duration::from_secs(5);

/// The arguments of a backup, or of a schedule if the options have an interval.
#[derive(Clone, PartialEq, Message)]
pub struct BackupDetails {
    #[prost(message, required, tag = "1")]
    pub access: Access,
    #[prost(message, required, tag = "2")]
    pub options: BackupOptions,
}

#[derive(Clone, PartialEq, Message)]
pub struct RestoreDetails {
    #[prost(message, required, tag = "1")]
    pub access: Access,
    #[prost(message, required, tag = "2")]
    pub point: RestorePoint,
    #[prost(message, required, tag = "3")]
    pub scope: Scope,
}

impl BackupDetails {
    pub fn to_job(&self, archive: &Archive, user: String) -> NewJob {
        let kind = if self.options.every_ms.is_some() { SCHEDULE } else { BACKUP };
        self.job_of_kind(kind, format!("to {}", archive.name()), user)
    }

    fn job_of_kind(&self, kind: &'static str, description: String, user: String) -> NewJob {
        NewJob { kind, description, user, details: self.encode_to_vec().into(), ..NewJob::default() }
    }
}

impl RestoreDetails {
    pub fn to_job(&self, archive: &Archive, user: String) -> NewJob {
        let (description, details) = (format!("{} from {}", self.scope, archive.name()), self.encode_to_vec().into());
        NewJob { kind: RESTORE, description, user, details, ..NewJob::default() }
    }
}

pub fn job_kinds(service: &Arc<Service>) -> [(&'static str, Arc<dyn JobKind>); 4] {
    [
        (BACKUP, Arc::new(BackupJob(service.clone()))),
        (RESTORE, Arc::new(RestoreJob(service.clone()))),
        (DETACH, Arc::new(DetachJob(service.clone()))),
        (SCHEDULE, Arc::new(ScheduleJob(service.clone()))),
    ]
}

struct BackupJob(Arc<Service>);

impl JobKind for BackupJob {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let BackupDetails { access, options } = protocol::decode(details)?;
            let attempt = || async { Nodes::open(&self.0, access.clone()).await?.driver(job).back_up(&options).await };
            outlast_outages(&self.0, job, attempt).await
        })
    }

    fn revert<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.0.protections.release(&protection_owner(job.id)).await?;
            if job.is_client_driven {
                return Ok(());
            }
            let nodes = Nodes::open(&self.0, protocol::decode::<BackupDetails>(details)?.access).await?;
            nodes.driver(job).discard_backup().await
        })
    }
}

struct RestoreJob(Arc<Service>);

impl JobKind for RestoreJob {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let RestoreDetails { access, point, scope } = protocol::decode(details)?;
            let attempt =
                || async { Nodes::open(&self.0, access.clone()).await?.driver(job).restore(&point, &scope).await };
            outlast_outages(&self.0, job, attempt).await
        })
    }

    fn revert<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(self.0.drop_restored_storage(job))
    }
}

/// Repeats `attempt`, which continues from the last checkpoint, while the store is unavailable. The job shows the error until
/// it makes progress again.
async fn outlast_outages<F>(service: &Service, job: &Job, attempt: impl Fn() -> F) -> SqlResult<()>
where
    F: Future<Output = SqlResult<Job>>,
{
    let (mut progress, mut stalled_since) = (job.progress, service.env.now());
    loop {
        let error = match attempt().await {
            Err(error) if external::is_outage(&error) => error,
            outcome => return outcome.map(drop),
        };
        let shown = service.jobs.update(job.lease(), |update| update.job.error = Some((&error).into())).await?;
        if shown.progress > progress {
            (progress, stalled_since) = (shown.progress, service.env.now());
        } else if service.env.now().since(stalled_since) >= OUTAGE_MAX {
            return Err(error);
        }
        tracing::warn!(job = job.id, %error, "a job waits for its storage");
        service.env.sleep(OUTAGE_PAUSE).await;
    }
}

/// Starts a backup job at each interval, unless the previous one is still running. Its checkpoint is that job's id.
struct ScheduleJob(Arc<Service>);

impl JobKind for ScheduleJob {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (jobs, details) = (&self.0.jobs, protocol::decode::<BackupDetails>(details)?);
            let mut latest: u64 = protocol::decode(job.checkpoint.clone())?;
            let (active, now_ms) = jobs.active().await?;
            if !active.iter().any(|job| job.id == latest) {
                latest = jobs.create(&details.job_of_kind(BACKUP, job.description.clone(), job.user.clone())).await?.id;
            }
            // Runs keep their time of day, however late one of them starts.
            let every_ms = details.options.every_ms.unwrap_or_default().max(1);
            let next_ms = now_ms + every_ms - now_ms.saturating_sub(job.created_ms) % every_ms;
            let record = |update: &mut jobs::JobUpdate| {
                update.job.checkpoint = latest.encode_to_vec().into();
                update.job.result = Some(format!("its latest backup is job {latest}"));
                update.run_again_at(next_ms);
            };
            jobs.update(job.lease(), record).await.map(drop)
        })
    }
}

/// Asks a node to write one file of a backup.
#[derive(Clone, PartialEq, Message)]
struct WriteFile {
    #[prost(message, required, tag = "1")]
    access: Access,
    #[prost(string, tag = "2")]
    backup: String,
    #[prost(message, required, tag = "3")]
    pack: Pack,
}

/// The response to [`WriteFile`]. After a failure the sender writes the file itself, and so learns the error.
#[derive(Clone, PartialEq, Message)]
struct FileWritten {
    #[prost(message, optional, tag = "1")]
    written: Option<Written>,
}

impl Service {
    /// Serves [`Peers::ask`](crate::Peers::ask).
    pub async fn serve_peer(&self, request: Bytes) -> Bytes {
        let written = self.write_file(request).await;
        let written = written.inspect_err(|error| tracing::info!(%error, "could not write a file of a backup"));
        FileWritten { written: written.ok() }.encode_to_vec().into()
    }

    async fn write_file(&self, request: Bytes) -> SqlResult<Written> {
        let WriteFile { access, backup, pack } = protocol::decode(request)?;
        let archive = Archive::reopen(&self.env, &access, self.external_dir.as_ref()).await?;
        // Nodes whose external directories are not shared would otherwise scatter the files.
        if !archive.is_in_progress(&backup).await? {
            let message = format!("backup \"{backup}\" is not in progress in this node's \"{}\"", archive.name());
            return Err(SqlError::new(sqlstate::UNDEFINED_FILE, message));
        }
        archive.write_packed(&backup, service::pack(&self.env, &self.txn, &pack).await?).await
    }
}

/// The cluster as a driver on one of its nodes sees it.
struct Nodes<'a> {
    service: &'a Service,
    access: Access,
    archive: Archive,
    /// The nodes that have failed to write a file. They are not asked again.
    failed: Mutex<BTreeSet<u64>>,
}

impl<'a> Nodes<'a> {
    async fn open(service: &'a Service, access: Access) -> SqlResult<Nodes<'a>> {
        let archive = Archive::reopen(&service.env, &access, service.external_dir.as_ref()).await?;
        Ok(Nodes { service, access, archive, failed: Mutex::default() })
    }

    fn driver(&self, job: &Job) -> Driver<'_> {
        Driver::new(&self.service.env, self, &self.archive, job.lease())
    }
}

impl Cluster for Nodes<'_> {
    fn call<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, SqlResult<Bytes>> {
        Box::pin(self.service.serve(request))
    }

    fn delegate<'a>(&'a self, backup: &'a str, pack: &'a Pack) -> BoxFuture<'a, Option<Written>> {
        Box::pin(async move {
            let node =
                pack.task.node.filter(|node| *node != self.service.node.0 && !self.failed.lock().contains(node))?;
            let request = WriteFile { access: self.access.clone(), backup: backup.to_owned(), pack: pack.clone() };
            let response = self.service.peers.ask(NodeId(node), request.encode_to_vec().into()).await;
            let written = response.and_then(protocol::decode::<FileWritten>).ok().and_then(|response| response.written);
            if written.is_none() {
                self.failed.lock().insert(node);
            }
            written
        })
    }

    fn parallel_files(&self) -> usize {
        PARALLEL_FILES
    }
}
