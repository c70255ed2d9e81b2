//! Runs the consistency check of each range that this node leads, once per `Knobs::compare_every`. Checks run one at a
//! time, because each reads the whole range on every replica.

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Env, Mono};
use keyspace::RangeId;
use placement::Placement;
use ranges::Store;
use tokio::sync::watch;

pub struct Consistency {
    pub env: Env,
    pub store: Store,
    pub placement: Placement,
}

impl Consistency {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        // When each range that this node leads is next compared.
        let mut due: BTreeMap<RangeId, Mono> = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(self.pause()) => {}
            }
            let statuses = self.store.statuses();
            let led = statuses.iter().filter(|status| status.is_leader && status.descriptor.replicas.len() > 1);
            let led: Vec<RangeId> = led.map(|status| status.descriptor.id).collect();
            due.retain(|range, _| led.binary_search(range).is_ok());
            for range in led {
                // Spread over the interval, so that a node that has started does not read everything at once.
                let at = *due.entry(range).or_insert_with(|| self.env.now() + self.some_of_the_interval());
                if self.env.now() >= at {
                    self.compare(range).await;
                    due.insert(range, self.env.now() + self.env.knobs().compare_every);
                }
            }
        }
    }

    fn pause(&self) -> Duration {
        (self.env.knobs().compare_every / 100).clamp(Duration::from_millis(100), Duration::from_secs(60))
    }

    fn some_of_the_interval(&self) -> Duration {
        let interval = u64::try_from(self.env.knobs().compare_every.as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.env.random_below(interval.max(1)))
    }

    async fn compare(&self, range: RangeId) {
        match self.store.compare_replicas(range).await {
            Ok(found) if found.differ.is_empty() => tracing::debug!(%range, ?found, "replicas were compared"),
            Ok(found) => {
                let replicas: Vec<String> = found.differ.iter().map(ToString::to_string).collect();
                let why = "its data differs from that of the majority".to_owned();
                self.placement.note(range, format!("{} is quarantined", replicas.join(" and ")), why);
            }
            Err(error) => tracing::info!(%range, %error, "replicas could not be compared"),
        }
    }
}
