//! Lists the rows of a table by their distance from a vector, through a [vector index](crate::vector_index).
//!
//! The index is used if the scan knows its limit, or has the [permission](crate::approximation) to omit rows. A search that does not
//! find enough rows in it ends, if the LIMIT has an exact plan to run instead. Any other one then reads the whole table.

mod bound;
mod index_search;
mod ranking;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use env::{FastPath, Reservation};
use functions::Expr;
use keyspace::Key;
use planner::plan::InvertedTerm;
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::SqlType;

use self::bound::score_bound;
use self::index_search::IndexSearch;
use self::ranking::{Ranked, Ranking, key_bytes};
use super::request::Request;
use crate::approximation::Approximation;
use crate::vector_index::{IndexedRows, SearchSettings};
use crate::{BATCH_ROWS, Context};

/// The fewest ranked rows that are fetched together after a pass over the table.
const PAGE_ROWS_MIN: usize = 128;

pub(super) struct VectorSearch {
    ranking: Ranking,
    phase: Phase,
    approximation: Option<Arc<Approximation>>,
    /// The rows that were returned from the index.
    returned: BTreeSet<Key>,
    held: Reservation,
}

enum Phase {
    Index(Box<IndexSearch>),
    /// The next pass over the table ranks the rows from this one on.
    Table {
        from: Option<Ranked>,
    },
    /// All remaining rows are ranked.
    Done,
}

impl VectorSearch {
    pub async fn open(
        ctx: &Context,
        request: &Request<'_>,
        term: &InvertedTerm,
        approximation: Option<Arc<Approximation>>,
    ) -> SqlResult<VectorSearch> {
        let (value, ty) = (ctx.value(&term.operand, &[]).await?, term.operand.ty());
        let rows = IndexedRows::new(ctx, &request.node.table, term.index, ctx.snapshot())?;
        // The read set records the table instead of the index, so that a merge of the index aborts no transaction.
        ctx.txn().reads().scan(ScanSpec::new(ctx.snapshot(), rows.format.rows_span())).track_rest();
        let settings = SearchSettings::of(ctx, &rows.format);
        let is_relaxed = settings.is_relaxed && approximation.as_ref().is_some_and(|it| it.tolerates_disorder);
        // The permission belongs to another search if all rows of this one count.
        let approximation = approximation.filter(|_| request.limit.is_none() || request.node.filter.is_some());
        let phase = if !settings.is_exact() && (request.limit.is_some() || approximation.is_some()) {
            let (space, coordinates) = (rows.format.space, rows.format.space.coordinates(&value));
            let may_bound = coordinates.is_some() && ctx.fast_paths().is_enabled(FastPath::ScoreBound);
            let bound = if may_bound { score_bound(ctx, term, &value, space) } else { None };
            let bound = bound.inspect(|_| ctx.fast_paths().count(FastPath::ScoreBound));
            // Without coordinates all distances are equal, or the function raises an error.
            let target = coordinates.unwrap_or_else(|| space.origin());
            Phase::Index(Box::new(IndexSearch::new(ctx, settings, target, bound, approximation.clone())))
        } else {
            Phase::Table { from: None }
        };
        let args = vec![Expr::Column { index: 0, ty }, Expr::Const { value, ty }];
        let distance = Expr::Call { function: term.function, args, ty: SqlType::FLOAT8 };
        let ranking = Ranking::new(ctx, rows, distance, is_relaxed);
        Ok(VectorSearch { ranking, phase, approximation, returned: BTreeSet::new(), held: ctx.reservation() })
    }

    /// The primary keys of the next rows. Empty at the end.
    pub async fn next_keys(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<VecDeque<Key>> {
        if let Some(keys) = self.next_from_index(ctx, request).await? {
            return Ok(keys);
        }
        if let Some(approximation) = &self.approximation {
            approximation.mark_incomplete();
            return Ok(VecDeque::new());
        }
        if self.ranking.is_empty()
            && let Phase::Table { from } = &mut self.phase
        {
            let from = from.take();
            self.phase = Box::pin(self.read_table(ctx, request, from)).await?;
        }
        Ok(self.take(request.demand.clamp(PAGE_ROWS_MIN, BATCH_ROWS)))
    }

    /// One round of the search. `None` once the index is no longer used.
    async fn next_from_index(&mut self, ctx: &Context, request: &Request<'_>) -> SqlResult<Option<VecDeque<Key>>> {
        let Phase::Index(search) = &mut self.phase else { return Ok(None) };
        if let Some(wanted) = request.limit.map(|rows| rows as usize).or(request.rows_wanted()) {
            let wanted = wanted.max(self.returned.len() / 2).max(1);
            let (count, returned) = (wanted.saturating_add(self.returned.len()), self.returned.len());
            let outcome = search.find(ctx, request, &mut self.ranking, count, returned).await;
            // A pass over the table needs little memory, unlike a long log or a wide beam.
            if !outcome.as_ref().is_err_and(|error| error.state() == sqlstate::OUT_OF_MEMORY) && outcome? {
                let keys = self.take(wanted);
                self.held.grow(keys.iter().map(key_bytes).sum())?;
                self.returned.extend(keys.iter().cloned());
                return Ok(Some(keys));
            }
        }
        self.ranking.clear();
        self.phase = Phase::Table { from: None };
        Ok(None)
    }

    /// Ranks the nearest rows that have not been returned: as many as the limit, or as fit into memory.
    async fn read_table(&mut self, ctx: &Context, request: &Request<'_>, from: Option<Ranked>) -> SqlResult<Phase> {
        let rows_max = request.limit.filter(|_| from.is_none()).map_or(usize::MAX, |rows| rows as usize);
        let bytes_max = ctx.shared.memory.available_bytes() / 4;
        let mut pages = self.ranking.rows.scan(ctx, self.ranking.rows.format.rows_span());
        let mut until: Option<Ranked> = None;
        while let Some(mut page) = pages.next(ctx).await? {
            page.retain(|entry| !self.returned.contains(&entry.key));
            // A key is copied, or it would keep its whole page in memory.
            let stored: Vec<(Key, Bytes)> =
                page.into_iter().map(|it| (Key::from(it.key[..].to_vec()), it.value)).collect();
            let measured = self.ranking.measure(ctx, request, stored).await?;
            for (row, _) in measured {
                if from.as_ref().is_none_or(|from| row >= *from) && until.as_ref().is_none_or(|until| row < *until) {
                    self.ranking.add(row)?;
                    until = self.ranking.truncate(rows_max, bytes_max).or(until);
                }
            }
        }
        Ok(if until.is_some() { Phase::Table { from: until } } else { Phase::Done })
    }

    fn take(&mut self, count: usize) -> VecDeque<Key> {
        let keys: VecDeque<Key> = std::iter::from_fn(|| self.ranking.take_nearest()).take(count).collect();
        if let Some(approximation) =
            self.approximation.as_ref().filter(|_| keys.is_empty() && self.ranking.has_omitted())
        {
            approximation.mark_incomplete();
        }
        keys
    }
}
