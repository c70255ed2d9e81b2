//! Provides the slices of tables without a key that this gateway's transactions lack
//! (docs/internals/decisions/0144-row-id-slices.md).
//!
//! A gateway holds a lock while it changes the slices of a table, and checks under it what is still missing. A lost lock can
//! only cause a needless slice or move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use catalog_store::rows::slices_lock_key;
use env::{Env, Mono, probe};
use futures::future::join_all;
use keyspace::{Key, LockMode, LockWait, Slices, Span, SpanSet, system_span, table_span};
use tokio::sync::watch;
use txn::{Keep, TxnClient, TxnError, TxnOptions, TxnResult, WantedSlices};

use super::layout::Layouts;
use super::moves::Mover;

/// The interval that [`TxnClient::take_wanted_slices`] expects.
const INTERVAL: Duration = Duration::from_secs(1);
/// The slices of one table that move at the same time.
const MOVES_MAX: usize = 16;
/// The pause before a table is tried again after a failure.
const BACKOFF: Duration = Duration::from_secs(10);
/// Slices give a range at most this many spans. The rest of its limit is left to colocation groups.
const TARGET_SPANS_MAX: usize = 512;

/// The slices that a split takes from a table's tail. Later splits halve them.
const SHARED_SLICES: u32 = 256;

pub struct SliceAllocator {
    env: Env,
    txn: TxnClient,
    mover: Mover,
    layouts: Layouts,
    /// The time of each table's last failure, within [`BACKOFF`].
    failed: BTreeMap<Slices, Mono>,
    /// The slices that were separated but not moved. They are used first, so that failures leave few empty ranges.
    spare: Vec<(Slices, u32)>,
}

impl SliceAllocator {
    pub fn new(mover: Mover, layouts: Layouts) -> SliceAllocator {
        let (env, txn) = (mover.merges.env.clone(), mover.merges.txn.clone());
        SliceAllocator { env, txn, mover, layouts, failed: BTreeMap::new(), spare: Vec::new() }
    }

    pub async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.serve_demand() => {}
            }
        }
    }

    async fn serve_demand(&mut self) {
        self.env.sleep(INTERVAL).await;
        let now = self.env.now();
        self.failed.retain(|_, at| now.since(*at) < BACKOFF);
        for wanted in self.txn.take_wanted_slices() {
            if self.failed.contains_key(&wanted.slices) {
                continue;
            }
            match self.provide_under_lock(&wanted).await {
                Ok(()) | Err(TxnError::LockNotAvailable { .. }) => {}
                Err(error) => {
                    tracing::debug!(storage = %wanted.slices.0, %error, "a slice of a table was not provided");
                    self.failed.insert(wanted.slices, self.env.now());
                }
            }
        }
    }

    async fn provide_under_lock(&mut self, wanted: &WantedSlices) -> TxnResult<()> {
        let holder = self.txn.begin(TxnOptions::default()).await?.without_protection();
        let key = slices_lock_key(wanted.slices.0);
        let outcome = match holder.locks().hold(&key, LockMode::AccessExclusive, LockWait::NoWait, Keep::ToTheEnd).await
        {
            Ok(_) => self.provide(wanted).await,
            Err(error) => Err(error),
        };
        holder.rollback().await;
        outcome
    }

    async fn provide(&mut self, wanted: &WantedSlices) -> TxnResult<()> {
        let slices = wanted.slices;
        if wanted.for_gateway {
            self.check_worth_spreading(slices).await?;
            // It stays a range of its own, whose leader follows its only gateway.
            let number = self.separate(slices).await?;
            self.txn.adopt_slice(slices, number);
            tracing::info!(slice = %slices.span(number), "this gateway has taken a slice of a table without a key");
            probe!("slice_adopted_by_gateway");
        }
        let (mut planned, mut outcome) = (Vec::new(), Ok(()));
        for target in self.targets(wanted).await? {
            match self.separate(slices).await {
                Ok(number) => planned.push((number, target)),
                Err(error) => {
                    outcome = Err(error);
                    break;
                }
            }
        }
        let mut moves = Vec::new();
        for (number, target) in &planned {
            moves.push(self.mover.move_spans(slices.span(*number).into(), target.clone()));
        }
        let results = join_all(moves).await;
        for ((number, _), result) in planned.into_iter().zip(results) {
            match result {
                Ok(()) => {
                    tracing::info!(slice = %slices.span(number), "a slice of a table without a key was moved");
                    probe!("slice_moved");
                }
                Err(error) => {
                    self.spare.push((slices, number));
                    outcome = Err(TxnError::unavailable(error));
                }
            }
        }
        outcome
    }

    /// A range that has all tables stays whole, unless only the ascending ids of this table prevent its split for load.
    async fn check_worth_spreading(&self, slices: Slices) -> TxnResult<()> {
        let range = self.txn.describe(&slices.tail()).await?;
        if !range.spans.contains_span(&Span::new(system_span().end, Key::MAX)) {
            return Ok(());
        }
        let (leader, table) = (self.mover.merges.placement.leader(), table_span(slices.0));
        let loads = leader.loads(self.env.knobs().rpc_timeout).await.map_err(TxnError::unavailable)?;
        let is_hot = loads.ranges.iter().filter_map(|range| range.ascending.as_ref()).any(|key| table.contains(key));
        if is_hot { Ok(()) } else { Err(refused("a slice beside the only range, which is not overloaded")) }
    }

    /// A key of each range that still lacks a slice and may get one.
    async fn targets(&self, wanted: &WantedSlices) -> TxnResult<Vec<Key>> {
        let (slices, layout) = (wanted.slices, self.layouts.current().await.map_err(TxnError::unavailable)?);
        let (mut targets, mut lacking) = (Vec::new(), BTreeSet::new());
        for key in &wanted.for_ranges {
            let range = self.txn.describe(key).await?;
            let has_slice = range.spans.contains(&slices.tail()) || slices.owned_by(&range.spans).is_some();
            if has_slice || !lacking.insert(range.id) {
                continue;
            }
            let with_slice = range.spans.union(&slices.span(1).into());
            if with_slice.len() <= TARGET_SPANS_MAX && layout.may_share_range(&with_slice) {
                targets.push(key.clone());
            }
            if targets.len() == MOVES_MAX {
                break;
            }
        }
        if targets.is_empty() && !lacking.is_empty() {
            return Err(refused("a slice for a range with other placement rules or too many spans"));
        }
        Ok(targets)
    }

    /// Returns an unused slice that is a range of its own.
    async fn separate(&mut self, slices: Slices) -> TxnResult<u32> {
        while let Some(position) = self.spare.iter().position(|(table, _)| *table == slices) {
            let (_, number) = self.spare.swap_remove(position);
            let span = slices.span(number);
            // A move may have succeeded although it reported a failure.
            let range = self.txn.describe(&span.start).await?;
            if range.spans == SpanSet::from(span) {
                return Ok(number);
            }
        }
        let tail = self.txn.describe(&slices.tail()).await?;
        let number = slices.next_unused(&tail.spans).ok_or_else(|| refused("a further slice of the table"))?;
        self.txn.split_off(slices.span(number).into()).await?;
        Ok(number)
    }
}

fn refused(what: &str) -> TxnError {
    TxnError::NotSupported { what: what.to_owned() }
}

/// Changes the `upper` side of a split of `spans` so that both sides can take new rows of the table, and no slice has to move.
pub fn share(slices: Slices, spans: &SpanSet, upper: SpanSet) -> SpanSet {
    let Some((used, spare)) = spare_slices(slices, spans) else { return upper };
    let shared = if upper.contains(&used) { upper.difference(&spare) } else { upper.union(&spare) };
    let is_valid = |side: &SpanSet| (1..=TARGET_SPANS_MAX).contains(&side.len());
    if is_valid(&shared) && is_valid(&spans.difference(&shared)) { shared } else { upper }
}

/// A key at which a range stores new rows, and slices that it can do without.
fn spare_slices(slices: Slices, spans: &SpanSet) -> Option<(Key, SpanSet)> {
    let (used, first, last) = if spans.contains(&slices.tail()) {
        let last = slices.next_unused(spans).filter(|last| *last >= SHARED_SLICES)?;
        (slices.tail(), last + 1 - SHARED_SLICES, last)
    } else {
        let own = slices.owned_by(spans)?;
        let is_owned = |number: &u32| slices.owned_by(&spans.intersection(&slices.span(*number).into())).is_some();
        let last = (own + 1..own + SHARED_SLICES).take_while(is_owned).last()?;
        (slices.span(own).start, (own + last).div_ceil(2), last)
    };
    Some((used, Span::new(slices.span(first).start, slices.span(last).end).into()))
}

#[cfg(test)]
mod tests {
    use keyspace::TableId;

    use super::*;
    use crate::layout::fixture::{key, user_keys};

    #[test]
    fn both_sides_of_nine_nested_splits_take_new_rows() {
        for slices in [1000, 1002].map(|table| Slices(TableId(table))) {
            let takes_rows = |side: &SpanSet| side.contains(&slices.tail()) || slices.owned_by(side).is_some();
            let (mut spans, mut depth) = (user_keys(), 0);
            loop {
                let cut = if slices.0.0 == 1000 { depth } else { 100 - depth };
                let upper = share(slices, &spans, spans.intersection(&Span::new(key(1001, &[cut]), Key::MAX).into()));
                let sides = [spans.difference(&upper), upper];
                if !sides.iter().all(takes_rows) {
                    break;
                }
                spans = sides.into_iter().find(|side| side.contains(&key(1001, &[50]))).unwrap();
                depth += 1;
            }
            assert_eq!(depth, 9, "{slices:?}");
        }
    }
}
