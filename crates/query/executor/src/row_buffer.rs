//! Buffers the rows of a running statement, in memory and then in a temporary file.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use txn::{Scratch, ScratchFile};
use types::Row;
use types::spilled::{put_row, take_row};

use crate::row_bytes;

/// The bytes of rows that are kept in memory.
const BYTES_MAX: usize = 4 << 20;

/// A queue of rows of one width.
#[derive(Default)]
pub struct RowBuffer {
    file: Option<Box<dyn ScratchFile>>,
    /// The spilled rows, which precede `rows`.
    blocks: VecDeque<Block>,
    rows: Vec<Row>,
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
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.blocks.is_empty()
    }

    /// # Errors
    /// 53200 if there are too many rows and no `scratch`; 53100 or 58030 if the file cannot be written.
    pub fn push(&mut self, rows: Vec<Row>, scratch: Option<&Arc<dyn Scratch>>) -> SqlResult<()> {
        self.bytes += rows.iter().map(row_bytes).sum::<usize>();
        self.rows.extend(rows);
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
        self.blocks.push_back(Block { offset, bytes: encoded.len(), rows: self.rows.len(), width: self.rows[0].len() });
        self.rows.clear();
        self.bytes = 0;
        Ok(())
    }

    /// The next rows; empty at the end.
    pub fn pop(&mut self) -> SqlResult<Vec<Row>> {
        let (Some(block), Some(file)) = (self.blocks.pop_front(), &self.file) else {
            self.bytes = 0;
            return Ok(std::mem::take(&mut self.rows));
        };
        let encoded = file.read(block.offset, block.bytes).map_err(file_error)?;
        let (mut rows, mut rest) = (vec![Row::new(); block.rows], &encoded[..]);
        for row in &mut rows {
            take_row(&mut rest, block.width, row)
                .map_err(|_| SqlError::new(sqlstate::DATA_CORRUPTED, "a temporary file is damaged"))?;
        }
        Ok(rows)
    }
}

fn file_error(error: io::Error) -> SqlError {
    let state = if error.kind() == io::ErrorKind::StorageFull { sqlstate::DISK_FULL } else { sqlstate::IO_ERROR };
    SqlError::new(state, format!("could not use a temporary file: {error}"))
}
