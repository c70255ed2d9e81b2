//! Brings the spans of each colocation group's values into one range, and removes the leftover spans of dropped tables. The
//! leader of the system range does it for the whole cluster, one move at a time. `misplaced.rs` finds the moves.
//!
//! Nothing is planned and no request is sent until the catalog or the keys of a range change, or a postponed move is due.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use env::{Mono, probe};
use keyspace::{RangeId, SpanSet, Timestamp, catalog_version_key};
use rpc::KvResult;
use rpc::cluster::RangeSummary;
use rpc::range::{AdminReply, AdminRequest, RangeBody, RangeReply};
use tokio::sync::watch;

use super::layout::{Layout, Layouts};
use super::merges::{Merges, refused};
use super::misplaced::{self, Kind, Move, MoveId, Owners};
use super::moves::Mover;

/// Each look at the directory is followed by a pause of a heartbeat and of this much for each range.
const PAUSE_PER_RANGE: Duration = Duration::from_micros(500);
/// The time after which a move is tried again that has failed.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The time after which a move is considered again that was not wanted.
const RECONSIDER_AFTER: Duration = Duration::from_secs(600);
/// A value that spans several ranges is gathered if its size is at most the split size divided by this.
const VALUE_SIZE_DIVISOR: u64 = 2;

pub struct Regrouping {
    mover: Mover,
    layouts: Layouts,
    /// The moves that are left out of plans, each until that time.
    postponed: BTreeMap<MoveId, Mono>,
    settled: Option<Settled>,
}

/// The state in which there was nothing to do.
#[derive(Clone, Copy)]
struct Settled {
    /// The count of ranges, and the sum of their span versions.
    ranges: (usize, u64),
    last_catalog_change: Timestamp,
    layout_version: Timestamp,
}

/// The inputs of one plan.
struct Survey<'s> {
    layout: &'s Layout,
    ranges: BTreeMap<RangeId, RangeSummary>,
}

impl Regrouping {
    pub fn new(mover: Mover, layouts: Layouts) -> Regrouping {
        Regrouping { mover, layouts, postponed: BTreeMap::new(), settled: None }
    }

    pub async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                looked = Box::pin(self.look()) => if let Err(error) = looked {
                    tracing::debug!(%error, "regrouping failed, and will be retried");
                },
            }
        }
    }

    fn is_active(&self) -> bool {
        let leads = self.mover.merges.store.system_term().borrow().is_some();
        leads && self.layouts.have_groups()
    }

    async fn look(&mut self) -> KvResult<()> {
        let Merges { env, placement, .. } = self.mover.merges.clone();
        env.sleep(env.knobs().node_heartbeat).await;
        let state = if self.is_active() { placement.cluster_state() } else { None };
        // The system range and one more leave nothing to move.
        let Some(ranges) = state.map(|state| state.ranges).filter(|ranges| ranges.len() > 2) else { return Ok(()) };
        let pause = PAUSE_PER_RANGE * u32::try_from(ranges.len()).unwrap_or(u32::MAX);
        let outcome = self.regroup(ranges).await;
        env.sleep(pause).await;
        outcome
    }

    async fn regroup(&mut self, ranges: Vec<RangeSummary>) -> KvResult<()> {
        let Merges { env, store, .. } = self.mover.merges.clone();
        let (now, postponed) = (env.now(), self.postponed.len());
        self.postponed.retain(|_, until| now < *until);
        self.settled = self.settled.filter(|_| self.postponed.len() == postponed);
        let versions: u64 = ranges.iter().map(|range| range.descriptor.epoch.span).sum();
        let (fingerprint, newest) = ((ranges.len(), versions), store.system_key(&catalog_version_key(), None)?.newest);
        let settled = self.settled.filter(|settled| settled.ranges == fingerprint);
        if settled.is_some_and(|settled| settled.last_catalog_change == newest) {
            return Ok(());
        }
        let Some(owners) = Owners::new(ranges.iter().map(|range| &range.descriptor)) else { return Ok(()) };
        let layout = self.layouts.current().await?;
        let moves = misplaced::plan(&layout, settled.map(|it| it.layout_version), &owners, &|id| {
            self.postponed.contains_key(id)
        });
        self.settled = moves.is_empty().then_some(Settled {
            ranges: fingerprint,
            last_catalog_change: newest,
            layout_version: layout.version(),
        });
        let ranges = ranges.into_iter().map(|range| (range.descriptor.id, range)).collect();
        let survey = Survey { layout: &layout, ranges };
        for planned in moves {
            if !self.is_active() {
                break;
            }
            let delay = self.carry_out(&survey, &planned).await.unwrap_or_else(|error| {
                self.mover.merges.placement.note(
                    planned.ranges[0],
                    "postponed regrouping".to_owned(),
                    error.to_string(),
                );
                Some(RETRY_AFTER)
            });
            self.postponed.extend(delay.map(|delay| (planned.id(), env.now() + delay)));
        }
        Ok(())
    }

    /// Returns the time for which the move is to be postponed, if it is.
    async fn carry_out(&self, survey: &Survey<'_>, planned: &Move) -> KvResult<Option<Duration>> {
        let Merges { env, txn, placement, .. } = &self.mover.merges;
        let ranges: Vec<&RangeSummary> = planned.ranges.iter().map(|range| &survey.ranges[range]).collect();
        for range in &ranges {
            if txn.describe(range.descriptor.spans.start()).await?.spans != range.descriptor.spans {
                return Ok(None);
            }
        }
        let Some((moving, to)) = self.choose_target(survey.layout, planned, &ranges).await? else {
            // The rows of a dropped table are cleared when its history has expired.
            let is_leftover = planned.kind == Kind::Leftover;
            return Ok(Some(if is_leftover { env.knobs().gc_ttl.max(RETRY_AFTER) } else { RECONSIDER_AFTER }));
        };
        // A range that is too large is split first, between two values.
        if to.size_bytes > env.knobs().range_bytes_max.get() {
            return Ok(Some(RETRY_AFTER));
        }
        self.mover.move_spans(moving, to.descriptor.spans.start().clone()).await?;
        probe!("ranges_regrouped");
        let why = match planned.kind {
            Kind::Values | Kind::SplitValue => "they have the same values in a colocation group",
            Kind::Leftover => "they belong to no table or index",
        };
        for from in planned.ranges.iter().filter(|range| **range != to.descriptor.id) {
            placement.note(*from, format!("moved keys to {}", to.descriptor.id), why.to_owned());
        }
        env.sleep(env.knobs().node_heartbeat).await;
        Ok(None)
    }

    /// The keys that move, and the range that takes them: the one with the largest part, if it may. `None` if the keys should stay
    /// where they are.
    async fn choose_target<'r>(
        &self,
        layout: &Layout,
        planned: &Move,
        ranges: &[&'r RangeSummary],
    ) -> KvResult<Option<(SpanSet, &'r RangeSummary)>> {
        let (keys, mut targets) = (&planned.keys, Vec::new());
        match planned.kind {
            Kind::Leftover if self.estimate(ranges[0], keys).await? > 0 => {}
            Kind::Leftover => targets.push((0, ranges[1])),
            Kind::SplitValue if !self.is_small(keys, ranges).await? => {}
            Kind::Values | Kind::SplitValue => {
                for &range in ranges {
                    targets.push((self.estimate(range, keys).await?, range));
                }
            }
        }
        targets.sort_by_key(|(bytes, _)| Reverse(*bytes));
        'targets: for (_, to) in targets {
            let mut moving = SpanSet::default();
            for &from in ranges {
                if from.descriptor.id == to.descriptor.id {
                    continue;
                }
                let part = from.descriptor.spans.intersection(keys);
                if !self.keeps_manual_splits(from, &part, to).await? {
                    continue 'targets;
                }
                moving = moving.union(&part);
            }
            if layout.may_share_range(&to.descriptor.spans.union(&moving)) {
                return Ok(Some((moving, to)));
            }
        }
        Ok(None)
    }

    /// A range that was split off manually keeps its first key, and takes no lower one.
    async fn keeps_manual_splits(&self, from: &RangeSummary, moving: &SpanSet, to: &RangeSummary) -> KvResult<bool> {
        let (merges, from, to) = (&self.mover.merges, &from.descriptor, &to.descriptor);
        let gives_first = moving.contains(from.spans.start()) || moving.contains(from.spans.main_start());
        let takes_lower = moving.start() < to.spans.main_start();
        Ok(!(gives_first && merges.is_sticky(from).await? || takes_lower && merges.is_sticky(to).await?))
    }

    /// True if `keys`, which are in these ranges, would not soon be split again for their size.
    async fn is_small(&self, keys: &SpanSet, ranges: &[&RangeSummary]) -> KvResult<bool> {
        let mut left = self.mover.merges.env.knobs().range_bytes_max.get() / VALUE_SIZE_DIVISOR;
        for &range in ranges {
            // Estimates are of compressed files, so they tell only a share of the range's size.
            let (part, whole) =
                (self.estimate(range, keys).await?, self.estimate(range, &range.descriptor.spans).await?);
            let bytes = (range.size_bytes as f64 * (part as f64 / whole.max(part).max(1) as f64)) as u64;
            let Some(rest) = left.checked_sub(bytes) else { return Ok(false) };
            left = rest;
        }
        Ok(true)
    }

    /// About how many bytes a range has within `keys`.
    async fn estimate(&self, range: &RangeSummary, keys: &SpanSet) -> KvResult<u64> {
        let own = range.descriptor.spans.intersection(keys);
        let request = RangeBody::Admin(AdminRequest::Estimate { spans: own.as_slice().to_vec() });
        match self.mover.merges.txn.ask(own.start(), request).await? {
            RangeReply::Admin(AdminReply::Estimated { bytes }) => Ok(bytes),
            _ => Err(refused("a range gave an answer of another kind")),
        }
    }
}
