//! Encodes the batches of a large INSERT, COPY or index build on other threads, while the statement computes the next ones.
//!
//! Encoding has no effect, and the batches are stored in their order. An error of the input waits until the batches before it are
//! stored, so the rows and the first error are those of the serial path.

use env::{FastPath, Pipeline};
use planner::plan::write::Operation;
use sqlstate::{SqlError, SqlResult};

use super::Modification;
use crate::write::direct::{self, EncodedRows, Encoding};
use crate::write::target::{Input, add_rows};
use crate::{Batch, Context};

/// The batches that a statement has computed and not stored yet.
pub struct WriteQueue {
    jobs: Pipeline<Queued>,
    /// A batch has got new row ids in the whole pipeline. The queued ones must follow it there, to stay behind its rows.
    has_outdated_row_ids: bool,
}

struct Queued {
    encoded: SqlResult<EncodedRows>,
    /// The CONTEXT line of its errors.
    context: Option<String>,
}

impl WriteQueue {
    pub fn new(ctx: &Context) -> WriteQueue {
        WriteQueue { jobs: Pipeline::new(&ctx.shared.env, Some(&ctx.shared.memory)), has_outdated_row_ids: false }
    }
}

impl Modification {
    /// Whether a batch is worth encoding on another thread. The first one is not, because it may be the only one.
    fn is_queued(&self, ctx: &Context, rows: usize) -> bool {
        let paths = ctx.fast_paths();
        paths.allow(FastPath::ParallelLoad, rows)
            && (self.count > 0 || paths.are_eager())
            && !matches!(self.node.operation, Operation::Delete)
            && direct::applies(ctx, &self.node, self.steps, rows)
    }

    /// Whether the input may be computed ahead of the writes, from a batch of this many rows on.
    pub(super) fn may_read_ahead(&self, ctx: &Context, rows: usize) -> bool {
        self.is_queued(ctx, rows)
            && !(self.needs_single_rows() || self.node.input.may_run_statements())
            && !self.subplans.scope.writes.is_shared()
    }

    /// Writes `first` and the rest of `input`.
    pub(super) async fn write_all(&mut self, ctx: &Context, first: Batch, input: &mut Input) -> SqlResult<()> {
        let (mut queue, mut next) = (WriteQueue::new(ctx), Ok(Some(first)));
        let (role, session) = (self.node.input_role, ctx.session()?);
        while let Ok(Some(rows)) = next {
            // The table's functions must not choose the search path under which `input_role` computes the next rows.
            let settings = role.map(|_| session.preserve_settings());
            self.enqueue(ctx, &mut queue, rows, None).await?;
            drop(settings);
            let _as_role = role.and_then(|role| session.run_as(role));
            next = input.next(ctx).await;
        }
        self.flush(ctx, &mut queue).await?;
        next.map(drop)
    }

    /// Like [`Modification::write`], but the rows may be stored only by a later call, or by [`Modification::flush`]. Their errors
    /// get the line `context`. The queue is empty after an error.
    pub async fn enqueue(
        &mut self,
        ctx: &Context,
        queue: &mut WriteQueue,
        mut rows: Batch,
        context: Option<String>,
    ) -> SqlResult<()> {
        if queue.has_outdated_row_ids {
            self.flush(ctx, queue).await?;
        }
        if self.is_queued(ctx, rows.len()) {
            match Encoding::of(ctx, &self.node, &self.writer, rows) {
                Ok(encoding) => {
                    ctx.fast_paths().count(FastPath::ParallelLoad);
                    queue.jobs.start(encoding.bytes(), move || Queued { encoded: encoding.run(), context });
                    while queue.jobs.is_full() {
                        self.store_next(ctx, queue).await?;
                    }
                    return Ok(());
                }
                Err(declined) => rows = declined,
            }
        }
        self.flush(ctx, queue).await?;
        Box::pin(self.write(ctx, rows)).await.map_err(|error| in_context(error, context))
    }

    /// Stores all queued batches.
    pub async fn flush(&mut self, ctx: &Context, queue: &mut WriteQueue) -> SqlResult<()> {
        while !queue.jobs.is_empty() {
            self.store_next(ctx, queue).await?;
        }
        queue.has_outdated_row_ids = false;
        Ok(())
    }

    async fn store_next(&mut self, ctx: &Context, queue: &mut WriteQueue) -> SqlResult<()> {
        let Some(Queued { encoded, context }) = queue.jobs.next().await else { return Ok(()) };
        let outcome = Box::pin(self.store_encoded(ctx, encoded, &mut queue.has_outdated_row_ids)).await;
        if outcome.is_err() {
            queue.jobs.clear();
        }
        outcome.map_err(|error| in_context(error, context))
    }

    async fn store_encoded(
        &mut self,
        ctx: &Context,
        encoded: SqlResult<EncodedRows>,
        has_outdated_row_ids: &mut bool,
    ) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let encoded = encoded?;
        let count = encoded.rows.len();
        let declined =
            if *has_outdated_row_ids { Some(encoded.rows) } else { encoded.store(ctx, &self.writer).await? };
        let Some(rows) = declined else {
            ctx.fast_paths().count(FastPath::DirectWrite);
            self.count += count as u64;
            return Ok(());
        };
        let inserts = matches!(self.node.operation, Operation::Insert(_) | Operation::Load);
        *has_outdated_row_ids = inserts && self.writer.root.width > self.writer.root.visible;
        add_rows(&mut self.rows, rows);
        self.process(ctx, count, &mut Batch::default()).await
    }
}

fn in_context(error: SqlError, context: Option<String>) -> SqlError {
    context.into_iter().fold(error, SqlError::in_context)
}
