//! Garbage collection for the ranges that this node leads.
//!
//! A pass reads the whole range, so it is made only when it is worth that: when the range's garbage and its writes since the
//! last pass reach a fixed share of its versions. The cost of collection then follows the writes, not the size of the data.
//! A little garbage earns credit with each round, so it is removed too, sooner in a small range than in a large one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use keyspace::{RangeId, Timestamp};
use ranges::{Forecast, Store};
use rpc::KvResult;
use rpc::cluster::ReplicaStatus;
use tokio::sync::watch;

use crate::heartbeat::Contact;

/// The most versions that a pass reads for each one that may be garbage.
const VISITS_PER_GARBAGE: u64 = 4;
/// The versions that a range with any garbage may read for each round that it has waited.
const VISITS_PER_ROUND: u64 = 20_000;

pub struct GarbageCollection {
    pub env: Env,
    pub store: Store,
    pub contact: Arc<Contact>,
}

/// The result of the last pass over a range.
struct Pass {
    /// The span version of the range's epoch.
    span: u64,
    /// The applied index when the pass began.
    applied: u64,
    /// The versions that the range had then, without those that the pass removed.
    versions: u64,
    forecast: Forecast,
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

/// The pause between two rounds of garbage collection, or of clearing dropped tables.
pub fn round_interval(env: &Env) -> Duration {
    (env.knobs().gc_ttl / 10).clamp(Duration::from_millis(100), Duration::from_secs(60))
}

impl GarbageCollection {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut passes = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(round_interval(&self.env)) => {}
            }
            let threshold = self.contact.gc_threshold();
            if threshold > Timestamp::ZERO {
                self.round(threshold, &mut passes).await;
            }
        }
    }

    async fn round(&self, threshold: Timestamp, passes: &mut BTreeMap<RangeId, Pass>) {
        let led = self.store.leading();
        passes.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
        for status in led {
            let range = status.descriptor.id;
            let last = passes.get_mut(&range).filter(|last| last.span == status.descriptor.epoch.span);
            if last.is_some_and(|last| !last.count_round(status.applied, status.keys, threshold)) {
                continue;
            }
            match self.pass(&status, threshold).await {
                Ok(pass) => _ = passes.insert(range, pass),
                Err(error) => tracing::debug!(%range, %error, "garbage collection is retried in the next round"),
            }
        }
    }

    async fn pass(&self, status: &ReplicaStatus, threshold: Timestamp) -> KvResult<Pass> {
        let range = status.descriptor.id;
        let (removed, forecast) = match self.store.forecast_garbage(range, threshold).await? {
            Some(forecast) => (0, forecast),
            None => {
                let collected = self.store.collect_garbage(range, threshold).await?;
                tracing::debug!(%range, versions = collected.versions, records = collected.records, "collected garbage");
                (collected.versions, collected.left)
            }
        };
        let (span, versions) = (status.descriptor.epoch.span, status.keys.saturating_sub(removed));
        Ok(Pass { span, applied: status.applied, versions, forecast, rounds: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSIONS: u64 = 1_000_000;

    /// The round in which the next pass is due, if a range gets these writes in each round.
    fn due_in(writes: u64, forecast: Forecast) -> Option<u64> {
        let mut pass = Pass { span: 1, applied: 0, versions: VERSIONS, forecast, rounds: 0 };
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
