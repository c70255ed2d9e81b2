//! Connects the jobs of the SQL layer to the cluster.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use external::ExternalDir;
use jobs::{ProtectedTimestamps, Protection};
use keyspace::Timestamp;
use placement::Placement;
use sql::SqlResult;
use sql::services::job::JobsConfig;
use tokio::sync::watch;
use txn::TxnError;

pub struct JobRunner {
    pub sql: Arc<sql::session::Server>,
    pub placement: Placement,
    pub cluster: u64,
    pub external_dir: Option<ExternalDir>,
}

impl JobRunner {
    pub fn start(self, stopping: watch::Receiver<bool>) {
        let JobRunner { sql, placement, cluster, external_dir } = self;
        sql.start_jobs(JobsConfig { cluster, protections: Arc::new(SystemLeader(placement)), external_dir }, stopping);
    }
}

/// The leader of the system range keeps the protected timestamps.
struct SystemLeader(Placement);

#[async_trait]
impl ProtectedTimestamps for SystemLeader {
    async fn protect(&self, owner: &str, at: Timestamp, ttl: Duration) -> SqlResult<()> {
        Ok(self.0.leader().protect(owner, at, ttl).await.map_err(TxnError::from)?)
    }

    async fn release(&self, owner: &str) -> SqlResult<()> {
        Ok(self.0.leader().unprotect(owner).await.map_err(TxnError::from)?)
    }

    async fn list(&self) -> SqlResult<Vec<Protection>> {
        let protections = self.0.leader().protections().await.map_err(TxnError::from)?;
        Ok(protections.into_iter().map(|it| Protection { owner: it.owner, expires: it.expires }).collect())
    }
}
