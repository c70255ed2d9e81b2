//! Merges the small, idle ranges that this node leads with their neighbours, one at a time.
//!
//! A neighbour holds the keys that follow one of the range's spans, so in a colocation group it has the next values. Together
//! the two must have at most a quarter of `Knobs::range_bytes_max`, so that they are not split again soon. Both must have been
//! idle for `Knobs::merge_after`, and the split between them must not be a manual one.

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Env, Mono};
use keyspace::{Key, RangeId, SYSTEM_RANGE, SpanSet};
use ranges::Store;
use rpc::KvResult;
use rpc::cluster::ReplicaStatus;
use tokio::sync::watch;

use super::layout::Layouts;
use super::moves::Mover;

/// The longest pause between two searches that found nothing to merge.
const SEARCH_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// Two ranges are merged if their total size is at most the split size divided by this.
const SIZE_DIVISOR: u64 = 4;
/// The most neighbours that are considered in one turn of a range.
const NEIGHBOURS_MAX: usize = 8;

pub struct IdleMerges {
    pub env: Env,
    pub store: Store,
    pub mover: Mover,
    pub layouts: Layouts,
}

impl IdleMerges {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let after = self.env.knobs().merge_after;
        let (shortest, mut tried) = (self.env.knobs().node_heartbeat, BTreeMap::new());
        let mut pause = shortest;
        loop {
            let search = async {
                self.env.sleep(pause).await;
                !after.is_zero() && self.search(&mut tried, after).await
            };
            let was_one = tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                was_one = search => was_one,
            };
            // If no range has been idle long enough, none will be soon.
            pause = if was_one { shortest } else { (after / 60).min(SEARCH_INTERVAL_MAX).max(shortest) };
        }
    }

    fn bytes_max(&self) -> u64 {
        self.env.knobs().range_bytes_max.get() / SIZE_DIVISOR
    }

    /// Returns true if some range was a candidate for a merge.
    async fn search(&self, tried: &mut BTreeMap<RangeId, Mono>, after: Duration) -> bool {
        let led = self.store.leading();
        let is_candidate = |range: RangeId, bytes: u64| {
            range != SYSTEM_RANGE && bytes <= self.bytes_max() && self.store.quiet_for(range) >= after
        };
        let candidates = led.iter().filter(|status| is_candidate(status.descriptor.id, status.size_bytes));
        let candidates: BTreeMap<_, _> = candidates.map(|status| (status.descriptor.id, status)).collect();
        let Some(status) = take_turn(tried, &candidates, self.env.now(), after) else { return false };
        let range = status.descriptor.id;
        match Box::pin(self.merge_with_neighbour(status, after)).await {
            // The merged range may be a candidate for another merge.
            Ok(true) => tried.retain(|tried, _| *tried != range),
            Ok(false) => {}
            Err(error) => tracing::debug!(%range, %error, "a range was not merged with its neighbour"),
        }
        true
    }

    /// Returns false if no neighbour qualifies.
    async fn merge_with_neighbour(&self, status: &ReplicaStatus, after: Duration) -> KvResult<bool> {
        let (own, merges) = (&status.descriptor, &self.mover.merges);
        let mut seen = SpanSet::default();
        for _ in 0..NEIGHBOURS_MAX {
            let next = own.spans.iter().find(|span| span.end != Key::MAX && !seen.contains(&span.end));
            let Some(span) = next else { break };
            let Some((other, bytes)) = merges.consider(&span.end, after).await? else {
                seen = seen.union(&merges.txn.describe(&span.end).await?.spans);
                continue;
            };
            seen = seen.union(&other.spans);
            if status.size_bytes + bytes > self.bytes_max()
                || other.spans.main_start() < own.spans.main_start() && merges.is_sticky(own).await?
                || !self.layouts.current().await?.may_share_range(&own.spans.union(&other.spans))
            {
                continue;
            }
            // The leaders of both ranges choose the same one to move.
            let moves_itself = (status.size_bytes, other.id) < (bytes, own.id);
            let (small, large) = if moves_itself { (own, &other) } else { (&other, own) };
            self.mover.merge_idle(small, large, after).await?;
            let why = format!("both are small, and have been idle for {} s", after.as_secs());
            merges.placement.note(own.id, format!("merged with {}", other.id), why);
            return Ok(true);
        }
        Ok(false)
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
