//! Connects the jobs of the SQL layer to the cluster.

use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
use external::ExternalDir;
use gateway::JobsConfig;
use jobs::{ProtectedTimestamps, Protection, ProtectionScope};
use keyspace::Timestamp;
use placement::Placement;
use rpc::retention::retention_request::Change;
use rpc::retention::{Hold, Protect, Scope};
use sql::SqlResult;
use tokio::sync::watch;
use txn::{TxnClient, TxnError};

pub struct JobRunner {
    pub sql: Arc<gateway::Server>,
    pub placement: Placement,
    pub cluster: u64,
    pub external_dir: Option<ExternalDir>,
    pub is_encrypted: bool,
}

impl JobRunner {
    pub fn start(self, stopping: watch::Receiver<bool>) {
        let JobRunner { sql, placement, cluster, external_dir, is_encrypted } = self;
        let protections = Arc::new(SystemLeader { placement, txn: sql.catalogs().client().clone() });
        background::start(&sql, JobsConfig { cluster, protections, external_dir, is_encrypted }, stopping);
    }
}

/// The leader of the system range keeps the protected timestamps.
struct SystemLeader {
    placement: Placement,
    txn: TxnClient,
}

impl ProtectedTimestamps for SystemLeader {
    fn protect<'a>(&'a self, owner: &'a str, at: Timestamp, ttl: Duration) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let protected = self.placement.leader().protect(owner, at, ttl).await;
            Ok(protected.map_err(|error| self.txn.classify(error.into()))?)
        })
    }

    fn protect_scope<'a>(
        &'a self,
        owner: &'a str,
        at: Timestamp,
        ttl: Duration,
        scope: &'a ProtectionScope,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let hold = Hold {
                owner: owner.to_owned(),
                at: at.0,
                scope: Some(Scope {
                    database: scope.database.0,
                    tables: scope.tables.iter().map(|table| table.0).collect(),
                }),
                description: scope.description.clone(),
                ..Hold::default()
            };
            let protect = Change::Protect(Protect { hold: Some(hold), ttl_ms: ttl.as_millis() as u64 });
            self.placement.leader().retention(Some(protect)).await.map_err(|error| self.txn.classify(error.into()))?;
            Ok(())
        })
    }

    fn release<'a>(&'a self, owner: &'a str) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { Ok(self.placement.leader().unprotect(owner).await.map_err(TxnError::from)?) })
    }

    fn list(&self) -> BoxFuture<'_, SqlResult<Vec<Protection>>> {
        Box::pin(async move {
            let protections = self.placement.leader().protections().await.map_err(TxnError::from)?;
            Ok(protections.into_iter().map(|it| Protection { owner: it.owner, expires: it.expires }).collect())
        })
    }
}
