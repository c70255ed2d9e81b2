//! Garbage collection for the ranges that this node leads.
//!
//! A pass reads the whole range, so it runs only when the range's garbage and its writes since the last pass reach a
//! fixed share of its versions. The cost of collection then follows the writes, not the size of the data. A range also
//! earns credit for each round that it waits, so a little garbage is removed eventually too, sooner in a small range
//! than in a large one. Up to a quarter of a large range may be garbage.
//!
//! A range has one GC threshold. If a protection of another table holds back much garbage, the range is split.
//!
//! Inserts count as possible garbage, so a range that only grows is read again each time it has grown by a third. Exact
//! statistics would make every write read the version that it replaces.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{self, StreamExt};
use keyspace::{RangeId, SpanSet, Timestamp};
use mvcc::Pins;
use prost::Message;
use ranges::{Abandoned, Forecast};
use rpc::cluster::ReplicaStatus;
use rpc::retention::{Retention, StoredPass};
use tokio::sync::watch;
use txn::TxnResult;

use crate::bases::Bases;
use crate::history::History;
use crate::thresholds::Thresholds;

/// The most versions that a pass reads for each one that may be garbage.
const VISITS_PER_GARBAGE: u64 = 4;
/// The versions that a range with any garbage may read for each round that it has waited.
const VISITS_PER_ROUND: u64 = 20_000;

/// The ranges that are collected at the same time.
const CONCURRENCY: usize = 4;

/// This much garbage justifies splitting it off into a range of its own.
const SPLIT_VERSIONS_MIN: u64 = 1000;
pub(super) const SPLIT_BYTES_MIN: u64 = 1 << 20;

/// A range with fewer bytes is read again by each new leader, which is cheaper than waking it to store the last pass.
const STORED_BYTES_MIN: u64 = 1 << 20;

pub struct GarbageCollection {
    history: History,
    passes: BTreeMap<RangeId, Pass>,
    /// What the current round keeps for branches.
    pins: Arc<Pins>,
}

/// The result of the last pass over a range.
#[derive(Default)]
struct Pass {
    /// The span version of the range's epoch.
    span: u64,
    /// The applied index when the pass began.
    applied: u64,
    /// The versions that the range had then, without those that the pass removed.
    versions: u64,
    forecast: Forecast,
    /// The fingerprint of the pins that the pass has honoured.
    pins: u64,
    /// The highest threshold at which the pass has looked for garbage that a split would release.
    split_checked: Timestamp,
    /// The rounds since then in which the range may have had garbage.
    rounds: u64,
}

impl Pass {
    /// Counts a round, and returns true if the next pass is due.
    fn count_round(&mut self, applied: u64, versions: u64, threshold: Timestamp) -> bool {
        let garbage = self.forecast.garbage_at(threshold);
        if garbage.is_none() && applied == self.applied {
            return false;
        }
        self.rounds += 1;
        let suspects = garbage.unwrap_or(0) + versions.saturating_sub(self.versions);
        suspects * VISITS_PER_GARBAGE + self.rounds * VISITS_PER_ROUND >= versions
    }
}

impl GarbageCollection {
    pub fn new(history: History) -> GarbageCollection {
        GarbageCollection { history, passes: BTreeMap::new(), pins: Arc::default() }
    }

    pub async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        loop {
            let round = async {
                self.history.pause().await;
                let retention = self.history.retention().await?;
                self.round(&retention, false).await
            };
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                outcome = round => if let Err(error) = outcome {
                    tracing::debug!(%error, "garbage collection is retried in the next round");
                },
            }
        }
    }

    /// Makes the passes that are due, or with `is_forced` one over every range.
    pub async fn round(&mut self, retention: &Retention, is_forced: bool) -> TxnResult<()> {
        let (thresholds, mut led) = (self.history.thresholds(retention).await?, self.history.store.leading());
        if thresholds.common == Timestamp::ZERO {
            return Ok(());
        }
        let Some(bases) = Bases::read(&self.history.txn, thresholds.common).await? else { return Ok(()) };
        self.pins = Arc::new(bases.pins());
        self.passes.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
        led.retain(|status| is_forced || self.is_due(status, &thresholds));
        let passes: Vec<_> = led.into_iter().map(|status| Box::pin(self.pass(status, &thresholds))).collect();
        let outcomes: Vec<_> = stream::iter(passes).buffer_unordered(CONCURRENCY).collect().await;
        let mut result = Ok(());
        for outcome in outcomes {
            match outcome {
                Ok(pass) => self.passes.extend(pass),
                Err(error) => result = Err(error),
            }
        }
        result
    }

    fn is_due(&mut self, status: &ReplicaStatus, thresholds: &Thresholds) -> bool {
        let (range, spans) = (status.descriptor.id, &status.descriptor.spans);
        let last = self.passes.remove(&range).or_else(|| self.inherit(status));
        let Some(mut last) = last.filter(|last| last.span == status.descriptor.epoch.span) else { return true };
        if last.pins != 0 && last.pins != self.pins_of(spans) {
            // A branch may have released versions, which is treated like a small write.
            last.applied = 0;
        }
        let threshold = match last.forecast.first {
            // No threshold makes any version garbage.
            None => thresholds.common,
            // Garbage that a split would release counts too, until a pass has looked for it.
            Some(_) if last.split_checked < last.forecast.last => thresholds.highest(spans),
            Some(_) => thresholds.of(spans),
        };
        self.passes.entry(range).or_insert(last).count_round(status.applied, status.keys, threshold)
    }

    /// A hash of what branches keep in `spans`, which is 0 if they keep nothing.
    fn pins_of(&self, spans: &SpanSet) -> u64 {
        spans.iter().fold(0, |hash: u64, span| hash.wrapping_mul(31).wrapping_add(self.pins.fingerprint(span)))
    }

    /// The last pass of an earlier leader or process.
    fn inherit(&self, status: &ReplicaStatus) -> Option<Pass> {
        let stored = StoredPass::decode(self.history.store.last_gc_pass(status.descriptor.id).ok()??).ok()?;
        let forecast = Forecast {
            first: stored.first.map(Timestamp),
            last: Timestamp(stored.last),
            versions: stored.future_versions,
        };
        // Elections advance the applied index too, so only the count of versions shows writes.
        let applied = if status.keys == stored.versions { status.applied } else { 0 };
        Some(Pass {
            span: stored.span,
            applied,
            versions: stored.versions,
            forecast,
            pins: stored.pins,
            ..Pass::default()
        })
    }

    /// `None` if the range was split, so that its parts need passes of their own.
    async fn pass(&self, status: ReplicaStatus, thresholds: &Thresholds) -> TxnResult<Option<(RangeId, Pass)>> {
        let (store, range, spans) = (&self.history.store, status.descriptor.id, &status.descriptor.spans);
        let (threshold, mut split_checked, mut is_split) = (thresholds.of(spans), Timestamp::ZERO, false);
        for (part, higher) in thresholds.held_back(spans) {
            split_checked = split_checked.max(higher);
            let versions =
                if env::buggify!(&self.history.env, "few_keys_are_many", 0.5) { 1 } else { SPLIT_VERSIONS_MIN };
            if store.garbage_exceeds(range, part.clone(), higher, &self.pins, versions, SPLIT_BYTES_MIN).await? {
                self.history.raise_apart(&part, higher).await?;
                tracing::info!(%range, %part, "split off a table whose garbage a protection of another table held back");
                is_split = true;
            }
        }
        if is_split {
            return Ok(None);
        }
        self.history.gc_read_bytes.inc_by(status.size_bytes);
        let (removed, forecast) = match store.forecast_garbage(range, threshold, &self.pins).await? {
            Some(forecast) => (0, forecast),
            None => {
                if threshold > thresholds.common {
                    self.history.raise_own(&status.descriptor, threshold).await?;
                }
                let collected = store.collect_garbage(range, threshold, &self.pins).await?;
                tracing::debug!(%range, versions = collected.versions, records = collected.records, "collected garbage");
                (collected.versions, collected.left)
            }
        };
        // Only the records of abandoned transactions outlast a pass at their threshold.
        if forecast.garbage_at(threshold).is_some()
            && let Err(error) = Box::pin(self.finish_abandoned(range, threshold)).await
        {
            tracing::debug!(%range, %error, "abandoned transactions are finished in a later pass");
        }
        let pins = self.pins_of(spans);
        let (span, versions) = (status.descriptor.epoch.span, status.keys.saturating_sub(removed));
        let mut pass = Pass { span, applied: status.applied, versions, forecast, pins, split_checked, rounds: 0 };
        if self.store_pass(&status, &pass).await? {
            pass.applied += 1;
        }
        Ok(Some((range, pass)))
    }

    /// Resolves the intents that dead gateways have left, so that the next pass removes their records.
    async fn finish_abandoned(&self, range: RangeId, threshold: Timestamp) -> TxnResult<()> {
        for Abandoned { txn, anchor, commit_at } in self.history.store.abandoned_transactions(range, threshold).await? {
            if !self.history.txn.finish_abandoned(txn, &anchor, commit_at).await {
                // The other transactions would wait for the same unavailable range.
                break;
            }
        }
        Ok(())
    }

    /// Returns true if it has written a log entry.
    async fn store_pass(&self, status: &ReplicaStatus, pass: &Pass) -> TxnResult<bool> {
        let Forecast { first, last, versions: future_versions } = pass.forecast;
        let (first, last) = (first.map(|first| first.0), last.0);
        let encoded =
            StoredPass { span: pass.span, versions: pass.versions, future_versions, first, last, pins: pass.pins }
                .encode_to_vec();
        let is_needed = match self.history.store.last_gc_pass(status.descriptor.id)? {
            Some(stored) => stored != encoded,
            None => status.size_bytes >= STORED_BYTES_MIN,
        };
        if is_needed {
            self.history.store.store_gc_pass(status.descriptor.id, encoded.into()).await?;
        }
        Ok(is_needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSIONS: u64 = 1_000_000;

    /// The round in which the next pass is due, if a range gets these writes in each round.
    fn due_in(writes: u64, forecast: Forecast) -> Option<u64> {
        let mut pass = Pass { versions: VERSIONS, forecast, ..Pass::default() };
        (1..=1_000).find(|round| pass.count_round(round * writes, VERSIONS + round * writes, Timestamp(*round)))
    }

    #[test]
    fn passes_follow_the_writes_and_the_garbage() {
        let forecast = |versions| Forecast { first: Some(Timestamp(10)), last: Timestamp(20), versions };
        assert_eq!(due_in(0, Forecast::default()), None);
        assert_eq!(due_in(1, Forecast::default()), Some(50));
        assert_eq!(due_in(VERSIONS / 2, Forecast::default()), Some(1));
        assert_eq!(due_in(0, forecast(1)), Some(59));
        assert_eq!(due_in(0, forecast(VERSIONS / 2)), Some(15));
    }
}
