//! Decides how much history the cluster keeps, and reports the holders that keep more.
//!
//! In each round a node advances its read horizon, and the leader of the system range expires the history that is older
//! than `cairn.history_retention`.

use std::sync::Arc;
use std::time::Duration;

use env::{Counter, Env};
use futures::future::join;
use keyspace::{NodeId, Span, SpanSet, Timestamp};
use membership::Contact;
use monitor::brief;
use placement::LeaderClient;
use ranges::Store;
use rpc::range::{AdminRequest, RangeBody, RangeDescriptor, RangeRequest};
use rpc::retention::retention_request::Change;
use rpc::retention::{Hold, Retention};
use sqlstate::SqlResult;
use tokio::sync::watch;
use txn::{TxnClient, TxnError, TxnResult};

use crate::thresholds::Thresholds;

/// The most holders that a message names.
const NAMED_HOLDERS_MAX: usize = 3;

/// The heartbeats between two requests for the holders while no disk is low.
const EXPLANATION_HEARTBEATS: u64 = 20;

/// A task that waits for a round notices a shorter retention within this time.
const SETTING_POLL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct History {
    pub env: Env,
    pub node: NodeId,
    pub store: Store,
    pub txn: TxnClient,
    pub leader: LeaderClient,
    pub contact: Arc<Contact>,
    pub sql: Arc<gateway::Server>,
    pub gc_read_bytes: Counter,
}

impl History {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            _ = join(self.keep_expiring(), self.keep_explaining()) => {}
        }
    }

    /// The pause between two rounds of expiry, of garbage collection, or of clearing dropped tables.
    pub async fn pause(&self) {
        let began = self.env.now();
        loop {
            let interval =
                (self.sql.settings.history_retention() / 10).clamp(Duration::from_millis(100), Duration::from_secs(60));
            let left = interval.saturating_sub(self.env.now().since(began));
            self.env.sleep(left.min(SETTING_POLL)).await;
            if left <= SETTING_POLL {
                return;
            }
        }
    }

    pub fn leads_system_range(&self) -> bool {
        self.store.system_term().borrow().is_some()
    }

    pub async fn retention(&self) -> TxnResult<Retention> {
        Ok(self.leader.retention(None).await?)
    }

    pub(super) async fn thresholds(&self, retention: &Retention) -> TxnResult<Thresholds> {
        match retention.common_threshold() {
            common if common.0 == retention.threshold => Ok(Thresholds::uniform(common)),
            _ => Ok(Thresholds::new(retention, self.sql.catalogs().latest(None).await?)),
        }
    }

    /// Gives `span` ranges of its own, and raises them to a threshold that other keys may not have.
    pub(super) async fn raise_apart(&self, span: &Span, threshold: Timestamp) -> TxnResult<()> {
        let mut left = SpanSet::from(span.clone());
        while !left.is_empty() {
            let range = self.txn.describe(left.start()).await?;
            if !span.contains_span(&range.spans.hull()) {
                self.split_apart(&range.spans, span).await?;
                continue;
            }
            let raise = AdminRequest::RaiseGcThreshold { within: span.clone(), threshold };
            self.txn.ask(left.start(), RangeBody::Admin(raise)).await?;
            // Keys that left the range before the request have not been raised.
            if self.txn.describe(left.start()).await?.epoch.span == range.epoch.span {
                left = left.difference(&range.spans);
            }
        }
        Ok(())
    }

    /// Separates the keys in `span` from the other keys of a range. A range of one span is split into such ranges.
    async fn split_apart(&self, range: &SpanSet, span: &Span) -> TxnResult<()> {
        if range.len() > 1 {
            return self.txn.split_off(range.within(span).collect()).await;
        }
        self.txn.split_at(if *range.start() < span.start { span.start.clone() } else { span.end.clone() }).await
    }

    /// Raises a range that this node leads to a threshold that only its own keys may have. It fails if the range has changed.
    pub(super) async fn raise_own(&self, range: &RangeDescriptor, threshold: Timestamp) -> TxnResult<()> {
        // The epoch excludes the keys between the spans, so the request must not be routed again.
        let body = RangeBody::Admin(AdminRequest::RaiseGcThreshold { within: range.spans.hull(), threshold });
        self.store.handle(self.node, RangeRequest { range: range.id, epoch: range.epoch, body }).await?;
        Ok(())
    }

    async fn keep_expiring(&self) {
        loop {
            match self.expire().await {
                Ok(()) => self.pause().await,
                Err(error) => {
                    tracing::debug!(%error, "history could not expire, which will be retried");
                    self.env.sleep(self.env.knobs().node_heartbeat).await;
                }
            }
        }
    }

    async fn expire(&self) -> SqlResult<()> {
        let now = self.txn.advance_read_horizon().await?;
        if self.leads_system_range() {
            // A stale setting would destroy history that an operator has just asked for.
            self.sql.settings.load().await?;
            let up_to = self.txn.oracle().jumps().await?.before(now, self.sql.settings.history_retention());
            self.leader.retention(Some(Change::Expire(up_to.0))).await.map_err(TxnError::from)?;
        }
        Ok(())
    }

    /// Keeps the error about a full disk current. The first such error comes before this task sees a low disk.
    async fn keep_explaining(&self) {
        for beat in 0_u64.. {
            self.env.sleep(self.env.knobs().node_heartbeat).await;
            let is_low = self.store.low_disk().is_some() || !self.contact.low_disks().is_empty();
            if is_low || beat.is_multiple_of(EXPLANATION_HEARTBEATS) {
                self.txn.set_space_holders(self.explain(&self.retention().await.unwrap_or_default()));
            }
        }
    }

    /// Names everything that would keep the space of a row that is deleted now.
    pub fn explain(&self, retention: &Retention) -> String {
        let kept = format!(
            "Deleted rows are kept for {} (cairn.history_retention).",
            brief(self.sql.settings.history_retention())
        );
        [kept].into_iter().chain(name_holders(retention, Timestamp::MAX)).collect::<Vec<_>>().join(" ")
    }
}

/// A sentence about the protections up to `up_to`, and about a transaction that has outlasted the retention.
pub fn name_holders(retention: &Retention, up_to: Timestamp) -> Option<String> {
    let name = |hold: &Hold| match hold.description.is_empty() {
        true => jobs::describe_protection_owner(&hold.owner),
        false => hold.description.clone(),
    };
    let mut holders: Vec<_> =
        retention.holds.iter().filter(|it| it.at <= up_to.0).map(|it| (it.at, name(it))).collect();
    if (1..=retention.expired.min(up_to.0)).contains(&retention.oldest_read) {
        holders.push((retention.oldest_read, format!("an open transaction on {}", NodeId(retention.oldest_reader))));
    }
    holders.sort();
    let age = |at: u64| brief(Duration::from_millis(Timestamp(retention.now.saturating_sub(at)).unix_ms()));
    let mut named: Vec<_> =
        holders.iter().take(NAMED_HOLDERS_MAX).map(|(at, name)| format!("{name} ({} old)", age(*at))).collect();
    if holders.len() > named.len() {
        named.push(format!("{} more", holders.len() - named.len()));
    }
    (!named.is_empty()).then(|| format!("Old row versions are held by {}.", named.join("; ")))
}
