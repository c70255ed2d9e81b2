//! Protected timestamps: durable holds on the GC threshold, each with an owner and an expiry.

use std::collections::BTreeSet;
use std::time::Duration;

use env::BoxFuture;
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::Oid;

use crate::Jobs;

/// `node` implements it with requests to the leader of the system range.
pub trait ProtectedTimestamps: Send + Sync {
    /// Keeps the GC threshold below `at` for the time `ttl`, in place of the owner's earlier protection. It has the scope
    /// of that one, and otherwise covers all keys.
    ///
    /// # Errors
    /// 72000 if the threshold has already passed `at`.
    fn protect<'a>(&'a self, owner: &'a str, at: Timestamp, ttl: Duration) -> BoxFuture<'a, SqlResult<()>>;

    /// Like [`ProtectedTimestamps::protect`], but only the catalog and the tables of `scope` need their history.
    fn protect_scope<'a>(
        &'a self,
        owner: &'a str,
        at: Timestamp,
        ttl: Duration,
        _scope: &'a ProtectionScope,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(self.protect(owner, at, ttl))
    }

    fn release<'a>(&'a self, owner: &'a str) -> BoxFuture<'a, SqlResult<()>>;

    fn list(&self) -> BoxFuture<'_, SqlResult<Vec<Protection>>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protection {
    pub owner: String,
    pub expires: Timestamp,
}

/// The tables of a protection, with all the storage that they have or will have.
#[derive(Clone, Debug)]
pub struct ProtectionScope {
    pub database: Oid,
    /// Empty for all present and future tables of the database. Partitions are not implied.
    pub tables: Vec<Oid>,
    /// Names the owner in messages about disk space.
    pub description: String,
}

const JOB_PREFIX: &str = "job ";
const LASTING_PREFIX: &str = "after job ";

/// The name under which a job holds its protection until it ends.
pub fn protection_owner(job: u64) -> String {
    format!("{JOB_PREFIX}{job}")
}

/// The name of a protection that outlasts its job, such as the history for the next incremental backup.
pub fn lasting_protection_owner(job: u64) -> String {
    format!("{LASTING_PREFIX}{job}")
}

/// True for a [`lasting_protection_owner`].
pub fn is_lasting_protection(owner: &str) -> bool {
    owner.starts_with(LASTING_PREFIX)
}

/// Names the owner of a protection for an operator.
pub fn describe_protection_owner(owner: &str) -> String {
    match owner.strip_prefix(LASTING_PREFIX) {
        Some(job) => format!("the hold of backup job {job}, which CANCEL JOB {job} releases"),
        None => owner.to_owned(),
    }
}

impl Jobs {
    /// Releases the protections of jobs that have ended. A lease does not fence a protection, so the delayed request of a node
    /// that has lost the job can renew one after the job has released it.
    pub async fn release_stale_protections(&self, protections: &dyn ProtectedTimestamps) -> SqlResult<()> {
        // A job exists before its protection, so the protections are listed first.
        let mut owners: BTreeSet<String> = protections.list().await?.into_iter().map(|it| it.owner).collect();
        owners.retain(|owner| owner.starts_with(JOB_PREFIX));
        if owners.is_empty() {
            return Ok(());
        }
        for job in self.active().await?.0 {
            owners.remove(&protection_owner(job.id));
        }
        for owner in owners {
            protections.release(&owner).await?;
        }
        Ok(())
    }
}
