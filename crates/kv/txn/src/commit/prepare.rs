//! Preparing a transaction: every step of a two-round commit that can fail, without the decision (protocol.md, rules 56 and 57).
//!
//! ```text
//!   register   a row takes the name, and says where the intents and locks will be
//!   lock       everything that a commit would validate gets a durable lock, and cannot change from then on
//!   validate   the reads are refreshed to a fresh timestamp, the writes prewritten, and the row locks checked
//!   prepare    the record becomes Prepared. Until then the transaction expires with its gateway, like any other.
//! ```

use std::collections::BTreeMap;

use env::{BoxFuture, hesitate};
use keyspace::{CATALOG_VERSION_TABLE, Key, LockMode, Span, Timestamp, table_span};
use rpc::KvError;
use rpc::prepared::{KeySpan, PreparedTxn, StoreLocks, TABLE, decision_key};
use rpc::range::{RangeBody, RecordOp, TxnState};

use super::Commit;
use super::several::Heartbeats;
use crate::commit::resolve::record;
use crate::lock::release;
use crate::placement_guard::storage_of;
use crate::prepared::{NotPrepared, Preparation};
use crate::state::Phase;
use crate::state::lock_set::{hull, without_overlaps};
use crate::{Transaction, TxnError, TxnResult};

/// The most spans that describe where a transaction has intents and locks.
const EXTENTS_MAX: usize = 64;
/// The most locks in one request.
const REQUEST_LOCKS_MAX: usize = 1000;

type Lock = (Span, LockMode);

impl Transaction {
    /// Ends the transaction's life on this node, so that any node can commit it with
    /// [`TxnClient::decide_prepared`](crate::TxnClient::decide_prepared). After any error but `OutcomeUnknown` it is aborted.
    /// Returns the timestamp of its row.
    pub fn prepare(self, preparation: Preparation) -> BoxFuture<'static, Result<Timestamp, NotPrepared>> {
        env::urgent(Box::pin(async move {
            if self.may_need_placement() {
                self.await_placement().await?;
            }
            let core = self.core();
            let mut commit = Commit::begin(core, true)?;
            let outcome = commit.prepare(preparation).await;
            // The prewrites have taken row locks too. The intents now protect those keys, so the locks are released.
            core.state.lock().phase = Phase::Over;
            release::all(core).await;
            outcome.map_err(|why| match why {
                NotPrepared::Failed(error) => core.client.classify(error).into(),
                refusal => refusal,
            })
        }))
    }
}

impl Commit<'_> {
    async fn prepare(&mut self, preparation: Preparation) -> Result<Timestamp, NotPrepared> {
        let (core, client, Preparation { row, mut locks, count_max }) = (self.core, self.client(), preparation);
        // The version key is written by the transaction that commits this one, not here.
        self.skipped_spans.push(table_span(CATALOG_VERSION_TABLE));
        self.write_ahead().await?;
        locks.extend(self.read_spans().into_iter().map(|span| (span, LockMode::Share)));
        let extents = self.extents(&locks).await?;
        let row = {
            let mut state = core.state.lock();
            core.may_lock(&mut state);
            extents.iter().for_each(|span| state.locks.ask(span.clone()));
            PreparedTxn {
                txn: core.id.0,
                extents: extents.iter().map(KeySpan::of).collect(),
                changes_catalog: state.schema.is_changed(),
                positions: state.counters.positions as u64,
                ..row
            }
        };
        let listed_at = client.register_prepared(&row, count_max).await?;
        let anchor = decision_key(core.id);
        let failure = self.lock_and_validate(&anchor, locks).await.err();
        hesitate!(&core.client.env, "hesitated_before_the_decision", 0.005);
        let op = if failure.is_some() { RecordOp::Abort } else { RecordOp::Prepare };
        match (record(&core.client, core.id, &anchor, op).await, failure) {
            (Ok(TxnState::Aborted), failure) => {
                let _the_sweep_retries = client.decide_prepared(&row, false).await;
                Err(failure.unwrap_or_else(|| KvError::TxnAborted.into()).into())
            }
            (_, Some(failure)) => Err(failure.into()),
            (Ok(_), None) => Ok(listed_at),
            (Err(error), None) => Err(TxnError::OutcomeUnknown { why: error.to_string() }.into()),
        }
    }

    async fn lock_and_validate(&mut self, anchor: &Key, locks: Vec<Lock>) -> TxnResult<()> {
        let (core, env) = (self.core, &self.core.client.env);
        let has_writes = !core.state.lock().buffer.is_empty();
        let mut heartbeat_due = env.now() + env.knobs().txn_heartbeat;
        let work = async {
            let (mut locks, mut rest) = (locks, Some(Key::MIN));
            while let Some(from) = rest {
                let page = self.durable_lock_page(&from)?;
                locks.extend(page.locked.into_iter().map(|lock| (Span::point(lock.key), lock.mode)));
                self.store_locks(std::mem::take(&mut locks)).await?;
                rest = page.rest;
            }
            if has_writes { self.move_on(None).await } else { self.validate_locks().await }
        };
        Heartbeats::new(core, anchor, &mut heartbeat_due).beside(work).await?;
        if has_writes { self.over_several_ranges(anchor.clone()).await.map(drop) } else { Ok(()) }
    }

    /// The reads that must hold at the commit timestamp. A transaction without writes is serialized at its snapshot instead.
    fn read_spans(&self) -> Vec<Span> {
        let state = self.core.state.lock();
        if state.buffer.is_empty() || env::sabotage("prepare_without_read_locks") {
            return Vec::new();
        }
        let mut spans = state.reads.spans();
        spans.extend(state.dependencies.pins().iter().map(|(.., span)| span.clone()));
        spans.extend(state.dependencies.copies.list().iter().flat_map(|copy| copy.sources().cloned()));
        // Merged spans of a large read set may cover the rows that the decision writes, which must not be locked.
        let (version, own) = (table_span(CATALOG_VERSION_TABLE), table_span(TABLE));
        let lockable = [Span::new(version.end, own.start), Span::new(own.end, Key::MAX)];
        let parts = spans.iter().flat_map(|span| lockable.iter().map(move |part| span.intersection(part)));
        parts.filter(|span| !span.is_empty()).collect()
    }

    /// A few ascending spans that contain all writes and locks.
    async fn extents(&self, locks: &[Lock]) -> TxnResult<Vec<Span>> {
        let mut extents = self.core.state.lock().locks.touched();
        extents.extend(locks.iter().map(|(span, _)| span.clone()));
        let mut rest = Some(Key::MIN);
        while let Some(from) = rest {
            let mutations;
            (mutations, rest) = self.batch(&from)?;
            extents.extend(mutations.into_iter().map(|mutation| Span::point(mutation.key)));
            extents = without_overlaps(extents);
            extents = extents.chunks(extents.len().div_ceil(EXTENTS_MAX).max(1)).map(hull).collect();
            tokio::task::coop::consume_budget().await;
        }
        let extents = extents.into_iter().map(|span| self.without_constrained_bounds(span));
        Ok(without_overlaps(extents.collect::<TxnResult<_>>()?))
    }

    /// Extends a span to the ends of the constrained storages in which it begins or ends, because the system range stores it (rule 77).
    fn without_constrained_bounds(&self, span: Span) -> TxnResult<Span> {
        let storage_around = |bound: &Key| -> TxnResult<Option<Span>> {
            let Some(storage) = storage_of(bound) else { return Ok(None) };
            let is_written = self.core.state.lock().constrained.iter().flatten().any(|written| *written == storage);
            Ok((is_written || self.client().is_constrained(bound)?).then(|| table_span(storage)))
        };
        let start = storage_around(&span.start)?.map_or(span.start, |storage| storage.start);
        Ok(Span::new(start, storage_around(&span.end)?.map_or(span.end, |storage| storage.end)))
    }

    async fn store_locks(&self, locks: Vec<Lock>) -> TxnResult<()> {
        let mut by_mode: BTreeMap<LockMode, Vec<Span>> = BTreeMap::new();
        locks.into_iter().for_each(|(span, mode)| by_mode.entry(mode).or_default().push(span));
        let stores = by_mode.into_iter().map(|(mode, spans)| self.store_in_mode(mode, without_overlaps(spans)));
        futures::future::join_all(stores.collect::<Vec<_>>()).await.into_iter().collect()
    }

    async fn store_in_mode(&self, mode: LockMode, spans: Vec<Span>) -> TxnResult<()> {
        let request = |spans: &[Span]| {
            let spans = spans.iter().map(KeySpan::of).collect();
            RangeBody::StoreLocks(StoreLocks { txn: self.core.id.0, mode: mode as u32, spans })
        };
        for page in spans.chunks(REQUEST_LOCKS_MAX) {
            for (_, response) in self.core.client.router.scatter(page.to_vec(), request).await {
                response?;
            }
        }
        Ok(())
    }
}
