//! Lists the rows of a table by their distance from a value, through a spatial index.
//!
//! It is a best-first search (Hjaltason and Samet, 1999) with three queues. Unread spans and unmeasured rows are ranked by a
//! lower bound on their distance. A measured row is returned when nothing in those two can be nearer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use catalog::SearchPath;
use env::Reservation;
use functions::Expr;
use functions::inverted::spatial::metric;
use keyspace::{IndexId, Key};
use planner::plan::{InvertedTerm, Scan};
use sqlstate::SqlResult;
use types::spatial_keys::{Piece, Region, Target};
use types::{Datum, SqlType};

use super::reader::Reader;
use crate::large_values::ALL;
use crate::row_format::{TableFormat, malformed, missing_index};
use crate::spans::{SpatialSearch, SpatialSpan};
use crate::{BATCH_ROWS, Context};

/// The spans and rows of one request: at least so many, and more the more have been read.
const ROUND_SPANS_MIN: usize = 4;
const ROUND_ROWS_MIN: usize = 8;

/// The memory that a queued row takes besides its key.
const ROW_OVERHEAD: usize = 64;

/// A distance as an integer in the order of ORDER BY: numbers, NaN, NULL.
type Rank = u64;

pub(super) struct Nearest {
    table: Arc<TableFormat>,
    index: IndexId,
    /// `None` for NULL, which makes all distances NULL.
    target: Option<Target>,
    /// Reads the columns of `distance`.
    reader: Reader,
    distance: Expr,
    /// By rank, and then in the order in which they were queued.
    spans: BTreeMap<(Rank, usize), SpatialSpan>,
    spans_queued: usize,
    unmeasured: BTreeSet<(Rank, Key)>,
    /// With the stored row, so that it need not be read again.
    measured: BTreeMap<(Rank, Key), Bytes>,
    measured_total: usize,
    held: Reservation,
}

impl Nearest {
    pub async fn open(ctx: &Context, scan: &Scan, term: &InvertedTerm) -> SqlResult<Nearest> {
        let value = ctx.value(&term.operand, &[]).await?;
        let (index, metric) = scan.table.index(term.index).zip(metric(term.function)).ok_or_else(missing_index)?;
        let part = &index.columns[term.part];
        let columns = index.expression(part).map_or(vec![part.column], |stored| stored.columns());
        let mut indexed = match index.expression(part) {
            Some(stored) => stored.over(|column| columns.iter().position(|own| *own == column))?,
            None => Expr::Column { index: 0, ty: scan.table.key_type(part, None) },
        };
        indexed.try_refresh(&ctx.shared.catalog.definitions(&SearchPath::empty(scan.table.database)))?;
        let table = ctx.shared.formats.get(&scan.table, &ctx.shared.catalog)?;
        let target = (!value.is_null()).then(|| Target::new(&value, metric));
        let args = vec![indexed, Expr::Const { value, ty: term.operand.ty() }];
        let mut nearest = Nearest {
            table: table.clone(),
            index: term.index,
            target,
            reader: Reader::new(ctx, &Scan { index: scan.index, ..Scan::new(scan.table.clone(), columns) })?,
            distance: Expr::Call { function: term.function, args, ty: SqlType::FLOAT8 },
            spans: BTreeMap::new(),
            spans_queued: 0,
            unmeasured: BTreeSet::new(),
            measured: BTreeMap::new(),
            measured_total: 0,
            held: ctx.reservation(),
        };
        for prefix in table.index(term.index).ok_or_else(missing_index)?.shard_prefixes() {
            for piece in [Piece::VALUES, Piece::Nulls] {
                let search = SpatialSearch { prefix: prefix.clone(), part: term.part as u8, region: Region::ALL };
                nearest.queue(search.begin(piece));
            }
        }
        Ok(nearest)
    }

    /// The entries of the next rows in the primary index, of which about `wanted` will be used. Empty at the end.
    pub async fn next_entries(&mut self, ctx: &Context, wanted: usize) -> SqlResult<Vec<(Key, Bytes)>> {
        loop {
            let span_rank = self.spans.first_key_value().map(|((rank, _), _)| *rank);
            let row_rank = self.unmeasured.first().map(|(rank, _)| *rank);
            let frontier = span_rank.into_iter().chain(row_rank).min();
            let mut entries = Vec::new();
            while entries.len() < BATCH_ROWS
                && let Some(first) =
                    self.measured.first_entry().filter(|it| it.key().0 <= frontier.unwrap_or(Rank::MAX))
            {
                let ((_, key), value) = first.remove_entry();
                self.held.shrink(ROW_OVERHEAD + key.len() + value.len());
                entries.push((key, value));
            }
            if !entries.is_empty() || frontier.is_none() {
                return Ok(entries);
            }
            let rows = wanted.max(self.measured_total).clamp(ROUND_ROWS_MIN, BATCH_ROWS);
            // The spans that may have one of these rows come first, so that one request measures the right ones.
            let horizon = self.unmeasured.iter().nth(rows - 1).map_or(Rank::MAX, |(rank, _)| *rank);
            let spans_read = self.spans_queued - self.spans.len();
            let spans_max = ROUND_SPANS_MIN.max(rows / ROUND_ROWS_MIN).max(spans_read / 2);
            match self.spans.keys().take(spans_max).take_while(|(rank, _)| *rank < horizon).count() {
                0 if row_rank == frontier => self.measure(ctx, rows).await?,
                count => self.read_spans(ctx, count.max(1)).await?,
            }
        }
    }

    fn queue(&mut self, span: SpatialSpan) {
        let least = self.target.as_ref().and_then(|target| target.piece_distance_min(&span.piece));
        self.spans.insert((rank(least), self.spans_queued), span);
        self.spans_queued += 1;
    }

    async fn read_spans(&mut self, ctx: &Context, count: usize) -> SqlResult<()> {
        let count = SpatialSpan::round_size(self.spans.values().take(count));
        let round: Vec<SpatialSpan> = (0..count).filter_map(|_| Some(self.spans.pop_first()?.1)).collect();
        let (pages, table) = (SpatialSpan::read(ctx, &round).await?, self.table.clone());
        let locator = table.locator(table.index(self.index).ok_or_else(missing_index)?)?;
        for (span, page) in round.into_iter().zip(pages) {
            let (entries, rest) = span.advance(page, self.target.as_ref())?;
            rest.into_iter().for_each(|span| self.queue(span));
            for (found, entry) in entries {
                let least = self.target.as_ref().zip(entry).map(|(target, entry)| target.distance_min(&entry));
                let key = locator.row_key(&found.key, &found.value)?;
                self.held.grow(ROW_OVERHEAD + key.len())?;
                self.unmeasured.insert((rank(least), key));
            }
        }
        Ok(())
    }

    async fn measure(&mut self, ctx: &Context, count: usize) -> SqlResult<()> {
        ctx.yield_if_due().await?;
        let keys: Vec<Key> = (0..count).map_while(|_| Some(self.unmeasured.pop_first()?.1)).collect();
        let (values, mut entries) = (ctx.txn().reads().get(ctx.snapshot(), &keys, None).await?, Vec::new());
        for (key, value) in keys.into_iter().zip(values) {
            let value = value.ok_or_else(|| malformed(&key))?;
            self.held.grow(value.len())?;
            entries.push((key, value));
        }
        self.measured_total += entries.len();
        let rows = self.reader.rows(ctx, entries.clone(), false, ALL).await?;
        assert_eq!(rows.len(), entries.len(), "each entry of the primary index is a row");
        for (keyed, (key, value)) in rows.into_iter().zip(entries) {
            let distance = match ctx.value(&self.distance, &keyed.row).await? {
                Datum::Float8(distance) => Some(distance),
                _ => None,
            };
            self.measured.insert((rank(distance), key), value);
        }
        Ok(())
    }
}

fn rank(distance: Option<f64>) -> Rank {
    distance.map_or(Rank::MAX, |distance| if distance.is_nan() { Rank::MAX - 1 } else { distance.abs().to_bits() })
}
