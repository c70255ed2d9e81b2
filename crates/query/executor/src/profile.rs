//! Per-operator row counts, timings, reads and use of memory, for EXPLAIN ANALYZE.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use columnar::KeyFilter;
use env::sync::Mutex;
use env::{BoxFuture, Mono};
use planner::plan::Plan;
use planner::plan::explain::Actual;
use sqlstate::SqlResult;
use txn::ReadCounts;

use crate::batch::Batch;
use crate::context::Context;
use crate::operator::{BoxOperator, NextBatch, Operator};
use crate::spill::Meter;

/// Figures by the address of a plan node, which does not move while the plan runs. Clones share the figures.
#[derive(Clone, Default)]
pub struct Profile(Arc<Mutex<BTreeMap<usize, (Actual, Meter)>>>);

/// Adds to the figures of one node.
pub(crate) struct Recorder {
    profile: Profile,
    plan: usize,
}

impl Profile {
    /// `None` for a node that never ran.
    pub fn of(&self, plan: &Plan) -> Option<Actual> {
        let (actual, meter) = self.0.lock().get(&address(plan)).cloned()?;
        let (memory_bytes, disk_bytes) = meter.read();
        Some(Actual { memory_bytes, disk_bytes, ..actual })
    }

    /// Discards the figures of a failed attempt before the statement is retried.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn update<T>(&self, plan: usize, change: impl FnOnce(&mut Actual, &Meter) -> T) -> T {
        let mut figures = self.0.lock();
        let (actual, meter) = figures.entry(plan).or_insert_with(|| (Actual::default(), Meter::recording()));
        change(actual, meter)
    }

    pub(crate) fn meter(&self, plan: &Plan) -> Meter {
        self.update(address(plan), |_, meter| meter.clone())
    }

    /// For a scan whose rows the ranges reduce.
    pub(crate) fn reduced_scan(&self, plan: &Plan) -> Recorder {
        self.update(address(plan), |actual, _| actual.is_reduced = true);
        self.recorder(plan)
    }

    /// For a node that the tasks of a shuffle have run.
    pub(crate) fn shuffled(&self, plan: &Plan, partitions: usize) -> Recorder {
        self.update(address(plan), |actual, _| actual.partitions = partitions as u64);
        self.recorder(plan)
    }

    pub(crate) fn recorder(&self, plan: &Plan) -> Recorder {
        Recorder { profile: self.clone(), plan: address(plan) }
    }

    pub(crate) fn instrument(&self, plan: &Plan, operator: BoxOperator) -> BoxOperator {
        let recorder = self.recorder(plan);
        recorder.count_loop();
        Box::new(Instrumented { recorder, operator })
    }
}

/// The clock and the transaction's reads at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Measurement(Mono, ReadCounts);

impl Measurement {
    pub fn begin(ctx: &Context) -> Measurement {
        Measurement(ctx.shared.env.now(), ctx.txn().reads().counts())
    }
}

impl Recorder {
    /// Records the time and the reads of a call. If others run while it waits, only those of its polls count.
    async fn measure(&self, ctx: &Context, operator: &mut dyn Operator) -> SqlResult<Option<Batch>> {
        let mut waiting = Some(Measurement::begin(ctx));
        let mut call = operator.next(ctx);
        let poll = std::future::poll_fn(|task| {
            let began = waiting.take().unwrap_or_else(|| Measurement::begin(ctx));
            let outcome = Pin::new(&mut call).poll(task);
            match outcome.is_ready() || ctx.txn().reads().shares_requests() {
                true => self.add_since(ctx, began),
                false => waiting = Some(began),
            }
            outcome
        });
        poll.await
    }

    pub fn add_since(&self, ctx: &Context, Measurement(time, reads): Measurement) {
        let (time, reads) = (ctx.shared.env.now().since(time), ctx.txn().reads().counts().since(reads));
        self.profile.update(self.plan, |actual, _| {
            actual.time += time;
            actual.requests += reads.requests;
            actual.entries += reads.entries;
        });
    }

    pub fn count_loop(&self) {
        self.profile.update(self.plan, |actual, _| actual.loops += 1);
    }

    pub fn record_tasks(&self, tasks: u64, remote_tasks: u64, time: Duration) {
        self.profile.update(self.plan, |actual, _| {
            actual.tasks += tasks;
            actual.remote_tasks += remote_tasks;
            actual.task_time += time;
        });
    }

    pub fn record(&self, rows: u64, time: Duration) {
        self.profile.update(self.plan, |actual, _| {
            actual.rows += rows;
            actual.time += time;
        });
    }
}

fn address(plan: &Plan) -> usize {
    std::ptr::from_ref(plan).addr()
}

struct Instrumented {
    recorder: Recorder,
    operator: BoxOperator,
}

impl Operator for Instrumented {
    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.operator.restrict(column, filter);
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let batch = self.recorder.measure(ctx, &mut *self.operator).await?;
            self.recorder.record(batch.as_ref().map_or(0, |batch| batch.len() as u64), Duration::ZERO);
            Ok(batch)
        })
    }

    fn skip<'a>(&'a mut self, ctx: &'a Context, rows: usize) -> Option<BoxFuture<'a, SqlResult<usize>>> {
        let (skip, recorder) = (self.operator.skip(ctx, rows)?, &self.recorder);
        Some(Box::pin(async move {
            let began = Measurement::begin(ctx);
            let skipped = skip.await?;
            recorder.record(skipped as u64, Duration::ZERO);
            // If runs share requests, the time and the reads since `began` include those of the other runs, so they are
            // not added.
            if !ctx.txn().reads().shares_requests() {
                recorder.add_since(ctx, began);
            }
            Ok(skipped)
        }))
    }

    fn changed(&self) -> Option<u64> {
        self.operator.changed()
    }
}
