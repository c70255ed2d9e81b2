//! GROUP BY and DISTINCT in pipelines.
//!
//! Each piece first groups its own rows, as long as that shrinks them and the calls merge exactly. It divides what is left among
//! the partitions by a hash of the keys. Each partition has a table, which takes its share of all pieces in their order. A sum of
//! floats therefore adds its rows in the order of the input. In the end the groups of all tables are interleaved by their first rows.
//!
//! If the rows of each group are adjacent, only the groups at the ends of the pieces are merged, and the others stream on.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use columnar::groups::{Divided, Grouping, Groups, Partial};
use columnar::piece::Reduction;
use columnar::{BLOCK_ROWS_MAX, Chunk, RowIndex, Transform};
use env::BoxFuture;
use functions::Expr;
use planner::plan::Node;
use sqlstate::SqlResult;
use types::EvalContext;

use super::builder::{Builder, filters_below, want};
use super::join::TABLE_BYTES_MAX;
use super::run::{Pipeline, Run};
use super::sink::{Outputs, Sink};
use super::source::{Piece, Source};
use super::task::TaskContext;
use crate::batch::COMPUTED_BYTES;
use crate::operator::KeyFilters;
use crate::operators::reduction;
use crate::parallel::run_jobs;
use crate::scan::needs_catalog;
use crate::spill::WorkMemory;
use crate::{Context, PlanRef};

/// A piece passes its groups on when it has this many, which still fit into the processor's cache.
const PIECE_GROUPS_MAX: usize = 16_000;

/// So many rows suffice to tell whether grouping shrinks them.
const SAMPLE_ROWS: usize = 1000;

/// With fewer estimated groups there is one partition.
const PARTITIONED_GROUPS_MIN: f64 = 20_000.0;

/// The tables take this many rows at a time, unless those have this fraction of the operator's memory.
const ROUND_ROWS: usize = 128_000;
const ROUND_MEMORY_DIVISOR: usize = 8;

/// The finished groups are divided into pieces of this many chunks.
const PIECE_CHUNKS: usize = 8;

/// Groups the rows of a piece, and passes the groups on when they have become many, with the number of their rows.
pub(super) struct PieceGroups {
    groups: Groups,
    /// The number of rows in `groups`.
    rows: usize,
}

type Grouped = (Partial, usize);

impl PieceGroups {
    pub fn new(grouping: &Arc<Grouping>) -> PieceGroups {
        PieceGroups { groups: Groups::new(grouping.clone()), rows: 0 }
    }
}

impl Sink for PieceGroups {
    type Output = Grouped;

    fn push(&mut self, chunk: Chunk, ctx: &EvalContext<'_>, outputs: &mut Outputs<Grouped>) -> SqlResult<()> {
        self.groups.add(&chunk, ctx)?;
        self.rows += chunk.len;
        let is_full = self.groups.count() >= PIECE_GROUPS_MAX || self.groups.bytes() >= COMPUTED_BYTES;
        if is_full { self.finish(outputs) } else { Ok(()) }
    }

    fn finish(&mut self, outputs: &mut Outputs<Grouped>) -> SqlResult<()> {
        if let rows @ 1.. = std::mem::take(&mut self.rows) {
            let groups = self.groups.take()?;
            self.push_groups(groups, rows, outputs);
        }
        Ok(())
    }

    fn reduction(&self) -> Option<Reduction> {
        Some(Reduction::Groups(self.groups.grouping().clone()))
    }

    fn push_groups(&mut self, groups: Partial, rows: usize, outputs: &mut Outputs<Grouped>) {
        outputs.push(groups.bytes(), (groups, rows));
    }
}

/// Divides the groups of a piece among the partitions, or else its rows.
struct Divide {
    partitions: usize,
    first: PieceGroups,
    /// Whether a piece should group its rows first. All pieces share it.
    is_worthwhile: Arc<AtomicBool>,
}

impl Divide {
    /// Runs a step of the piece's own grouping.
    fn group(
        &mut self,
        outputs: &mut Outputs<Divided>,
        step: impl FnOnce(&mut PieceGroups, &mut Outputs<Grouped>) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let mut partial = Outputs::new();
        step(&mut self.first, &mut partial)?;
        partial.items.into_iter().for_each(|(groups, rows)| self.push_groups(groups, rows, outputs));
        Ok(())
    }
}

impl Sink for Divide {
    type Output = Divided;

    fn push(&mut self, chunk: Chunk, ctx: &EvalContext<'_>, outputs: &mut Outputs<Divided>) -> SqlResult<()> {
        if self.first.rows > 0 || self.is_worthwhile.load(Relaxed) {
            return self.group(outputs, |first, partial| first.push(chunk, ctx, partial));
        }
        let divided = Divided::of_rows(self.first.groups.grouping(), chunk.compact(), self.partitions)?;
        outputs.push(divided.bytes(), divided);
        Ok(())
    }

    fn finish(&mut self, outputs: &mut Outputs<Divided>) -> SqlResult<()> {
        self.group(outputs, PieceGroups::finish)
    }

    fn reduction(&self) -> Option<Reduction> {
        self.first.reduction().filter(|_| self.is_worthwhile.load(Relaxed))
    }

    fn push_groups(&mut self, groups: Partial, rows: usize, outputs: &mut Outputs<Divided>) {
        if rows >= SAMPLE_ROWS && groups.keys.len > rows / 2 {
            self.is_worthwhile.store(false, Relaxed);
        }
        let divided = Divided::of_groups(groups, self.partitions);
        outputs.push(divided.bytes(), divided);
    }
}

/// The groups of one partition.
struct Table {
    groups: Groups,
    /// For each group, the number of its first row among all that the pieces have sent. They ascend.
    firsts: Vec<u64>,
}

impl Table {
    /// Adds the share of this `partition`. Each input comes with the number of its first row.
    fn add(&mut self, partition: usize, inputs: &[(u64, Divided)], ctx: &EvalContext<'_>) -> SqlResult<()> {
        for (first, divided) in inputs {
            let new_rows = self.groups.add_partition(divided, partition, ctx)?;
            self.firsts.extend(new_rows.into_iter().map(|row| first + u64::from(row)));
        }
        Ok(())
    }
}

impl Builder<'_> {
    pub(super) async fn grouping(&self, plan: &PlanRef, filters: KeyFilters) -> SqlResult<Option<Pipeline>> {
        let (ctx, input) = (self.ctx, plan.input(0));
        let (keys, calls, is_ordered) = match &plan.node {
            Node::Aggregate { keys, grouping_sets: None, aggregates, ordered, .. } => {
                (keys.clone(), &aggregates[..], *ordered)
            }
            Node::Distinct { on: None, ordered, .. } if plan.width() > 0 => {
                let columns =
                    input.fields.iter().enumerate().map(|(index, field)| Expr::Column { index, ty: field.ty });
                (columns.collect(), &[][..], *ordered)
            }
            _ => return Ok(None),
        };
        if !calls.iter().all(|call| Grouping::supports(call) && !needs_catalog(call))
            || reduction::is_best_for_groups(ctx, plan)
        {
            return Ok(None);
        }
        let grouping = Arc::new(Grouping::new(&keys, calls, is_ordered)?);
        let Some(exprs) = self.detached(grouping.inputs(), input.width()) else { return Ok(None) };
        let mut is_wanted = vec![false; input.width()];
        want(&mut is_wanted, &exprs);
        let mut pipeline = self.input(&input, is_wanted, filters_below(&keys, filters)).await?;
        pipeline.push(Transform::Divide(grouping.step_rows()));
        pipeline.push(Transform::Project(exprs));
        if grouping.is_ordered() {
            let open = Groups::new(grouping.clone());
            let run = Some(Run::new(ctx, pipeline, move || PieceGroups::new(&grouping)));
            return Ok(Some(Pipeline::of(AdjacentGroups { run, open })));
        }
        let partitions = match keys.is_empty() {
            false if ctx.fast_paths().are_eager() => 2,
            false if plan.rows >= PARTITIONED_GROUPS_MIN => ctx.shared.env.knobs().scan_tasks.max(1),
            _ => 1,
        };
        let mut memory = WorkMemory::new(ctx, &self.scope.meter(plan));
        let Some(tables) = fill_tables(ctx, pipeline, &grouping, partitions, &mut memory).await? else {
            self.scope.decline(plan);
            return Ok(None);
        };
        let rows = tables.iter().map(|table| table.groups.count()).sum();
        let jobs = tables.into_iter().map(|mut table| move || Ok((table.groups.take()?, table.firsts)));
        let mut pipeline = Pipeline::of_pieces(finished_pieces(run_jobs(ctx, rows, jobs.collect()).await?.into()));
        pipeline.held.push(memory);
        Ok(Some(pipeline))
    }
}

/// `None` if the groups do not fit into `memory`.
async fn fill_tables(
    ctx: &Context,
    pipeline: Pipeline,
    grouping: &Arc<Grouping>,
    partitions: usize,
    memory: &mut WorkMemory,
) -> SqlResult<Option<Vec<Table>>> {
    let (shared, is_worthwhile) = (grouping.clone(), Arc::new(AtomicBool::new(grouping.merges_exactly())));
    let new_sink =
        move || Divide { first: PieceGroups::new(&shared), partitions, is_worthwhile: is_worthwhile.clone() };
    let (task, mut run) = (TaskContext::of(ctx), Run::new(ctx, pipeline, new_sink));
    let new_table = |_| Table { groups: Groups::new(grouping.clone()), firsts: Vec::new() };
    let (mut tables, mut numbered) = (Vec::from_iter((0..partitions).map(new_table)), 0);
    loop {
        let (mut round, mut rows, mut bytes) = (Vec::new(), 0, 0);
        let (rows_max, bytes_max) =
            (if partitions == 1 { 1 } else { ROUND_ROWS }, memory.share() / ROUND_MEMORY_DIVISOR);
        let mut outcome = Ok(());
        while rows < rows_max && bytes <= bytes_max {
            let next = run.next(ctx).await.unwrap_or_else(|error| {
                outcome = Err(error);
                None
            });
            let Some(divided) = next else { break };
            let first = numbered + rows as u64;
            (rows, bytes) = (rows + divided.count(), bytes + divided.bytes());
            round.push((first, divided));
        }
        if round.is_empty() {
            return outcome.map(|()| Some(tables));
        }
        numbered += rows as u64;
        let round = Arc::new(round);
        let job = |(partition, mut table): (usize, Table)| {
            let (task, round) = (task.clone(), round.clone());
            move || task.evaluate(|eval| table.add(partition, &round, eval)).map(|()| table)
        };
        let jobs = tables.into_iter().enumerate().map(job).collect();
        tables = run_jobs(ctx, if partitions == 1 { 0 } else { rows }, jobs).await?;
        // The rows before a failing one may have an error of their own.
        outcome?;
        let bytes = tables.iter().map(|table| table.groups.bytes() + size_of_val(&table.firsts[..])).sum();
        if bytes > TABLE_BYTES_MAX || !memory.fits(bytes) {
            return Ok(None);
        }
    }
}

/// The groups of all tables in the order of their first rows.
fn finished_pieces(tables: Arc<[(Partial, Vec<u64>)]>) -> Vec<Piece> {
    // A chunk has the groups between two of the largest table.
    let (groups, largest) = tables.iter().max_by_key(|(groups, _)| groups.keys.len).expect("there is a partition");
    let bounds = largest.iter().copied().step_by(chunk_rows(groups).div_ceil(tables.len())).skip(1);
    let bounds = Vec::from_iter([0].into_iter().chain(bounds).chain([u64::MAX]));
    let windows = Vec::from_iter(bounds.windows(2).map(|pair| pair[0]..pair[1]));
    let piece = |windows: &[Range<u64>]| {
        let (tables, windows) = (tables.clone(), windows.to_vec());
        Piece::computed(windows.into_iter().map(move |window| interleaved(&tables, &window)))
    };
    windows.chunks(PIECE_CHUNKS).map(piece).collect()
}

/// The finished groups whose first rows have these numbers.
fn interleaved(tables: &[(Partial, Vec<u64>)], window: &Range<u64>) -> SqlResult<Chunk> {
    let within =
        |firsts: &[u64]| firsts.partition_point(|it| *it < window.start)..firsts.partition_point(|it| *it < window.end);
    if let [(groups, firsts)] = tables {
        // The only group of an aggregate without keys has no first row.
        return groups.finish(if firsts.is_empty() { 0..groups.keys.len } else { within(firsts) });
    }
    let (mut parts, mut numbers) = (Vec::new(), Vec::new());
    for (groups, firsts) in tables {
        parts.push(groups.finish(within(firsts))?.compact());
        numbers.extend_from_slice(&firsts[within(firsts)]);
    }
    let mut order = Vec::from_iter(0..numbers.len() as RowIndex);
    order.sort_by_key(|at| numbers[*at as usize]);
    Ok(Chunk::concat(parts[0].columns.len(), &parts)?.select(&Arc::new(order)))
}

/// The groups of an input in which the rows of each group are adjacent.
struct AdjacentGroups {
    /// `None` after its end.
    run: Option<Run<PieceGroups>>,
    /// It ends with the group that the next piece may continue.
    open: Groups,
}

fn chunk_rows(groups: &Partial) -> usize {
    groups.step_rows().min(BLOCK_ROWS_MAX)
}

fn finished(groups: Partial, range: Range<usize>) -> impl Iterator<Item = SqlResult<Chunk>> {
    let rows = chunk_rows(&groups);
    range.clone().step_by(rows).map(move |start| groups.finish(start..range.end.min(start + rows)))
}

impl AdjacentGroups {
    fn close(&mut self) -> SqlResult<impl Iterator<Item = SqlResult<Chunk>> + use<>> {
        let all = 0..self.open.count();
        Ok(finished(self.open.take()?, all))
    }
}

impl Source for AdjacentGroups {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> BoxFuture<'a, SqlResult<Option<Piece>>> {
        Box::pin(async move {
            while let Some(run) = &mut self.run {
                let Some((groups, _)) = run.next(ctx).await? else {
                    self.run = None;
                    return Ok(Some(Piece::computed(self.close()?)));
                };
                self.open.merge(&groups, 0)?;
                if let last @ 1.. = groups.keys.len - 1 {
                    let closed = self.close()?;
                    self.open.merge(&groups, last)?;
                    return Ok(Some(Piece::computed(closed.chain(finished(groups, 1..last)))));
                }
            }
            Ok(None)
        })
    }

    fn has_ended(&self) -> bool {
        self.run.is_none()
    }
}
