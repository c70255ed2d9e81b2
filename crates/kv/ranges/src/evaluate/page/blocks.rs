//! The blocks of a scan's stored rows, from the column cache where that is cheaper than decoding them.
//!
//! A cached block is of timestamp B, and the reader's is R. Their rows differ only at the keys that have a version at or above
//! the lower of the two. (A transaction may commit at the timestamp at which it has read.) The reader looks these keys up at R
//! and patches a copy, whichever timestamp is the later one.
//!
//! The base of a branch never changes, so it has blocks of its own that are never patched. An attached branch has separate blocks
//! too, because inherited rows are copied in below their timestamp. Only a reader that brings those rows along may miss the copies.
//!
//! ## Invariant
//! When a block is cached at a timestamp, every version of its span below that has been applied, and so is among the range's
//! recent writes. That needs a fence over the whole span, and no intent of a committed transaction in it.
//!
//! A block is cached before the leadership is confirmed, so a deposed leader may cache one that lacks versions. No later leadership
//! uses it: the recent writes do not reach back to it, and the blocks of a base are kept apart by term and epoch.

use std::cell::OnceCell;
use std::sync::Arc;

use columnar::{BLOCK_ROWS_MAX, Block, ChangedRow, ColumnSource, Patch};
use env::Caching;
use keyspace::branch::INHERITED;
use keyspace::{Key, Span, Timestamp};
use rpc::{KvError, KvResult};

use super::decode::{ReadOptions, decode_keys, malformed};
use super::{Page, ROW_OVERHEAD, VISITED_BYTES_MAX};
use crate::evaluate::engine_error;
use crate::reader::column_cache::{CachedColumn, Lookup, Partition, PartitionKind, SpanBlock};
use crate::replica::changed_keys::ChangedKeys;

/// A lookup costs as much as a scan of this many rows.
const ROWS_PER_LOOKUP: usize = 8;
/// A block with up to this many changes is always patched, however few rows it has.
const CHANGES_MIN: usize = 8;
/// A block that has grown beyond these limits is decoded again, in parts.
const GROWN_ROWS_MAX: usize = 2 * BLOCK_ROWS_MAX;
const GROWN_BYTES_MAX: usize = 4 * VISITED_BYTES_MAX;

pub(super) struct BlockReader<'r> {
    page: &'r Page<'r>,
    unread: Span,
    is_reverse: bool,
    is_one_off: bool,
    wanted: &'r [ColumnSource],
    uses_cache: bool,
    partition: Partition,
    /// Initialized on first use, so that a scan which neither finds nor caches a block does not start tracking its
    /// index.
    changes: OnceCell<Option<Arc<ChangedKeys>>>,
    /// The size of the rows that were read from the engine.
    bytes_read: usize,
}

impl<'r> BlockReader<'r> {
    pub fn new(
        page: &'r Page<'r>,
        span: &Span,
        is_reverse: bool,
        wanted: &'r [ColumnSource],
        is_one_off: bool,
    ) -> BlockReader<'r> {
        let shared = page.request.shared;
        let uses_cache = !is_reverse && shared.reader.columns.is_on();
        let kind = match &page.read.layer {
            Some(layer) if layer.is_base => PartitionKind::Base {
                at: page.read.at,
                leadership: page.ticket.map(|ticket| (ticket.term, ticket.epoch)),
                wanted_type: layer.types.first().map(|ty| ty.wanted),
            },
            Some(_) => PartitionKind::Branch,
            None => PartitionKind::Ordinary,
        };
        let partition = Partition { range: page.request.replica.range, kind };
        let changes = OnceCell::new();
        BlockReader {
            page,
            unread: span.clone(),
            is_reverse,
            is_one_off,
            wanted,
            uses_cache,
            partition,
            changes,
            bytes_read: 0,
        }
    }

    pub fn bytes_read(&self) -> usize {
        self.bytes_read
    }

    /// The rest of the span, and [`BlockReader::bytes_read`].
    pub fn finish(self) -> (Option<Span>, usize) {
        (Some(self.unread).filter(|rest| !rest.is_empty()), self.bytes_read)
    }

    /// A block with at least the wanted columns. Its rows at the keys of visible intents are arbitrary.
    pub fn next_block(&mut self) -> KvResult<Option<SpanBlock>> {
        if self.unread.is_empty() {
            return Ok(None);
        }
        let request = self.page.request;
        let mut lookup = match self.uses_cache {
            true => request.shared.reader.columns.get(self.partition, &self.unread, self.wanted),
            false => Lookup::default(),
        };
        // A small block is used only at the end of the span. Elsewhere it is read again, which merges it with the next
        // one.
        let cached = lookup.block.take().filter(|block| !block.is_small || block.span.end >= self.unread.end);
        let was_cached = cached.is_some();
        let block = match cached.map(|cached| self.reuse(cached)).transpose()?.flatten() {
            Some(block) => block,
            None => self.decode(lookup, was_cached)?,
        };
        assert!(!block.span.is_empty() && self.unread.contains_span(&block.span), "the scan makes progress");
        match self.is_reverse {
            true => self.unread.end = block.span.start.clone(),
            false => self.unread.start = block.span.end.clone(),
        }
        Ok(Some(block))
    }

    /// The wanted columns, with `overlay` in place of the stored rows.
    pub fn wanted_columns(&self, stored: &SpanBlock, overlay: &[ChangedRow<'_>]) -> KvResult<Block> {
        let rows = stored.keys.rows();
        let patch = (!overlay.is_empty()).then(|| Patch::new(&stored.keys, 0..rows, overlay));
        let column = |source: &ColumnSource| {
            let values = stored.column(source).expect("the block has the wanted columns");
            patch.as_ref().map_or_else(|| Ok(values.clone()), |patch| patch.column(source, values))
        };
        let columns = self.wanted.iter().map(column).collect::<Result<_, _>>().map_err(malformed)?;
        Ok(Block { len: patch.as_ref().map_or(rows, Patch::rows), columns })
    }

    /// Marks the rows of the last block as unread from `position` on, which is an index into the rows of
    /// [`BlockReader::wanted_columns`].
    pub fn rewind(&mut self, stored: &SpanBlock, overlay: &[ChangedRow<'_>], position: usize) {
        let key = Key::from(Patch::new(&stored.keys, 0..stored.keys.rows(), overlay).keys().get(position));
        match self.is_reverse {
            true => self.unread.end = key.successor(),
            false => self.unread.start = key,
        }
    }

    /// The unread part of a cached block as the reader sees it. `None` if it is better decoded again.
    fn reuse(&mut self, mut block: SpanBlock) -> KvResult<Option<SpanBlock>> {
        let (span, at, cached_at) = (block.span.intersection(&self.unread), self.page.read.at, block.at());
        let kept = match span == block.span {
            true => 0..block.keys.rows(),
            false => block.keys.search(&span.start).0..block.keys.search(&span.end).0,
        };
        let may_patch = self.has(Caching::ColumnPatches) && block.keys.rows() <= GROWN_ROWS_MAX;
        let changes_max = if may_patch { CHANGES_MIN + kept.len() / ROWS_PER_LOOKUP } else { 0 };
        let Some(changed) = self.changed_keys(&span, cached_at, changes_max) else { return Ok(None) };
        let (is_whole, has_intents) = (span == block.span, self.has_intents(&span));
        let may_replace = is_whole && !has_intents && (changed.is_empty() || at >= cached_at);
        if !may_replace {
            block.columns.retain(|column| self.wanted.contains(&column.source));
        }
        if !is_whole || !changed.is_empty() {
            let Some(patched) = self.patch(&block, &span, kept, &changed)? else { return Ok(None) };
            block = patched;
        } else if may_replace {
            block.advance(at);
        }
        let missing: Vec<_> = self.wanted.iter().filter(|source| block.column(source).is_none()).cloned().collect();
        let is_new = !changed.is_empty() || !missing.is_empty();
        if !missing.is_empty() && (!may_replace || !self.add_columns(&mut block, missing)?) {
            return Ok(None);
        }
        if !has_intents {
            self.page.check_cached_block(&block, self.wanted)?;
        }
        if may_replace && is_new {
            self.keep(&block);
        }
        Ok(Some(block))
    }

    /// The keys at which the rows of `span` at `other` may differ from the reader's. `None` if they are unknown or too many.
    fn changed_keys(&self, span: &Span, other: Timestamp, count_max: usize) -> Option<Vec<Key>> {
        if matches!(self.partition.kind, PartitionKind::Base { .. }) {
            return Some(Vec::new());
        }
        let (after, until) = (other.min(self.page.read.at).before(), other.max(self.page.read.at));
        let tracked = self.changes().and_then(|changes| changes.changed_in(span, after, count_max + 1));
        // The recent writes also leave out the versions above both timestamps.
        tracked.filter(|keys| keys.len() <= count_max).or_else(|| {
            let recent = &self.page.request.replica.recent_writes;
            let (keys, are_all) = recent.keys_changed(std::slice::from_ref(span), after, until, count_max)?;
            are_all.then_some(keys)
        })
    }

    fn changes(&self) -> Option<&ChangedKeys> {
        let request = self.page.request;
        let track = || request.shared.reader.tracked.changes_of(&request.replica, &self.unread);
        if self.is_one_off || !self.has(Caching::ColumnPatches) {
            None
        } else {
            self.changes.get_or_init(track).as_deref()
        }
    }

    /// Patches `kept`, the rows of `span`, with the reader's rows at the `changed` keys. `None` if the result is too
    /// large.
    fn patch(
        &mut self,
        block: &SpanBlock,
        span: &Span,
        kept: std::ops::Range<usize>,
        changed: &[Key],
    ) -> KvResult<Option<SpanBlock>> {
        let (page, mut values, mut bytes) = (self.page, Vec::with_capacity(changed.len()), 0);
        let bytes_max = GROWN_BYTES_MAX.saturating_sub(block.bytes());
        for key in changed {
            let value = mvcc::get(page.snapshot, key, page.read.at).map_err(engine_error)?.map(|it| it.value);
            bytes += key.len() + value.as_ref().map_or(0, |value| value.len()) + ROW_OVERHEAD;
            if bytes > bytes_max {
                return Ok(None);
            }
            values.push(value);
        }
        self.bytes_read += bytes;
        page.request.shared.metrics.column_rows_patched.inc_by(changed.len() as u64);
        let rows: Vec<ChangedRow<'_>> =
            changed.iter().zip(&values).map(|(key, it)| (&key[..], it.as_deref())).collect();
        let patch = Patch::new(&block.keys, kept, &rows);
        // A column that cannot be decoded is dropped. The error is left to a scan that wants it.
        let patched = |old: &CachedColumn| Some(old.with_values(patch.column(&old.source, &old.values).ok()?));
        let columns = block.columns.iter().filter_map(patched).collect();
        Ok(Some(SpanBlock::new(span, page.read.at, patch.keys(), columns, block.is_small)))
    }

    /// Decodes further columns of a block that has the reader's rows. Returns false if that has become too large.
    fn add_columns(&mut self, block: &mut SpanBlock, missing: Vec<ColumnSource>) -> KvResult<bool> {
        if missing.iter().all(ColumnSource::is_in_key) {
            block.columns.extend(decode_keys(&block.keys, missing).map_err(malformed)?);
            return Ok(true);
        }
        let rows_max = block.keys.rows() + 1;
        let options = ReadOptions { fill_cache: false, rows_max, bytes_max: GROWN_BYTES_MAX, ..ReadOptions::new(0) };
        let (new, bytes) = self.page.decode_block(&block.span, &missing, &[], options)?;
        self.bytes_read += bytes;
        // The rows differ if inherited ones were copied in, or if the read will fail, because it is below the GC threshold
        // or its leader is deposed.
        let has_same_rows = new.span == block.span && new.keys.rows() == block.keys.rows();
        block.columns.extend(new.columns);
        Ok(has_same_rows)
    }

    /// Reads a new block. Its rows enter the span cache only if its columns may not serve the next scan: this scan may be a
    /// short one, or the rows change too often.
    fn decode(&mut self, lookup: Lookup, was_cached: bool) -> KvResult<SpanBlock> {
        let (page, is_reverse) = (self.page, self.is_reverse);
        let is_first_scan =
            lookup.follows_block && !was_cached && self.is_worth_keeping(&Span::point(self.unread.start.clone()));
        let (fill_cache, next_start) = (!is_first_scan && !self.is_one_off, lookup.next_start);
        let limits = ReadOptions::new(page.request.shared.env.knobs().scan_page_rows);
        let options = ReadOptions { is_reverse, fill_cache, next_start, ..limits };
        let reads_ahead =
            is_first_scan && !self.is_one_off && lookup.has_free_space && self.has(Caching::NeighbourColumns);
        let extra_columns = if reads_ahead { page.extra_columns_of(&self.unread, self.wanted)? } else { Vec::new() };
        let (block, bytes) = match page.decode_block(&self.unread, self.wanted, &extra_columns, options.clone()) {
            Err(KvError::Evaluation { .. }) if !extra_columns.is_empty() => {
                page.decode_block(&self.unread, self.wanted, &[], options)?
            }
            decoded => decoded?,
        };
        self.bytes_read += bytes;
        // A small block is worth keeping only as the end of a long scan.
        if (!block.is_small || lookup.follows_block)
            && !self.has_intents(&block.span)
            && self.is_worth_keeping(&block.span)
        {
            self.keep(&block);
        }
        Ok(block)
    }

    /// True if a later reader could tell what has changed in `span` since this one's timestamp.
    fn is_worth_keeping(&self, span: &Span) -> bool {
        self.uses_cache && self.changed_keys(span, self.page.read.at, BLOCK_ROWS_MAX).is_some()
    }

    fn keep(&self, block: &SpanBlock) {
        let request = self.page.request;
        if request.replica.check_gc_threshold(self.page.read.oldest()).is_ok() {
            request.shared.reader.columns.insert(self.partition, block.clone());
        }
    }

    fn has_intents(&self, span: &Span) -> bool {
        self.page.intents.visible.range::<Key, _>(&span.start..&span.end).any(|(_, intent)| intent.at != INHERITED)
    }

    fn has(&self, caching: Caching) -> bool {
        self.page.request.shared.env.knobs().caches.has(caching)
    }
}
