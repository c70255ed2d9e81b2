//! Garbage collection for the ranges that this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use keyspace::{RangeId, Timestamp};
use ranges::Store;
use rpc::cluster::ReplicaStatus;
use tokio::sync::watch;

use crate::heartbeat::Contact;

pub struct GarbageCollection {
    pub env: Env,
    pub store: Store,
    pub contact: Arc<Contact>,
}

/// What is known of a range that was looked through.
struct Looked {
    /// Its applied position then.
    applied: u64,
    /// Unless something else is applied, there is nothing to remove until the floor reaches this.
    next: Timestamp,
}

impl GarbageCollection {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let pause = self.pause();
        let mut looked: BTreeMap<RangeId, Looked> = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(pause) => {}
            }
            let floor = self.contact.gc_threshold();
            if floor == Timestamp::ZERO {
                continue;
            }
            let led = self.store.leading();
            looked.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
            for status in led {
                self.look_through(&status, floor, &mut looked).await;
            }
        }
    }

    fn pause(&self) -> Duration {
        (self.env.knobs().gc_ttl / 10).clamp(Duration::from_millis(100), Duration::from_secs(60))
    }

    async fn look_through(&self, status: &ReplicaStatus, floor: Timestamp, looked: &mut BTreeMap<RangeId, Looked>) {
        let range = status.descriptor.id;
        let has_none = |last: &Looked| last.applied == status.applied && floor < last.next;
        if looked.get(&range).is_some_and(has_none) {
            return;
        }
        looked.remove(&range);
        let next = match self.store.next_garbage(range, floor).await {
            Ok(next) => next,
            Err(error) => return tracing::debug!(%range, %error, "garbage waits"),
        };
        if next > floor {
            // What was written while it was looked through may have been missed.
            if self.store.applied(range) == Some(status.applied) {
                looked.insert(range, Looked { applied: status.applied, next });
            }
            return;
        }
        match self.store.collect_garbage(range, floor).await {
            Ok(collected) => {
                tracing::debug!(%range, versions = collected.versions, records = collected.records, "garbage is collected");
            }
            Err(error) => tracing::debug!(%range, %error, "garbage waits"),
        }
    }
}
