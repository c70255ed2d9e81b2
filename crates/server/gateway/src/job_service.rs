//! What the statements, the view and the runner of jobs share on a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Catalog;
use env::BoxFuture;
use jobs::{Control, Job, Jobs, ProtectedTimestamps, lasting_protection_owner, protection_owner};
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::Oid;

use crate::idle_views::IdleViews;

/// Whether a role that is no superuser may see and control the job.
pub fn is_own_job(job: &Job, catalog: &Catalog, role: Oid) -> bool {
    // A job that works on an object belongs to that object's current owner, who need not be its creator.
    let subject = Oid(job.subject.unwrap_or_default() as u32);
    let owns = |database: Oid, owner: Oid| catalog.principal(database, role).has_privileges_of(owner);
    match job.kind.as_str() {
        jobs::INCREMENTAL_VIEW => catalog.table(subject).is_some_and(|view| owns(view.database, view.owner)),
        jobs::VECTOR_INDEX => catalog.index(subject).is_some_and(|(table, _)| owns(table.database, table.owner)),
        backup::DETACH => catalog.database_by_oid(subject).is_some_and(|branch| owns(branch.oid, branch.owner)),
        changes::feed::JOB_KIND | jobs::TABLE_REWRITE => {
            job.role.map(Oid).or_else(|| catalog.role(&job.user).map(|creator| creator.oid)) == Some(role)
        }
        _ => false,
    }
}

pub struct JobService {
    pub jobs: Jobs,
    pub backup: Arc<backup::Service>,
    pub changes: Arc<changes::Service>,
    pub protections: Arc<dyn ProtectedTimestamps>,
    pub idle_views: IdleViews,
}

impl JobService {
    /// Fills in the role of an unfinished feed from its definition, if an older release has written its record.
    pub async fn identify_creator(&self, job: &mut Job) -> SqlResult<()> {
        if job.kind == changes::feed::JOB_KIND && job.role.is_none() && !job.is_finished() {
            match changes::feed::Feed::load(&self.changes, job.id).await {
                Ok((feed, _)) => job.role = Some(feed.owner),
                // It has just finished.
                Err(error) if error.state() == sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// All jobs, each with the end of its hold on the GC threshold.
    pub fn list(&self) -> BoxFuture<'_, SqlResult<Vec<(Job, Option<Timestamp>)>>> {
        Box::pin(async move {
            let jobs = self.jobs.list().await?;
            let protections = if jobs.is_empty() { Vec::new() } else { self.protections.list().await? };
            let ends: BTreeMap<String, Timestamp> = protections.into_iter().map(|it| (it.owner, it.expires)).collect();
            let with_end = |job: Job| {
                let end = ends.get(&protection_owner(job.id)).or(ends.get(&lasting_protection_owner(job.id))).copied();
                (job, end)
            };
            Ok(jobs.into_iter().map(with_end).collect())
        })
    }

    /// Canceling a finished job releases the history that it still protects, and dismisses its failure.
    pub fn control(&self, id: u64, control: Control) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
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
        })
    }
}
