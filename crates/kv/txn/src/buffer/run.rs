//! A sorted run: a part of the write buffer that is packed into blocks, in memory or spilled.
//!
//! Of a spilled run only the first key of each block and a Bloom filter stay in memory, about two bytes per key.
//!
//! ```text
//! value of an entry:  version*
//! version:            command 8 │ author 8 │ length 4 │ packed write
//! ```

use std::cell::RefCell;

use keyspace::{Block, BlockBuilder, Entries, Key, PackedWrite, Span};

use super::filter::Filter;
use crate::scratch::{Scratch, ScratchFile};
use crate::{CommandId, TxnError, TxnResult};

const BLOCK_BYTES: usize = 32 << 10;

/// A version as a run holds it.
#[derive(Clone, Copy)]
pub(super) struct PackedVersion<'a> {
    pub command: CommandId,
    pub author: CommandId,
    pub write: PackedWrite<'a>,
}

pub(super) struct Run {
    blocks: Vec<Closed>,
    /// The block after the others, which still grows.
    open: BlockBuilder,
    /// The last key of `blocks`.
    last_closed_key: Key,
    keys: usize,
    file: Option<Box<dyn ScratchFile>>,
    /// How many blocks, from the first, are in the file.
    spilled: usize,
    filter: Option<Filter>,
    /// The block that [`Run::get`] read last. Lookups mostly come in key order, and a block holds hundreds of keys.
    last_read: RefCell<Option<(usize, Block)>>,
    /// The memory that `blocks` take.
    block_bytes: usize,
    pub first_command: CommandId,
    pub last_command: CommandId,
}

struct Closed {
    first_key: Key,
    location: Location,
}

enum Location {
    Memory(Block),
    File { offset: u64, len: usize, checksum: u32 },
}

impl Run {
    /// A run must get an entry before it is read.
    pub fn new() -> Run {
        Run {
            blocks: Vec::new(),
            open: BlockBuilder::default(),
            last_closed_key: Key::MIN,
            keys: 0,
            file: None,
            spilled: 0,
            filter: None,
            last_read: RefCell::new(None),
            block_bytes: 0,
            first_command: CommandId::MAX,
            last_command: CommandId::default(),
        }
    }

    /// A run for this many keys, which is spilled while it is written.
    pub fn with_filter(keys: usize) -> Run {
        Run { filter: Some(Filter::for_keys(keys)), ..Run::new() }
    }

    /// Adds a key above all others, with its versions from the oldest on.
    #[inline]
    pub fn push<'v>(&mut self, key: &[u8], versions: impl IntoIterator<Item = PackedVersion<'v>>) {
        self.open.push(key, |out| {
            for PackedVersion { command, author, write } in versions {
                let mut header = [0; 20];
                header[..8].copy_from_slice(&command.0.to_le_bytes());
                header[8..16].copy_from_slice(&author.0.to_le_bytes());
                header[16..].copy_from_slice(&(write.bytes() as u32).to_le_bytes());
                out.extend_from_slice(&header);
                write.encode(out);
                (self.first_command, self.last_command) =
                    (self.first_command.min(command), self.last_command.max(command));
            }
        });
        self.keys += 1;
        if let Some(filter) = &mut self.filter {
            filter.add(key);
        }
        if self.open.bytes() >= BLOCK_BYTES {
            self.close_block(BlockBuilder::with_capacity(BLOCK_BYTES + BLOCK_BYTES / 8));
        }
    }

    fn close_block(&mut self, next: BlockBuilder) {
        let Some(block) = std::mem::replace(&mut self.open, next).finish() else { return };
        let first_key = block.first_key();
        self.last_closed_key = block.last_key();
        self.block_bytes += size_of::<Closed>() + first_key.len() + block.bytes().len();
        self.blocks.push(Closed { first_key, location: Location::Memory(block) });
    }

    /// Ends the run, so that all of it can be spilled.
    pub fn seal(&mut self) {
        self.close_block(BlockBuilder::default());
        self.filter.get_or_insert_with(|| {
            let mut filter = Filter::for_keys(self.keys);
            for closed in &self.blocks {
                if let Location::Memory(block) = &closed.location {
                    block.entries().iter().for_each(|(key, _)| filter.add(key));
                }
            }
            filter
        });
    }

    /// Moves the closed blocks to the file. The run must have its filter.
    pub fn spill(&mut self, scratch: &dyn Scratch) -> TxnResult<()> {
        while let Some(Closed { location, .. }) = self.blocks.get_mut(self.spilled) {
            let Location::Memory(block) = location else { unreachable!("blocks are spilled in order") };
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(scratch.create().map_err(cannot_write)?),
            };
            let (len, checksum) = (block.bytes().len(), crc32fast::hash(block.bytes()));
            *location = Location::File { offset: file.append(block.bytes()).map_err(cannot_write)?, len, checksum };
            self.block_bytes -= len;
            self.spilled += 1;
        }
        Ok(())
    }

    /// Adds a run of higher keys, which may be empty. Both are completely spilled to one file, and have filters of one size.
    pub fn append_spilled(&mut self, other: Run) {
        let is_spilled = |run: &Run| run.spilled == run.len();
        assert!(is_spilled(self) && is_spilled(&other), "only spilled runs are joined");
        if other.keys == 0 {
            return;
        }
        assert!(self.keys == 0 || self.last_key() < other.first_key(0), "runs are joined in key order");
        self.filter.as_mut().expect("a spilled run has a filter").add_all(&other.filter.expect("so has the other"));
        self.blocks.extend(other.blocks);
        (self.spilled, self.last_closed_key, self.file) = (self.blocks.len(), other.last_closed_key, other.file);
        self.keys += other.keys;
        self.block_bytes += other.block_bytes;
        self.first_command = self.first_command.min(other.first_command);
        self.last_command = self.last_command.max(other.last_command);
    }

    #[inline]
    pub fn last_key(&self) -> &[u8] {
        self.open.last_key().unwrap_or_else(|| &self.last_closed_key)
    }

    pub fn overlaps(&self, span: &Span) -> bool {
        *span.start <= *self.last_key() && *self.first_key(0) < *span.end
    }

    /// The memory in use.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.block_bytes + self.open.bytes() + self.filter.as_ref().map_or(0, Filter::bytes)
    }

    /// Calls `read` with the versions of `key`, if the run has that key.
    pub fn get<T>(&self, key: &[u8], read: impl FnOnce(Versions<'_>) -> Option<T>) -> TxnResult<Option<T>> {
        let is_outside = key > self.last_key() || key < self.first_key(0);
        if is_outside || self.filter.as_ref().is_some_and(|filter| !filter.may_hold(key)) {
            return Ok(None);
        }
        let number = self.block_of(key);
        let mut last_read = self.last_read.borrow_mut();
        let entries = match &mut *last_read {
            _ if number == self.blocks.len() => self.open.entries(),
            Some((kept, block)) if *kept == number => block.entries(),
            other => other.insert((number, self.read_block(number)?)).1.entries(),
        };
        Ok(entries.find(key).map(Versions).and_then(read))
    }

    /// The count of blocks, including the open one unless it is empty.
    fn len(&self) -> usize {
        self.blocks.len() + usize::from(!self.open.entries().is_empty())
    }

    fn first_key(&self, block: usize) -> &[u8] {
        self.blocks.get(block).map_or_else(|| self.open.entries().key(0), |closed| &closed.first_key[..])
    }

    /// The only block that can contain `key`.
    fn block_of(&self, key: &[u8]) -> usize {
        let last = self.len() - 1;
        if self.first_key(last) <= key {
            return last;
        }
        self.blocks.partition_point(|block| *block.first_key <= *key).saturating_sub(1)
    }

    fn read_block(&self, number: usize) -> TxnResult<Block> {
        match (&self.blocks[number].location, &self.file) {
            (Location::Memory(block), _) => Ok(block.clone()),
            (&Location::File { offset, len, checksum }, Some(file)) => {
                let bytes = file.read(offset, len).map_err(|error| corrupt(&error.to_string()))?;
                let block = (crc32fast::hash(&bytes) == checksum).then_some(bytes).and_then(Block::decode);
                block.ok_or_else(|| corrupt("a block does not match its checksum"))
            }
            (Location::File { .. }, None) => unreachable!("a spilled block has a file"),
        }
    }
}

/// The versions of one key, oldest first.
pub(super) struct Versions<'a>(&'a [u8]);

impl<'a> Iterator for Versions<'a> {
    type Item = PackedVersion<'a>;

    #[inline]
    fn next(&mut self) -> Option<PackedVersion<'a>> {
        let (command, rest) = self.0.split_first_chunk()?;
        let (author, rest) = rest.split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (write, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        self.0 = rest;
        let [command, author] = [command, author].map(|id| CommandId(u64::from_le_bytes(*id)));
        Some(PackedVersion { command, author, write: PackedWrite::decode(write) })
    }
}

/// Iterates over a run in either direction. Going forward, it reads a block only when an entry of it is needed.
pub(super) struct RunCursor<'a> {
    run: &'a Run,
    block: usize,
    position: usize,
    loaded: Option<Block>,
}

impl<'a> RunCursor<'a> {
    /// Begins at the first key at or above `start`, which must exist.
    pub fn forward(run: &'a Run, start: &[u8]) -> TxnResult<RunCursor<'a>> {
        let mut cursor = RunCursor { run, block: run.block_of(start), position: 0, loaded: None };
        if cursor.key() < start {
            cursor.load()?;
            cursor.position = cursor.entries().count_below(start) - 1;
            cursor.next();
        }
        Ok(cursor)
    }

    /// Begins at the last key below `end`, which must exist.
    pub fn backward(run: &'a Run, end: &[u8]) -> TxnResult<RunCursor<'a>> {
        let mut cursor = RunCursor { run, block: run.block_of(end), position: 0, loaded: None };
        cursor.load()?;
        cursor.position = cursor.entries().count_below(end);
        cursor.previous()?;
        Ok(cursor)
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        match &self.loaded {
            None if self.position == 0 => self.run.first_key(self.block),
            _ => self.entries().key(self.position),
        }
    }

    /// Reads the current block. Call it before [`RunCursor::versions`], and before moving the cursor.
    #[inline]
    pub fn load(&mut self) -> TxnResult<()> {
        if self.loaded.is_none() && self.block < self.run.blocks.len() {
            self.loaded = Some(self.run.read_block(self.block)?);
        }
        Ok(())
    }

    #[inline]
    pub fn versions(&self) -> Versions<'_> {
        Versions(self.entries().get(self.position).1)
    }

    #[inline]
    pub fn last_key_of_block(&self) -> &[u8] {
        let entries = self.entries();
        entries.key(entries.len() - 1)
    }

    /// Moves to the last entry of the block, and returns those that it has passed.
    pub fn skip_to_last_of_block(&mut self) -> impl Iterator<Item = (&[u8], Versions<'_>)> {
        let passed = self.position..self.entries().len() - 1;
        self.position = passed.end;
        let entries = self.entries();
        passed.map(move |position| entries.get(position)).map(|(key, versions)| (key, Versions(versions)))
    }

    /// Returns false at the end of the run.
    #[inline]
    pub fn next(&mut self) -> bool {
        self.position += 1;
        if self.position == self.entries().len() {
            (self.block, self.position, self.loaded) = (self.block + 1, 0, None);
        }
        self.block < self.run.len()
    }

    /// Returns false at the start of the run.
    pub fn previous(&mut self) -> TxnResult<bool> {
        if self.position == 0 {
            let Some(block) = self.block.checked_sub(1) else { return Ok(false) };
            (self.block, self.loaded) = (block, None);
            self.load()?;
            self.position = self.entries().len();
        }
        self.position -= 1;
        Ok(true)
    }

    #[inline]
    fn entries(&self) -> Entries<'_> {
        self.loaded.as_ref().map_or_else(|| self.run.open.entries(), Block::entries)
    }
}

pub(super) fn cannot_write(error: std::io::Error) -> TxnError {
    if error.kind() == std::io::ErrorKind::StorageFull {
        return TxnError::DiskFull { why: "The transaction's writes do not fit into a temporary file.".to_owned() };
    }
    TxnError::OutOfMemory { why: format!("the write buffer is full and cannot be written out: {error}") }
}

fn corrupt(why: &str) -> TxnError {
    TxnError::Corrupt { what: format!("a write buffer that was written out: {why}") }
}
