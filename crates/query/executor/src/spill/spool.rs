//! Rows that are appended and then read by position, as often as needed. They move to a file when memory runs out.

use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;

use env::sync::Mutex;
use sqlstate::SqlResult;
use types::Datum;

use super::{Meter, RunWriter, SpillFile, SpillResources, WorkMemory};
use crate::batch::BATCH_BYTES;
use crate::{BATCH_ROWS, Batch};

/// The budget is asked whenever the rows have grown by this much.
const CHARGE_BYTES: usize = 8 << 10;

/// This much of the file stays decoded, besides the last block that was read. It suffices for a binary search near the
/// previous one.
const CACHED_BYTES: usize = 2 << 20;

#[derive(Default)]
pub struct Spool {
    /// The first rows.
    written: Option<RunWriter>,
    /// The others, their size, and the part of it that is charged.
    tail: Batch,
    bytes: usize,
    charged: usize,
    memory: Option<WorkMemory>,
    meter: Meter,
    /// The most recently used first.
    cache: Mutex<VecDeque<Cached>>,
}

/// A block of the file, with the position of its first row.
struct Cached {
    first: usize,
    rows: Arc<Batch>,
    bytes: usize,
}

/// The block that one reader has used last, with the position of its first row.
#[derive(Default)]
pub struct LastBlock(Option<(usize, Arc<Batch>)>);

pub enum SpooledRow<'s> {
    InMemory(&'s [Datum]),
    InBlock(Arc<Batch>, usize),
}

impl Deref for SpooledRow<'_> {
    type Target = [Datum];

    #[inline]
    fn deref(&self) -> &[Datum] {
        match self {
            SpooledRow::InMemory(row) => row,
            SpooledRow::InBlock(block, index) => block.row(*index),
        }
    }
}

impl Spool {
    pub fn new(meter: &Meter) -> Spool {
        Spool { meter: meter.clone(), ..Spool::default() }
    }

    /// Rows that stay in memory, and that the caller accounts for.
    pub fn in_memory(rows: Batch) -> Spool {
        Spool { tail: rows, ..Spool::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn len(&self) -> usize {
        self.rows_written() + self.tail.len()
    }

    /// The size of the rows, unless some are in a file.
    pub fn bytes_in_memory(&self) -> Option<usize> {
        self.written.is_none().then_some(self.bytes)
    }

    fn rows_written(&self) -> usize {
        self.written.as_ref().map_or(0, RunWriter::rows_written)
    }

    pub fn push(&mut self, resources: &dyn SpillResources, row: impl IntoIterator<Item = Datum>) -> SqlResult<()> {
        self.tail.push(row);
        self.bytes += self.tail.bytes_from(self.tail.len() - 1);
        self.charge(resources)
    }

    pub fn append(&mut self, resources: &dyn SpillResources, batch: Batch) -> SqlResult<()> {
        self.bytes += batch.bytes();
        self.tail.append(batch);
        self.charge(resources)
    }

    fn charge(&mut self, resources: &dyn SpillResources) -> SqlResult<()> {
        if self.bytes < self.charged + CHARGE_BYTES {
            return Ok(());
        }
        let memory = self.memory.get_or_insert_with(|| WorkMemory::new(resources, &self.meter));
        if self.written.is_none() && memory.fits(self.bytes) {
            self.charged = self.bytes;
            return Ok(());
        }
        let written = match &mut self.written {
            Some(written) => written,
            None => self.written.insert(SpillFile::create(resources, &self.meter)?.begin_run()),
        };
        std::mem::take(&mut self.tail).iter().try_for_each(|row| written.push(row))?;
        (self.bytes, self.charged) = (0, 0);
        memory.release();
        written.flush()
    }

    #[inline]
    pub fn row(&self, position: usize) -> SqlResult<SpooledRow<'_>> {
        match position.checked_sub(self.rows_written()) {
            Some(index) => Ok(SpooledRow::InMemory(self.tail.row(index))),
            None => self.block_with(position).map(|(first, block)| SpooledRow::InBlock(block, position - first)),
        }
    }

    /// Like [`Spool::row`], but faster for a reader that asks for neighbouring rows.
    #[inline]
    pub fn row_near<'r>(&'r self, position: usize, last: &'r mut LastBlock) -> SqlResult<&'r [Datum]> {
        if let Some(index) = position.checked_sub(self.rows_written()) {
            return Ok(self.tail.row(index));
        }
        let known = last.0.take().filter(|(first, rows)| (*first..first + rows.len()).contains(&position));
        let (first, rows) = last.0.insert(known.map_or_else(|| self.block_with(position), Ok)?);
        Ok(rows.row(position - *first))
    }

    /// Copies the next rows from `position` on, and advances it past them. `None` at the end.
    pub fn batch_at(&self, position: &mut usize) -> SqlResult<Option<Batch>> {
        let (mut batch, mut bytes, mut last) = (Batch::default(), 0, LastBlock::default());
        for row in (*position..self.len()).take(BATCH_ROWS) {
            batch.push(self.row_near(row, &mut last)?.iter().inspect(|value| bytes += value.heap_bytes()).cloned());
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        *position += batch.len();
        Ok(batch.non_empty())
    }

    /// The block that has the written row at `position`, and the position of its first row.
    fn block_with(&self, position: usize) -> SqlResult<(usize, Arc<Batch>)> {
        let cache = &mut *self.cache.lock();
        let found =
            cache.iter().position(|cached| (cached.first..cached.first + cached.rows.len()).contains(&position));
        let cached = match found.and_then(|index| cache.remove(index)) {
            Some(cached) => cached,
            None => {
                let mut bytes = 0;
                cache.retain(|cached| {
                    bytes += cached.bytes;
                    bytes <= CACHED_BYTES
                });
                let (first, rows) = self.written.as_ref().expect("the row was written").block_with(position)?;
                Cached { first, bytes: rows.bytes(), rows: Arc::new(rows) }
            }
        };
        let block = (cached.first, cached.rows.clone());
        cache.push_front(cached);
        Ok(block)
    }

    /// Removes all rows. A small allocation is kept for the next ones.
    pub fn clear(&mut self) {
        if self.memory.is_some() {
            *self = Spool::new(&self.meter);
        }
        self.tail.truncate(0);
        self.bytes = 0;
    }
}
