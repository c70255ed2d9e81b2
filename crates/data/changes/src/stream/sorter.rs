//! An external merge sort of changes, so that a transaction or a backlog need not fit into memory.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{Scratch, ScratchFile};

const RUN_BYTES: usize = 16 << 20;

/// The merge holds one block of each run.
const BLOCK_BYTES: usize = 16 << 10;

/// Records are sorted by their fields, in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(super) struct Record {
    #[prost(fixed64, tag = "1")]
    pub at: u64,
    #[prost(enumeration = "Step", tag = "2")]
    pub step: i32,
    #[prost(bytes = "bytes", tag = "3")]
    pub key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub old: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub new: Option<Bytes>,
}

/// The order within a transaction. Unique keys are freed before other rows take them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum Step {
    /// The record's key is the start of the table.
    Truncate = 0,
    Delete = 1,
    Update = 2,
    /// An update that changes a unique key. If it collides with another, it is a delete here and an insert later.
    Leave = 3,
    Arrive = 4,
    Insert = 5,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Block {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Record>,
}

impl Record {
    fn bytes(&self) -> usize {
        size_of::<Record>() + self.key.len() + self.old.iter().chain(&self.new).map(Bytes::len).sum::<usize>()
    }
}

/// A sorted sequence: the records in memory, and then the blocks in the file by offset and length.
#[derive(Default)]
struct SortedRun {
    records: VecDeque<Record>,
    blocks: VecDeque<(u64, usize)>,
}

pub(super) struct Sorter {
    /// Without it everything stays in memory.
    scratch: Option<Arc<dyn Scratch>>,
    file: Option<Box<dyn ScratchFile>>,
    runs: Vec<SortedRun>,
    pending: Vec<Record>,
    pending_bytes: usize,
    run_bytes: usize,
}

impl Sorter {
    pub fn new(scratch: Option<Arc<dyn Scratch>>) -> Sorter {
        Sorter { scratch, file: None, runs: Vec::new(), pending: Vec::new(), pending_bytes: 0, run_bytes: RUN_BYTES }
    }

    pub fn push(&mut self, record: Record) -> SqlResult<()> {
        self.pending_bytes += record.bytes();
        self.pending.push(record);
        if self.pending_bytes >= self.run_bytes { self.spill().map_err(file_error) } else { Ok(()) }
    }

    fn spill(&mut self) -> std::io::Result<()> {
        let Some(scratch) = &self.scratch else { return Ok(()) };
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(scratch.create()?),
        };
        self.pending.sort_unstable();
        self.pending_bytes = 0;
        let (mut run, mut records) = (SortedRun::default(), self.pending.drain(..));
        while records.len() > 0 {
            let (mut block, mut bytes) = (Block::default(), 0);
            while bytes < BLOCK_BYTES
                && let Some(record) = records.next()
            {
                bytes += record.bytes();
                block.records.push(record);
            }
            let encoded = block.encode_to_vec();
            run.blocks.push_back((file.append(&encoded)?, encoded.len()));
        }
        self.runs.push(run);
        Ok(())
    }

    pub fn finish(mut self) -> SqlResult<Sorted> {
        self.pending.sort_unstable();
        self.runs.push(SortedRun { records: self.pending.into(), ..SortedRun::default() });
        let mut sorted = Sorted { file: self.file, runs: self.runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.advance(run))?;
        Ok(sorted)
    }
}

pub(super) struct Sorted {
    file: Option<Box<dyn ScratchFile>>,
    runs: Vec<SortedRun>,
    /// The first record of each run that has any.
    heads: BinaryHeap<Reverse<(Record, usize)>>,
}

impl Sorted {
    pub fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    pub fn pop(&mut self) -> SqlResult<Option<Record>> {
        let Some(Reverse((record, run))) = self.heads.pop() else { return Ok(None) };
        self.advance(run).map(|()| Some(record))
    }

    pub fn pop_if(&mut self, is_wanted: impl FnOnce(&Record) -> bool) -> SqlResult<Option<Record>> {
        if self.heads.peek().is_some_and(|Reverse((record, _))| is_wanted(record)) { self.pop() } else { Ok(None) }
    }

    fn advance(&mut self, position: usize) -> SqlResult<()> {
        let run = &mut self.runs[position];
        if run.records.is_empty()
            && let Some((file, (offset, length))) = self.file.as_ref().zip(run.blocks.pop_front())
        {
            run.records =
                Block::decode(file.read(offset, length).map_err(file_error)?).map_err(file_error)?.records.into();
        }
        self.heads.extend(run.records.pop_front().map(|record| Reverse((record, position))));
        Ok(())
    }
}

fn file_error(error: impl std::fmt::Display) -> SqlError {
    SqlError::new(sqlstate::IO_ERROR, format!("could not use the temporary file of a change stream: {error}"))
}

#[cfg(test)]
mod tests {
    use txn::MemoryScratch;

    use super::*;

    #[test]
    fn spilled_runs_are_merged_in_order() {
        let scratch = Arc::new(MemoryScratch::default());
        let mut sorter = Sorter { run_bytes: 3 * BLOCK_BYTES, ..Sorter::new(Some(scratch.clone())) };
        let record = |n: u64| Record { at: n * 7919 % 1000, new: (n > 9).then(Bytes::new), ..Record::default() };
        let mut records: Vec<Record> = (0..2000).map(record).collect();
        records.iter().for_each(|record| sorter.push(record.clone()).unwrap());
        let mut sorted = sorter.finish().unwrap();
        records.sort();
        assert!(scratch.bytes_written() > 0);
        assert_eq!(std::iter::from_fn(|| sorted.pop().unwrap()).collect::<Vec<_>>(), records);
    }
}
