//! Keeps the sizes of the ranges that this node leads exact, and below `Knobs::range_bytes_max`.
//!
//! The leader measures a range after each split (`ranges/format/size.rs`), and again before it splits it into parts below the limit.
//! A measurement reads the whole range, so a saturated node pauses after each.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{RangeId, SYSTEM_RANGE};
use rpc::KvResult;
use rpc::cluster::ReplicaStatus;
use tokio::sync::watch;

use crate::splits::Splitter;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The growth, in percent, after which a range that could not be split is measured again.
const STUCK_GROWTH_PERCENT: u64 = 25;
/// A measurement beside a bulk load cannot correct the size, and is repeated after this time.
const MEASURE_AGAIN_AFTER: Duration = Duration::from_secs(10);

pub struct Sizes {
    splitter: Splitter,
    known: BTreeMap<RangeId, KnownSize>,
    /// Until then, only the ranges that seem too large are measured.
    paused_until: Mono,
}

#[derive(Clone, Copy, Default)]
struct KnownSize {
    /// The span version under which the size is known to be exact.
    counted: Option<u64>,
    /// When the last measurement ended, if it has not corrected the size.
    uncorrected_at: Option<Mono>,
    /// The range was too large at this many bytes, and has no key at which it may be split.
    stuck_bytes: Option<u64>,
}

impl Sizes {
    pub fn new(splitter: Splitter) -> Sizes {
        Sizes { splitter, known: BTreeMap::new(), paused_until: Mono::default() }
    }

    pub async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.splitter.env.sleep(CHECK_INTERVAL) => {}
            }
            let led = self.splitter.store.leading();
            self.known.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
            for status in &led {
                if let Err(error) = self.check(status).await {
                    tracing::debug!(range = %status.descriptor.id, %error, "the size check failed, and will be retried");
                }
            }
        }
    }

    /// Corrects the size of a range after a split or merge, and splits the range if it is too large.
    async fn check(&mut self, status: &ReplicaStatus) -> KvResult<()> {
        let Splitter { env, store, .. } = &self.splitter;
        let (range, version, began) = (status.descriptor.id, status.descriptor.epoch.span, env.now());
        let (mut bytes, bytes_max) = (status.size_bytes, env.knobs().range_bytes_max.get());
        let known = self.known.entry(range).or_default();
        let is_due = known.uncorrected_at.is_none_or(|at| began.since(at) >= MEASURE_AGAIN_AFTER)
            && (began >= self.paused_until || bytes > bytes_max);
        if known.counted != Some(version) && is_due {
            if !store.is_counted(range)? {
                bytes = store.measure(range).await?.bytes;
                self.paused_until = began + env.pace(env.now().since(began));
            }
            let is_exact = store.is_counted(range)?;
            (known.counted, known.uncorrected_at) = (is_exact.then_some(version), (!is_exact).then(|| env.now()));
        }
        let is_stuck = known.stuck_bytes.is_some_and(|stuck| bytes < stuck / 100 * (100 + STUCK_GROWTH_PERCENT));
        if range != SYSTEM_RANGE && bytes > bytes_max && !is_stuck {
            known.stuck_bytes = Box::pin(self.splitter.split_by_size(range)).await?;
        }
        Ok(())
    }
}
