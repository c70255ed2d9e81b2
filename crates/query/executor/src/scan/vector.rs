//! Lists the rows of a table by their distance from a vector, approximately, through a [vector index](crate::vector_index).
//!
//! Candidates are *measured* in the order of their lower bounds: the row is read, filtered, and its distance is computed. A round
//! ends when enough rows have passed and no candidate can beat them. The more rows the filter rejects, the more clusters are read.
//! If the consumer asks for further rounds, one may find a row that is nearer than those already returned. It is omitted, unless
//! the session accepts a relaxed order.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use env::Reservation;
use functions::Expr;
use keyspace::Key;
use planner::plan::{InvertedTerm, Scan};
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::{Datum, SqlType};

use super::request::Request;
use crate::vector_index::{Candidates, IndexedRows, rank};
use crate::{BATCH_ROWS, Context};

/// The least number of index entries that are read for each wanted row, and for each rejected one.
const ENTRIES_PER_WANTED: usize = 128;
const ENTRIES_PER_REJECTED: usize = 32;

/// The fewest rows that a request measures, if so many can matter.
const REQUEST_ROWS_MIN: usize = 32;

/// The memory that a measured row takes besides two copies of its key.
const ROW_OVERHEAD: usize = 128;

pub(super) struct VectorSearch {
    rows: IndexedRows,
    candidates: Candidates,
    /// Over a row that consists of the indexed value.
    distance: Expr,
    /// The coordinates of the vector that is searched for.
    target: Vec<f32>,
    is_relaxed: bool,
    seen: BTreeSet<Key>,
    /// The rows that have passed and have not been returned, by the rank of their distance.
    found: BTreeSet<(u64, Key)>,
    /// The distances of all rows that have passed, in the terms of the candidates' bounds.
    scores: Vec<f32>,
    returned: usize,
    last_rank: u64,
    held: Reservation,
}

impl VectorSearch {
    pub async fn open(ctx: &Context, scan: &Scan, term: &InvertedTerm) -> SqlResult<VectorSearch> {
        let (value, ty) = (ctx.value(&term.operand, &[]).await?, term.operand.ty());
        let rows = IndexedRows::new(ctx, &scan.table, term.index, ctx.snapshot())?;
        // The table stands for the index in the read set, so that a merge fails no transaction.
        ctx.txn().scan(ScanSpec::new(ctx.snapshot(), rows.format.rows_span())).track_rest();
        // Without coordinates all distances are equal, or the function raises an error.
        let target = rows.format.space.coordinates(&value).unwrap_or_else(|| rows.format.space.origin());
        let setting = format!("{}.iterative_scan", rows.format.method.name());
        let args = vec![Expr::Column { index: 0, ty }, Expr::Const { value, ty }];
        let candidates = Candidates::open(ctx, &rows, &target).await?;
        Ok(VectorSearch {
            rows,
            candidates,
            distance: Expr::Call { function: term.function, args, ty: SqlType::FLOAT8 },
            target,
            is_relaxed: ctx.shared.host.environment().setting(&setting).is_some_and(|mode| mode == "relaxed_order"),
            seen: BTreeSet::new(),
            found: BTreeSet::new(),
            scores: Vec::new(),
            returned: 0,
            last_rank: 0,
            held: ctx.reservation(),
        })
    }

    /// The primary keys of the next rows. Empty at the end.
    pub async fn next_keys(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<VecDeque<Key>> {
        let limit = request.limit.map(|rows| rows as usize).or(request.rows_wanted());
        let wanted = limit.unwrap_or(usize::MAX).max(self.returned / 2).max(1);
        let needed = wanted.saturating_add(self.returned).saturating_mul(self.rows.format.space.oversampling());
        self.search(ctx, request, if self.candidates.is_exact() { usize::MAX } else { needed }).await?;
        let mut keys = VecDeque::new();
        while keys.len() < wanted
            && let Some((rank, key)) = self.found.pop_first()
        {
            self.last_rank = rank;
            keys.push_back(key);
        }
        self.returned += keys.len();
        Ok(keys)
    }

    /// Measures candidates until the `needed` best rows are known, counting those that were returned.
    async fn search(&mut self, ctx: &Context, request: &Request<'_>, needed: usize) -> SqlResult<()> {
        loop {
            ctx.yield_if_due().await?;
            let rejected = self.seen.len() - self.scores.len();
            let entries = needed.saturating_mul(ENTRIES_PER_WANTED).saturating_add(rejected * ENTRIES_PER_REJECTED);
            let cutoff = match self.scores.len() >= needed {
                true => Some(*self.scores.select_nth_unstable_by(needed - 1, f32::total_cmp).1),
                false => None,
            };
            let read = self.candidates.read(ctx, &self.rows, entries, cutoff.is_none()).await;
            if self.candidates.is_outdated(ctx) {
                self.candidates = Candidates::open(ctx, &self.rows, &self.target).await?;
                continue;
            }
            read?;
            let count = needed.max(self.seen.len()).clamp(REQUEST_ROWS_MIN, BATCH_ROWS);
            let mut keys = self.candidates.take(&self.rows.format, count, cutoff);
            if keys.is_empty() {
                return Ok(());
            }
            keys.retain(|key| self.seen.insert(key.clone()));
            self.held.grow(keys.iter().map(|key| ROW_OVERHEAD + 2 * key.len()).sum())?;
            self.measure(ctx, request, keys).await?;
        }
    }

    async fn measure(&mut self, ctx: &Context, request: &Request<'_>, keys: Vec<Key>) -> SqlResult<()> {
        let mut entries = self.rows.fetch(ctx, keys).await?;
        if let Some(filter) = &request.node.filter {
            entries = passing(ctx, request, filter, entries).await?;
        }
        for (key, value) in self.rows.values(ctx, entries).await? {
            let rank = match ctx.value(&self.distance, std::slice::from_ref(&value)).await? {
                Datum::Float8(distance) => rank(distance),
                _ => u64::MAX,
            };
            if rank >= self.last_rank || self.is_relaxed {
                let space = &self.rows.format.space;
                self.scores.extend(space.coordinates(&value).map(|point| space.score(&point, &self.target)));
                self.found.insert((rank, key));
            }
        }
        Ok(())
    }
}

/// The stored rows that pass the filter of the scan.
async fn passing(
    ctx: &Context,
    request: &Request<'_>,
    filter: &Expr,
    entries: Vec<(Key, Bytes)>,
) -> SqlResult<Vec<(Key, Bytes)>> {
    let is_read = |at: usize| filter.any(&mut |node| matches!(node, Expr::Column { index, .. } if *index == at));
    let rows = request.reader.page_rows(ctx, entries.clone(), false, true).await?;
    let mut passed = Vec::new();
    for (mut keyed, entry) in rows.into_iter().zip(entries) {
        request.reader.load(ctx, std::slice::from_mut(&mut keyed), &is_read).await?;
        if ctx.holds(filter, &keyed.row).await? {
            passed.push(entry);
        }
    }
    Ok(passed)
}
