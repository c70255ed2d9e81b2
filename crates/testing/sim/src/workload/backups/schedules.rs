//! The destination of two backup schedules that overlap and delete each other's backups.

use backup::{Archive, BackupSummary};
use env::Knobs;
use external::{ExternalDir, Store};
use jobs::{Control, Job, Jobs};
use sql::SqlResult;

use crate::gateway::Gateways;

const FOLDER: &str = "scheduled";
pub(super) const URL: &str = "file:scheduled";

/// Each full backup expires the chain that the incremental schedule is extending.
pub(super) const OPTIONS: [&str; 2] =
    ["every = '3s', keep = '4s', hold = '10s'", "every = '6s', keep = '0', hold = '10s', full"];

/// `None` if the node or the destination is down. Files in memory respond at once, so this is the state at one instant.
pub(super) async fn list(gateways: &Gateways, node: usize) -> Option<Vec<BackupSummary>> {
    let (gateway, server) = gateways.get_sql(node)?;
    let (env, store) = (gateway.host.env(Knobs::default()), Store::of_url(URL, server.external_dir(), false).ok()?);
    Archive::open(&env, store, None).await.ok()?.list().await.ok()
}

/// Makes the destination unavailable until `end` is ready.
pub(super) async fn outage(gateways: &Gateways, node: usize, end: impl Future<Output = ()>) {
    let external_dir = gateways.get_sql(node).and_then(|(_, server)| server.external_dir().cloned());
    if let Some(ExternalDir::Memory(files)) = external_dir {
        files.set_outage(FOLDER, true);
        end.await;
        files.set_outage(FOLDER, false);
    }
}

/// Cancels the schedules, and returns the jobs of the destination once all have ended. `None` if it has to be tried again.
pub(super) async fn stop(gateways: &Gateways, node: usize) -> Option<Vec<Job>> {
    let (gateway, _) = gateways.get_sql(node)?;
    let jobs = Jobs::new(gateway.host.env(Knobs::default()), gateway.txn.clone());
    let jobs = gateway.run(cancel_schedules(jobs)).await?.ok()?;
    jobs.iter().all(Job::is_finished).then_some(jobs)
}

async fn cancel_schedules(jobs: Jobs) -> SqlResult<Vec<Job>> {
    let mut listed = jobs.list().await?;
    listed.retain(|job| job.description == format!("to {URL}"));
    for job in &listed {
        if job.kind == "backup schedule" && !job.is_finished() {
            jobs.control(job.id, Control::Cancel).await?;
        }
    }
    Ok(listed)
}
