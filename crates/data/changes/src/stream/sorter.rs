//! An external merge sort of changes, so that a transaction or a backlog need not fit into memory.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use keyspace::Timestamp;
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
    #[prost(bytes = "bytes", tag = "2")]
    pub group: Bytes,
    #[prost(uint64, tag = "3")]
    pub rank: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub key: Bytes,
    #[prost(enumeration = "Kind", tag = "5")]
    pub kind: i32,
    #[prost(message, optional, tag = "6")]
    pub old: Option<Entry>,
    #[prost(message, optional, tag = "7")]
    pub new: Option<Entry>,
    /// A version that the row had between the two.
    #[prost(message, optional, boxed, tag = "8")]
    pub interim: Option<Box<Entry>>,
    /// The new row after a rewrite, if the transaction has filled columns that `old` and `new` lack.
    #[prost(message, optional, boxed, tag = "9")]
    pub filled: Option<Box<Entry>>,
}

/// A row as its primary index stores it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(super) struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub(super) enum Kind {
    Row = 0,
    /// The delete or the insert of a split update.
    Half = 1,
    /// The new row was inserted and deleted again.
    Transient = 2,
    /// The record's key is the start of the table. An empty key stands for the partitioned tables that begin the phase.
    Truncate = 3,
    /// The new value is a change note.
    Note = 4,
    /// The new value is a logical message.
    Message = 5,
    /// The new row was written and replaced again.
    Interim = 6,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Block {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Record>,
}

impl Entry {
    pub fn new(key: &[u8], value: Bytes) -> Entry {
        Entry { key: Bytes::copy_from_slice(key), value }
    }
}

impl Record {
    pub fn of(kind: Kind) -> Record {
        Record { kind: kind.into(), ..Record::default() }
    }

    pub fn row(old: Option<Entry>, new: Option<Entry>) -> Record {
        let key = old.as_ref().or(new.as_ref()).map(|entry| entry.key.clone()).unwrap_or_default();
        Record { key, old, new, ..Record::of(Kind::Row) }
    }

    /// Sorts the record by its transaction and phase. The notes of a phase come before its rows.
    pub fn in_round(self, at: Timestamp, phase: usize) -> Record {
        Record { at: at.0, rank: 2 * phase as u64 + u64::from(self.kind() != Kind::Note), ..self }
    }

    /// True if [`Record::in_round`] has placed it in this phase.
    pub fn is_in(&self, at: Timestamp, phase: usize) -> bool {
        self.at == at.0 && self.rank / 2 == phase as u64
    }

    /// The key of the old row, or else of the new one.
    pub fn row_key(&self) -> &[u8] {
        self.old.as_ref().or(self.new.as_ref()).map_or(&[][..], |entry| &entry.key[..])
    }

    fn bytes(&self) -> usize {
        let entries = self
            .old
            .iter()
            .chain(&self.new)
            .chain(self.interim.as_deref())
            .chain(self.filled.as_deref())
            .map(|entry| entry.key.len() + entry.value.len());
        size_of::<Record>() + self.group.len() + self.key.len() + entries.sum::<usize>()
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
    count: u64,
}

impl Sorter {
    pub fn new(scratch: Option<Arc<dyn Scratch>>) -> Sorter {
        Sorter {
            scratch,
            file: None,
            runs: Vec::new(),
            pending: Vec::new(),
            pending_bytes: 0,
            run_bytes: RUN_BYTES,
            count: 0,
        }
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn push(&mut self, record: Record) -> SqlResult<()> {
        self.count += 1;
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
    pub fn peek(&self) -> Option<&Record> {
        self.heads.peek().map(|Reverse((record, _))| record)
    }

    pub fn pop(&mut self) -> SqlResult<Option<Record>> {
        let Some(Reverse((record, run))) = self.heads.pop() else { return Ok(None) };
        self.advance(run).map(|()| Some(record))
    }

    pub fn pop_if(&mut self, is_wanted: impl FnOnce(&Record) -> bool) -> SqlResult<Option<Record>> {
        if self.peek().is_some_and(is_wanted) { self.pop() } else { Ok(None) }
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
        let record = |n: u64| Record { at: n * 7919 % 1000, new: (n > 9).then(Entry::default), ..Record::default() };
        let mut records: Vec<Record> = (0..2000).map(record).collect();
        records.iter().for_each(|record| sorter.push(record.clone()).unwrap());
        let mut sorted = sorter.finish().unwrap();
        records.sort();
        assert!(scratch.bytes_written() > 0);
        assert_eq!(std::iter::from_fn(|| sorted.pop().unwrap()).collect::<Vec<_>>(), records);
    }
}
