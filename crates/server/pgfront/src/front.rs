//! What all connections of a node share: its server, its security settings and its limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use env::{Env, Places};
use gateway::Server;
use security::Security;

/// The limits of the wire protocol. The defaults are PostgreSQL's where it has one.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `max_connections`: the most concurrent sessions, including those reserved for superusers. The next one gets
    /// 53300.
    pub sessions: usize,
    /// The most connections without a session. Beyond that the oldest is closed.
    pub newcomers: usize,
    /// The time from the connection to its session, including the TLS handshake.
    pub authentication: Duration,
    /// The size limit of one message.
    pub message_bytes: usize,
}

impl Limits {
    /// The limits for `max_connections` sessions, all of which may be connecting at the same moment.
    pub fn for_sessions(sessions: usize) -> Limits {
        Limits {
            sessions,
            newcomers: sessions.max(1_000),
            authentication: Duration::from_secs(60),
            message_bytes: (1 << 30) - 1,
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::for_sessions(5_000)
    }
}

/// The node behind a [`Front`].
pub struct Gateway {
    pub server: Arc<Server>,
    pub cluster: u64,
}

/// Returns `None` while the node is starting.
pub(crate) type GatewaySource = Box<dyn Fn() -> Option<Gateway> + Send + Sync>;

/// What all connections of a node share.
pub struct Front {
    pub(crate) env: Env,
    pub(crate) gateway: GatewaySource,
    pub(crate) security: Arc<Security>,
    pub(crate) limits: Limits,
    pub(crate) newcomers: Places,
    pub(crate) connections: AtomicUsize,
    pub(crate) sessions: AtomicUsize,
}

impl Front {
    /// Clients get 57P03 for as long as `gateway` returns `None`.
    pub fn new(
        env: Env,
        gateway: impl Fn() -> Option<Gateway> + Send + Sync + 'static,
        security: Arc<Security>,
        limits: Limits,
    ) -> Arc<Front> {
        let newcomers = Places::new(limits.newcomers);
        Arc::new(Front {
            env,
            gateway: Box::new(gateway),
            security,
            limits,
            newcomers,
            connections: AtomicUsize::default(),
            sessions: AtomicUsize::default(),
        })
    }

    /// The count of open connections.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

/// Holds one unit of a counter until it is dropped.
pub(crate) struct Counted<'a>(&'a AtomicUsize);

impl Counted<'_> {
    pub(crate) fn among(count: &AtomicUsize) -> Counted<'_> {
        count.fetch_add(1, Ordering::Relaxed);
        Counted(count)
    }

    /// Also returns the number of units that were held before.
    pub(crate) fn with_others(count: &AtomicUsize) -> (Counted<'_>, usize) {
        (Counted(count), count.fetch_add(1, Ordering::Relaxed))
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
