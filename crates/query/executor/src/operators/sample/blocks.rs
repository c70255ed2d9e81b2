//! TABLESAMPLE SYSTEM on a table whose primary key ends with an integer or a row id.
//!
//! A *block* is the at most 256 rows whose keys differ only in their last byte. A row is in the sample if the coin chooses its block,
//! so the sample depends neither on the other rows nor on how they are read.
//!
//! Keys that agree up to the first byte of their last column have the same length. Their blocks can therefore be enumerated without
//! reading them. The scan alternates between a *probe*, which finds the next rows, and a *window* of the following blocks, of
//! which it reads the chosen ones. While the keys are dense the windows grow, and while they are sparse the probes do.
//!
//! All reads are ordinary scans of the transaction. They cover every chosen block, which is all that the result depends on.

use bytes::Bytes;
use env::FastPath;
use keyspace::{Key, Span};
use planner::plan::{KeyRanges, Scan};
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::{SqlType, keys};

use super::coin::Coin;
use crate::large_values::{ALL, rows_in_group};
use crate::row_format::IndexFormat;
use crate::scan::Reader;
use crate::spans::{SpanScans, disjoint};
use crate::{Context, NextBatch, Operator, PlanRef};

const PROBE_ROWS_MIN: u64 = 8;
const PROBE_ROWS_MAX: u64 = 512;
const WINDOW_BLOCKS_MIN: u128 = 16;
const WINDOW_BLOCKS_MAX: u128 = 4096;

pub(super) struct BlockSample {
    scan: PlanRef<Scan>,
    reader: Reader,
    coin: Coin,
    /// In key order: the chosen entries that have been read, the chosen blocks of the window, and the keys after the window.
    entries: Vec<(Key, Bytes)>,
    window: SpanScans,
    rest: Span,
    probe_rows: u64,
    window_blocks: u128,
}

impl BlockSample {
    pub fn suits(scan: &Scan) -> bool {
        let primary = scan.table.primary().filter(|primary| primary.id == scan.index);
        let last = primary.and_then(|primary| scan.table.column(primary.columns.last()?.column));
        last.is_some_and(|last| last.hidden || matches!(last.ty.base(), SqlType::INT2 | SqlType::INT4 | SqlType::INT8))
            && matches!(scan.ranges, KeyRanges::All)
            && scan.filter.is_none()
            && scan.lock.is_none()
            && !scan.ordered
    }

    pub fn open(ctx: &Context, scan: PlanRef<Scan>, coin: Coin) -> SqlResult<BlockSample> {
        let reader = Reader::new(ctx, &scan)?;
        ctx.count_reads(&scan, 1, 0);
        Ok(BlockSample {
            entries: Vec::new(),
            window: SpanScans::new(ScanSpec::new(ctx.snapshot(), Span::default()), Vec::new()),
            rest: reader.index().span(),
            probe_rows: PROBE_ROWS_MIN,
            window_blocks: WINDOW_BLOCKS_MIN,
            scan,
            reader,
            coin,
        })
    }

    /// `block` is the prefix of its keys. The table's id is left out, so that a copy of the table has the same sample.
    fn chooses(&self, block: &[u8]) -> bool {
        self.coin.chooses(&block[self.reader.index().prefix().len()..])
    }

    /// Reads the first rows of the rest, and opens the window after them.
    async fn probe(&mut self, ctx: &Context) -> SqlResult<()> {
        let spec = ScanSpec { rows_max: self.probe_rows, ..ScanSpec::new(ctx.snapshot(), self.rest.clone()) };
        let page = ctx.txn().reads().scan(spec).next_page().await?;
        ctx.count_reads(&self.scan, 0, page.len() as u64);
        let Some((first, last)) = page.first().zip(page.last()) else {
            self.rest.start = self.rest.end.clone();
            return Ok(());
        };
        (self.probe_rows, self.window_blocks) = match first.key.starts_with(&self.rest.start) {
            true => (PROBE_ROWS_MIN, WINDOW_BLOCKS_MAX.min(2 * self.window_blocks)),
            false => (PROBE_ROWS_MAX.min(2 * self.probe_rows), WINDOW_BLOCKS_MIN),
        };
        self.rest.start = last.key.successor();
        if ctx.fast_paths().take(FastPath::SampleSkip) {
            self.open_window(&last.key);
        }
        let chosen = page.into_iter().filter(|row| self.chooses(block_of(&row.key)));
        self.entries = chosen.map(|row| (row.key, row.value)).collect();
        Ok(())
    }

    /// The window begins with the rest of the block of `last`.
    fn open_window(&mut self, last: &Key) {
        let mut block = block_of(last).to_vec();
        let Some(digits) = last_digits(self.reader.index(), last) else { return };
        let (number_at, number_len) = (last.len() - digits, digits - 1);
        let first = block[number_at..].iter().fold(0, |number, byte| number << 8 | u128::from(*byte));
        let mut spans = Vec::new();
        for number in first..(first + self.window_blocks).min(1 << (8 * number_len)) {
            block[number_at..].copy_from_slice(&number.to_be_bytes()[size_of::<u128>() - number_len..]);
            if self.chooses(&block) {
                spans.push(Span::prefix(Key::from(&block[..])).intersection(&self.rest));
            }
        }
        spans.retain(|span| !span.is_empty());
        self.window.extend(disjoint(spans));
        self.rest.start = Key::from(block).prefix_end();
        debug_assert!(*last < self.rest.start, "the scan advances");
    }
}

fn block_of(key: &[u8]) -> &[u8] {
    &key[..key.len() - 1]
}

/// The length of the last column of `key`, without the first byte, which determines that length. `None` if nothing is left.
fn last_digits(index: &IndexFormat, key: &Key) -> Option<usize> {
    let (mut rest, mut last_len) = (index.order_of(key), 0);
    for (column, _) in &index.key {
        last_len = rest.len();
        keys::take(&mut rest, column)?;
    }
    (rest.is_empty() && last_len > 1).then(|| last_len - 1)
}

impl Operator for BlockSample {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while self.entries.is_empty() {
                ctx.yield_if_due().await?;
                if !self.window.has_ended() {
                    self.entries = self.window.next(ctx).await?;
                    ctx.count_reads(&self.scan, 0, self.entries.len() as u64);
                } else if self.rest.is_empty() {
                    return Ok(None);
                } else {
                    self.probe(ctx).await?;
                }
            }
            let count = rows_in_group(self.entries.iter().map(|(_, value)| &value[..]));
            let entries = self.entries.drain(..count).collect();
            let rows = self.reader.rows(ctx, entries, false, ALL).await?;
            Ok(Some(rows.into_iter().map(|keyed| keyed.row).collect()))
        })
    }
}
