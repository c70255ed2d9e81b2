//! Coordinates merges, and finishes the attempts of other nodes. `ranges/format/merging.rs` describes the steps.
//!
//! Any node may be the coordinator. The right range serves nothing while its replicas flush. That is brief, because each has just
//! flushed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Mono, buggify, hesitate, moment, probe};
use futures::future::join_all;
use keyspace::{Epoch, Key, NodeId, RangeId, SYSTEM_RANGE};
use placement::Placement;
use ranges::Store;
use ranges::format::merging::{Merging, are_colocated};
use rpc::range::{AdminReply, AdminRequest, MergeStep, RangeBody, RangeDescriptor, RangeReply, RangeRequest};
use rpc::{KvError, KvResult, Network, Request, Response};
use tokio::sync::watch;
use txn::TxnClient;

/// The age at which other nodes end an attempt. It is below `Knobs::range_unavailable`, after which requests to the
/// right range fail.
const TIMEOUT: Duration = Duration::from_secs(7);
const ATTEMPT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that the replicas of a range get to apply its freeze and make it durable.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub struct Merges {
    pub env: Env,
    pub store: Store,
    pub txn: TxnClient,
    pub placement: Placement,
    pub network: Arc<dyn Network>,
}

/// A merge that is running or was abandoned.
struct Attempt {
    number: u64,
    left_start: Key,
    right_start: Key,
    /// The epoch at which the right range is frozen.
    right_epoch: Epoch,
}

impl Merges {
    /// Ends the abandoned attempts of the ranges that this node leads.
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut seen = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(ATTEMPT_CHECK_INTERVAL) => {}
            }
            self.end_what_was_left(&mut seen).await;
        }
    }

    /// The descriptor and the size of the range that holds `key`. `None` if it was split manually, or was used within `quiet`.
    pub async fn consider(&self, key: &Key, quiet: Duration) -> KvResult<Option<(RangeDescriptor, u64)>> {
        match self.ask(key, MergeStep::Consider { quiet }).await {
            Ok(AdminReply::Quiet { range, bytes }) => Ok(Some((range, bytes))),
            Ok(_) => Err(refused("a range gave an answer of another kind")),
            Err(KvError::Refused { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// True if the range was split manually.
    pub async fn is_sticky(&self, range: &RangeDescriptor) -> KvResult<bool> {
        Ok(self.consider(range.spans.start(), Duration::ZERO).await?.is_none())
    }

    /// Merges the range that holds `key` with the one that follows its span, and returns both old descriptors.
    pub async fn merge_with_next(&self, key: &Key) -> KvResult<(RangeDescriptor, RangeDescriptor)> {
        let range = self.txn.describe(key).await?;
        let Some(span) = range.spans.span_at(key).filter(|span| span.end != Key::MAX) else {
            return Err(refused("it is the last range and has no neighbour to take in"));
        };
        let next = self.txn.describe(&span.end).await?;
        self.merge(&range, &next, None).await?;
        Ok((range, next))
    }

    /// Merges two ranges that have the same replicas. The one with the lower first key subsumes the other. With `quiet`, that other
    /// range must have been idle for that long and not be split manually.
    pub async fn merge(&self, one: &RangeDescriptor, other: &RangeDescriptor, quiet: Option<Duration>) -> KvResult<()> {
        let (left, right) = by_first_key(one, other);
        if left.id == SYSTEM_RANGE {
            return Err(refused("the system range stays apart"));
        }
        if left.spans.overlaps_set(&right.spans) {
            return Err(changed());
        }
        if !are_colocated(left, right) {
            return Err(refused(&format!("the replicas of {} and {} are not on the same nodes", left.id, right.id)));
        }
        self.check_protections().await?;
        // All replicas must be up. Flushing now also shortens the second flush, during which the range serves nothing.
        self.settle(left).await?;
        self.settle(right).await?;
        let attempt = Attempt {
            number: self.placement.timestamps().fresh().await?.first.0,
            left_start: left.spans.start().clone(),
            right_start: right.spans.start().clone(),
            right_epoch: right.epoch,
        };
        if let Err(error) = self.carry_out(left, right, &attempt, quiet).await {
            self.end(&attempt).await?;
            // It may have succeeded although the response was lost.
            let now = self.txn.describe(left.spans.start()).await;
            if !now.is_ok_and(|now| now.spans.contains(right.spans.start())) {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn carry_out(
        &self,
        left: &RangeDescriptor,
        right: &RangeDescriptor,
        attempt: &Attempt,
        quiet: Option<Duration>,
    ) -> KvResult<()> {
        let (number, right_epoch) = (attempt.number, attempt.right_epoch);
        let begin = MergeStep::Begin { right: attempt.right_start.clone(), right_epoch, attempt: number };
        // If another range has subsumed the left one, that range now holds the attempt, and could split off the key at
        // which others look for it.
        self.ask_for(left.id, &attempt.left_start, begin).await?;
        let freeze = MergeStep::Freeze {
            left: left.id,
            left_start: attempt.left_start.clone(),
            epoch: right_epoch,
            quiet,
            attempt: number,
        };
        let frozen = self.ask_for(right.id, &attempt.right_start, freeze).await?;
        moment!(&self.env, "frozen");
        if !env::sabotage("subsume_before_all_have_frozen") {
            self.settle(&frozen).await?;
        }
        // Neither range raises its threshold above the common one any more, so this check stays valid.
        self.check_protections().await?;
        let low_water = self.placement.timestamps().fresh().await?.first;
        hesitate!(&self.env, "hesitated_before_subsuming", 0.3);
        self.ask(&attempt.left_start, MergeStep::Subsume { right: frozen, low_water, attempt: number }).await?;
        Ok(())
    }

    /// A merged range has the higher of the two GC thresholds, which must be below every protection (rule 42).
    pub async fn check_protections(&self) -> KvResult<()> {
        let retention = self.placement.leader().retention(None).await?;
        match retention.holds.iter().find(|hold| hold.at <= retention.published) {
            Some(hold) => {
                Err(refused(&format!("{} is further behind than the history of other tables", hold.description)))
            }
            None => Ok(()),
        }
    }

    /// Makes sure that an attempt that has not succeeded never will, and that its ranges serve again.
    async fn end(&self, attempt: &Attempt) -> KvResult<()> {
        let Attempt { number, left_start, right_start, right_epoch } = attempt;
        let number = *number;
        if !env::sabotage("thaw_before_it_is_canceled") {
            let canceled = self.ask(left_start, MergeStep::Cancel { attempt: number }).await?;
            if matches!(canceled, AdminReply::Canceled { was_open: false }) {
                return Ok(());
            }
        }
        self.ask(right_start, MergeStep::Thaw { epoch: *right_epoch, attempt: number }).await?;
        self.ask(left_start, MergeStep::Forget { attempt: number }).await?;
        Ok(())
    }

    async fn ask(&self, key: &Key, step: MergeStep) -> KvResult<AdminReply> {
        match self.txn.ask(key, RangeBody::Admin(AdminRequest::Merge(step))).await? {
            RangeReply::Admin(reply) => Ok(reply),
            _ => Err(refused("a range gave an answer of another kind")),
        }
    }

    /// Sends a step whose response is a descriptor, which must be that of `range`.
    async fn ask_for(&self, range: RangeId, key: &Key, step: MergeStep) -> KvResult<RangeDescriptor> {
        match self.ask(key, step).await? {
            AdminReply::Descriptors(now) => now.into_iter().find(|now| now.id == range).ok_or_else(changed),
            _ => Err(refused("a range gave an answer of another kind")),
        }
    }

    /// Waits until every replica has durably applied this epoch.
    async fn settle(&self, range: &RangeDescriptor) -> KvResult<()> {
        let settled = join_all(range.replicas.iter().map(|replica| self.settle_on(range, replica.node))).await;
        settled.into_iter().collect()
    }

    async fn settle_on(&self, range: &RangeDescriptor, node: NodeId) -> KvResult<()> {
        let deadline = self.env.now() + FREEZE_TIMEOUT;
        loop {
            let body = RangeBody::Admin(AdminRequest::Merge(MergeStep::Settle { epoch: range.epoch }));
            let request = RangeRequest { range: range.id, epoch: range.epoch, body };
            let call = self.network.call(node, Request::Range(request));
            let why = match self.env.timeout(deadline.since(self.env.now()), call).await {
                Some(Ok(Response::Range(Ok(_)))) => return Ok(()),
                Some(Ok(Response::Range(Err(error @ KvError::NotSupported { .. })))) => return Err(error),
                Some(Ok(Response::Range(Err(error)))) => error.to_string(),
                Some(Ok(Response::Cluster(_))) => "an answer of another kind".to_owned(),
                Some(Err(error)) => error.to_string(),
                None => "it takes too long".to_owned(),
            };
            if self.env.now() >= deadline {
                return Err(refused(&format!("the replica of {} on {node} does not keep up: {why}", range.id)));
            }
            self.env.sleep(PAUSE).await;
        }
    }

    // ---- abandoned attempts ----

    async fn end_what_was_left(&self, seen: &mut BTreeMap<(RangeId, u64), Mono>) {
        let now = self.env.now();
        let attempts: Vec<(RangeId, Attempt)> =
            self.store.merging().into_iter().map(|(range, merging)| (range.id, attempt_of(&range, merging))).collect();
        seen.retain(|key, _| attempts.iter().any(|(range, attempt)| (*range, attempt.number) == *key));
        let is_old = |(range, attempt): &(RangeId, Attempt)| {
            let since = seen.entry((*range, attempt.number)).or_insert(now);
            let is_old = now.since(*since) >= TIMEOUT || buggify!(&self.env, "merge_ends_early", 0.5);
            *since = if is_old { now } else { *since };
            is_old
        };
        let old: Vec<(RangeId, Attempt)> = attempts.into_iter().filter(is_old).collect();
        let end = |(range, attempt): (RangeId, Attempt)| async move {
            match self.end(&attempt).await {
                Ok(()) => probe!("merge_ended_by_another_node"),
                Err(error) => tracing::info!(%range, %error, "an abandoned merge cannot be ended yet"),
            }
        };
        join_all(old.into_iter().map(end)).await;
    }
}

fn attempt_of(range: &RangeDescriptor, merging: Merging) -> Attempt {
    let start = range.spans.start().clone();
    match merging {
        Merging::Left { right, right_epoch, attempt, .. } => {
            Attempt { number: attempt, left_start: start, right_start: right, right_epoch }
        }
        Merging::Right { left_start, attempt, .. } => {
            Attempt { number: attempt, left_start, right_start: start, right_epoch: range.epoch }
        }
    }
}

/// The range that would subsume the other, and then that other one.
pub fn by_first_key<'r>(
    one: &'r RangeDescriptor,
    other: &'r RangeDescriptor,
) -> (&'r RangeDescriptor, &'r RangeDescriptor) {
    if one.spans.start() < other.spans.start() { (one, other) } else { (other, one) }
}

pub fn changed() -> KvError {
    refused("the ranges have changed meanwhile")
}

pub fn refused(why: &str) -> KvError {
    KvError::Refused { why: why.to_owned() }
}
