//! What the statements, the view and the runner of jobs share on a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Catalog;
use jobs::{Control, Job, Jobs, ProtectedTimestamps, lasting_protection_owner, protection_owner};
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::Oid;

/// The kinds of jobs that the role which has created them may see and control.
const OWN_JOB_KINDS: &[&str] = &[changes::feed::JOB_KIND, jobs::TABLE_REWRITE, jobs::VECTOR_INDEX, backup::DETACH];

/// Whether a role that is no superuser may see and control the job.
pub(crate) fn is_own_job(job: &Job, catalog: &Catalog, role: Oid) -> bool {
    if job.kind == jobs::INCREMENTAL_VIEW {
        // The job goes with its view, which may have had another owner.
        let view = job.subject.and_then(|oid| catalog.table(Oid(oid as u32)));
        return view.is_some_and(|view| catalog.principal(view.database, role).has_privileges_of(view.owner));
    }
    OWN_JOB_KINDS.contains(&job.kind.as_str()) && catalog.role_by_oid(role).is_some_and(|role| role.name == job.user)
}

pub struct JobService {
    pub(crate) jobs: Jobs,
    pub(crate) backup: Arc<backup::Service>,
    pub(crate) changes: Arc<changes::Service>,
    pub(crate) protections: Arc<dyn ProtectedTimestamps>,
}

impl JobService {
    /// All jobs, each with the end of its hold on the GC threshold.
    pub(crate) async fn list(&self) -> SqlResult<Vec<(Job, Option<Timestamp>)>> {
        let jobs = self.jobs.list().await?;
        // A cluster with nodes of an older release has no jobs, and may not know of protections.
        let protections = if jobs.is_empty() { Vec::new() } else { self.protections.list().await? };
        let ends: BTreeMap<String, Timestamp> = protections.into_iter().map(|it| (it.owner, it.expires)).collect();
        let with_end = |job: Job| {
            let end = ends.get(&protection_owner(job.id)).or(ends.get(&lasting_protection_owner(job.id))).copied();
            (job, end)
        };
        Ok(jobs.into_iter().map(with_end).collect())
    }

    /// Canceling a finished job releases the history that it still protects, and dismisses its failure.
    pub(crate) async fn control(&self, id: u64, control: Control) -> SqlResult<()> {
        if control == Control::Cancel && self.jobs.get(id).await?.is_finished() {
            let (owner, is_dismissed) = (lasting_protection_owner(id), self.jobs.dismiss(id).await?);
            if self.protections.list().await?.iter().any(|protection| protection.owner == owner) {
                return self.protections.release(&owner).await;
            }
            if is_dismissed {
                return Ok(());
            }
        }
        self.jobs.control(id, control).await.map(drop)
    }
}
