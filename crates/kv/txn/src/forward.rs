//! A transaction that another node, the *proxy*, runs for its gateway (docs/internals/decisions/0090-forwarded-writes.md).
//!
//! ```text
//!   gateway                                          proxy, which leads the anchor's range
//!     ── id, deadline, anchor, statement ──────────► admit the id once; fetch a timestamp; run; commit
//!     ◄───────────────────── status, a spare id ───
//!   without a response:
//!     wait until the oracle has passed the deadline
//!     fence the anchor there, and look for a version that the id has written
//! ```
//!
//! The transaction writes the *anchor* if it writes anything, and commits at or below the deadline. So the gateway learns the
//! outcome from the anchor's range alone, even if the proxy has died.

use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, Mono, probe};
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::KvError;
use rpc::forward::{ForwardRequest, ForwardResponse, Status};
use rpc::leader::Backoff;
use rpc::range::{CheckKeysReply, CheckKeysRequest, RangeBody, RangeReply, RefreshRequest};

use crate::error::unexpected;
use crate::forwarded_ids::SpareId;
use crate::{CatalogTimestamp, ReadProtection, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

/// From the request to its deadline. It is less than a failover takes, which therefore hides the wait after a lost response.
const WINDOW: Duration = Duration::from_millis(500);

/// How a forwarded transaction has ended.
#[derive(Debug)]
pub enum Forwarded {
    /// It has committed. The anchor's new value is included if the statement needs it.
    Written(Option<Bytes>),
    Unchanged,
    /// It has had no effect, so the gateway runs the statement.
    Declined,
    /// Like `Declined`, and the proxy would decline this statement again.
    Unsupported,
}

/// A forwarded transaction at its gateway.
pub struct Forwarding<'a> {
    client: &'a TxnClient,
    anchor: &'a Key,
    id: TxnId,
    began: Mono,
    deadline: Timestamp,
    /// Keeps garbage collection from removing the version that proves a commit.
    _protection: ReadProtection,
}

/// The permission to run one forwarded transaction.
#[derive(Debug)]
pub struct ProxyTicket {
    id: TxnId,
    deadline: Timestamp,
    pub timestamp: CatalogTimestamp,
}

impl TxnClient {
    /// False on a single node.
    pub fn may_begin_elsewhere(&self) -> bool {
        self.shared.router.has_peers()
    }

    /// True if another node is known to lead the key's range.
    pub fn is_led_elsewhere(&self, key: &Key) -> bool {
        let router = &self.shared.router;
        router.cached(key).is_some_and(|route| router.remote_leader(&route).is_some())
    }

    /// Chooses the id and the deadline. `unused` is a timestamp that was just fetched, and is no transaction's id.
    pub async fn prepare_forwarding<'a>(
        &'a self,
        anchor: &'a Key,
        unused: Option<Timestamp>,
    ) -> TxnResult<Forwarding<'a>> {
        let (shared, now) = (&self.shared, self.shared.env.now());
        let spare = shared.spare_ids.take(now);
        let spare = unused.map(|at| SpareId { id: at.into(), requested: now }).or(spare);
        let protected = spare.map(|spare| (spare, self.protect_reads(spare.id.start())));
        let (spare, _protection) = match protected.filter(|(it, _)| shared.router.readers.has_covered(it.id.start())) {
            Some(protected) => protected,
            None => {
                let at = shared.fresh().await?.at;
                (SpareId { id: at.into(), requested: now }, self.protect_reads(at))
            }
        };
        let began = shared.env.now();
        let ahead_ms = (began.since(spare.requested) + WINDOW).as_millis() as u64;
        let deadline = Timestamp::new(spare.id.start().unix_ms() + ahead_ms, 0);
        Ok(Forwarding { client: self, anchor, id: spare.id, began, deadline, _protection })
    }

    /// Lets this node act as a proxy. `incarnation` was fetched after its process had started.
    pub fn accept_forwarded(&self, incarnation: Timestamp) {
        self.shared.received_ids.open(incarnation);
    }

    /// Serves a request at the proxy. `run` returns `None` if it does not know the outcome.
    pub async fn serve_forwarded<'a>(
        &self,
        request: &ForwardRequest,
        run: impl FnOnce(ProxyTicket) -> BoxFuture<'a, Option<Forwarded>>,
    ) -> ForwardResponse {
        let (id, deadline) = (TxnId(request.txn), Timestamp(request.deadline));
        let Ok(timestamp) = self.shared.fresh().await else { return ForwardResponse::default() };
        if !self.shared.received_ids.admit(id, deadline, timestamp.at) {
            probe!("forwarded_write_not_admitted");
            return ForwardResponse::default();
        }
        let (status, value) = match run(ProxyTicket { id, deadline, timestamp }).await {
            Some(Forwarded::Written(value)) => (Status::Written, value),
            Some(Forwarded::Unchanged) => (Status::Unchanged, None),
            Some(Forwarded::Declined) => (Status::Declined, None),
            Some(Forwarded::Unsupported) => (Status::Unsupported, None),
            None => (Status::Unknown, None),
        };
        let leader = self.shared.router.cached_leader(&request.anchor).map_or(0, |leader| leader.0);
        ForwardResponse { status: status.into(), value, spare_id: timestamp.at.0, leader }
    }

    pub fn begin_forwarded(&self, ticket: ProxyTicket, options: TxnOptions) -> Transaction {
        let txn = self.open(ticket.id, ticket.timestamp, None, options);
        txn.core().state.lock().timestamps.set_commit_deadline(ticket.deadline);
        txn
    }
}

impl Transaction {
    /// The outcome that the commit of a forwarded transaction would report. `None` if it must not commit, because it
    /// has writes but none of its anchor.
    pub fn outcome_at(&self, anchor: &Key) -> TxnResult<Option<Forwarded>> {
        let state = &mut *self.core().state.lock();
        let below = state.commands.advance();
        Ok(match state.buffer.get(anchor, below)? {
            Some(value) => Some(Forwarded::Written(value)),
            None => state.buffer.is_empty().then_some(Forwarded::Unchanged),
        })
    }
}

impl Forwarding<'_> {
    /// Sends the statement. After `None` only [`Forwarding::resolve`] can tell the outcome.
    pub fn send(&self, statement: Bytes) -> BoxFuture<'_, Option<Forwarded>> {
        Box::pin(async move {
            let shared = &self.client.shared;
            let route = shared.router.cached(self.anchor);
            let Some((leader, route)) = route.and_then(|route| Some((shared.router.remote_leader(&route)?, route)))
            else {
                return Some(Forwarded::Declined);
            };
            let anchor = Bytes::copy_from_slice(self.anchor);
            let request = ForwardRequest { txn: self.id.0, deadline: self.deadline.0, anchor, statement };
            shared.metrics.writes_forwarded.inc();
            let response = shared.router.forward(&route, leader, request).await;
            if response.spare_id != 0 {
                shared.spare_ids.put(SpareId { id: TxnId(response.spare_id), requested: self.began });
            }
            match response.status() {
                Status::Written => Some(Forwarded::Written(response.value)),
                Status::Unchanged => Some(Forwarded::Unchanged),
                Status::Declined => Some(Forwarded::Declined),
                Status::Unsupported => Some(Forwarded::Unsupported),
                Status::Unknown => None,
            }
        })
    }

    /// Decides the outcome without the proxy. Its only error is [`TxnError::OutcomeUnknown`].
    pub fn resolve(&self) -> BoxFuture<'_, TxnResult<Forwarded>> {
        Box::pin(async move {
            self.look_for_commit().await.map_err(|error| {
                self.client.shared.metrics.outcomes_unknown.inc();
                TxnError::OutcomeUnknown { why: error.to_string() }
            })
        })
    }

    async fn look_for_commit(&self) -> TxnResult<Forwarded> {
        let Forwarding { client, anchor, id, .. } = *self;
        let at = self.pass_deadline().await?;
        self.settle_anchor(at).await?;
        match client
            .ask(anchor, RangeBody::CheckKeys(CheckKeysRequest { txn: id, at, keys: vec![anchor.clone()] }))
            .await?
        {
            RangeReply::Checked(CheckKeysReply::Committed { at }) => {
                probe!("forwarded_write_found_committed");
                Ok(Forwarded::Written(client.read_one(at, anchor).await?))
            }
            RangeReply::Checked(CheckKeysReply::Absent { .. }) => {
                probe!("forwarded_write_fenced");
                Ok(Forwarded::Declined)
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn pass_deadline(&self) -> TxnResult<Timestamp> {
        let shared = &self.client.shared;
        loop {
            let now = shared.fresh().await?.at;
            if now > self.deadline {
                return Ok(now);
            }
            shared.env.sleep(Duration::from_millis(self.deadline.unix_ms() - now.unix_ms() + 1).min(WINDOW)).await;
        }
    }

    /// Returns when the anchor has no intent at or below `at`, and can get none. A read waits until an intent is decided, and
    /// a refresh passes only once it is resolved.
    async fn settle_anchor(&self, at: Timestamp) -> TxnResult<()> {
        let (client, mut backoff) = (self.client, Backoff::new());
        loop {
            client.read_one(at, self.anchor).await?;
            let refresh = RefreshRequest {
                txn: at.into(),
                spans: vec![Span::point(self.anchor.clone())],
                from: at.before(),
                to: at,
            };
            match client.ask(self.anchor, RangeBody::Refresh(refresh)).await {
                Ok(_) => return Ok(()),
                Err(KvError::ReadChanged { .. }) if backoff.pause(&client.shared.env).await => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}
