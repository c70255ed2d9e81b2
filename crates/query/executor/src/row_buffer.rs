//! Buffers the rows of a running statement, in memory and then in a temporary file.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use txn::{Scratch, ScratchFile};
use types::spilled::{put_row, take_row};

use crate::batch::{Batch, datum_bytes};

/// The bytes of rows that are kept in memory.
const BYTES_MAX: usize = 4 << 20;

/// A queue of rows of one width.
#[derive(Default)]
pub struct RowBuffer {
    file: Option<Box<dyn ScratchFile>>,
    /// The spilled rows, which precede `rows`.
    blocks: VecDeque<Block>,
    rows: Batch,
    bytes: usize,
}

/// Values in the file, row after row.
struct Block {
    offset: u64,
    bytes: usize,
    rows: usize,
    width: usize,
}

impl RowBuffer {
    pub fn has_spilled(&self) -> bool {
        !self.blocks.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.blocks.is_empty()
    }

    /// # Errors
    /// 53200 if there are too many rows and no `scratch`; 53100 or 58030 if the file cannot be written.
    pub fn push(&mut self, rows: Batch, scratch: Option<&Arc<dyn Scratch>>) -> SqlResult<()> {
        // A value that rows share is written once for each of them.
        self.bytes += rows.iter().flatten().map(datum_bytes).sum::<usize>();
        self.rows.append(rows);
        if self.bytes <= BYTES_MAX {
            return Ok(());
        }
        let file = match (&mut self.file, scratch) {
            (Some(file), _) => file,
            (None, Some(scratch)) => self.file.insert(scratch.create().map_err(file_error)?),
            (None, None) => {
                return Err(SqlError::new(
                    sqlstate::OUT_OF_MEMORY,
                    "out of memory for the rows of a statement that locks",
                ));
            }
        };
        let mut encoded = Vec::new();
        self.rows.iter().for_each(|row| put_row(&mut encoded, row.iter()));
        let offset = file.append(&encoded).map_err(file_error)?;
        self.blocks.push_back(Block { offset, bytes: encoded.len(), rows: self.rows.len(), width: self.rows.width() });
        self.rows.truncate(0);
        self.bytes = 0;
        Ok(())
    }

    /// The next rows; empty at the end.
    pub fn pop(&mut self) -> SqlResult<Batch> {
        let (Some(block), Some(file)) = (self.blocks.pop_front(), &self.file) else {
            self.bytes = 0;
            return Ok(std::mem::take(&mut self.rows));
        };
        let encoded = file.read(block.offset, block.bytes).map_err(file_error)?;
        let (mut values, mut rest) = (Vec::with_capacity(block.rows * block.width), &encoded[..]);
        for _ in 0..block.rows {
            take_row(&mut rest, block.width, &mut values)
                .map_err(|_| SqlError::new(sqlstate::DATA_CORRUPTED, "a temporary file is damaged"))?;
        }
        Ok(Batch::from_values(values, block.rows))
    }
}

fn file_error(error: io::Error) -> SqlError {
    let state = if error.kind() == io::ErrorKind::StorageFull { sqlstate::DISK_FULL } else { sqlstate::IO_ERROR };
    SqlError::new(state, format!("could not use a temporary file: {error}"))
}
