//! Consecutive entries of an index, decoded into columns.

use std::sync::Arc;

use types::rows::{Fields, Layout};
use types::stored::Malformed;
use types::word::Kind;
use types::{Datum, Row};

use crate::RowIndex;
use crate::column::{Column, ColumnBuilder};

/// A vector of this many words stays in the processor's first two caches. Only [patches](crate::Patch) make longer blocks.
pub const BLOCK_ROWS_MAX: usize = 4096;

pub struct Block {
    pub len: usize,
    /// By their position in the row of a layout.
    pub columns: Vec<Arc<Column>>,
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

    pub(crate) fn all_rows(&self) -> Vec<RowIndex> {
        (0..self.len as RowIndex).collect()
    }

    pub(crate) fn row(&self, row: RowIndex) -> Result<Row, Malformed> {
        self.columns.iter().map(|column| column.get(row)).collect()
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
        assert!(self.len < usize::from(RowIndex::MAX), "the block is full");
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
