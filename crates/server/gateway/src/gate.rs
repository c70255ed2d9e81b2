//! Decides whether the node takes another session.

use std::sync::Arc;
use std::time::Duration;

use catalog_store::CatalogCache;
use env::Mono;
use env::sync::Mutex;
use peers::LocalNode;
use sqlstate::{Severity, SqlError, SqlResult};

pub struct SessionGate {
    node: Arc<LocalNode>,
    catalogs: Arc<CatalogCache>,
    /// While the node is draining, it refuses new sessions until this time.
    refusing_until: Mutex<Option<Mono>>,
}

impl SessionGate {
    pub(crate) fn new(node: Arc<LocalNode>, catalogs: Arc<CatalogCache>) -> SessionGate {
        SessionGate { node, catalogs, refusing_until: Mutex::default() }
    }

    /// Refuses new sessions for `time`.
    pub fn refuse_sessions(&self, time: Duration) {
        *self.refusing_until.lock() = Some(self.node.env.now() + time);
    }

    /// Ends the effect of [`SessionGate::refuse_sessions`].
    pub fn accept_sessions(&self) {
        *self.refusing_until.lock() = None;
    }

    pub fn is_refusing(&self) -> bool {
        self.refusing_until.lock().is_some_and(|until| self.node.env.now() < until)
    }

    /// Fails with 53300 unless a listener that has `open` sessions may admit `user`, who has been authenticated.
    pub fn check_session_limit(&self, user: &str, open: usize, max_connections: usize) -> SqlResult<()> {
        let is_superuser =
            || self.catalogs.newest().is_some_and(|catalog| catalog.role(user).is_some_and(|role| role.superuser));
        let message = if open >= max_connections {
            "sorry, too many clients already"
        } else if open >= max_connections - reserved_sessions(max_connections) && !is_superuser() {
            "remaining connection slots are reserved for non-replication superuser connections"
        } else {
            return Ok(());
        };
        Err(SqlError::new(sqlstate::TOO_MANY_CONNECTIONS, message))
    }

    /// Completes with the error for a login in progress when this node has no quorum. The client can then try another node,
    /// instead of waiting for a timeout.
    pub async fn until_quorum_is_lost(&self) -> SqlError {
        let Some(cluster) = self.node.cluster() else { return std::future::pending().await };
        let why = cluster.until_quorum_is_lost().await;
        let mut error = SqlError::new(sqlstate::CANNOT_CONNECT_NOW, why).with_hint(sqlstate::NO_QUORUM);
        error.0.severity = Severity::Fatal;
        error
    }
}

/// The number of sessions that only superusers may take. At least one session remains for other roles.
pub fn reserved_sessions(max_connections: usize) -> usize {
    max_connections.saturating_sub(1).min(3)
}
