//! The blocks of a scan's stored rows, from the [column cache](crate::reader::column_cache) where that is cheaper than decoding them.
//!
//! The cache names the keys at which the reader's rows may differ from a block's. The reader looks these up, and patches a copy. If
//! its timestamp is the later one, the copy replaces the block.
//!
//! The base of a branch has blocks of its own, which are never patched. A deposed leader may cache one that lacks versions, so they
//! are kept apart by term and epoch.

use std::sync::Arc;

use columnar::{BLOCK_ROWS_MAX, Block, BlockKeys, ChangedRow, ColumnSource, Patch};
use env::Caching;
use keyspace::branch::INHERITED;
use keyspace::{Key, Span};
use rpc::{KvError, KvResult};

use super::decode::{Decoded, ReadOptions, decode_keys, malformed};
use super::{Page, ROW_OVERHEAD, VISITED_BYTES_MAX};
use crate::evaluate::engine_error;
use crate::reader::column_cache::{CachedColumn, ColumnCache, Found, Lookup, Partition, Parts, SpanBlock, Version};

/// A block that has grown beyond these limits is decoded again, in parts.
const GROWN_ROWS_MAX: usize = 2 * BLOCK_ROWS_MAX;
const GROWN_BYTES_MAX: usize = 4 * VISITED_BYTES_MAX;

/// A file is written again when it has this many changes, and one for so many of its rows.
const REWRITE_CHANGES_MIN: usize = 8;
const ROWS_PER_REWRITE_CHANGE: usize = 32;

pub(super) struct BlockReader<'r> {
    page: &'r Page<'r>,
    cache: &'r ColumnCache,
    unread: Span,
    is_reverse: bool,
    is_one_off: bool,
    wanted: &'r [ColumnSource],
    uses_cache: bool,
    partition: Partition,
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
        let cache = &*page.request.shared.reader.columns;
        let partition = match &page.read.layer {
            Some(layer) if layer.is_base => Partition::Base {
                range: page.request.replica.range,
                at: page.read.at,
                leadership: page.ticket.map(|ticket| (ticket.term, ticket.epoch)),
                wanted_type: layer.types.first().map(|ty| ty.wanted),
            },
            _ => Partition::Stored,
        };
        let (unread, uses_cache) = (span.clone(), !is_reverse && cache.is_on());
        BlockReader { page, cache, unread, is_reverse, is_one_off, wanted, uses_cache, partition, bytes_read: 0 }
    }

    pub fn bytes_read(&self) -> usize {
        self.bytes_read
    }

    /// The rest of the span, and [`BlockReader::bytes_read`].
    pub fn finish(self) -> (Option<Span>, usize) {
        (Some(self.unread).filter(|rest| !rest.is_empty()), self.bytes_read)
    }

    /// A block with at least the wanted columns. Its rows at the keys of visible intents are arbitrary. It has its keys if
    /// `next_overlaid`, the first key of the overlay that is left, is in its span.
    pub fn next_block(&mut self, next_overlaid: Option<&[u8]>) -> KvResult<Option<SpanBlock>> {
        if self.unread.is_empty() {
            return Ok(None);
        }
        let mut lookup = match self.uses_cache {
            true => self.cache.get(self.partition, &self.unread, self.page.read.at, self.wanted),
            false => Lookup::default(),
        };
        // A small block is used only at the end of the span. Elsewhere it is read again, which merges it with the next
        // one.
        let found = lookup.found.take().filter(|it| !it.block.is_small || it.block.span.end >= self.unread.end);
        let was_cached = found.is_some();
        let reused = found.map(|found| self.reuse(&found, next_overlaid, lookup.has_free_disk));
        let block = match reused.transpose()?.flatten() {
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
        let patch = (!overlay.is_empty()).then(|| Patch::new(keys_of(stored), 0..stored.rows, overlay));
        let column = |source: &ColumnSource| {
            let values = stored.column(source).expect("the block has the wanted columns");
            patch.as_ref().map_or_else(|| Ok(values.clone()), |patch| patch.column(source, values))
        };
        let columns = self.wanted.iter().map(column).collect::<Result<_, _>>().map_err(malformed)?;
        Ok(Block { len: patch.as_ref().map_or(stored.rows, Patch::rows), columns })
    }

    /// Marks the rows of the last block as unread from `position` on, which is an index into the rows of
    /// [`BlockReader::wanted_columns`].
    pub fn rewind(&mut self, stored: &SpanBlock, overlay: &[ChangedRow<'_>], position: usize) -> KvResult<()> {
        let keys = match &stored.keys {
            Some(keys) => keys.clone(),
            None => {
                keys_of(&self.decode_again(stored, &[])?.ok_or_else(|| self.page.request.replica.not_leader())?).clone()
            }
        };
        let key = Key::from(Patch::new(&keys, 0..stored.rows, overlay).keys().get(position));
        match self.is_reverse {
            true => self.unread.end = key.successor(),
            false => self.unread.start = key,
        }
        Ok(())
    }

    /// The unread part of a cached block as the reader sees it. `None` if it is better decoded again.
    fn reuse(
        &mut self,
        found: &Found,
        next_overlaid: Option<&[u8]>,
        has_free_disk: bool,
    ) -> KvResult<Option<SpanBlock>> {
        let (span, at) = (found.block.span.intersection(&self.unread), self.page.read.at);
        let is_whole = span == found.block.span;
        let may_replace = |changed: &[Key]| is_whole && (changed.is_empty() || at >= found.block.version.at);
        let writes_file = is_whole && at >= found.block.version.at && self.is_file_due(found, has_free_disk);
        let needs_keys = !is_whole || writes_file || next_overlaid.is_some_and(|key| span.contains(key));
        let Some((mut block, changed)) = self.choose_copy(found, needs_keys, writes_file)? else { return Ok(None) };
        let may_patch = self.has(Caching::ColumnPatches) && block.rows <= GROWN_ROWS_MAX;
        if !changed.is_empty() && !may_patch {
            return Ok(None);
        }
        let may_replace = may_replace(changed) && self.may_keep();
        if !may_replace {
            block.columns.retain(|column| self.wanted.contains(&column.source));
        }
        if !is_whole || !changed.is_empty() {
            let Some(patched) = self.patch(&block, &span, changed, found.writes)? else { return Ok(None) };
            block = patched;
        }
        let missing: Vec<_> = self.wanted.iter().filter(|source| block.column(source).is_none()).cloned().collect();
        let is_new = !changed.is_empty() || self.wanted.iter().any(|source| found.block.column(source).is_none());
        if !missing.is_empty() && (!may_replace || !self.add_columns(&mut block, missing)?) {
            return Ok(None);
        }
        if !self.has_intents(&span) {
            self.page.check_cached_block(&block, self.wanted)?;
        }
        if may_replace && is_new {
            self.cache.update(self.partition, found.entry, &block).map_err(engine_error)?;
        }
        if may_replace && writes_file {
            self.cache.write_file(found.entry, &block).map_err(engine_error)?;
        }
        Ok(Some(block))
    }

    /// True if the block has no file, or one that lacks wanted columns or many changes.
    fn is_file_due(&self, found: &Found, has_free_disk: bool) -> bool {
        let changes_max = REWRITE_CHANGES_MIN.max(found.block.rows / ROWS_PER_REWRITE_CHANGE);
        self.may_write_files()
            && found.file.as_ref().map_or(has_free_disk, |(file, changed)| {
                changed.as_ref().is_none_or(|keys| keys.len() >= changes_max)
                    || !self.wanted.iter().all(|it| file.has(it))
            })
    }

    /// The block from memory, or else from its file, and the keys to patch it with. If there are any, or if a column must be
    /// decoded, the block has its keys. For a new file it also has the other columns of the old one.
    fn choose_copy<'f>(
        &self,
        found: &'f Found,
        needs_keys: bool,
        writes_file: bool,
    ) -> KvResult<Option<(SpanBlock, &'f [Key])>> {
        let in_memory = found.changed.as_deref().map(|changed| (found.block.clone(), changed));
        let Some((file, Some(changed))) = &found.file else {
            return Ok(in_memory.filter(|(block, _)| block.keys.is_some()));
        };
        let is_complete = |(block, changed): &(SpanBlock, &[Key])| {
            let has_keys = block.keys.is_some() || !needs_keys && changed.is_empty();
            has_keys && self.wanted.iter().all(|source| block.column(source).is_some())
        };
        if let Some(copy) = in_memory.filter(|copy| !writes_file && is_complete(copy)) {
            return Ok(Some(copy));
        }
        let others = if writes_file { file.sources().collect() } else { Vec::new() };
        let keys = needs_keys || !changed.is_empty() || !self.wanted.iter().all(|source| file.has(source));
        let loaded =
            self.cache.load(found, Parts { wanted: self.wanted, others: &others, keys }).map_err(engine_error)?;
        Ok(loaded.map(|block| (block, &changed[..])))
    }

    /// The rows of `span`, with the reader's at the `changed` keys. `None` if the result is too large.
    fn patch(&mut self, block: &SpanBlock, span: &Span, changed: &[Key], writes: u64) -> KvResult<Option<SpanBlock>> {
        let (page, mut values, mut bytes) = (self.page, Vec::with_capacity(changed.len()), 0);
        let (latest, bytes_max) = (page.request.latest(), GROWN_BYTES_MAX.saturating_sub(block.bytes()));
        for key in changed {
            let value = mvcc::get(&latest, key, page.read.at).map_err(engine_error)?.map(|it| it.value);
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
        let keys = keys_of(block);
        let kept =
            if *span == block.span { 0..block.rows } else { keys.search(&span.start).0..keys.search(&span.end).0 };
        let patch = Patch::new(keys, kept, &rows);
        // A column that cannot be decoded is dropped. The error is left to a scan that wants it.
        let patched = |old: &CachedColumn| Some(old.with_values(patch.column(&old.source, &old.values).ok()?));
        let columns = block.columns.iter().filter_map(patched).collect();
        Ok(Some(SpanBlock::new(span, Version { at: page.read.at, writes }, patch.keys(), columns, block.is_small)))
    }

    /// Decodes further columns of a block that has the reader's rows. Returns false if it has to be decoded as a whole.
    fn add_columns(&mut self, block: &mut SpanBlock, missing: Vec<ColumnSource>) -> KvResult<bool> {
        if missing.iter().all(ColumnSource::is_in_key) {
            block.columns.extend(decode_keys(keys_of(block), missing).map_err(malformed)?);
            return Ok(true);
        }
        let Some(new) = self.decode_again(block, &missing)?.filter(|new| new.keys == block.keys) else {
            return Ok(false);
        };
        // The new columns have the versions up to the reader's timestamp, as the block does where it has not changed.
        block.columns.extend(new.columns);
        Ok(true)
    }

    /// Reads the rows of a block from the engine. `None` if they are no longer the same: a write has been applied meanwhile, or
    /// the read will fail, because it is below the GC threshold or its replica has lost the span.
    fn decode_again(&mut self, block: &SpanBlock, columns: &[ColumnSource]) -> KvResult<Option<SpanBlock>> {
        let rows_max = block.rows + 1;
        let options = ReadOptions { fill_cache: false, rows_max, bytes_max: GROWN_BYTES_MAX, ..ReadOptions::new(0) };
        let Decoded { block: new, bytes, .. } = self.page.decode_block(&block.span, columns, &[], options, 0)?;
        self.bytes_read += bytes;
        Ok((new.span == block.span && new.rows == block.rows).then_some(new))
    }

    /// Reads a new block. Its rows enter the span cache only if its columns may not serve the next scan: this scan may be a
    /// short one, or the rows change too often. For the same reasons it gets no file.
    fn decode(&mut self, lookup: Lookup, was_cached: bool) -> KvResult<SpanBlock> {
        let (page, is_reverse) = (self.page, self.is_reverse);
        let watch = (self.uses_cache && !self.is_one_off).then(|| self.cache.watch(&self.unread));
        let is_first_scan = lookup.follows_block && !was_cached && watch.is_some();
        let (fill_cache, next_start) = (!is_first_scan && !self.is_one_off, lookup.next_start);
        let limits = ReadOptions::new(page.request.shared.env.knobs().scan_page_rows);
        let options = ReadOptions { is_reverse, fill_cache, next_start, ..limits };
        let has_space = lookup.has_free_memory || lookup.has_free_disk && self.may_write_files();
        let reads_ahead = is_first_scan && has_space && self.has(Caching::NeighbourColumns);
        let extra_columns = if reads_ahead { page.extra_columns_of(&self.unread, self.wanted)? } else { Vec::new() };
        let writes = watch.as_ref().map_or(0, |watch| watch.writes);
        let decoded = match page.decode_block(&self.unread, self.wanted, &extra_columns, options.clone(), writes) {
            Err(KvError::Evaluation { .. }) if !extra_columns.is_empty() => {
                page.decode_block(&self.unread, self.wanted, &[], options, writes)?
            }
            decoded => decoded?,
        };
        let Decoded { block, bytes, newer } = decoded;
        self.bytes_read += bytes;
        // A small block is worth keeping only as the end of a long scan. One with intents is about to change.
        let is_worth_keeping = (!block.is_small || lookup.follows_block) && !self.has_intents(&block.span);
        if let Some(watch) = watch.filter(|_| is_worth_keeping && self.may_keep())
            && let Some(entry) = self.cache.insert(self.partition, &watch, &block, &newer).map_err(engine_error)?
            && !was_cached
            && self.may_write_files()
        {
            self.cache.write_file(entry, &block).map_err(engine_error)?;
        }
        Ok(block)
    }

    /// True if the rows that the scan has read are fit for the cache.
    fn may_keep(&self) -> bool {
        let replica = &self.page.request.replica;
        match self.partition {
            // The spans that a deposed leader knows as empty may not be.
            Partition::Stored => self.page.ticket.is_none_or(|ticket| replica.leadership.holds(&ticket)),
            Partition::Base { .. } => replica.check_gc_threshold(self.page.read.oldest()).is_ok(),
        }
    }

    fn may_write_files(&self) -> bool {
        self.partition == Partition::Stored && !self.is_one_off
    }

    fn has_intents(&self, span: &Span) -> bool {
        self.page.intents.visible.range::<Key, _>(&span.start..&span.end).any(|(_, intent)| intent.at != INHERITED)
    }

    fn has(&self, caching: Caching) -> bool {
        self.page.request.shared.env.knobs().caches.has(caching)
    }
}

fn keys_of(block: &SpanBlock) -> &Arc<BlockKeys> {
    block.keys.as_ref().expect("the keys have been loaded")
}
