//! Merges small, idle adjacent ranges, and finishes the attempts of other nodes. `ranges/format/merging.rs` describes
//! the steps.
//!
//! * **Candidates**: together at most a quarter of `Knobs::range_bytes_max`, so that they are not split again soon;
//!   both idle for `Knobs::merge_after`; not split manually. If their replicas are on different nodes, those of the
//!   right range are moved first, unless that would spread them less well over the localities.
//! * **Coordinator**: the node that leads the left range. It runs one merge at a time.
//! * **Cost**: the right range serves nothing while its replicas flush. That is brief, because each has just flushed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Mono, buggify, hesitate, moment, probe};
use futures::future::{join, join_all};
use keyspace::{Epoch, Key, NodeId, RangeId, SYSTEM_RANGE};
use placement::{Placement, colocating_move};
use ranges::Store;
use ranges::format::merging::{Merging, are_colocated};
use rpc::cluster::{ClusterRequest, ManualMove};
use rpc::range::{AdminReply, AdminRequest, MergeStep, RangeBody, RangeDescriptor, RangeReply, RangeRequest};
use rpc::{KvError, KvResult, Network, Request, Response};
use tokio::sync::watch;
use txn::TxnClient;

use crate::heartbeat::Contact;

/// The age at which other nodes end an attempt. It is below `Knobs::range_unavailable`, after which requests to the
/// right range fail.
const TIMEOUT: Duration = Duration::from_secs(7);
const ATTEMPT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that the replicas of a range get to apply its freeze and make it durable.
const FREEZE_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two searches that found nothing to merge.
const SEARCH_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// Two ranges are merged if their total size is at most the split size divided by this.
const SIZE_DIVISOR: u64 = 4;

#[derive(Clone)]
pub struct Merges {
    pub env: Env,
    pub store: Store,
    pub txn: TxnClient,
    pub placement: Placement,
    pub network: Arc<dyn Network>,
    pub contact: Arc<Contact>,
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
    pub async fn run(self, stopping: watch::Receiver<bool>) {
        // Concurrently, so that frozen ranges never wait for a merge of this node.
        join(self.merge_neighbours(stopping.clone()), self.end_attempts(stopping)).await;
    }

    async fn merge_neighbours(&self, mut stopping: watch::Receiver<bool>) {
        let after = self.env.knobs().merge_after;
        let (shortest, mut tried) = (self.env.knobs().node_heartbeat, BTreeMap::new());
        let mut pause = shortest;
        while self.pause(pause, &mut stopping).await {
            let was_one = !after.is_zero() && self.search_for_merges(&mut tried, after).await;
            // If no range has been idle long enough, none will be soon.
            pause = if was_one { shortest } else { (after / 60).min(SEARCH_INTERVAL_MAX).max(shortest) };
        }
    }

    async fn end_attempts(&self, mut stopping: watch::Receiver<bool>) {
        let mut seen = BTreeMap::new();
        while self.pause(ATTEMPT_CHECK_INTERVAL, &mut stopping).await {
            self.end_what_was_left(&mut seen).await;
        }
    }

    /// Returns false if the node is stopping.
    async fn pause(&self, pause: Duration, stopping: &mut watch::Receiver<bool>) -> bool {
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => false,
            () = self.env.sleep(pause) => true,
        }
    }

    // ---- choosing ranges ----

    /// Returns true if some range was a candidate for a merge.
    async fn search_for_merges(&self, tried: &mut BTreeMap<RangeId, Mono>, after: Duration) -> bool {
        let size_max = self.env.knobs().range_bytes_max.get() / SIZE_DIVISOR;
        let led = self.store.leading();
        let is_candidate = |range: RangeId, bytes: u64| {
            range != SYSTEM_RANGE && bytes <= size_max && self.store.quiet_for(range) >= after
        };
        let candidates = led.iter().filter(|status| is_candidate(status.descriptor.id, status.size_bytes));
        let candidates: BTreeMap<_, _> = candidates.map(|status| (status.descriptor.id, status)).collect();
        let Some(status) = take_turn(tried, &candidates, self.env.now(), after) else { return false };
        let left = status.descriptor.id;
        let end = &status.descriptor.span.end;
        if *end == Key::MAX {
            return true;
        }
        // Checked before any replica is moved for the merge.
        let (right, bytes) = match self.ask(end, MergeStep::Consider { quiet: after }).await {
            Ok(AdminReply::Quiet { range, bytes }) => (range, bytes),
            answer => {
                tracing::debug!(%left, at = %end, ?answer, "ranges were not merged");
                return true;
            }
        };
        if right.span.start != *end || status.size_bytes + bytes > size_max {
            return true;
        }
        if let Some((from, to)) = colocating_move(&status.descriptor, &right, &self.contact.localities()) {
            let move_replica =
                || ClusterRequest::Move { range: right.id, manual_move: ManualMove::Replica { from, to } };
            let asked = self.placement.leader().ask(move_replica).await;
            tracing::debug!(%left, right = %right.id, %from, %to, ?asked, "neighbouring ranges are on different nodes");
            return true;
        }
        match self.merge(&status.descriptor.span.start, Some(after)).await {
            Ok((_, right)) => {
                let why = format!("both are small, and have been idle for {} s", after.as_secs());
                self.placement.note(left, format!("merged with {}", right.id), why);
                // The merged range may be a candidate for another merge.
                tried.remove(&left);
            }
            Err(error) => tracing::debug!(%left, %error, "a range was not merged with its neighbour"),
        }
        true
    }

    // ---- merging ----

    /// Merges the range that holds `key` with the next one, and returns both old descriptors. With `quiet`, the right
    /// range must have been idle for that long and not be split manually.
    pub async fn merge(&self, key: &Key, quiet: Option<Duration>) -> KvResult<(RangeDescriptor, RangeDescriptor)> {
        let left = self.txn.describe(key).await?;
        if left.span.end == Key::MAX {
            return Err(refused("it is the last range and has no neighbour to take in"));
        }
        let right = self.txn.describe(&left.span.end).await?;
        if left.id == SYSTEM_RANGE {
            return Err(refused("the system range stays apart"));
        }
        if right.span.start != left.span.end {
            return Err(changed());
        }
        if !are_colocated(&left, &right) {
            return Err(refused(&format!("the replicas of {} and {} are not on the same nodes", left.id, right.id)));
        }
        self.check_protections().await?;
        // All replicas must be up. Flushing now also shortens the second flush, during which the range serves nothing.
        self.settle(&left).await?;
        self.settle(&right).await?;
        let attempt = Attempt {
            number: self.placement.timestamps().fresh().await?.first.0,
            left_start: left.span.start.clone(),
            right_start: right.span.start.clone(),
            right_epoch: right.epoch,
        };
        if let Err(error) = self.carry_out(&left, &right, &attempt, quiet).await {
            self.end(&attempt).await?;
            // It may have succeeded although the response was lost.
            let now = self.txn.describe(&left.span.start).await;
            if !now.is_ok_and(|now| now.span.contains(&right.span.start)) {
                return Err(error);
            }
        }
        Ok((left, right))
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
    async fn check_protections(&self) -> KvResult<()> {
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

/// Chooses the candidate that was tried least recently, unless that was within `interval`.
fn take_turn<'c, T>(
    tried: &mut BTreeMap<RangeId, Mono>,
    candidates: &'c BTreeMap<RangeId, T>,
    now: Mono,
    interval: Duration,
) -> Option<&'c T> {
    let is_recent = |at: &Mono| now.since(*at) < interval;
    tried.retain(|range, at| is_recent(at) || candidates.contains_key(range));
    let (range, candidate) = candidates.iter().min_by_key(|(range, _)| tried.get(*range).copied())?;
    if tried.get(range).is_some_and(is_recent) {
        return None;
    }
    tried.insert(*range, now);
    Some(candidate)
}

fn attempt_of(range: &RangeDescriptor, merging: Merging) -> Attempt {
    let start = range.span.start.clone();
    match merging {
        Merging::Left { right, right_epoch, attempt, .. } => {
            Attempt { number: attempt, left_start: start, right_start: right, right_epoch }
        }
        Merging::Right { left_start, attempt, .. } => {
            Attempt { number: attempt, left_start, right_start: start, right_epoch: range.epoch }
        }
    }
}

fn changed() -> KvError {
    refused("the ranges have changed meanwhile")
}

fn refused(why: &str) -> KvError {
    KvError::Refused { why: why.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ranges that are tried in six seconds, one a second and each at most every three.
    fn turns(count: u64) -> Vec<u64> {
        let (mut tried, candidates) = (BTreeMap::new(), (1..=count).map(|id| (RangeId(id), id)).collect());
        let times = (0..6).map(|second| Mono::default() + Duration::from_secs(second));
        times.filter_map(|now| take_turn(&mut tried, &candidates, now, Duration::from_secs(3)).copied()).collect()
    }

    #[test]
    fn every_candidate_is_tried_before_any_is_tried_again() {
        assert_eq!(turns(5), [1, 2, 3, 4, 5, 1]);
        assert_eq!(turns(2), [1, 2, 1, 2]);
    }
}
