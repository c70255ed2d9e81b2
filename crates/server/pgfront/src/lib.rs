//! # The PostgreSQL wire protocol
//!
//! One [`Front`] per node, one [`Front::serve`] per connection. It speaks protocol 3.0 (3.2 is negotiated
//! down) over any byte stream and turns messages into calls of [`sql::session`].
//!
//! ```text
//! negotiation.rs (TLS) ─ startup.rs ─ authentication.rs, scram.rs
//! socket ─ wire.rs ─ frontend.rs (decode) ─ connection.rs (the loop) ─ sql::session
//!                    backend.rs (encode)  ─ output.rs (streams rows)
//! ```
//!
//! ## What the loop guarantees
//! * Responses are buffered and written once per turn: a prepared point select is one read and one write.
//! * Rows are sent as they are produced. A slow client blocks its statement, and does not fill the node's memory.
//! * A statement whose client has disconnected gets a few seconds to finish, and is then cancelled.
//! * A message is decoded only inside its own length, every count and string is checked, and memory is taken
//!   for bytes that have arrived, never for bytes that a length field promises.
//!
//! `pgwire` encodes the server's messages. The decoder of client messages is our own, because pgwire's reads past the
//! end of a message and accepts invalid UTF-8 (docs/internals/decisions/0002-wire-decoder.md).

// The future of a client's session holds those of everything that it may do.
#![recursion_limit = "256"]

mod authentication;
mod backend;
mod connection;
mod frontend;
pub mod fuzzing;
mod negotiation;
mod output;
mod replication;
mod scram;
mod startup;
mod transcode;
mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use env::{Env, Places};
use security::Security;
use sql::session::Server;
use tokio::io::{AsyncRead, AsyncWrite};

pub use scram::password_matches;

/// Limits of the wire; the defaults are PostgreSQL's where it has one.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `max_connections`: sessions at once; the next one gets 53300.
    pub sessions: usize,
    /// Connections without a session yet; beyond that the oldest is closed.
    pub newcomers: usize,
    /// The time from the connection to its session, including the TLS handshake.
    pub authentication: Duration,
    /// Bytes of one message.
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
type GatewaySource = Box<dyn Fn() -> Option<Gateway> + Send + Sync>;

/// What all connections of a node share.
pub struct Front {
    env: Env,
    gateway: GatewaySource,
    security: Arc<Security>,
    limits: Limits,
    newcomers: Places,
    connections: AtomicUsize,
    sessions: AtomicUsize,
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

    /// Serves one connection to its end. Errors are sent to the client where possible, and are not returned.
    pub async fn serve<S>(self: &Arc<Self>, stream: S, client_address: Option<std::net::SocketAddr>)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let _counted = Counted::among(&self.connections);
        // Boxed, so that callers need no higher recursion limit to lay out their own futures.
        let serving: env::BoxFuture<'_, ()> = Box::pin(startup::serve(self, stream, client_address));
        serving.await;
    }

    /// Connections open now.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }
}

/// Holds one unit of a counter until it is dropped.
pub(crate) struct Counted<'a>(&'a AtomicUsize);

impl Counted<'_> {
    fn among(count: &AtomicUsize) -> Counted<'_> {
        count.fetch_add(1, Ordering::Relaxed);
        Counted(count)
    }

    /// `None` if the counter has reached `max`.
    fn among_at_most(count: &AtomicUsize, max: usize) -> Option<Counted<'_>> {
        let counted = Counted(count);
        // At the limit, dropping `counted` undoes the increment.
        (count.fetch_add(1, Ordering::Relaxed) < max).then_some(counted)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
