//! The health checks of background work: backups, other jobs, replication slots and prepared transactions. `node` adds
//! those of machines.

mod job_checks;
mod problem;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use backup::{BackupDetails, SCHEDULE};
use changes::publish::Slot;
use env::BoxFuture;
use executor::incremental::Progress;
use futures::future::join_all;
use gateway::Server;
use gateway::idle_views::IdleViews;
use jobs::{INCREMENTAL_VIEW, Job};
use keyspace::Timestamp;
use monitor::brief;
use prost::Message;
use sqlstate::SqlResult;
use types::Oid;

use self::job_checks::{JobChecks, Unclaimed};
pub use self::problem::{Check, Problem};

const USER_RANGE_READ_MAX: Duration = Duration::from_secs(2);
/// A prepared transaction is reported at this age. A healthy coordinator decides within milliseconds.
const PREPARED_AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Default)]
pub struct BackgroundHealth {
    pub problems: Vec<Problem>,
    /// When the last successful backup ended, in Unix milliseconds; 0 if there is none.
    pub last_backup_ms: u64,
    /// Of the slowest change feed, and of the slowest incremental view.
    pub feed_lag: Duration,
    pub view_lag: Duration,
    /// The owners of protected timestamps that are healthy, however old the history that they protect.
    pub sound_owners: BTreeSet<String>,
    unclaimed: Unclaimed,
}

/// Reads the jobs and slots of the cluster. `previous` is the result of the last call.
pub fn background_health<'a>(
    server: &'a Server,
    previous: &'a BackgroundHealth,
) -> BoxFuture<'a, SqlResult<BackgroundHealth>> {
    Box::pin(async move {
        let Some(service) = server.views().jobs.get() else { return Ok(BackgroundHealth::default()) };
        let (slots, now) = changes::publish::list(&service.changes).await?;
        let retention =
            if slots.is_empty() { Duration::ZERO } else { server.settings.change_stream_retention().await? };
        let jobs = service.jobs.list().await?;
        let (mut intervals_ms, mut positions) = (BTreeMap::<u64, u64>::new(), BTreeMap::<u64, Timestamp>::new());
        let mut views = Vec::new();
        for job in &jobs {
            match job.kind.as_str() {
                _ if job.is_finished() => {}
                SCHEDULE => {
                    let details = BackupDetails::decode(service.jobs.details_of(SCHEDULE, job.id).await?);
                    intervals_ms.extend(details.ok().and_then(|it| Some((job.id, it.options.every_ms?))));
                }
                changes::feed::JOB_KIND => positions.extend(changes::feed::position(job).map(|at| (job.id, at))),
                INCREMENTAL_VIEW => views.push(job),
                _ => {}
            }
        }
        if !views.is_empty() {
            let idle = gateway::requests::all_idle_views(server.views()).await;
            let reads: Vec<_> = views.into_iter().map(|job| view_position(server, job, &idle, now)).collect();
            positions.extend(join_all(reads).await.into_iter().flatten());
        }
        let checks = JobChecks { jobs: &jobs, intervals_ms, positions, now_ms: now.unix_ms() };
        let unclaimed = checks.unclaimed(&previous.unclaimed);
        let (mut problems, mut sound_owners) = (checks.problems(&unclaimed), checks.sound_owners());
        for slot in &slots {
            match slot_problem(slot, now, retention) {
                Some(problem) => problems.push(problem),
                None => sound_owners.extend([slot.protection()]),
            }
        }
        problems.extend(forgotten_transaction(server).await);
        Ok(BackgroundHealth {
            problems,
            last_backup_ms: checks.last_backup_ms(None).unwrap_or(0),
            feed_lag: checks.longest_lag(Check::Feed),
            view_lag: checks.longest_lag(Check::View),
            sound_owners,
            unclaimed,
        })
    })
}

/// The oldest prepared transaction, if it is overdue. Its record may be in an unavailable range, which must not hide all
/// other problems.
async fn forgotten_transaction(server: &Server) -> Option<Problem> {
    let prepared = server.config.env.timeout(USER_RANGE_READ_MAX, server.config.txn.list_prepared()).await?.ok()?;
    let age = Duration::from_micros(u64::try_from(server.now_micros() - prepared.first()?.prepared_at).ok()?);
    let text = format!("A prepared transaction has been undecided for {}, and keeps its locks.", brief(age));
    (age > PREPARED_AGE_MAX).then_some(Problem { check: Check::Prepared, subject: String::new(), text })
}

/// The id of a job, and the timestamp as of which its view equals its query. An unavailable view is left out, so that
/// it does not hide all other problems.
async fn view_position(server: &Server, job: &Job, idle: &IdleViews, now: Timestamp) -> Option<(u64, Timestamp)> {
    let (catalog, oid) = (server.catalogs.newest().unwrap_or_default(), Oid(job.subject.unwrap_or(0) as u32));
    let view = catalog.table(oid).filter(|view| view.is_maintained())?;
    let read = server.config.env.timeout(USER_RANGE_READ_MAX, Progress::read_at(&server.config.txn, now, view)).await?;
    Some((job.id, idle.timestamp(oid, read.ok()??.at)))
}

fn slot_problem(slot: &Slot, now: Timestamp, retention: Duration) -> Option<Problem> {
    let name = &slot.name;
    let text = if slot.is_lost {
        format!("Replication slot {name} has lost its history, and must be dropped.")
    } else if slot.is_far_behind(now, retention) {
        format!("Replication slot {name} is {} behind.", brief(slot.lag(now)))
    } else {
        return None;
    };
    Some(Problem { check: Check::Slot, subject: name.clone(), text })
}
