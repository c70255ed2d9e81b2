//! Decodes stored rows straight into the columns of a block.

use std::sync::Arc;

use columnar::{BLOCK_ROWS_MAX, BlockBuilder, BlockKeys, ColumnSource};
use keyspace::{Key, Span, Timestamp};
use mvcc::{Direction, Limits, Row, Visit};
use rpc::{KvError, KvResult};
use storage::{NoFill, Snapshot};
use types::stored::Malformed;

use super::{Failure, Page, ROW_OVERHEAD, VISITED_BYTES_MAX, evaluation_error, scan_occupied, split_before};
use crate::evaluate::layer;
use crate::reader::column_cache::{CachedColumn, SpanBlock, Version};
use crate::replica::empty_spans::View;

/// A block is small if it has reached no more than this fraction of both limits of a block.
const SMALL_DIVISOR: usize = 8;

/// The most columns that are decoded beside those of a scan.
const EXTRA_COLUMNS_MAX: usize = 24;

/// How a block is read.
#[derive(Clone)]
pub(super) struct ReadOptions {
    pub is_reverse: bool,
    /// The rows are also loaded into the span cache.
    pub fill_cache: bool,
    pub rows_max: usize,
    pub bytes_max: usize,
    /// The start of the next cached block, at which this one ends unless it would be small.
    pub next_start: Option<Key>,
}

impl ReadOptions {
    pub fn new(page_rows: usize) -> ReadOptions {
        let rows_max = page_rows.clamp(1, BLOCK_ROWS_MAX);
        ReadOptions { is_reverse: false, fill_cache: true, rows_max, bytes_max: VISITED_BYTES_MAX, next_start: None }
    }

    fn is_small(&self, rows: usize, bytes: usize) -> bool {
        rows <= self.rows_max / SMALL_DIVISOR && bytes <= self.bytes_max / SMALL_DIVISOR
    }

    /// The key before which a block of this size ends, unless it takes the row at `key`.
    #[inline]
    fn boundary(&mut self, key: &[u8], rows: usize, bytes: usize) -> Option<Key> {
        if let Some(next_start) = self.next_start.take_if(|start| start[..] <= *key) {
            if !self.is_small(rows, bytes) {
                return Some(next_start);
            }
            // The next cached block is replaced. Taking only half of it leaves a remainder that is not small itself.
            (self.rows_max, self.bytes_max) = (self.rows_max.div_ceil(2), self.bytes_max / 2);
        }
        (rows >= self.rows_max || bytes >= self.bytes_max).then(|| Key::from(key))
    }
}

pub(super) struct Decoded {
    pub block: SpanBlock,
    /// The size of its rows.
    pub bytes: usize,
    /// See [`mvcc::Skipped::newer`].
    pub newer: Vec<(Key, Timestamp)>,
}

pub(super) fn malformed(error: Malformed) -> KvError {
    evaluation_error(error.into())
}

impl Page<'_> {
    /// Decodes the first block of `span`. It keeps those of the `extra_columns` that compress. The engine has had `writes`, as
    /// the column cache counts them.
    pub(super) fn decode_block(
        &self,
        span: &Span,
        wanted: &[ColumnSource],
        extra_columns: &[ColumnSource],
        mut options: ReadOptions,
        writes: u64,
    ) -> KvResult<Decoded> {
        let (sources, is_reverse) = ([wanted, extra_columns].concat(), options.is_reverse);
        let layout = ColumnSource::layout_of(&sources);
        // The page's own views may be older than those writes.
        let empty = self.current_empty_spans();
        let latest = self.request.latest();
        let current: &dyn Snapshot = if layer::reads_base(self.read) { self.snapshot } else { &latest };
        let snapshot: &dyn Snapshot = if options.fill_cache { current } else { &NoFill(current) };
        let (mut builder, mut keys) = (BlockBuilder::new(&layout), BlockKeys::new(is_reverse));
        let (mut boundary, mut bytes) = (None, 0);
        let visit = |row: Row<'_>| {
            if let Some(key) = options.boundary(row.key, builder.rows(), bytes) {
                boundary = Some(key);
                return Ok(Visit::StopBefore);
            }
            bytes += row.key.len() + row.value.len() + ROW_OVERHEAD;
            keys.push(row.key);
            let value = layer::translate(self.read, row.key, row.value);
            value.and_then(|value| builder.push(row.key, &value)).map_err(|error| Failure(malformed(error)))?;
            Ok(Visit::Drop)
        };
        let direction = if is_reverse { Direction::Reverse } else { Direction::Forward };
        let (at, limits) = (self.read.at, Limits::default());
        let parts = empty.occupied_parts(span, at, direction);
        let (_, skipped) =
            mvcc::scan_parts(snapshot, span, parts, at, direction, limits, visit).map_err(|Failure(error)| error)?;
        empty.record(skipped.deleted);
        self.request.shared.metrics.column_rows_decoded.inc_by(keys.rows() as u64);
        let span = boundary.map_or_else(|| span.clone(), |key| split_before(span, &key, is_reverse).0);
        let mut columns = Vec::with_capacity(sources.len());
        for (source, values) in sources.into_iter().zip(builder.finish().map_err(malformed)?.columns) {
            let is_wanted = columns.len() < wanted.len();
            if is_wanted || values.is_compressed() {
                columns.push(CachedColumn::new(source, values, is_wanted));
            }
        }
        let (is_small, keys) = (options.is_small(keys.rows(), bytes), Arc::new(keys.compressed(&span)));
        let block = SpanBlock::new(&span, Version { at, writes }, keys, columns, is_small);
        Ok(Decoded { block, bytes, newer: skipped.newer })
    }

    /// The other columns that are worth decoding with `wanted`, judged by the first row of `span`. Reading a row from
    /// the engine costs far more than decoding one more column, and the next query seldom needs exactly the same ones.
    pub(super) fn extra_columns_of(&self, span: &Span, wanted: &[ColumnSource]) -> KvResult<Vec<ColumnSource>> {
        let mut extra_columns = Vec::new();
        let visit = |row: Row<'_>| {
            extra_columns.extend(ColumnSource::short_ones_in(row.value, wanted).take(EXTRA_COLUMNS_MAX));
            Ok(Visit::StopBefore)
        };
        let empty = self.current_empty_spans();
        let snapshot = NoFill(&self.request.latest());
        scan_occupied(&empty, &snapshot, span, self.read.at, Direction::Forward, Limits::default(), visit)?;
        Ok(extra_columns)
    }

    fn current_empty_spans(&self) -> View<'_> {
        self.ticket.as_ref().map(|ticket| self.request.replica.empty_spans.view(ticket)).unwrap_or_default()
    }
}

/// Decodes columns that are all parts of the key.
pub(super) fn decode_keys(keys: &BlockKeys, sources: Vec<ColumnSource>) -> Result<Vec<CachedColumn>, Malformed> {
    let layout = ColumnSource::layout_of(&sources);
    let mut builder = BlockBuilder::new(&layout);
    keys.try_for_each(|key| builder.push(key, &[]))?;
    let columns = sources.into_iter().zip(builder.finish()?.columns);
    Ok(columns.map(|(source, values)| CachedColumn::new(source, values, true)).collect())
}
