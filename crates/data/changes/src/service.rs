//! What the change streams of a node share.

use std::sync::Arc;
use std::time::Duration;

use catalog::Catalog;
use catalog_store::CatalogCache;
use env::{BoxFuture, Budget, Env};
use external::ExternalDir;
use jobs::{Jobs, ProtectedTimestamps, ProtectionScope};
use keyspace::Timestamp;
use sqlstate::SqlResult;
use txn::{CatalogTimestamp, TxnClient};

/// One per node.
pub struct Service {
    pub env: Env,
    pub cluster: u64,
    pub txn: TxnClient,
    pub catalogs: Arc<CatalogCache>,
    pub jobs: Jobs,
    pub protections: Arc<dyn ProtectedTimestamps>,
    pub external_dir: Option<ExternalDir>,
    /// The node's budget for statements, which also covers the responses of destinations.
    pub memory: Budget,
    /// Returns how far a stream may fall behind before its history is released.
    pub retention: Box<dyn Fn() -> BoxFuture<'static, SqlResult<Duration>> + Send + Sync>,
}

impl Service {
    pub async fn now(&self) -> SqlResult<Timestamp> {
        Ok(self.txn.timestamp().await?.at)
    }

    /// The catalog at a past timestamp.
    pub async fn catalog_at(&self, at: Timestamp) -> SqlResult<Arc<Catalog>> {
        Ok(self.catalogs.at(CatalogTimestamp { at, catalog: Timestamp::ZERO, unsettled: true }, None).await?)
    }

    /// Keeps the history of `scope` from `at` on, until `at` is as old as the retention.
    pub(crate) async fn protect(&self, owner: &str, at: Timestamp, scope: &ProtectionScope) -> SqlResult<()> {
        self.protections.protect_scope(owner, at, self.retention_left(at).await?, scope).await
    }

    /// Moves the owner's protection to `at`.
    pub(crate) async fn advance_protection(&self, owner: &str, at: Timestamp) -> SqlResult<()> {
        self.protections.protect(owner, at, self.retention_left(at).await?).await
    }

    async fn retention_left(&self, at: Timestamp) -> SqlResult<Duration> {
        let age = age(at, self.now().await?);
        Ok((self.retention)().await?.saturating_sub(age))
    }
}

pub(crate) fn age(at: Timestamp, now: Timestamp) -> Duration {
    Duration::from_millis(now.unix_ms().saturating_sub(at.unix_ms()))
}
