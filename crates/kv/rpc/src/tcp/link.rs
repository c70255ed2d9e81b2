//! The client side of one traffic class to one peer.
//!
//! ```text
//!   Idle ──call──► Connecting ──greeted──► Up ──connection ends──► BackingOff ──after a while──► Idle
//!                      └────────failed or refused───────────────────────▲
//! ```
//!
//! While it backs off every call fails at once with the last error, so no caller waits for a dead peer. The backoff
//! ends early when the peer connects to this node.
//!
//! Raft messages are queued while the link connects. They are dropped while it backs off and when the peer does not keep up;
//! the service is told when that begins and ends ([`LinkHealth`]).

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Backoff;
use env::sync::Mutex;
use futures::FutureExt;
use keyspace::NodeId;
use tokio::sync::{Notify, watch};

use super::calls::Connection;
use super::greeting::{Handshake, Rejection};
use super::inbox::{End, Inbox};
use super::outbox::{Flush, NotSent, OUTBOX_BYTES_MAX};
use super::proto::{Greeting, Purpose};
use super::{Class, Shared, plain, requests};
use crate::batch::{self, Kind};
use crate::error::UPGRADE_ADVICE;
use crate::{BoxFuture, Lane, LinkHealth, NetworkError, RaftEnvelope, Request, Response};

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The same for heartbeats and votes. A process that starts at the peer's address waits for such a [`Claim`](super::Claim).
const CONTROL_BACKOFF_MAX: Duration = Duration::from_millis(250);

pub struct Link {
    shared: Weak<Shared>,
    peer: NodeId,
    class: Class,
    state: watch::Sender<State>,
    backoff: Mutex<Backoff>,
    /// The peer's last reason for rejecting us. It is permanent if the node was replaced.
    refusal: Mutex<Option<String>>,
    /// Locked while the state leaves `Connecting`, so that no message is stranded here or overtaken.
    queued: Mutex<Queued>,
    peer_is_up: Notify,
    /// The service was last told [`LinkHealth::Lossy`].
    is_lossy: AtomicBool,
    /// Raft resends an oversized message with every heartbeat; it is logged once.
    has_logged_too_large: AtomicBool,
    /// The calls that wait for the connection, or for free space in its outbox.
    unsent_calls: AtomicUsize,
}

/// Raft messages that wait for the connection.
#[derive(Default)]
struct Queued {
    envelopes: Vec<RaftEnvelope>,
    bytes: usize,
}

#[derive(Clone)]
enum State {
    Idle,
    Connecting,
    Up(Arc<Connection>),
    BackingOff(NetworkError),
}

impl Link {
    pub fn new(shared: &Arc<Shared>, peer: NodeId, class: Class) -> Link {
        let (shared, state) = (Arc::downgrade(shared), watch::Sender::new(State::Idle));
        let backoff_max = if class == Class::Control { CONTROL_BACKOFF_MAX } else { BACKOFF_MAX };
        Link {
            shared,
            peer,
            class,
            state,
            backoff: Mutex::new(Backoff::new(BACKOFF_MIN, backoff_max)),
            refusal: Mutex::default(),
            queued: Mutex::default(),
            peer_is_up: Notify::new(),
            is_lossy: AtomicBool::new(false),
            has_logged_too_large: AtomicBool::new(false),
            unsent_calls: AtomicUsize::new(0),
        }
    }

    pub fn pending_calls(&self) -> usize {
        self.unsent_calls.load(Ordering::Relaxed) + self.established().map_or(0, |connection| connection.load())
    }

    /// The connection, if the link is up.
    pub fn established(&self) -> Option<Arc<Connection>> {
        match &*self.state.borrow() {
            State::Up(connection) => Some(connection.clone()),
            State::Idle | State::Connecting | State::BackingOff(_) => None,
        }
    }

    pub fn is_up(&self) -> bool {
        matches!(*self.state.borrow(), State::Up(_))
    }

    pub fn is_backing_off(&self) -> bool {
        matches!(*self.state.borrow(), State::BackingOff(_))
    }

    /// A call that may have to wait before it is sent. It wakes its caller at once, who then sets a timer.
    pub fn call(self: Arc<Self>, request: Request) -> BoxFuture<'static, Result<Response, NetworkError>> {
        let unsent = UnsentCall::new(self);
        Box::pin(async move {
            tokio::task::yield_now().await;
            let call = match unsent.0.connection().await?.send_when_room(&request).await {
                Ok(call) => call,
                Err(NotSent::TooLarge { bytes }) => return Err(NetworkError::TooLarge { bytes }),
                Err(NotSent::Closed | NotSent::Full) => return Err(NetworkError::Unreachable(unsent.0.peer)),
            };
            drop(unsent);
            call.await
        })
    }

    /// Sends the message, or queues it until the link has connected. Never waits.
    pub fn send_raft(self: &Arc<Self>, envelope: RaftEnvelope) {
        let mut queued = self.queued.lock();
        match self.start() {
            State::Up(connection) => self.push_raft(&connection, &envelope),
            State::Idle | State::Connecting if queued.bytes <= OUTBOX_BYTES_MAX => {
                queued.bytes += envelope.message.len();
                queued.envelopes.push(envelope);
            }
            State::Idle | State::Connecting | State::BackingOff(_) => self.report(LinkHealth::Lossy),
        }
    }

    pub fn connect_if_idle(self: &Arc<Self>) {
        self.start();
    }

    /// Ends the current backoff, or skips the next one if a connection attempt is under way.
    pub fn end_backoff(&self) {
        if !self.is_up() {
            self.peer_is_up.notify_one();
        }
    }

    fn push_raft(&self, connection: &Connection, envelope: &RaftEnvelope) {
        let flush = if envelope.lane == Lane::DeferredLog { Flush::Deferred } else { Flush::Now };
        match connection.outbox.push(Kind::Raft, 0, envelope, connection.version, flush) {
            Ok(()) => self.report(LinkHealth::Restored),
            Err(NotSent::Closed | NotSent::Full) => self.report(LinkHealth::Lossy),
            Err(NotSent::TooLarge { bytes }) => {
                if !self.has_logged_too_large.swap(true, Ordering::Relaxed) {
                    let (peer, range) = (self.peer, envelope.range);
                    tracing::error!(%peer, %range, bytes, "a raft message is too large to send: the range cannot replicate");
                }
            }
        }
    }

    /// Tells the service of changes. Only lost appends need repair: other messages are repeated on a timer.
    fn report(&self, health: LinkHealth) {
        let is_lossy = health == LinkHealth::Lossy;
        if self.class == Class::Log
            && self.is_lossy.swap(is_lossy, Ordering::Relaxed) != is_lossy
            && let Some(service) = self.shared.upgrade().and_then(|shared| shared.service())
        {
            service.raft_link_changed(self.peer, health);
        }
    }

    fn refused(&self, why: String) -> NetworkError {
        NetworkError::Refused { node: self.peer, why }
    }

    /// Starts to connect if the link is idle, and returns its state.
    fn start(self: &Arc<Self>) -> State {
        let now = self.state.borrow().clone();
        let State::Idle = now else {
            return now;
        };
        let is_ours = self.state.send_if_modified(|state| {
            let is_idle = matches!(state, State::Idle);
            if is_idle {
                *state = State::Connecting;
            }
            is_idle
        });
        if let (true, Some(shared)) = (is_ours, self.shared.upgrade()) {
            shared.env.spawn("rpc link", self.clone().run());
        }
        self.state.borrow().clone()
    }

    async fn connection(self: &Arc<Self>) -> Result<Arc<Connection>, NetworkError> {
        let mut states = self.state.subscribe();
        loop {
            match self.start() {
                State::Up(connection) => return Ok(connection),
                State::BackingOff(error) => return Err(error),
                State::Idle | State::Connecting => {
                    let is_settled = |state: &State| !matches!(state, State::Connecting);
                    states.wait_for(is_settled).await.map_err(|_| NetworkError::Unreachable(self.peer))?;
                }
            }
        }
    }

    /// Connects, serves the connection until it ends, and backs off. The backoff grows with consecutive failures.
    async fn run(self: Arc<Self>) {
        let connected = self.connect().await;
        let was_up = connected.is_ok();
        let error = match connected {
            Ok((connection, handshake, inbox)) => {
                env::cork::with_cork(|| self.come_up(&connection));
                // A panic of the service must not leave the link up without a reader.
                let _ended = AssertUnwindSafe(self.serve(&connection, handshake, inbox)).catch_unwind().await;
                connection.end();
                self.backoff.lock().reset();
                NetworkError::Unreachable(self.peer)
            }
            Err(error) => error,
        };
        tracing::debug!(peer = %self.peer, class = ?self.class, %error, "no connection");
        let pause = self.backoff.lock().next_pause();
        self.go_down(error);
        let Some(env) = self.shared.upgrade().map(|shared| shared.env.clone()) else { return };
        let was_greeted = env.timeout(pause, self.peer_is_up.notified()).await.is_some();
        self.state.send_replace(State::Idle);
        // Lost appends are sent again as soon as the link is back, so it does not wait for the next message.
        let is_open = self.shared.upgrade().is_some_and(|shared| !*shared.closed.borrow());
        if is_open && (was_up || was_greeted) && self.is_lossy.load(Ordering::Relaxed) {
            self.start();
        }
    }

    fn come_up(&self, connection: &Arc<Connection>) {
        *self.refusal.lock() = None;
        let mut queued = self.queued.lock();
        for envelope in std::mem::take(&mut *queued).envelopes {
            self.push_raft(connection, &envelope);
        }
        self.state.send_replace(State::Up(connection.clone()));
        self.report(LinkHealth::Restored);
    }

    fn go_down(&self, error: NetworkError) {
        let mut queued = self.queued.lock();
        *queued = Queued::default();
        self.state.send_replace(State::BackingOff(error));
        self.report(LinkHealth::Lossy);
    }

    async fn connect(&self) -> Result<(Arc<Connection>, Handshake, Inbox), NetworkError> {
        let unreachable = NetworkError::Unreachable(self.peer);
        let shared = self.shared.upgrade().ok_or(unreachable.clone())?;
        let identity = shared.identity();
        let address = shared.address_of(self.peer).ok_or(unreachable.clone())?;
        let service = shared.service().ok_or(unreachable.clone())?;
        let greeting =
            Greeting { is_low_priority: self.class == Class::LowPriority, ..identity.greet_peer(self.peer, &*service) };
        let purpose = match self.class {
            Class::Timestamps | Class::Requests(_) | Class::LowPriority => Purpose::Requests,
            Class::Control => Purpose::Raft,
            Class::Log => Purpose::Appends,
        };
        let target = shared.resolver.resolve_or_recall(&address).await.map_err(|_| unreachable.clone())?;
        let serves_requests = self.class == Class::Requests(0) && identity.node < self.peer;
        let opened = plain::open(&shared, &target, greeting, purpose, serves_requests).await;
        let (greeting, inbox) = opened.map_err(|rejection| match rejection {
            Rejection::Unavailable => unreachable,
            Rejection::Timeout => NetworkError::Timeout(self.peer),
            Rejection::OtherProtocol => self.log_refusal(&address, UPGRADE_ADVICE),
            Rejection::Refused(why) => self.log_refusal(&address, &why),
        })?;
        let known = identity.accept_peer(&greeting, &*service).map_err(|why| self.log_refusal(&address, &why))?;
        if known.peer != self.peer {
            return Err(self.refused(format!("{} answers at {address}", known.peer)));
        }
        Ok((Connection::new(self.peer, inbox.outbox().clone(), known.version, &shared.reminders), known, inbox))
    }

    /// Logs why a handshake has failed, unless the last one failed in the same way.
    fn log_refusal(&self, address: &str, why: &str) -> NetworkError {
        if self.refusal.lock().replace(why.to_owned()).as_deref() != Some(why) {
            tracing::warn!(peer = %self.peer, %address, why, "a connection to a peer was refused");
        }
        self.refused(why.to_owned())
    }

    /// Has the incoming messages handled until the connection ends.
    async fn serve(&self, connection: &Arc<Connection>, handshake: Handshake, mut inbox: Inbox) -> Result<(), End> {
        let (env, service) = self
            .shared
            .upgrade()
            .and_then(|shared| Some((shared.env.clone(), shared.service()?)))
            .ok_or(End::Closed)?;
        let mut messages = Vec::new();
        if matches!(self.class, Class::Control | Class::Log) {
            loop {
                inbox.receive(&mut messages).await?;
                service.raft(self.peer, batch::take_envelopes(&mut messages)?);
            }
        }
        // The reader has its own task, because the peer's requests may outlast the connection.
        let (reader_env, reader_connection) = (env.clone(), connection.clone());
        env.spawn("rpc reader", async move {
            let _ended = requests::serve(&reader_env, &service, handshake, reader_connection, inbox, messages).await;
        });
        connection.outbox.clone().closed().await;
        Ok(())
    }
}

/// Counts a call until it is sent.
struct UnsentCall(Arc<Link>);

impl UnsentCall {
    fn new(link: Arc<Link>) -> UnsentCall {
        link.unsent_calls.fetch_add(1, Ordering::Relaxed);
        UnsentCall(link)
    }
}

impl Drop for UnsentCall {
    fn drop(&mut self) {
        self.0.unsent_calls.fetch_sub(1, Ordering::Relaxed);
    }
}
