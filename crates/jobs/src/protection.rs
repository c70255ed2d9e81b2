//! Protected timestamps: durable holds on the GC threshold, each with an owner and an expiry.

use std::time::Duration;

use async_trait::async_trait;
use catalog::SqlResult;
use keyspace::Timestamp;

/// `node` implements it with requests to the leader of the system range.
#[async_trait]
pub trait ProtectedTimestamps: Send + Sync {
    /// Keeps the GC threshold below `at` for the time `ttl`, in place of the owner's earlier protection.
    ///
    /// # Errors
    /// 72000 if the threshold has already passed `at`.
    async fn protect(&self, owner: &str, at: Timestamp, ttl: Duration) -> SqlResult<()>;

    async fn release(&self, owner: &str) -> SqlResult<()>;

    async fn list(&self) -> SqlResult<Vec<Protection>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protection {
    pub owner: String,
    pub expires: Timestamp,
}

/// The name under which a job holds its protection.
pub fn protection_owner(job: u64) -> String {
    format!("job {job}")
}
