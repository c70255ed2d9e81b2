//! Runs a plan fragment over a page of a scan, block by block. Blocks come from the column cache, or else from the engine.

use std::collections::VecDeque;
use std::time::Duration;

use columnar::fragment::{Fragment, Reducer};
use columnar::{BLOCK_ROWS_MAX, BlockBuilder, ColumnSource};
use keyspace::{Key, Span, Timestamp};
use mvcc::{Direction, Limits, Row, Visit};
use rpc::range::{KeyValue, ReadResult, ScanOp};
use rpc::{KvError, KvResult};
use storage::{OneOff, Snapshot};
use types::rows::Layout;

use super::{
    Failure, Page, ROW_OVERHEAD, VISITED_BYTES_MAX, direction, evaluation_error, rest_of, row_bytes, scan_occupied,
    split_before,
};
use crate::column_cache::{CacheReader, Lookup};

/// A page ends after this many blocks, or after this long, so that other tasks get the thread.
const BLOCKS_MAX: usize = 32;
const PAGE_TIME: Duration = Duration::from_millis(1);

/// A block is small if it has reached no more than this fraction of both limits of a block.
const SMALL_DIVISOR: usize = 8;

/// The rows of a scan that have not been put into blocks yet.
struct Unread {
    span: Span,
    direction: Direction,
    /// The rows at the keys with a visible intent, in the order of the scan.
    from_intents: VecDeque<KeyValue>,
}

/// A block that is being read from the engine.
struct NewBlock<'l> {
    builder: BlockBuilder<'l>,
    bytes: usize,
    rows_max: usize,
    bytes_max: usize,
    /// The start of the next cached block, at which this one ends unless it would be small.
    next_start: Option<Key>,
}

impl Page<'_> {
    /// The result of the fragment is the only row of the response.
    pub(super) fn reduce(
        &mut self,
        scan: &ScanOp,
        span: &Span,
        from_intents: Vec<KeyValue>,
        fragment: &Fragment,
    ) -> KvResult<ReadResult> {
        if self.read.lock.is_some() {
            return Err(KvError::NotSupported { what: "a plan fragment that locks rows".to_owned() });
        }
        let mut unread = Unread { span: span.clone(), direction: direction(scan), from_intents: from_intents.into() };
        let mut reducer = Reducer::new(fragment).map_err(evaluation_error)?;
        let (rows, bytes) = self.add_blocks(&mut unread, fragment, &mut reducer)?;
        self.visited_bytes += bytes.max(rows);
        let result = reducer.finish().map_err(evaluation_error)?;
        let row = result.map(|value| KeyValue { key: span.start.clone(), value: value.into(), at: self.read.at });
        self.bytes += row.as_ref().map_or(0, row_bytes);
        let rest = Some(unread.span).filter(|rest| !rest.is_empty());
        let filtered = rows.saturating_sub(usize::from(row.is_some())) as u64;
        Ok(ReadResult { rows: row.into_iter().collect(), resume: rest_of(scan, span, rest), filtered })
    }

    /// Returns the number of rows, and the bytes of those that were not cached.
    fn add_blocks(
        &self,
        unread: &mut Unread,
        fragment: &Fragment,
        reducer: &mut Reducer<'_>,
    ) -> KvResult<(usize, usize)> {
        let layout = &fragment.program.layout;
        let snapshot: &dyn Snapshot = if fragment.is_one_off { &OneOff(self.snapshot) } else { self.snapshot };
        let (shared, is_unchanged) = (self.request.shared, |span: &Span, at| self.is_unchanged(span, at));
        let cache = CacheReader {
            cache: &shared.column_cache,
            capacity_bytes: shared.env.knobs().column_cache_bytes,
            range: self.request.replica.range,
            at: self.read.at,
            sources: ColumnSource::all_of(layout),
            is_unchanged: &is_unchanged,
        };
        let (began, mut rows, mut bytes) = (shared.env.now(), 0, 0);
        for number in 0..BLOCKS_MAX {
            let is_due =
                || reducer.is_full() || bytes >= VISITED_BYTES_MAX || shared.env.now().since(began) >= PAGE_TIME;
            if unread.span.is_empty() || number > 0 && is_due() {
                break;
            }
            let is_forward = unread.direction == Direction::Forward;
            let block = match if is_forward { cache.get(&unread.span) } else { Lookup::Miss { next_start: None } } {
                Lookup::Hit { block, end } => {
                    let span = Span::new(std::mem::replace(&mut unread.span.start, end.clone()), end);
                    self.check_cached_block(&span, layout, &block)?;
                    block
                }
                Lookup::Miss { next_start } => {
                    let mut new = NewBlock::new(layout, shared.env.knobs().scan_page_rows, next_start);
                    let span = self.fill_block(snapshot, &mut new, unread)?;
                    bytes += new.bytes;
                    let is_small = new.is_small();
                    let block = new.builder.finish().map_err(|error| evaluation_error(error.into()))?;
                    // A small block is worth keeping only as the end of a long scan.
                    if is_forward && (!is_small || number > 0) {
                        cache.insert(&span, &block, is_small);
                    }
                    block
                }
            };
            rows += block.len;
            reducer.add(&block).map_err(evaluation_error)?;
        }
        Ok((rows, bytes))
    }

    /// Whether the read sees in `span` the rows of another timestamp. A transaction may commit at the timestamp at which it
    /// has read, so a version at either one counts as a change.
    fn is_unchanged(&self, span: &Span, other: Timestamp) -> bool {
        let (from, to) = (Timestamp(other.min(self.read.at).0.saturating_sub(1)), other.max(self.read.at));
        self.intents.visible.range::<Key, _>(&span.start..&span.end).next().is_none()
            && matches!(self.request.replica.recent_writes.changed_in(std::slice::from_ref(span), from, to), Some(None))
    }

    /// Moves the first rows of `unread` to `block`, and returns their span.
    fn fill_block(&self, snapshot: &dyn Snapshot, block: &mut NewBlock<'_>, unread: &mut Unread) -> KvResult<Span> {
        let (is_reverse, from_intents) = (unread.direction == Direction::Reverse, &mut unread.from_intents);
        let (mut boundary, has_intents) = (None, !self.intents.visible.is_empty());
        let visit = |row: Row<'_>| {
            if has_intents {
                boundary = block.take_intents(from_intents, |key| key == row.key || (key < row.key) != is_reverse)?;
                if boundary.is_some() {
                    return Ok(Visit::StopBefore);
                } else if self.intents.visible.contains_key(row.key) {
                    return Ok(Visit::Drop);
                }
            }
            let Some(end) = block.push(row.key, row.value)? else { return Ok(Visit::Drop) };
            boundary = Some(end);
            Ok(Visit::StopBefore)
        };
        let (at, limits) = (self.read.at, Limits::default());
        scan_occupied(&self.empty, snapshot, &unread.span, at, unread.direction, limits, visit)?;
        if boundary.is_none() {
            boundary = block.take_intents(from_intents, |_| true).map_err(|failure| failure.0)?;
        }
        let (read, rest) = match boundary {
            Some(key) => split_before(&unread.span, &key, is_reverse),
            None => (unread.span.clone(), Span::new(unread.span.end.clone(), unread.span.end.clone())),
        };
        unread.span = rest;
        Ok(read)
    }
}

impl<'l> NewBlock<'l> {
    fn new(layout: &'l Layout, page_rows: usize, next_start: Option<Key>) -> NewBlock<'l> {
        let (builder, rows_max) = (BlockBuilder::new(layout), page_rows.clamp(1, BLOCK_ROWS_MAX));
        NewBlock { builder, bytes: 0, rows_max, bytes_max: VISITED_BYTES_MAX, next_start }
    }

    fn is_small(&self) -> bool {
        self.builder.rows() <= self.rows_max / SMALL_DIVISOR && self.bytes <= self.bytes_max / SMALL_DIVISOR
    }

    /// Adds a row, or returns the key before which the block ends.
    #[inline]
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<Option<Key>, Failure> {
        if let Some(next_start) = self.next_start.take_if(|start| start[..] <= *key) {
            if !self.is_small() {
                return Ok(Some(next_start));
            }
            // The cached block is replaced. Taking only half of it leaves a rest that is not small in turn.
            (self.rows_max, self.bytes_max) = (self.rows_max.div_ceil(2), self.bytes_max / 2);
        }
        if self.builder.rows() >= self.rows_max || self.bytes >= self.bytes_max {
            return Ok(Some(Key::from(key)));
        }
        self.bytes += key.len() + value.len() + ROW_OVERHEAD;
        self.builder.push(key, value).map_err(|error| Failure(evaluation_error(error.into())))?;
        Ok(None)
    }

    /// Moves the leading `rows` whose key is due, or returns the key before which the block ends.
    fn take_intents(
        &mut self,
        rows: &mut VecDeque<KeyValue>,
        is_due: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Key>, Failure> {
        while let Some(row) = rows.front().filter(|row| is_due(&row.key)) {
            if let Some(boundary) = self.push(&row.key, &row.value)? {
                return Ok(Some(boundary));
            }
            rows.pop_front();
        }
        Ok(None)
    }
}
