//! Makes the columns of a block from those of an earlier one and the rows that have changed. Only these rows are decoded.
//!
//! ```text
//!   keys      a  b  c  d  e  f        changes: b updated, d deleted, g inserted
//!   result    a  B  c     e  f  G     pieces:  old 0..1, new 0, old 2..3, old 4..6, new 1
//! ```

use std::ops::Range;
use std::sync::Arc;

use types::stored::Malformed;

use crate::column::Splice;
use crate::{BlockBuilder, BlockKeys, Column, ColumnSource, RowIndex};

/// A key with its current value, or `None` if it has no row. It may be what the block already has.
pub type ChangedRow<'r> = (&'r [u8], Option<&'r [u8]>);

pub struct Patch<'p> {
    keys: &'p Arc<BlockKeys>,
    new_rows: Vec<(&'p [u8], &'p [u8])>,
    splice: Splice,
    /// The position of each new row, if no row is added or removed.
    replaced: Option<Vec<RowIndex>>,
}

impl<'p> Patch<'p> {
    /// Keeps the rows at the positions `kept`, and applies `changes`, which belong among them and are in their order.
    pub fn new(keys: &'p Arc<BlockKeys>, kept: Range<usize>, changes: &[ChangedRow<'p>]) -> Patch<'p> {
        let (mut splice, mut new_rows, mut next) = (Splice::default(), Vec::new(), kept.start);
        let mut replaced = (kept.len() == keys.rows()).then(Vec::new);
        for &(key, value) in changes {
            let (position, exists) = keys.search(key);
            assert!(next <= position && position + usize::from(exists) <= kept.end, "the changes are in order");
            splice.push(next..position, value.map(|_| new_rows.len()));
            new_rows.extend(value.map(|value| (key, value)));
            next = position + usize::from(exists);
            if exists != value.is_some() {
                replaced = None;
            } else if exists && let Some(replaced) = &mut replaced {
                replaced.push(position as RowIndex);
            }
        }
        splice.push(next..kept.end, None);
        Patch { keys, new_rows, splice, replaced }
    }

    /// The number of rows in the result.
    pub fn rows(&self) -> usize {
        self.splice.rows()
    }

    pub fn keys(&self) -> Arc<BlockKeys> {
        match self.replaced {
            Some(_) => self.keys.clone(),
            None => Arc::new(self.keys.spliced(&self.splice, self.new_rows.iter().map(|(key, _)| *key))),
        }
    }

    /// A column whose values stay the same is not copied.
    pub fn column(&self, source: &ColumnSource, old: &Arc<Column>) -> Result<Arc<Column>, Malformed> {
        let mut builder = BlockBuilder::new(source.layout());
        self.new_rows.iter().try_for_each(|(key, value)| builder.push(key, value))?;
        let decoded = builder.finish()?.columns.pop().ok_or(Malformed)?;
        let new = decoded.encode(0..self.new_rows.len() as RowIndex);
        if self.replaced.as_ref().is_some_and(|rows| old.encode(rows.iter().copied()) == new) {
            return Ok(old.clone());
        }
        self.splice.column(old, &new).map(Arc::new)
    }
}
