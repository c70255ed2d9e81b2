//! Splits the ranges that this node leads, where `halving.rs` chooses. The system range is never split.
//!
//! A range is split by size above `Knobs::range_bytes_max`, into parts below that. The size is exact, because the leader measures
//! a range after each split (`ranges/format/size.rs`) and again before it splits it. `loads.rs` decides when a range is split for
//! its load. A failed split is decided again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use catalog_store::unlisted_rules;
use env::{Env, Mono, probe};
use keyspace::{RangeId, SYSTEM_RANGE, Slices, Span, SpanSet, index_prefix, storage_span};
use placement::Placement;
use ranges::Store;
use rpc::cluster::ReplicaStatus;
use rpc::range::RangeDescriptor;
use rpc::{KvError, KvResult};
use txn::TxnClient;

use super::layout::{Layout, Layouts, Position};
use super::{halving, slices};

/// The growth, in percent, after which a range that could not be split is measured again.
const STUCK_GROWTH_PERCENT: u64 = 25;
/// A measurement beside a bulk load cannot correct the size, and is repeated after this time.
const MEASURE_AGAIN_AFTER: Duration = Duration::from_secs(10);

pub struct Splitter {
    env: Env,
    store: Store,
    txn: TxnClient,
    placement: Placement,
    layouts: Layouts,
    sizes: BTreeMap<RangeId, KnownSize>,
}

pub struct LoadSplit<'s> {
    /// In order.
    pub cuts: Vec<Position>,
    /// The tables without a key that the range's transactions write.
    pub logs: BTreeSet<Slices>,
    pub why: String,
    /// It may reject a cut, given the keys that the earlier cuts and this one give away.
    pub accept: &'s (dyn Fn(&[SpanSet]) -> bool + Sync),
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

impl Splitter {
    pub fn new(env: Env, store: Store, txn: TxnClient, placement: Placement, layouts: Layouts) -> Splitter {
        Splitter { env, store, txn, placement, layouts, sizes: BTreeMap::new() }
    }

    /// Forgets all ranges but these, which are sorted by id.
    pub fn retain(&mut self, led: &[ReplicaStatus]) {
        self.sizes.retain(|range, _| led.binary_search_by_key(range, |status| status.descriptor.id).is_ok());
    }

    /// Corrects the size of a range after a split or merge, and splits the range if it is too large.
    pub async fn limit_size(&mut self, status: &ReplicaStatus) -> KvResult<()> {
        let (range, version) = (status.descriptor.id, status.descriptor.epoch.span);
        let (mut bytes, known) = (status.size_bytes, self.sizes.entry(range).or_default());
        let is_due = known.uncorrected_at.is_none_or(|at| self.env.now().since(at) >= MEASURE_AGAIN_AFTER);
        if known.counted != Some(version) && is_due {
            if !self.store.is_counted(range)? {
                bytes = self.store.measure(range).await?.bytes;
            }
            let is_exact = self.store.is_counted(range)?;
            (known.counted, known.uncorrected_at) = (is_exact.then_some(version), (!is_exact).then(|| self.env.now()));
        }
        let is_stuck = known.stuck_bytes.is_some_and(|stuck| bytes < stuck / 100 * (100 + STUCK_GROWTH_PERCENT));
        if range == SYSTEM_RANGE || bytes <= self.env.knobs().range_bytes_max.get() || is_stuck {
            return Ok(());
        }
        let stuck_bytes = Box::pin(self.split_by_size(range)).await?;
        self.sizes.entry(range).or_default().stuck_bytes = stuck_bytes;
        Ok(())
    }

    /// Returns the size of the range if it is too large and cannot be split.
    async fn split_by_size(&self, range: RangeId) -> KvResult<Option<u64>> {
        let layout = self.layouts.current().await?;
        if self.awaits_descriptor(range, &layout).await? {
            return Ok(None);
        }
        let (measured, limit) = (self.store.measure(range).await?, self.env.knobs().range_bytes_max.get());
        let Some(status) = self.store.status(range).filter(|_| measured.bytes > limit) else { return Ok(None) };
        let plan =
            |layout: &Layout| halving::by_size(layout, &status.descriptor.spans, measured.weighted_rows(), limit);
        let mut splits = plan(&layout);
        if splits.is_empty() {
            // A cut in the order of the keys adds no span.
            splits = plan(&Layout::default()).into_iter().take_while(|(cut, _)| layout.may_cut_at(cut)).collect();
        }
        if splits.is_empty() {
            probe!("large_range_has_one_row");
            return Ok(Some(measured.bytes));
        }
        for (cut, upper) in splits {
            if !self.split(range, &cut, upper, format!("it has {} bytes, more than {limit}", measured.bytes)).await {
                break;
            }
            probe!("split_by_size");
        }
        Ok(None)
    }

    /// True if the range has constrained storage that the layout does not know, and so cannot tell where it may be cut.
    async fn awaits_descriptor(&self, range: RangeId, layout: &Layout) -> KvResult<bool> {
        let unlisted = unlisted_rules::storages(&self.txn).await;
        let unlisted = unlisted.map_err(|error| KvError::Refused { why: error.to_string() })?;
        let Some(status) = self.store.status(range) else { return Ok(false) };
        let mut spans = unlisted.into_iter().map(storage_span);
        Ok(spans.any(|span| status.descriptor.spans.overlaps(&span) && !layout.is_used(&span)))
    }

    pub async fn layout(&self) -> KvResult<Arc<Layout>> {
        self.layouts.current().await
    }

    /// See [`halving::by_load`].
    pub fn even_cuts(layout: &Layout, samples: &[Span], latest: &[Span], parts: usize) -> Vec<Position> {
        halving::by_load(layout, &without_keyless(layout, samples), &without_keyless(layout, latest), parts)
    }

    /// Returns false if it has made none of the cuts. The middle one comes first, so that slices are shared evenly.
    pub async fn split_for_load(
        &self,
        range: &RangeDescriptor,
        layout: &Layout,
        split: LoadSplit<'_>,
    ) -> KvResult<bool> {
        let LoadSplit { cuts, logs, why, accept } = split;
        let cuts = cuts.into_iter().filter_map(|cut| self.at_row(range.id, layout, cut).transpose());
        let mut cuts = cuts.collect::<KvResult<Vec<Position>>>()?;
        cuts.retain(|cut| layout.may_cut_at(cut));
        if cuts.is_empty() || self.awaits_descriptor(range.id, layout).await? {
            return Ok(false);
        }
        let (mut parts, mut given) = (VecDeque::from([(range.spans.clone(), &cuts[..])]), Vec::new());
        while let Some((spans, cuts)) = parts.pop_front() {
            let (before, [cut, after @ ..]) = cuts.split_at(cuts.len() / 2) else { continue };
            let Some(upper) = halving::upper_side(layout, cut, &spans) else { continue };
            let with_this = [&given[..], std::slice::from_ref(&upper)].concat();
            if !accept(&with_this) {
                continue;
            }
            let upper = logs.iter().fold(upper, |upper, slices| slices::share(*slices, &spans, upper));
            if !self.split(range.id, cut, upper.clone(), why.clone()).await {
                break;
            }
            probe!("split_by_load");
            given = with_this;
            parts.extend([(spans.difference(&upper), before), (upper, after)]);
        }
        Ok(!given.is_empty())
    }

    /// Moves a cut at a requested key, which need not be a row boundary, to the next row. `None` if that belongs elsewhere.
    fn at_row(&self, range: RangeId, layout: &Layout, cut: Position) -> KvResult<Option<Position>> {
        if !cut.is_at_row() {
            return Ok(Some(cut));
        }
        let key = cut.label();
        let Some(row) = self.store.row_at(range, &key)? else { return Ok(None) };
        let moved = layout.position(&row);
        Ok((index_prefix(&row) == index_prefix(&key) && moved.value == cut.value).then_some(moved))
    }

    async fn split(&self, range: RangeId, cut: &Position, upper: SpanSet, why: String) -> bool {
        let at = cut.label();
        match self.txn.split_off(upper).await {
            Ok(()) => {
                tracing::info!(%range, %at, why, "a range was split");
                self.placement.note(range, format!("split at {at}"), why);
                true
            }
            Err(error) => {
                tracing::debug!(%range, %at, why, %error, "a range was not split");
                false
            }
        }
    }
}

/// Leaves out the rows of tables without a key, which follow the other writes of their transactions, unless there is nothing else.
fn without_keyless(layout: &Layout, samples: &[Span]) -> Vec<Span> {
    let others: Vec<Span> = samples.iter().filter(|span| !layout.follows_other_writes(&span.start)).cloned().collect();
    if others.is_empty() { samples.to_vec() } else { others }
}
