//! The work of one piece, and the steps of a sink that run in parallel after it.

use std::sync::Arc;
use std::time::Duration;

use columnar::Driver;
use env::{Env, TaskPriority};
use sqlstate::{SqlError, SqlResult};
use tokio::sync::Semaphore;
use types::{EvalContext, PushedDown, Settings};

use super::sink::{Outputs, Sink};
use super::source::Piece;
use crate::deferred_error::is_caused_by_row;
use crate::prefetch::{self, Producer};
use crate::{CancelToken, Context};

/// A task yields after this long, so that short statements hardly wait for its thread. Where the clock stands still while it runs,
/// as in the simulator, it yields after so many steps.
const TIME_SLICE: Duration = Duration::from_micros(400);
const STEPS_PER_SLICE: u32 = 256;

/// A task sends its outputs when they have this size.
const OUTPUT_BYTES: usize = 256 << 10;

/// The steps over fewer rows take less time than waking a thread.
const PARALLEL_ROWS_MIN: usize = 16_000;

/// The part of a statement's context that its tasks may hold.
pub(super) struct TaskContext {
    env: Env,
    cancel: Arc<CancelToken>,
    settings: Settings,
    statement_time: i64,
    transaction_time: i64,
    /// A permit for each task that may work at one time.
    turns: Semaphore,
}

impl TaskContext {
    pub fn of(Context { shared, .. }: &Context) -> Arc<TaskContext> {
        Arc::new(TaskContext {
            env: shared.env.clone(),
            cancel: shared.cancel.clone(),
            settings: shared.host.settings().clone(),
            statement_time: shared.statement_time,
            transaction_time: shared.transaction_time,
            turns: Semaphore::new(shared.env.knobs().scan_tasks.max(1)),
        })
    }

    /// Runs `work`, which the statement's cancellation can interrupt.
    pub fn evaluate<T>(&self, work: impl FnOnce(&EvalContext<'_>) -> SqlResult<T>) -> SqlResult<T> {
        let ctx = EvalContext::new(&self.settings, &PushedDown).with_times(self.statement_time, self.transaction_time);
        interrupt::scope(&|| self.cancel.check(), || work(&ctx))
    }
}

pub(super) struct Task<S> {
    ctx: Arc<TaskContext>,
    /// `None` after its end.
    piece: Option<Piece>,
    driver: Driver,
    sink: S,
    /// It follows the outputs of the rows before it.
    failure: Option<SqlError>,
}

pub(super) struct Progress<T> {
    pub outputs: Outputs<T>,
    pub time: Duration,
    pub is_last: bool,
}

impl<S: Sink> Task<S> {
    pub fn new(ctx: Arc<TaskContext>, piece: Piece, driver: Driver, sink: S) -> Task<S> {
        Task { ctx, piece: Some(piece), driver, sink, failure: None }
    }

    async fn work(&mut self, progress: &mut Progress<S::Output>) -> SqlResult<()> {
        let Task { ctx, piece, driver, sink, .. } = self;
        let _turn = ctx.turns.acquire().await.expect("it is never closed");
        let (mut began, mut steps) = (ctx.env.now(), 0);
        while let Some(input) = piece.as_mut().filter(|_| progress.outputs.bytes < OUTPUT_BYTES) {
            if !driver.is_idle() {
                let outputs = &mut progress.outputs;
                ctx.evaluate(|eval| driver.step(eval)?.map_or(Ok(()), |chunk| sink.push(chunk, eval, outputs)))?;
            } else if let Some((chunk, passed)) = input.next().await? {
                driver.feed(chunk, passed);
            } else {
                *piece = None;
                ctx.evaluate(|_| sink.finish(&mut progress.outputs))?;
            }
            steps += 1;
            let time = ctx.env.now().since(began);
            if piece.is_some() && (time >= TIME_SLICE || steps == STEPS_PER_SLICE) {
                progress.time += time;
                txn::yield_now().await;
                ctx.cancel.check()?;
                (began, steps) = (ctx.env.now(), 0);
            }
        }
        progress.time += ctx.env.now().since(began);
        Ok(())
    }
}

impl<S: Sink> Producer for Task<S> {
    type Item = Progress<S::Output>;

    async fn produce(&mut self) -> SqlResult<Option<Self::Item>> {
        if self.piece.is_none() {
            return self.failure.clone().map_or(Ok(None), Err);
        }
        let mut progress = Progress { outputs: Outputs::new(), time: Duration::ZERO, is_last: false };
        match self.work(&mut progress).await {
            Ok(()) => progress.is_last = self.piece.is_none(),
            Err(error) if is_caused_by_row(&error) => {
                (self.piece, self.failure) = (None, Some(error));
                self.ctx.evaluate(|_| self.sink.finish(&mut progress.outputs))?;
            }
            Err(error) => return Err(error),
        }
        Ok(Some(progress))
    }

    fn bytes(progress: &Self::Item) -> usize {
        progress.outputs.bytes
    }

    fn track_rest(&self) {
        if let Some(Piece::Scan { reader, .. }) = &self.piece {
            reader.track_rest();
        }
    }
}

/// Runs jobs that each work on about so many `rows`, in parallel if that pays. A job cannot yield, so it runs on a
/// thread of its own.
pub(super) async fn run_jobs<T: Send + 'static>(
    ctx: &Context,
    rows: usize,
    jobs: Vec<impl FnOnce() -> SqlResult<T> + Send + 'static>,
) -> SqlResult<Vec<T>> {
    let is_large = rows >= PARALLEL_ROWS_MIN || ctx.fast_paths().are_eager();
    let interruptible = |job| {
        let cancel = ctx.shared.cancel.clone();
        move || interrupt::scope(&|| cancel.check(), job)
    };
    let jobs: Vec<_> = jobs.into_iter().map(interruptible).collect();
    // Those threads have the normal priority.
    if !is_large || TaskPriority::current() == TaskPriority::Low || !prefetch::may_start(ctx, 0) {
        return jobs.into_iter().map(|job| job()).collect();
    }
    let (mut running, mut results) = (env::Pipeline::new(&ctx.shared.env, None), Vec::new());
    for job in jobs {
        if running.is_full() {
            results.extend(running.next().await.transpose()?);
        }
        running.start(0, job);
    }
    while let Some(result) = running.next().await {
        results.push(result?);
    }
    Ok(results)
}
