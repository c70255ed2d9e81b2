//! Runs a plan fragment over a page of a scan, block by block, or over the rows of a list of gets.
//!
//! A block has stored versions only. The *overlay* has the rows that are not versions yet: the intents that the reader sees, and
//! the writes in its own buffer. They are patched into a copy that no other reader gets.

use std::collections::BTreeMap;
use std::time::Duration;

use columnar::fragment::{Fragment, Reducer};
use columnar::{BLOCK_ROWS_MAX, BlockBuilder, BlockPage, ChangedRow, ColumnSource};
use keyspace::{Key, Span};
use rpc::local::LocalPage;
use rpc::range::{KeyValue, ReadResult, ScanOp};
use rpc::{KvError, KvResult};

use super::blocks::BlockReader;
use super::{Page, VISITED_BYTES_MAX, evaluation_error, rest_of, row_bytes, split_before};
use crate::evaluate::layer;

/// A page ends after this many blocks, or after this long, so that other tasks get the thread.
const BLOCKS_MAX: usize = 32;
const PAGE_TIME: Duration = Duration::from_millis(1);

/// The page of a base may be this many times as long if it has writes of the branch. Those beyond its end are fetched again.
const BASE_PAGE_FACTOR: usize = 4;

impl Page<'_> {
    /// Runs the fragment over the page. Its result is the only row of the response.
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
        let moved = fragment.own_writes.as_ref().filter(|_| layer::reads_base(self.read));
        let moved = moved.map(|writes| layer::writes_in_base(writes, span));
        let own_writes: Vec<ChangedRow<'_>> = match &moved {
            Some(moved) => moved.iter().map(|(key, value)| (&key[..], *value)).collect(),
            None => fragment.own_writes_in(span),
        };
        let overlay = self.overlay(span, scan.reverse, &from_intents, own_writes);
        let span = &match overlay.get(BLOCK_ROWS_MAX) {
            Some((key, _)) => split_before(span, &Key::from(*key), scan.reverse).0,
            None => span.clone(),
        };
        let mut reducer = Reducer::new(fragment).map_err(evaluation_error)?;
        let wanted = ColumnSource::all_of(&fragment.program.layout);
        let mut blocks = BlockReader::new(self, span, scan.reverse, &wanted, fragment.is_one_off);
        let rows = self.add_blocks(&mut blocks, &overlay, &mut reducer)?;
        let (rest, bytes) = blocks.finish();
        self.visited_bytes += bytes.max(rows);
        let result = reducer.finish().map_err(evaluation_error)?;
        let row = result.map(|value| KeyValue { key: span.start.clone(), value: value.into(), at: self.read.at });
        self.bytes += row.as_ref().map_or(0, row_bytes);
        let filtered = rows.saturating_sub(usize::from(row.is_some())) as u64;
        Ok(ReadResult { rows: row.into_iter().collect(), resume: rest_of(scan, span, rest), filtered })
    }

    /// Adds the first blocks of `span`, which has no intents, to `page`. The scan's own task runs the fragment over them.
    pub(super) fn hand_over(&self, scan: &ScanOp, span: &Span, page: &mut BlockPage) -> KvResult<LocalPage> {
        let env = &self.request.shared.env;
        let (began, mut blocks) =
            (env.now(), BlockReader::new(self, span, scan.reverse, &page.wanted, page.is_one_off));
        while let Some(stored) = blocks.next_block(None)? {
            page.blocks.push(blocks.wanted_columns(&stored, &[])?);
            if page.blocks.len() >= BLOCKS_MAX
                || blocks.bytes_read() >= VISITED_BYTES_MAX
                || env.now().since(began) >= PAGE_TIME
            {
                break;
            }
        }
        let rows = page.blocks.iter().map(|block| block.len as u64).sum();
        Ok(LocalPage { rows, bytes: 0, resume: rest_of(scan, span, blocks.finish().0) })
    }

    /// Runs the fragment of the first get, which is of `key`, over the leading rows of the other gets, and removes those rows.
    /// Rows that need a large value are left to the gateway.
    pub(super) fn reduce_gets(&self, key: &Key, fragment: &Fragment, results: &mut [ReadResult]) -> KvResult<()> {
        let is_plain = self.read.lock.is_none() && self.read.layer.is_none();
        let Some((first, gets)) = results.split_first_mut().filter(|_| is_plain) else { return Ok(()) };
        let layout = ColumnSource::layout_of(&ColumnSource::all_of(&fragment.program.layout));
        let mut builder = BlockBuilder::new(&layout);
        let mut rows = gets.iter().flat_map(|get| &get.rows).take(BLOCK_ROWS_MAX);
        let decoded = rows.try_for_each(|row| builder.push(&row.key, &row.value));
        let Ok(block) = decoded.and_then(|()| builder.finish()) else { return Ok(()) };
        let mut reducer = Reducer::new(fragment).map_err(evaluation_error)?;
        let added = reducer.add_until_full(block).map_err(evaluation_error)?;
        gets.iter_mut().filter(|get| !get.rows.is_empty()).take(added).for_each(|get| get.rows.clear());
        let result = reducer.finish().map_err(evaluation_error)?;
        let row = result.map(|value| KeyValue { key: key.clone(), value: value.into(), at: self.read.at });
        let filtered = (added - usize::from(row.is_some())) as u64;
        *first = ReadResult { filtered, ..ReadResult::of_key(row) };
        Ok(())
    }

    /// The overlay's rows, in scan order. A visible intent without a row in `from_intents` is a deletion.
    fn overlay<'o>(
        &'o self,
        span: &Span,
        is_reverse: bool,
        from_intents: &'o [KeyValue],
        own_writes: Vec<ChangedRow<'o>>,
    ) -> Vec<ChangedRow<'o>> {
        let mut rows = own_writes;
        if !self.intents.visible.is_empty() {
            let intents = self.intents.visible.range::<Key, _>(&span.start..&span.end);
            let mut all: BTreeMap<&[u8], Option<&[u8]>> = intents.map(|(key, _)| (&key[..], None)).collect();
            all.extend(from_intents.iter().map(|row| (&row.key[..], Some(&row.value[..]))).chain(rows));
            rows = all.into_iter().collect();
        }
        if is_reverse {
            rows.reverse();
        }
        rows
    }

    /// Returns the number of rows.
    fn add_blocks(
        &self,
        blocks: &mut BlockReader<'_>,
        mut overlay: &[ChangedRow<'_>],
        reducer: &mut Reducer<'_>,
    ) -> KvResult<usize> {
        let env = &self.request.shared.env;
        let (began, mut rows) = (env.now(), 0);
        let factor = if layer::reads_base(self.read) && !overlay.is_empty() { BASE_PAGE_FACTOR } else { 1 };
        let (bytes_max, time_max) = (VISITED_BYTES_MAX * factor, PAGE_TIME * factor as u32);
        for _ in 0..BLOCKS_MAX * factor {
            let Some(stored) = blocks.next_block(overlay.first().map(|(key, _)| *key))? else { break };
            let (own, later) = overlay.split_at(overlay.partition_point(|(key, _)| stored.span.contains(key)));
            let block = blocks.wanted_columns(&stored, own)?;
            let (len, added) = (block.len, reducer.add_until_full(block).map_err(evaluation_error)?);
            (rows, overlay) = (rows + added, later);
            if added < len {
                blocks.rewind(&stored, own, added)?;
                break;
            }
            if reducer.is_full() || blocks.bytes_read() >= bytes_max || env.now().since(began) >= time_max {
                break;
            }
        }
        Ok(rows)
    }
}
