//! Provides the slices of tables without a key that this gateway's transactions lack
//! (docs/internals/decisions/0144-row-id-slices.md).
//!
//! A gateway holds a lock while it changes the slices of a table, and checks under it what is still missing. A lost lock can
//! only cause a needless slice or move.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catalog_store::rows::slices_lock_key;
use env::{Env, Mono, probe};
use futures::future::join_all;
use keyspace::{Key, LockMode, LockWait, RANGE_SPANS_MAX, Slices, SpanSet};
use tokio::sync::watch;
use txn::{Keep, TxnClient, TxnError, TxnOptions, TxnResult, WantedSlices};

use super::moves::Mover;
use super::table_rules::rules;
use crate::oracle::unavailable;

/// The interval that [`TxnClient::take_wanted_slices`] expects.
const INTERVAL: Duration = Duration::from_secs(1);
/// The slices of one table that move at the same time.
const MOVES_MAX: usize = 16;
/// The pause before a table is tried again after a failure.
const BACKOFF: Duration = Duration::from_secs(10);
/// A range with this many spans gets no slice. The rest of its limit is left to colocation groups.
const TARGET_SPANS_MAX: usize = RANGE_SPANS_MAX / 2;

pub struct SliceAllocator {
    env: Env,
    txn: TxnClient,
    sql: Arc<gateway::Server>,
    mover: Mover,
    /// The time of each table's last failure, within [`BACKOFF`].
    failed: BTreeMap<Slices, Mono>,
    /// The slices that were separated but not moved. They are used first, so that failures leave few empty ranges.
    spare: Vec<(Slices, u32)>,
}

impl SliceAllocator {
    pub fn new(env: Env, txn: TxnClient, sql: Arc<gateway::Server>, mover: Mover) -> SliceAllocator {
        SliceAllocator { env, txn, sql, mover, failed: BTreeMap::new(), spare: Vec::new() }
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
        let outcome = match holder.hold(&key, LockMode::AccessExclusive, LockWait::NoWait, Keep::ToTheEnd).await {
            Ok(_) => self.provide(wanted).await,
            Err(error) => Err(error),
        };
        holder.rollback().await;
        outcome
    }

    async fn provide(&mut self, wanted: &WantedSlices) -> TxnResult<()> {
        let slices = wanted.slices;
        if wanted.for_gateway {
            // It stays a range of its own, whose leader follows its only gateway.
            let number = self.separate(slices).await?;
            self.txn.adopt_slice(slices, number);
            tracing::info!(slice = %slices.span(number), "this gateway has taken a slice of a table without a key");
            probe!("slice_adopted_by_gateway");
        }
        let (mut numbers, mut moves) = (Vec::new(), Vec::new());
        for target in self.targets(wanted).await? {
            match self.separate(slices).await {
                Ok(number) => numbers.push((number, target)),
                Err(error) => {
                    self.spare.extend(numbers.into_iter().map(|(number, _)| (slices, number)));
                    return Err(error);
                }
            }
        }
        for (number, target) in &numbers {
            moves.push(self.mover.move_spans(slices.span(*number).into(), target.clone()));
        }
        let (results, mut outcome) = (join_all(moves).await, Ok(()));
        for ((number, _), result) in numbers.iter().zip(results) {
            match result {
                Ok(()) => {
                    tracing::info!(slice = %slices.span(number), "a slice of a table without a key was moved");
                    probe!("slice_moved");
                }
                Err(error) => {
                    self.spare.push((slices, *number));
                    outcome = Err(unavailable(error));
                }
            }
        }
        outcome
    }

    /// A key of each range that still lacks a slice and may get one.
    async fn targets(&self, wanted: &WantedSlices) -> TxnResult<Vec<Key>> {
        let (tail, mut lacking) = (wanted.slices.tail(), BTreeMap::new());
        for key in &wanted.for_ranges {
            let range = self.txn.describe(key).await?;
            if !range.spans.contains(&tail) && wanted.slices.owned_by(&range.spans).is_none() {
                lacking.insert(range.id, (key.clone(), range.spans));
            }
        }
        if lacking.is_empty() {
            return Ok(Vec::new());
        }
        // A table with placement rules shares no range with another.
        let catalog = self.sql.catalogs().at(self.txn.timestamp().await?, None).await?;
        let with_rules: SpanSet = rules(&catalog).into_iter().map(|(span, _)| span).collect();
        lacking.retain(|_, (_, spans)| spans.len() < TARGET_SPANS_MAX && !with_rules.overlaps_set(spans));
        if lacking.is_empty() || with_rules.contains(&tail) {
            let what = "a slice for a range with placement rules or too many spans".to_owned();
            return Err(TxnError::NotSupported { what });
        }
        let is_target = |key: &&Key| lacking.values().any(|(target, _)| target == *key);
        Ok(wanted.for_ranges.iter().filter(is_target).take(MOVES_MAX).cloned().collect())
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
        let exhausted = || TxnError::NotSupported { what: "a further slice of the table".to_owned() };
        let number = slices.next_unused(&tail.spans).ok_or_else(exhausted)?;
        self.txn.split_off(slices.span(number).into()).await?;
        Ok(number)
    }
}
