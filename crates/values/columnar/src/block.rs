//! Consecutive entries of an index, decoded into columns.

use std::sync::Arc;

use types::Datum;
use types::rows::{Fields, Layout};
use types::stored::Malformed;
use types::word::Kind;

use crate::RowIndex;
use crate::column::{Column, ColumnBuilder};
use crate::source::ColumnSource;

/// A vector of this many words stays in the processor's first two caches. Only [patches](crate::Patch) make longer blocks.
pub const BLOCK_ROWS_MAX: usize = 4096;

pub struct Block {
    pub len: usize,
    /// By their position in the row of a layout.
    pub columns: Vec<Arc<Column>>,
}

/// The blocks that a range hands to a scan on its own node.
pub struct BlockPage {
    pub wanted: Arc<[ColumnSource]>,
    /// The rows are not likely to be read again.
    pub is_one_off: bool,
    pub blocks: Vec<Block>,
}

impl Block {
    /// Of at most [`BLOCK_ROWS_MAX`] rows of this width.
    pub fn of_rows<'r>(width: usize, rows: impl ExactSizeIterator<Item = &'r [Datum]>) -> Result<Block, Malformed> {
        let layout = Layout { width, ..Layout::default() };
        let mut builder = BlockBuilder { len: rows.len(), ..BlockBuilder::new(&layout) };
        assert!(builder.len <= BLOCK_ROWS_MAX, "the rows fit into a block");
        rows.for_each(|row| builder.columns.iter_mut().zip(row).for_each(|(column, value)| column.push(value)));
        builder.finish()
    }

    /// Consumes `len` tuples of this width in their stored encoding.
    pub(crate) fn of_tuples(width: usize, len: usize, input: &mut &[u8]) -> Result<Block, Malformed> {
        let layout = Layout { width, ..Layout::default() };
        let mut builder = BlockBuilder { len, ..BlockBuilder::new(&layout) };
        (0..len).try_for_each(|_| builder.columns.iter_mut().try_for_each(|column| column.push_stored(input)))?;
        builder.finish()
    }

    /// True if both blocks have the same values, bit for bit.
    pub fn has_rows_of(&self, other: &Block) -> bool {
        self.len == other.len && self.stored_values() == other.stored_values()
    }

    fn stored_values(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for column in &self.columns {
            (0..self.len as RowIndex).for_each(|row| column.put(row, &mut bytes));
        }
        bytes
    }
}

pub struct BlockBuilder<'l> {
    layout: &'l Layout,
    columns: Vec<ColumnBuilder>,
    len: usize,
}

impl<'l> BlockBuilder<'l> {
    pub fn new(layout: &'l Layout) -> BlockBuilder<'l> {
        BlockBuilder { layout, columns: (0..layout.width).map(|_| ColumnBuilder::new()).collect(), len: 0 }
    }

    pub fn rows(&self) -> usize {
        self.len
    }

    /// Adds an entry.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), Malformed> {
        self.len += 1;
        let layout = self.layout;
        layout.read(key, value, self)
    }

    pub fn finish(self) -> Result<Block, Malformed> {
        let finish = |column: ColumnBuilder| match column.len() == self.len {
            true => column.finish().map(Arc::new),
            false => Err(Malformed),
        };
        Ok(Block { len: self.len, columns: self.columns.into_iter().map(finish).collect::<Result<_, _>>()? })
    }
}

impl Fields for BlockBuilder<'_> {
    #[inline]
    fn set(&mut self, position: usize, value: Datum) {
        self.columns[position].push(&value);
    }

    #[inline]
    fn set_word(&mut self, position: usize, kind: Kind, word: i64) {
        self.columns[position].push_word(kind, word);
    }

    #[inline]
    fn take(&mut self, position: usize, input: &mut &[u8]) -> Result<(), Malformed> {
        self.columns[position].push_stored(input)
    }
}
