//! The file of a block, and the records in [`Family::Local`] that make it usable after a restart:
//!
//! ```text
//!   "columns/" ++ id          the manifest: span, timestamps, and the extent and checksum of the keys and of each column
//!   "columns/" ++ id ++ key   a mark: the key has changed, and has no version above this timestamp
//! ```
//!
//! A manifest of another format is deleted, so the formats of files and manifests may change in any release.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use columnar::{BlockKeys, Column, ColumnSource};
use keyspace::{Key, Span, TRACKED_KEY_BYTES_MAX, Timestamp};
use storage::{Batch, CacheFiles, Extent, Family, Snapshot};

use super::block::{CachedColumn, SpanBlock, Version};
use super::changes::Changes;
use crate::format::codec::{Malformed, Reader, put_bytes, put_list, put_u64, put_varint};

pub const PREFIX: &[u8] = b"columns/";
const FORMAT: u8 = 1;

/// The files of earlier processes have this count of writes, and their marks the next one.
const RECOVERED_WRITES: u64 = 0;
pub(super) const FIRST_WRITES: u64 = RECOVERED_WRITES + 1;

/// A disk allocates space in blocks of this size.
const DISK_BLOCK_BYTES: u64 = 4096;

pub struct BlockFile {
    pub(super) id: u64,
    pub version: Version,
    pub(super) rows: usize,
    keys: Extent,
    /// By the [identity](ColumnSource::identity) of their sources.
    columns: Vec<(Box<[u8]>, Extent)>,
}

/// What is to be read from a file.
#[derive(Clone, Copy)]
pub struct Parts<'p> {
    pub wanted: &'p [ColumnSource],
    /// Columns that the scan itself does not read.
    pub others: &'p [ColumnSource],
    pub keys: bool,
}

impl BlockFile {
    pub(super) fn can_hold(block: &SpanBlock) -> bool {
        block.span.start.len().max(block.span.end.len()) <= TRACKED_KEY_BYTES_MAX
    }

    pub(super) fn write(files: &CacheFiles, id: u64, block: &SpanBlock) -> io::Result<BlockFile> {
        let mut parts = vec![block.keys.as_ref().expect("the block has its keys").to_bytes()];
        for column in &block.columns {
            parts.push(column.values.to_bytes().map_err(|_| io::ErrorKind::InvalidInput)?);
        }
        let extents = files.write(id, &parts)?;
        let names = block.columns.iter().map(|column| column.source.identity().into());
        let columns = names.zip(extents[1..].iter().copied()).collect();
        Ok(BlockFile { id, version: block.version, rows: block.rows, keys: extents[0], columns })
    }

    pub fn has(&self, source: &ColumnSource) -> bool {
        self.extent(source).is_some()
    }

    /// The sources of all its columns.
    pub fn sources(&self) -> impl Iterator<Item = ColumnSource> {
        self.columns.iter().filter_map(|(identity, _)| ColumnSource::from_identity(identity).ok())
    }

    fn extent(&self, source: &ColumnSource) -> Option<Extent> {
        self.columns.iter().find(|(identity, _)| **identity == *source.identity()).map(|(_, extent)| *extent)
    }

    /// The block with those of the parts that the file has. It keeps what `cached`, of the same span, has of this version.
    pub(super) fn load(
        &self,
        files: &CacheFiles,
        cached: &SpanBlock,
        Parts { wanted, others, keys: with_keys }: Parts<'_>,
    ) -> io::Result<SpanBlock> {
        let mut block = if cached.version == self.version { cached.clone() } else { self.without_contents(cached) };
        let (file, malformed) = (files.open(self.id)?, |_| io::Error::from(io::ErrorKind::InvalidData));
        if with_keys && block.keys.is_none() {
            block.keys = Some(Arc::new(BlockKeys::from_bytes(&file.read(self.keys)?, self.rows).map_err(malformed)?));
        }
        for (position, source) in wanted.iter().chain(others).enumerate() {
            if let Some(extent) = self.extent(source).filter(|_| block.column(source).is_none()) {
                let values = Column::from_bytes(&file.read(extent)?, self.rows).map_err(malformed)?;
                block.columns.push(CachedColumn::new(source.clone(), Arc::new(values), position < wanted.len()));
            }
        }
        Ok(block)
    }

    /// The block of this file, which has the span of `other`, with nothing in memory.
    pub(super) fn without_contents(&self, other: &SpanBlock) -> SpanBlock {
        let (span, is_small) = (other.span.clone(), other.is_small);
        SpanBlock { span, version: self.version, rows: self.rows, keys: None, columns: Vec::new(), is_small }
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        let last = self.columns.last().map_or(self.keys, |(_, extent)| *extent);
        (u64::from(last.offset) + u64::from(last.len)).next_multiple_of(DISK_BLOCK_BYTES)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let names = self.columns.iter().map(|(identity, _)| identity.len()).sum::<usize>();
        size_of::<BlockFile>() + size_of_val(&self.columns[..]) + names
    }

    /// `horizon` is that of the changes which have marks.
    pub(super) fn put_manifest(&self, batch: &mut Batch, block: &SpanBlock, horizon: Timestamp) {
        let put_extent = |out: &mut Vec<u8>, it: &Extent| {
            [it.offset, it.len, it.checksum].into_iter().for_each(|number| put_varint(out, number.into()));
        };
        let mut out = vec![FORMAT, u8::from(block.is_small)];
        put_bytes(&mut out, &block.span.start);
        put_bytes(&mut out, &block.span.end);
        put_u64(&mut out, self.version.at.0);
        put_u64(&mut out, horizon.0);
        put_varint(&mut out, self.rows as u64);
        put_extent(&mut out, &self.keys);
        put_list(&mut out, &self.columns, |out, (identity, extent)| {
            put_bytes(out, identity);
            put_extent(out, extent);
        });
        batch.put(Family::Local, self.record_key(&[]), out);
    }

    pub(super) fn put_mark(&self, batch: &mut Batch, key: &[u8], up_to: Timestamp) {
        batch.put(Family::Local, self.record_key(key), up_to.0.to_be_bytes().to_vec());
    }

    pub(super) fn delete_records<'k>(&self, batch: &mut Batch, marked: impl Iterator<Item = &'k Key>) {
        batch.delete(Family::Local, self.record_key(&[]));
        marked.for_each(|key| batch.delete(Family::Local, self.record_key(key)));
    }

    fn record_key(&self, key: &[u8]) -> Vec<u8> {
        [PREFIX, &self.id.to_be_bytes(), key].concat()
    }
}

pub(super) type Recovered = (SpanBlock, BlockFile, Changes);

/// The files that have a manifest, and a batch that deletes the records which are of no use.
pub(super) fn recover(snapshot: &dyn Snapshot) -> storage::Result<(Vec<Recovered>, Batch)> {
    let (mut found, mut leftovers) = (Vec::<Recovered>::new(), Batch::new());
    let mut records = snapshot.iter(Family::Local, PREFIX, &Key::from(PREFIX).prefix_end());
    records.seek(PREFIX)?;
    while records.valid() {
        let (id, key) = records.key()[PREFIX.len()..].split_first_chunk().unwrap_or((&[0; 8], &[]));
        let (id, value) = (u64::from_be_bytes(*id), records.value());
        let is_used = match found.last_mut().filter(|(_, file, _)| file.id == id) {
            None if key.is_empty() => read_manifest(id, value).map(|it| found.push(it)).is_ok(),
            None => false,
            Some((.., changes)) => {
                let at = value.try_into().map_or(Timestamp::MAX, |bytes| Timestamp(u64::from_be_bytes(bytes)));
                let is_listed = changes.recover_mark(key, Version { at, writes: FIRST_WRITES });
                if !is_listed {
                    let (_, file, mut changes) = found.pop().expect("it has just been found");
                    file.delete_records(&mut leftovers, changes.take_marks());
                }
                is_listed
            }
        };
        if !is_used {
            leftovers.delete(Family::Local, records.key().to_vec());
        }
        records.next()?;
    }
    Ok((found, leftovers))
}

fn read_manifest(id: u64, value: &[u8]) -> Result<Recovered, Malformed> {
    let extent = |input: &mut Reader| {
        let mut number = || input.varint().map(|number| number as u32);
        Ok(Extent { offset: number()?, len: number()?, checksum: number()? })
    };
    let mut input = Reader::new("the manifest of a block", Bytes::copy_from_slice(value));
    input.version(FORMAT)?;
    let (is_small, span) = (input.bool()?, Span::new(input.key()?, input.key()?));
    let mut version = || input.u64().map(|at| Version { at: Timestamp(at), writes: RECOVERED_WRITES });
    let (version, horizon) = (version()?, version()?);
    let (rows, keys) = (input.varint()? as usize, extent(&mut input)?);
    let columns = input.list(|input| Ok((input.bytes()?[..].into(), extent(input)?)))?;
    input.end()?;
    let block = SpanBlock { rows, keys: None, ..SpanBlock::new(&span, version, Arc::default(), Vec::new(), is_small) };
    Ok((block, BlockFile { id, version, rows, keys, columns }, Changes::new(horizon, rows)))
}
