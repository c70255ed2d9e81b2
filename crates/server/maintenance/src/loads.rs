//! Measures the ranges that this node leads once a second, reports their work, and has them split.
//!
//! Placement moves leaders and replicas by these reports, and responds with the node's share of the cluster's load. From that
//! and its samples, the leader decides when a range is too busy (`busy.rs`). The system range is neither measured nor split.

mod busy;
mod gateways;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Mono};
use keyspace::{Key, RangeId, SYSTEM_RANGE, SpanSet};
use placement::Placement;
use ranges::Store;
use ranges::replica::load::{Sample, Window};
use rpc::KvResult;
use rpc::cluster::ReplicaStatus;
use rpc::load::{NodeShare, WorkReport};
use rpc::range::ReplicaRole;
use timeline::Traffic;
use tokio::sync::watch;

use self::busy::{Busy, Circumstances, draw};
use super::splits::{LoadSplit, Splitter};

/// The time over which requests are counted.
const WINDOW: Duration = Duration::from_secs(1);
/// The most anchors in the report on one range.
const ANCHORS_MAX: usize = 4;

pub struct Loads {
    pub env: Env,
    pub store: Store,
    pub placement: Placement,
    pub traffic: Arc<Traffic>,
    pub splitter: Splitter,
}

/// The measurement of a range that this node leads.
struct Meter {
    span_version: u64,
    window_began: Mono,
    reported_at: Mono,
    busy: Busy,
}

impl Meter {
    fn new(span_version: u64, now: Mono) -> Meter {
        Meter { span_version, window_began: now, reported_at: now, busy: Busy::default() }
    }
}

impl Loads {
    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut meters: BTreeMap<RangeId, Meter> = BTreeMap::new();
        let mut share = None;
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(WINDOW) => {}
            }
            let led = self.store.leading();
            meters.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
            let reports: Vec<_> = led.iter().filter_map(|status| self.measure(status, &mut meters, share)).collect();
            share = self.report(reports).await;
            for status in &led {
                let range = status.descriptor.id;
                if let Some(meter) = meters.get_mut(&range)
                    && let Err(error) = self.split_if_busy(status, &mut meter.busy).await
                {
                    tracing::debug!(%range, %error, "the split check failed, and will be retried");
                }
            }
        }
    }

    /// Ends a range's window. Returns a report unless the range was idle.
    fn measure(
        &self,
        status: &ReplicaStatus,
        meters: &mut BTreeMap<RangeId, Meter>,
        share: Option<NodeShare>,
    ) -> Option<WorkReport> {
        let (range, span_version) = (status.descriptor.id, status.descriptor.epoch.span);
        if range == SYSTEM_RANGE {
            return None;
        }
        let (window, now) = (self.store.take_load(range), self.env.now());
        if meters.contains_key(&range) {
            self.traffic.record_load(&status.descriptor.spans, &window);
        }
        let Some(meter) = meters.get_mut(&range).filter(|meter| meter.span_version == span_version) else {
            // This window has an unknown length, or requests for other keys.
            meters.insert(range, Meter::new(span_version, now));
            return None;
        };
        let length = now.since(std::mem::replace(&mut meter.window_began, now));
        let report = (!window.samples.is_empty()).then(|| WorkReport {
            range,
            span_version,
            during: now.since(std::mem::replace(&mut meter.reported_at, now)),
            work: window.work.clone(),
            anchors: foreign_anchors(&window, &status.descriptor.spans),
            ascending: meter.busy.ascending().cloned(),
        });
        meter.busy.observe(window, length, self.circumstances(status, share)?);
        report
    }

    fn circumstances(&self, status: &ReplicaStatus, share: Option<NodeShare>) -> Option<Circumstances> {
        let (replicas, knobs) = (&status.descriptor.replicas, self.env.knobs());
        let node = replicas.iter().find(|replica| replica.replica == status.replica)?.node;
        Some(Circumstances {
            node,
            is_oracle: self.placement.leader().leader() == Some(node),
            voters: replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).count(),
            share,
            keys_max: knobs.range_load_max.get(),
            seconds: knobs.range_load_seconds,
        })
    }

    async fn report(&self, reports: Vec<WorkReport>) -> Option<NodeShare> {
        if reports.is_empty() {
            return None;
        }
        self.placement.leader().report_work(reports).await
    }

    async fn split_if_busy(&self, status: &ReplicaStatus, busy: &mut Busy) -> KvResult<()> {
        if !busy.is_due() {
            return Ok(());
        }
        let (range, layout) = (&status.descriptor, &*self.splitter.layout().await?);
        let Some(split) = busy.take_split(layout) else { return Ok(()) };
        let cuts = match split.cuts.is_empty() {
            true => {
                let (samples, latest) = split.spans();
                Splitter::even_cuts(layout, &samples, &latest, split.parts())
            }
            false => split.cuts.clone(),
        };
        let logs: BTreeSet<_> = split.written().filter_map(|key| layout.slices_at(key)).collect();
        let accept = |parts: &[SpanSet]| split.gains(parts, |key| layout.follows_other_writes(key));
        if !self
            .splitter
            .split_for_load(range, layout, LoadSplit { cuts, logs, why: split.why(), accept: &accept })
            .await?
        {
            busy.note_indivisible(&split);
        }
        Ok(())
    }
}

/// See [`WorkReport::anchors`].
fn foreign_anchors(window: &Window, own: &SpanSet) -> Vec<(Key, u64)> {
    let foreign = |sample: &Sample| {
        let anchor = sample.commit.as_ref()?.anchor.as_ref().filter(|anchor| !own.contains(anchor))?;
        Some((anchor.clone(), sample.requests()))
    };
    let anchors: Vec<(Key, f64)> = window.samples.iter().filter_map(foreign).collect();
    let commits = anchors.iter().map(|(_, commits)| commits).sum::<f64>();
    let count = ANCHORS_MAX.min(commits.round() as usize);
    draw(&anchors, count).into_iter().map(|anchor| (anchor, (commits / count as f64).round() as u64)).collect()
}
