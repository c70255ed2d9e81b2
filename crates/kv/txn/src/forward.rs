//! A transaction that another node, the *proxy*, runs for its gateway (docs/internals/decisions/0090-forwarded-writes.md).
//!
//! ```text
//!   gateway                                          proxy, which leads the write scope's range
//!     ── id, deadline, write scope, statement ─────► admit the id once; fetch a timestamp; run; commit
//!     ◄───────────────────── status, a spare id ───
//!   without a response:
//!     wait until the oracle has passed the deadline
//!     fence the write scope there, and look for the versions that the id has written
//! ```
//!
//! The *write scope* is a list of disjoint spans that hold few rows, often just one key. The transaction writes in its write scope if it
//! writes anything, and commits at or below the deadline. So the gateway learns the outcome from the write scope alone, even if the
//! proxy has died.
//!
//! A query needs none of that. It reads at a timestamp that the proxy fetches, and without a response the gateway runs it again.

pub(crate) mod ids;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, Mono, probe};
use futures::future::try_join_all;
use keyspace::{Key, NodeId, Span, Timestamp, TxnId};
use rpc::forward::{ForwardRequest, ForwardResponse, ScopeSpan, ScopeWrite, Status};
use rpc::range::{CheckKeysReply, CheckKeysRequest, ExportRequest, RangeBody, RangeReply};

use crate::error::unexpected;
use crate::forward::ids::SpareId;
use crate::route::forward_window::WINDOW_MIN;
use crate::unused_timestamp::UnusedId;
use crate::{
    CatalogTimestamp, Footprint, ReadProtection, Transaction, TxnClient, TxnError, TxnOptions, TxnResult,
    UnusedTimestamp,
};

/// The keys whose writers a search checks at the same time.
const CHECKS_MAX: usize = 64;

/// A key of the write scope that the transaction has written.
#[derive(Debug)]
pub struct WrittenRow {
    pub key: Key,
    /// `None` for a deletion. A proxy also omits a value that the gateway does not need.
    pub value: Option<Bytes>,
}

/// How a forwarded transaction has ended.
#[derive(Debug)]
pub enum Forwarded {
    /// It has committed. The rows are in the order of the write scope's spans, and within each in key order.
    Written(Vec<WrittenRow>),
    Unchanged,
    /// A query has returned these rows, which the SQL layer has encoded.
    Read(Bytes),
    /// It has had no effect, so the gateway runs the statement.
    Declined,
    /// Like `Declined`, and the proxy would decline this request again. It has not begun a speculative transaction.
    Unsupported,
}

/// What the gateway learns from the proxy.
#[derive(Debug, Default)]
pub struct ProxyReply {
    /// `None` if it is unknown.
    pub outcome: Option<Forwarded>,
    /// The encoded values that a declined statement has generated, for the gateway to use.
    pub generated: Bytes,
    /// What the commit has touched, if the proxy has reported that.
    pub footprint: Option<Footprint>,
}

impl From<Forwarded> for ProxyReply {
    fn from(outcome: Forwarded) -> ProxyReply {
        ProxyReply { outcome: Some(outcome), ..ProxyReply::default() }
    }
}

/// A forwarded transaction at its gateway.
pub struct Forwarding<'a> {
    client: &'a TxnClient,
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
    /// The transaction reads at it, and makes its hidden row ids from it, so that they follow those of earlier statements.
    start: UnusedTimestamp,
    /// Empty for a query.
    pub write_scope: Vec<Span>,
}

impl ProxyTicket {
    pub fn timestamp(&self) -> CatalogTimestamp {
        self.start.get()
    }
}

impl TxnClient {
    /// False on a single node.
    pub fn may_begin_elsewhere(&self) -> bool {
        self.shared.router.has_peers()
    }

    /// The other node that is known to lead the start of each span.
    pub fn proxy_of(&self, spans: &[Span]) -> Option<NodeId> {
        let mut leaders = spans.iter().map(|span| Some(self.shared.router.route_to_remote_leader(&span.start)?.0));
        let first = leaders.next()??;
        leaders.all(|leader| leader == Some(first)).then_some(first)
    }

    /// The requests between nodes that are saved if `proxy` fetches the timestamp and asks about `keys` in place of this
    /// node. It is negative if this node serves more of them itself.
    pub fn requests_saved(&self, proxy: NodeId, keys: impl Iterator<Item = Key>) -> i32 {
        // The oracle leads the first range.
        keys.chain([Key::MIN]).map(|key| self.shared.router.saved_by(proxy, &key)).sum()
    }

    /// Chooses the id and the deadline. `unused` was just fetched.
    pub async fn prepare_forwarding(&self, unused: Option<UnusedTimestamp>) -> TxnResult<Forwarding<'_>> {
        let (spare, protection) = self.take_id(unused, |_| true).await?;
        Ok(Forwarding::new(self, &spare, WINDOW_MIN, protection))
    }

    /// `unused`, or else a spare id that is usable, or else a fresh timestamp.
    pub(crate) async fn take_id(
        &self,
        unused: Option<UnusedTimestamp>,
        is_usable: impl Fn(CatalogTimestamp) -> bool,
    ) -> TxnResult<(SpareId, ReadProtection)> {
        let (shared, requested) = (&self.shared, self.shared.env.now());
        let spare = shared.spare_ids.take(requested);
        let spare = spare.filter(|spare| is_usable(spare.id.timestamp()));
        if let Some(spare) = unused.map(|unused| SpareId { id: unused.into(), requested }).or(spare) {
            let at = spare.id.timestamp().at;
            let protection = self.protect_reads(at);
            if shared.router.readers.has_covered(at) {
                return Ok((spare, protection));
            }
        }
        let unused = self.unused_timestamp().await?;
        let protection = self.protect_reads(unused.get().at);
        Ok((SpareId { id: unused.into(), requested }, protection))
    }

    /// Lets this node act as a proxy. `incarnation` was fetched after its process had started.
    pub fn accept_forwarded(&self, incarnation: Timestamp) {
        self.shared.received_ids.open(incarnation);
    }

    /// Serves a request at the proxy.
    pub async fn serve_forwarded<'a>(
        &self,
        request: &ForwardRequest,
        run: impl FnOnce(ProxyTicket) -> BoxFuture<'a, ProxyReply>,
    ) -> ForwardResponse {
        let Ok(fresh) = self.shared.fresh().await else { return ForwardResponse::default() };
        let (start, spare) = UnusedTimestamp::issued_with_spare(fresh);
        let Some(ticket) = self.admit_forwarded(request, start) else { return ForwardResponse::default() };
        let ProxyReply { outcome, generated, footprint } = run(ticket).await;
        let mut read = Bytes::new();
        let (status, mut rows) = match outcome {
            Some(Forwarded::Written(rows)) => (Status::Written, rows),
            Some(Forwarded::Unchanged) => (Status::Unchanged, Vec::new()),
            Some(Forwarded::Read(rows)) => {
                read = rows;
                (Status::Read, Vec::new())
            }
            Some(Forwarded::Declined) => (Status::Declined, Vec::new()),
            Some(Forwarded::Unsupported) => (Status::Unsupported, Vec::new()),
            None => (Status::Unknown, Vec::new()),
        };
        let value = if request.spans.is_empty() { rows.pop().and_then(|row| row.value) } else { None };
        let writes = rows.into_iter().map(|row| ScopeWrite { key: row.key.to_bytes(), value: row.value }).collect();
        let leader = self.shared.router.cached_leader(&request.first_key).map_or(0, |leader| leader.0);
        let (ranges, nodes) = footprint.map_or((0, 0), |it| (it.ranges, it.nodes));
        let spare = spare.timestamp();
        ForwardResponse {
            status: status.into(),
            value,
            spare_id: spare.at.0,
            spare_catalog: if spare.unsettled { 0 } else { spare.catalog.0 },
            leader,
            writes,
            generated,
            ranges,
            nodes,
            rows: read,
        }
    }

    fn admit_forwarded(&self, request: &ForwardRequest, start: UnusedTimestamp) -> Option<ProxyTicket> {
        let (now, ids) = (start.get().at, &self.shared.received_ids);
        if request.is_query() {
            probe!("forwarded_query_admitted");
            // No write can commit by this deadline.
            let ticket = ProxyTicket { id: now.into(), deadline: Timestamp::ZERO, start, write_scope: Vec::new() };
            return ids.is_open_at(now).then_some(ticket);
        }
        let (id, deadline) = (TxnId(request.txn), Timestamp(request.deadline));
        if !ids.admit(id, deadline, now) {
            probe!("forwarded_write_not_admitted");
            return None;
        }
        let span = |span: &ScopeSpan| Span::new(Key::new(span.start.clone()), Key::new(span.end.clone()));
        let write_scope = match &request.spans[..] {
            [] => vec![Span::point(Key::new(request.first_key.clone()))],
            spans => spans.iter().map(span).collect(),
        };
        Some(ProxyTicket { id, deadline, start, write_scope })
    }

    /// Has the leader of `first_key` run a query that makes so many `reads`. The result is never `Written` or `Unchanged`.
    pub async fn forward_query(&self, first_key: &Key, reads: u32, statement: Bytes) -> Forwarded {
        let router = &self.shared.router;
        let Some((leader, route)) = router.route_to_remote_leader(first_key) else { return Forwarded::Declined };
        let request = ForwardRequest { first_key: first_key.to_bytes(), statement, reads, ..ForwardRequest::default() };
        let response = router.forward(&route, leader, request).await;
        match response.status() {
            Status::Read => Forwarded::Read(response.rows),
            Status::Unsupported => Forwarded::Unsupported,
            _ => Forwarded::Declined,
        }
    }

    pub fn begin_forwarded(&self, ticket: ProxyTicket, options: TxnOptions) -> Transaction {
        let txn = self.open(ticket.id, ticket.start.get(), None, options);
        txn.core().state.lock().timestamps.set_commit_deadline(ticket.deadline);
        txn
    }
}

impl<'c> Forwarding<'c> {
    /// The deadline is at least `window` ahead of the oracle's estimated time.
    pub(crate) fn new(client: &'c TxnClient, spare: &SpareId, window: Duration, _protection: ReadProtection) -> Self {
        let (began, window) = (client.shared.env.now(), window.max(client.shared.router.forward_window.get()));
        let ahead_ms = (began.since(spare.requested) + window).as_millis() as u64;
        let deadline = Timestamp::new(spare.id.timestamp().at.unix_ms() + ahead_ms, 0);
        Forwarding { client, id: spare.id.get(), began, deadline, _protection }
    }

    /// The timestamps at which the transaction can begin and commit.
    pub fn lifetime(&self) -> RangeInclusive<Timestamp> {
        self.id.start()..=self.deadline
    }

    /// Sends the statement. If the reply has no outcome, only [`Forwarding::resolve`] can tell it.
    pub fn send<'a>(&'a self, write_scope: &'a [Span], statement: Bytes) -> BoxFuture<'a, ProxyReply> {
        Box::pin(async move {
            let (shared, first) = (&self.client.shared, &write_scope[0].start);
            let Some((leader, route)) = shared.router.route_to_remote_leader(first) else {
                return Forwarded::Declined.into();
            };
            let is_one_key = matches!(write_scope, [span] if span.as_point().is_some());
            let span = |span: &Span| ScopeSpan { start: span.start.to_bytes(), end: span.end.to_bytes() };
            let spans = if is_one_key { Vec::new() } else { write_scope.iter().map(span).collect() };
            let request = ForwardRequest {
                txn: self.id.0,
                deadline: self.deadline.0,
                first_key: first.to_bytes(),
                statement,
                spans,
                reads: 0,
            };
            shared.metrics.writes_forwarded.inc();
            let response = shared.router.forward(&route, leader, request).await;
            if response.spare_id != 0 {
                let (at, catalog) = (Timestamp(response.spare_id), Timestamp(response.spare_catalog));
                let id = UnusedId::received(CatalogTimestamp { at, catalog, unsettled: catalog == Timestamp::ZERO });
                shared.spare_ids.put(SpareId { id, requested: self.began }, shared.env.now());
            }
            let row = |write: ScopeWrite| WrittenRow { key: Key::new(write.key), value: write.value };
            let outcome = match response.status() {
                Status::Written if is_one_key => {
                    Some(Forwarded::Written(vec![WrittenRow { key: first.clone(), value: response.value }]))
                }
                Status::Written => Some(Forwarded::Written(response.writes.into_iter().map(row).collect())),
                Status::Unchanged => Some(Forwarded::Unchanged),
                Status::Declined => Some(Forwarded::Declined),
                Status::Unsupported => Some(Forwarded::Unsupported),
                Status::Unknown | Status::Read => None,
            };
            if let Some(Forwarded::Written(rows)) = &outcome {
                shared.note_own_commit(self.id, rows.iter().map(|row| row.key.clone()));
            }
            let footprint =
                (response.ranges > 0).then_some(Footprint { ranges: response.ranges, nodes: response.nodes });
            ProxyReply { outcome, generated: response.generated, footprint }
        })
    }

    /// Decides the outcome without the proxy. Its only error is [`TxnError::OutcomeUnknown`].
    pub fn resolve<'a>(&'a self, write_scope: &'a [Span]) -> BoxFuture<'a, TxnResult<Forwarded>> {
        Box::pin(async move {
            self.search(write_scope).await.map_err(|error| {
                self.client.shared.metrics.outcomes_unknown.inc();
                TxnError::OutcomeUnknown { why: error.to_string() }
            })
        })
    }

    /// An export fences its span and waits for the intents in it, so it returns every version that the transaction will ever
    /// have, even of rows that were changed since. No other transaction has the same commit timestamp, so one key of each
    /// timestamp is checked, and the timestamp then identifies all rows.
    async fn search(&self, write_scope: &[Span]) -> TxnResult<Forwarded> {
        let at = self.pass_deadline().await?;
        let (mut checked, mut committed_at, mut rows) = (BTreeSet::new(), None, Vec::new());
        for span in write_scope {
            let span = if env::sabotage("search_one_key") { Span::point(span.start.clone()) } else { span.clone() };
            let mut next = Some(ExportRequest::new(span, Some(self.id.start()), at));
            while let Some(request) = next {
                let page = self.client.export(request).await?;
                if committed_at.is_none() {
                    let unchecked = page.versions.iter().filter(|it| it.at <= self.deadline && checked.insert(it.at));
                    let mut keys: Vec<Key> = unchecked.map(|version| version.key.clone()).collect();
                    keys.dedup();
                    committed_at = self.find_commit(&keys, at).await?;
                }
                let own = page.versions.into_iter().filter(|version| Some(version.at) == committed_at);
                rows.extend(own.map(|version| WrittenRow { key: version.key, value: version.value }));
                next = page.resume;
            }
        }
        if committed_at.is_none() {
            probe!("forwarded_write_fenced");
            return Ok(Forwarded::Declined);
        }
        probe!("forwarded_write_found_committed");
        Ok(Forwarded::Written(rows))
    }

    /// The commit timestamp, if the transaction has written one of the keys.
    async fn find_commit(&self, keys: &[Key], at: Timestamp) -> TxnResult<Option<Timestamp>> {
        for keys in keys.chunks(CHECKS_MAX) {
            let mut checks = Vec::new();
            for key in keys {
                let check = CheckKeysRequest { txn: self.id, at, keys: vec![key.clone()] };
                checks.push(self.client.ask(key, RangeBody::CheckKeys(check)));
            }
            for reply in try_join_all(checks).await? {
                match reply {
                    RangeReply::Checked(CheckKeysReply::Committed { at }) => return Ok(Some(at)),
                    RangeReply::Checked(CheckKeysReply::Absent { .. }) => {}
                    other => return Err(unexpected(&other)),
                }
            }
        }
        Ok(None)
    }

    async fn pass_deadline(&self) -> TxnResult<Timestamp> {
        let shared = &self.client.shared;
        loop {
            let now = shared.fresh().await?.at;
            if now > self.deadline {
                return Ok(now);
            }
            shared.env.sleep(Duration::from_millis(self.deadline.unix_ms() - now.unix_ms() + 1).min(WINDOW_MIN)).await;
        }
    }
}
