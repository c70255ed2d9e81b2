//! Hash joins in pipelines. The right input runs first and fills the table. The probe is a transform of the left input's pipeline.
//!
//! A merge join runs in the same way, since a probe keeps the order of the left rows.

use std::sync::Arc;

use columnar::join::{Join, JoinKeys, JoinOutput, JoinTable, KeyIndex, KeyPart};
use columnar::{Chunk, KeyFilter, Transform, Vector};
use functions::Expr;
use planner::plan::expression::constant;
use planner::plan::failure::can_fail;
use planner::plan::{self, JoinKind, Plan};
use sqlstate::SqlResult;
use types::{Datum, EvalContext};

use super::builder::{Builder, want};
use super::run::{Pipeline, Run};
use super::sink::{Compact, Outputs, Sink};
use super::source::Piece;
use crate::deferred_error::is_caused_by_row;
use crate::operator::KeyFilters;
use crate::operators::join::{ExistenceJoin, KEYS_MAX, KeyCollector};
use crate::parallel::run_jobs;
use crate::spill::WorkMemory;
use crate::{Context, PlanRef};

/// The links of a row in the table.
const LINK_BYTES: usize = 20;

/// Offsets and positions in a column have 32 bits.
pub(super) const TABLE_BYTES_MAX: usize = u32::MAX as usize;

/// One task links this many rows, or more.
const ROWS_PER_SHARE: usize = 500_000;

/// The rows of a left input that is read ahead are divided into pieces of this many.
const PIECE_ROWS: usize = 16_000;

/// One input of a join, and what the join needs of it.
struct Side {
    plan: PlanRef,
    keys: Vec<Expr>,
    /// The columns that the condition or the consumer reads.
    is_wanted: Vec<bool>,
    filters: KeyFilters,
}

/// Collects right rows. They are followed by their keys, which it keeps only for key filters.
struct Collect {
    keys: JoinKeys,
    width: usize,
    is_kept: Arc<[bool]>,
}

impl Sink for Collect {
    type Output = (KeyPart, Chunk);

    fn push(&mut self, mut chunk: Chunk, _: &EvalContext<'_>, outputs: &mut Outputs<Self::Output>) -> SqlResult<()> {
        let keys = self.keys.encode(&chunk.project(self.width..chunk.columns.len()))?;
        chunk.keep_only(&self.is_kept);
        let rows = chunk.compact();
        outputs.push(keys.bytes() + rows.bytes() + rows.len, (keys, rows));
        Ok(())
    }
}

/// A finished piece of the join's table, which one task builds.
enum Built {
    Index(KeyIndex),
    Filter(usize, KeyFilter),
    Column(Vector),
}

impl Builder<'_> {
    pub(super) async fn join(
        &self,
        plan: &PlanRef,
        node: &plan::Join,
        mut is_wanted: Vec<bool>,
        filters: KeyFilters,
    ) -> SqlResult<Option<Pipeline>> {
        let (left_width, width) = (node.left.width(), node.left.width() + node.right.width());
        let (Some(left_keys), Some(right_keys), Some(mut condition)) = (
            self.detached(node.equal.iter().map(|key| &key.left), left_width),
            self.detached(node.equal.iter().map(|key| &key.right), width - left_width),
            self.detached(&node.condition, width),
        ) else {
            return Ok(None);
        };
        // The condition of an inner join is a filter of its pairs, which raises its errors in order.
        let is_inner = node.kind == JoinKind::Inner;
        if ExistenceJoin::suits(node) || !is_inner && condition.iter().any(can_fail) {
            return Ok(None);
        }
        is_wanted.resize(width, false);
        want(&mut is_wanted, &condition);
        let (left_filters, right_filters) = filters_of_inputs(node, filters);
        let right_wanted = is_wanted.split_off(left_width);
        let left = Side { plan: plan.input(0), keys: left_keys, is_wanted, filters: left_filters };
        let right = Side { plan: plan.input(1), keys: right_keys, is_wanted: right_wanted, filters: right_filters };
        let joined = self.join_sides(plan, node, left, right, condition.pop_if(|_| !is_inner)).await?;
        let Some(mut pipeline) = joined else {
            self.scope.decline(plan);
            return Ok(None);
        };
        condition.into_iter().for_each(|condition| pipeline.push(Transform::Filter(condition)));
        Ok(Some(pipeline))
    }

    /// `None` if the row operator has to take over.
    async fn join_sides(
        &self,
        plan: &Plan,
        node: &plan::Join,
        mut left: Side,
        mut right: Side,
        condition: Option<Expr>,
    ) -> SqlResult<Option<Pipeline>> {
        let (ctx, mut read_ahead) = (self.ctx, None);
        let filtered = KeyCollector::for_right(ctx, node).columns();
        if !filtered.is_empty() && !left.keys.iter().any(can_fail) {
            let Some((pipeline, filters)) = self.read_ahead(&left, &filtered).await? else { return Ok(None) };
            read_ahead = Some(pipeline);
            right.filters.extend(filters);
        }
        let (keys, mut memory) =
            (JoinKeys::new(left.keys.clone(), &right.keys), WorkMemory::new(ctx, &self.scope.meter(plan)));
        let filtered = if read_ahead.is_none() { KeyCollector::for_left(ctx, node).columns() } else { Vec::new() };
        let keeps_right = !node.kind.drops_unmatched_right();
        let table = match self.fill_table(&right, &keys, &filtered, keeps_right, &mut memory).await {
            Ok(Some((table, filters))) => {
                left.filters.extend(filters);
                table
            }
            Err(error) if keeps_right || !is_caused_by_row(&error) => return Err(error),
            // The error counts only if there is a left row, which the row operator finds out.
            Ok(None) | Err(_) => return Ok(None),
        };
        if table.is_empty() && node.kind.drops_unmatched_left() {
            return Ok(Some(Pipeline::default()));
        }
        let mut pipeline = match read_ahead {
            Some(pipeline) => pipeline,
            None => self.input(&left.plan, left.read_columns(), left.filters).await?,
        };
        let output = match node.kind {
            JoinKind::Inner | JoinKind::Right => JoinOutput::Pairs,
            JoinKind::Left | JoinKind::Full => JoinOutput::PaddedPairs,
            JoinKind::Semi => JoinOutput::MatchedLeft,
            JoinKind::Anti => JoinOutput::UnmatchedLeft,
        };
        let join = Arc::new(Join { table, keys, condition, output, is_wanted: left.is_wanted });
        pipeline.push(Transform::Join(join.clone()));
        if keeps_right {
            pipeline.append_last(Piece::computed(Join::unmatched(join).map(Ok)));
        }
        pipeline.held.push(memory);
        Ok(Some(pipeline))
    }

    /// The wanted columns of an input, followed by its keys.
    async fn with_keys(&self, side: &Side) -> SqlResult<Pipeline> {
        let mut pipeline = self.input(&side.plan, side.read_columns(), side.filters.clone()).await?;
        let column = |(index, field): (usize, &plan::Field)| match side.is_wanted[index] {
            true => Expr::Column { index, ty: field.ty },
            false => constant(Datum::Null, field.ty),
        };
        pipeline.push(Transform::Project(
            side.plan.fields.iter().enumerate().map(column).chain(side.keys.clone()).collect(),
        ));
        Ok(pipeline)
    }

    /// Reads the whole left input. Returns its rows again, and the filters that its keys make for the `filtered` right columns.
    async fn read_ahead(&self, left: &Side, filtered: &[(usize, usize)]) -> SqlResult<Option<(Pipeline, KeyFilters)>> {
        let (ctx, width) = (self.ctx, left.plan.width());
        let side = Side {
            plan: left.plan.clone(),
            keys: left.keys.clone(),
            is_wanted: left.read_columns(),
            filters: left.filters.clone(),
        };
        let mut run = Run::new(ctx, self.with_keys(&side).await?, || Compact);
        let (mut memory, mut chunks, mut bytes, mut rows) =
            (WorkMemory::new(ctx, &Default::default()), Vec::new(), 0, 0);
        while let Some(chunk) = run.next(ctx).await? {
            (bytes, rows) = (bytes + chunk.bytes(), rows + chunk.len);
            if !memory.fits(bytes) {
                return Ok(None);
            }
            chunks.push(chunk);
        }
        let is_local = ctx.txn().reads().is_on_single_node();
        let filter =
            |(key, column): &(usize, usize)| Ok((*column, KeyFilter::of_column(&chunks, width + key, is_local)?));
        let filters = filtered.iter().filter(|_| rows <= KEYS_MAX).map(filter).collect::<SqlResult<_>>()?;
        let per_piece = (chunks.len() * PIECE_ROWS / rows.max(1)).max(1);
        let piece = |chunks: &[Chunk]| Vec::from_iter(chunks.iter().map(|chunk| Ok(chunk.project(0..width))));
        let mut pipeline =
            Pipeline::of_pieces(chunks.chunks(per_piece).map(|chunks| Piece::computed(piece(chunks).into_iter())));
        pipeline.held.push(memory);
        Ok(Some((pipeline, filters)))
    }

    /// The table of the right rows, and the filters that their keys make for the `filtered` left columns. `None` if it does not fit.
    async fn fill_table(
        &self,
        right: &Side,
        keys: &JoinKeys,
        filtered: &[(usize, usize)],
        notes_matches: bool,
        memory: &mut WorkMemory,
    ) -> SqlResult<Option<(JoinTable, KeyFilters)>> {
        let (ctx, width, keys) = (self.ctx, right.plan.width(), keys.clone());
        let is_filtering = (0..right.keys.len()).map(|key| filtered.iter().any(|(own, _)| *own == key));
        let is_kept: Arc<[bool]> = right.is_wanted.iter().copied().chain(is_filtering).collect();
        let new_sink = move || Collect { keys: keys.clone(), width, is_kept: is_kept.clone() };
        let mut run = Run::new(ctx, self.with_keys(right).await?, new_sink);
        let (mut key_parts, mut parts, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some((keys, rows)) = run.next(ctx).await? {
            // The parts exist beside the table until it is complete.
            bytes += 2 * (keys.bytes() + rows.bytes()) + rows.len * LINK_BYTES;
            if bytes > TABLE_BYTES_MAX || !memory.fits(bytes) {
                return Ok(None);
            }
            key_parts.push(keys);
            parts.push(rows);
        }
        parts.push(JoinTable::null_row(width + right.keys.len()));
        let (index, columns, filters) = assemble(ctx, key_parts, parts.into(), width, filtered).await?;
        let table = JoinTable::new(index, columns, notes_matches);
        Ok(memory.fits(table.bytes()).then_some((table, filters)))
    }
}

impl Side {
    /// The wanted columns, and those that the keys read.
    fn read_columns(&self) -> Vec<bool> {
        let mut is_read = self.is_wanted.clone();
        want(&mut is_read, &self.keys);
        is_read
    }
}

/// Builds the index, the first `width` columns and the key filters of a table at the same time.
async fn assemble(
    ctx: &Context,
    keys: Vec<KeyPart>,
    parts: Arc<[Chunk]>,
    width: usize,
    filtered: &[(usize, usize)],
) -> SqlResult<(KeyIndex, Vec<Vector>, KeyFilters)> {
    let (rows, is_local) = (parts.iter().map(|part| part.len).sum::<usize>(), ctx.txn().reads().is_on_single_node());
    let mut jobs: Vec<Box<dyn FnOnce() -> SqlResult<Built> + Send>> =
        vec![Box::new(|| Ok(Built::Index(KeyIndex::unlinked(keys))))];
    for (key, column) in filtered.iter().copied().filter(|_| rows <= KEYS_MAX) {
        let parts = parts.clone();
        jobs.push(Box::new(move || Ok(Built::Filter(column, KeyFilter::of_column(&parts, width + key, is_local)?))));
    }
    for column in 0..width {
        let parts = parts.clone();
        jobs.push(Box::new(move || Ok(Built::Column(Chunk::concat_column(&parts, column)?))));
    }
    drop(parts);
    let (mut index, mut columns, mut filters) = (None, Vec::new(), KeyFilters::new());
    for built in run_jobs(ctx, rows, jobs).await? {
        match built {
            Built::Index(built) => index = Some(Arc::new(built)),
            Built::Filter(column, filter) => filters.push((column, filter)),
            Built::Column(column) => columns.push(column),
        }
    }
    let index = index.expect("a job has built the index");
    let shares = if ctx.fast_paths().are_eager() {
        2
    } else {
        (rows / ROWS_PER_SHARE).clamp(1, ctx.shared.env.knobs().scan_tasks.max(1))
    };
    let link = |share: usize| {
        let index = index.clone();
        move || {
            index.link(share, shares);
            Ok(())
        }
    };
    run_jobs(ctx, rows, (0..shares).map(link).collect()).await?;
    Ok((Arc::into_inner(index).expect("the jobs have ended"), columns, filters))
}

/// Passes the filters of a join's output on to its inputs. A row that is left out must not leave a row of the other input without its
/// match, unless the consumer discards that one too. The filter of a key column therefore also serves the other side of the key.
fn filters_of_inputs(join: &plan::Join, filters: KeyFilters) -> (KeyFilters, KeyFilters) {
    let column = |key: &Expr| match key {
        Expr::Column { index, ty } if KeyFilter::serves(*ty) => Some(*index),
        _ => None,
    };
    let keys = Vec::from_iter(join.equal.iter().filter_map(|key| column(&key.left).zip(column(&key.right))));
    let (mut left, mut right) = (KeyFilters::new(), KeyFilters::new());
    for (column, filter) in filters {
        match (column.checked_sub(join.left.width()), join.kind) {
            (None, JoinKind::Inner | JoinKind::Left | JoinKind::Semi | JoinKind::Anti) => {
                right.extend(keys.iter().filter(|key| key.0 == column).map(|key| (key.1, filter.clone())));
                left.push((column, filter));
            }
            (Some(column), JoinKind::Inner | JoinKind::Right) => {
                left.extend(keys.iter().filter(|key| key.1 == column).map(|key| (key.0, filter.clone())));
                right.push((column, filter));
            }
            _ => {}
        }
    }
    (left, right)
}
