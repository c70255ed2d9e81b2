//! Splits the ranges that this node leads, where `split_keys.rs` chooses. The system range is never split.
//!
//! `sizes.rs` decides when a range is split by its size, and `loads.rs` when for its load. A failed split is decided again.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog_store::unlisted_rules;
use env::{Env, probe};
use futures::future::join_all;
use keyspace::{RangeId, Slices, Span, SpanSet, index_prefix, storage_span};
use placement::Placement;
use ranges::Store;
use rpc::range::RangeDescriptor;
use rpc::{KvError, KvResult};
use txn::TxnClient;

use super::layout::{Layout, Layouts, Position};
use super::{slices, split_keys};

#[derive(Clone)]
pub struct Splitter {
    pub env: Env,
    pub store: Store,
    pub txn: TxnClient,
    pub placement: Placement,
    pub layouts: Layouts,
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

impl Splitter {
    /// Returns the size of the range if it is too large and cannot be split.
    pub(crate) async fn split_by_size(&self, range: RangeId) -> KvResult<Option<u64>> {
        let layout = self.layouts.current().await?;
        if self.awaits_descriptor(range, &layout).await? {
            return Ok(None);
        }
        let (measured, limit) = (self.store.measure(range).await?, self.env.knobs().range_bytes_max.get());
        let Some(status) = self.store.status(range).filter(|_| measured.bytes > limit) else { return Ok(None) };
        let plan =
            |layout: &Layout| split_keys::by_size(layout, &status.descriptor.spans, measured.weighted_rows(), limit);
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

    /// See [`split_keys::by_load`].
    pub fn even_cuts(layout: &Layout, samples: &[Span], latest: &[Span], parts: usize) -> Vec<Position> {
        split_keys::by_load(layout, &without_keyless(layout, samples), &without_keyless(layout, latest), parts)
    }

    /// Returns false if it has made none of the cuts. The middle one comes first, so that slices are shared evenly. Then both halves
    /// are split at the same time, and so on.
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
        let (mut parts, mut given, mut has_split) = (vec![(range.spans.clone(), &cuts[..])], Vec::new(), false);
        while !parts.is_empty() {
            let mut splits = Vec::new();
            for (spans, cuts) in std::mem::take(&mut parts) {
                let (before, [cut, after @ ..]) = cuts.split_at(cuts.len() / 2) else { continue };
                let Some(upper) = split_keys::upper_side(layout, cut, &spans) else { continue };
                let with_this = [&given[..], std::slice::from_ref(&upper)].concat();
                if accept(&with_this) {
                    let upper = logs.iter().fold(upper, |upper, slices| slices::share(*slices, &spans, upper));
                    splits.push(self.split(range.id, cut, upper.clone(), why.clone()));
                    parts.extend([(spans.difference(&upper), before), (upper, after)]);
                    given = with_this;
                }
            }
            let outcomes = join_all(splits).await;
            has_split |= outcomes.contains(&true);
            if outcomes.contains(&false) {
                break;
            }
        }
        if has_split {
            probe!("split_by_load");
        }
        Ok(has_split)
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
