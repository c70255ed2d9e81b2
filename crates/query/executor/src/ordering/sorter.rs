//! A stable sort of any number of rows. Those that do not fit into memory are written as sorted runs, and merged.

use sqlstate::SqlResult;
use types::Row;

use super::{Entry, RowOrder};
use crate::batch::BATCH_BYTES;
use crate::spill::{Meter, Run, SpillFile, WorkMemory};
use crate::{BATCH_ROWS, Batch, Context, NextBatch, Operator};

/// The bounds on the number of runs that are merged at once. Each run needs a block in memory, so the free memory decides
/// within them.
const FAN_IN_MIN: usize = 64;
const FAN_IN_MAX: usize = 1024;

/// The most memory that the blocks of a merge take if the statement has none to spare. With long rows, it lowers the fan-in.
const UNCHARGED_BYTES_MAX: usize = 8 << 20;

pub struct Sorter {
    order: RowOrder,
    /// The number of rows wanted. No row that sorts at or after `cutoff` is among them.
    limit: usize,
    cutoff: Option<Row>,
    rows: Batch,
    bytes: usize,
    memory: WorkMemory,
    meter: Meter,
    file: Option<SpillFile>,
    runs: Vec<Run>,
    /// About the most memory that the rows of one block take.
    block_bytes: usize,
}

/// The output of a sort.
pub struct Sorted {
    source: Source,
    /// The leading columns that are returned.
    width: usize,
    remaining: usize,
}

enum Source {
    Memory { rows: Batch, entries: std::vec::IntoIter<Entry>, memory: WorkMemory },
    Runs { merge: Merge, _memory: WorkMemory },
}

impl Sorter {
    pub fn new(ctx: &Context, order: RowOrder, meter: &Meter) -> Sorter {
        Sorter {
            order,
            limit: usize::MAX,
            cutoff: None,
            rows: Batch::default(),
            bytes: 0,
            memory: WorkMemory::new(ctx, meter),
            meter: meter.clone(),
            file: None,
            runs: Vec::new(),
            block_bytes: 1,
        }
    }

    pub fn with_limit(self, limit: usize) -> Sorter {
        Sorter { limit, ..self }
    }

    pub async fn push(&mut self, ctx: &Context, mut batch: Batch) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        if let Some(cutoff) = &self.cutoff {
            batch = batch.try_filter(|row| SqlResult::Ok(self.order.compare(row, cutoff).is_lt()))?;
        }
        self.bytes += batch.bytes() + batch.len() * size_of::<Entry>();
        self.rows.append(batch);
        if self.rows.len() >= self.limit.saturating_mul(2).max(BATCH_ROWS) {
            self.trim(ctx).await?;
        }
        if !self.memory.fits(self.bytes) {
            self.spill(ctx).await?;
        }
        Ok(())
    }

    /// The rows in order, cut to their first `width` columns.
    pub async fn finish(mut self, ctx: &Context, width: usize) -> SqlResult<Sorted> {
        let source = match self.file.clone() {
            None => Source::Memory { entries: self.sort(ctx).await?.into_iter(), rows: self.rows, memory: self.memory },
            Some(file) => {
                self.spill(ctx).await?;
                let wanted = self.runs.len().min(self.memory.share() / self.block_bytes).min(FAN_IN_MAX);
                let fan_in_min = (UNCHARGED_BYTES_MAX / self.block_bytes).clamp(2, FAN_IN_MIN);
                let is_granted = wanted > fan_in_min && self.memory.fits(wanted * self.block_bytes);
                let fan_in = if is_granted { wanted } else { fan_in_min };
                while self.runs.len() > fan_in {
                    self.merge_runs(ctx, &file, fan_in).await?;
                }
                Source::Runs { merge: Merge::new(self.order, self.runs)?, _memory: self.memory }
            }
        };
        Ok(Sorted { source, width, remaining: self.limit })
    }

    /// The first `limit` of the rows in memory.
    async fn sort(&mut self, ctx: &Context) -> SqlResult<Vec<Entry>> {
        let mut entries = self.order.sort(ctx, &mut self.rows).await?;
        entries.truncate(self.limit);
        Ok(entries)
    }

    async fn trim(&mut self, ctx: &Context) -> SqlResult<()> {
        let mut kept = Batch::default();
        for (_, index) in self.sort(ctx).await? {
            kept.push(self.rows.take_row(index));
        }
        self.cutoff = kept.len().checked_sub(1).map(|last| kept.row(last).to_vec());
        (self.bytes, self.rows) = (kept.bytes(), kept);
        Ok(())
    }

    /// Writes the rows in memory as a run.
    pub async fn spill(&mut self, ctx: &Context) -> SqlResult<()> {
        if self.rows.is_empty() {
            return Ok(());
        }
        let mut run = match &self.file {
            Some(file) => file.begin_run(),
            None => self.file.insert(SpillFile::create(ctx, &self.meter)?).begin_run(),
        };
        for (_, index) in self.sort(ctx).await? {
            ctx.step().await?;
            run.push(self.rows.row(index))?;
        }
        let run = run.finish()?;
        self.block_bytes = self.block_bytes.max(self.bytes / run.blocks().max(1));
        self.runs.push(run);
        (self.bytes, self.rows) = (0, Batch::default());
        self.memory.release();
        Ok(())
    }

    /// Merges no more runs than it takes to leave `fan_in`. They are neighbours, which keeps equal rows in their order.
    async fn merge_runs(&mut self, ctx: &Context, file: &SpillFile, fan_in: usize) -> SqlResult<()> {
        let mut runs = std::mem::take(&mut self.runs).into_iter();
        while runs.len() > 1 && self.runs.len() + runs.len() > fan_in {
            let count = (self.runs.len() + runs.len() - fan_in + 1).min(fan_in);
            let mut merge = Merge::new(self.order.clone(), runs.by_ref().take(count).collect())?;
            let mut merged = file.begin_run();
            while let Some(batch) = merge.next(BATCH_ROWS, usize::MAX)?.non_empty() {
                ctx.yield_if_due().await?;
                batch.iter().try_for_each(|row| merged.push(row))?;
            }
            self.runs.push(merged.finish()?);
        }
        self.runs.extend(runs);
        Ok(())
    }
}

impl Operator for Sorted {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        if matches!(&self.source, Source::Memory { entries, .. } if entries.len() == 0) {
            return NextBatch::end();
        }
        NextBatch::new(async move {
            ctx.yield_if_due().await?;
            let rows_max = self.remaining.min(BATCH_ROWS);
            let batch = match &mut self.source {
                Source::Runs { merge, .. } => merge.next(rows_max, self.width)?,
                Source::Memory { rows, entries, memory } => {
                    let mut batch = Batch::with_capacity(rows_max.min(entries.len()), self.width);
                    // The consumer charges the rows that it keeps.
                    memory.scale(entries.len().saturating_sub(rows_max), entries.len());
                    entries.take(rows_max).for_each(|(_, index)| batch.push(rows.take_row(index).take(self.width)));
                    batch
                }
            };
            self.remaining -= batch.len();
            Ok(batch.non_empty())
        })
    }
}

/// Merges sorted runs. Of equal rows, that of the earlier run comes first.
struct Merge {
    order: RowOrder,
    cursors: Vec<Cursor>,
    /// The cursors that have a row, with that of the smallest row last.
    queue: Vec<Entry>,
}

struct Cursor {
    run: Run,
    block: Batch,
    position: usize,
}

impl Merge {
    fn new(order: RowOrder, runs: Vec<Run>) -> SqlResult<Merge> {
        let cursors = runs.into_iter().map(|run| Cursor { run, block: Batch::default(), position: 0 }).collect();
        let mut merge = Merge { order, cursors, queue: Vec::new() };
        (0..merge.cursors.len()).try_for_each(|index| merge.enqueue(index))?;
        Ok(merge)
    }

    fn enqueue(&mut self, index: usize) -> SqlResult<()> {
        let cursor = &mut self.cursors[index];
        if cursor.position == cursor.block.len() {
            let Some(block) = cursor.run.read()? else { return Ok(()) };
            (cursor.block, cursor.position) = (block, 0);
        }
        let row = |index: usize| self.cursors[index].block.row(self.cursors[index].position);
        let key = self.order.abbreviation(row(index));
        let compare_rows = |other: usize| self.order.compare(row(other), row(index)).then(other.cmp(&index));
        let is_later = |other: &Entry| other.0.cmp(&key).then_with(|| compare_rows(other.1)).is_gt();
        self.queue.insert(self.queue.partition_point(is_later), (key, index));
        Ok(())
    }

    fn next(&mut self, rows_max: usize, width: usize) -> SqlResult<Batch> {
        let (mut batch, mut bytes) = (Batch::default(), 0);
        while batch.len() < rows_max
            && bytes < BATCH_BYTES
            && let Some((_, index)) = self.queue.pop()
        {
            let cursor = &mut self.cursors[index];
            batch.push(cursor.block.take_row(cursor.position).take(width).inspect(|it| bytes += it.heap_bytes()));
            cursor.position += 1;
            self.enqueue(index)?;
        }
        Ok(batch)
    }
}
