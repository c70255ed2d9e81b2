//! Reads a part of a scan in columns, for a pipeline.
//!
//! A leader on this node hands over the blocks of its column cache as they are. Any other runs the fragment, and sends the rows
//! that pass.

use std::collections::VecDeque;
use std::sync::Arc;

use columnar::fragment::Tuples;
use columnar::{BLOCK_ROWS_MAX, BlockPage, Chunk, ColumnSource};
use sqlstate::SqlResult;
use types::stored::Malformed;

use super::part::{Part, Response};
use crate::prefetch::Producer;
use crate::row_format::malformed;

pub struct ChunkReader {
    part: Part,
    page: BlockPage,
    /// The rest of the last page.
    chunks: VecDeque<ReadChunk>,
}

pub enum ReadChunk {
    Stored(Chunk),
    /// The rows have passed the filters of the fragment.
    Filtered(Chunk),
    /// The same, and their large values may be unread.
    WithUnread(Chunk),
}

impl ChunkReader {
    pub(super) fn new(part: Part, wanted: Arc<[ColumnSource]>, is_one_off: bool) -> ChunkReader {
        ChunkReader { part, page: BlockPage { wanted, is_one_off, blocks: Vec::new() }, chunks: VecDeque::new() }
    }

    /// See [`Producer::track_rest`].
    pub fn track_rest(&self) {
        self.part.track_rest();
    }

    /// Reads at most one page. The chunk may be empty, and is `None` at the end.
    pub async fn next(&mut self) -> SqlResult<Option<ReadChunk>> {
        if self.chunks.is_empty() && !self.read_page().await? {
            return Ok(None);
        }
        Ok(Some(self.chunks.pop_front().unwrap_or(ReadChunk::Filtered(Chunk::default()))))
    }

    /// Returns false at the end.
    async fn read_page(&mut self) -> SqlResult<bool> {
        if self.part.take_blocks(&mut self.page)? {
            self.chunks.extend(self.page.blocks.drain(..).map(|block| ReadChunk::Stored(block.into())));
            return Ok(true);
        }
        self.page.blocks.clear();
        match Box::pin(self.part.request()).await? {
            None => return Ok(false),
            Some(Response::Rows(rows)) if rows.is_empty() => {}
            Some(Response::Rows(rows)) => {
                let len = rows.len();
                self.chunks
                    .push_back(ReadChunk::WithUnread(Chunk::of_values(rows.into_iter().flatten().collect(), len)));
            }
            Some(Response::Results(entries)) => {
                entries.iter().try_for_each(|entry| self.decode(&entry.value).map_err(|_| malformed(&entry.key)))?;
            }
        }
        Ok(true)
    }

    fn decode(&mut self, result: &[u8]) -> Result<(), Malformed> {
        let mut tuples = Tuples::new(result)?;
        while let Some(block) = tuples.take_block(self.part.width, BLOCK_ROWS_MAX)? {
            self.chunks.push_back(ReadChunk::Filtered(block.into()));
        }
        Ok(())
    }
}
