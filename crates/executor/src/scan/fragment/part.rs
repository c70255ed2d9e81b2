//! Some consecutive spans of a fragment's scan, with the results that have been read ahead.

use std::collections::VecDeque;

use catalog::{SqlError, SqlResult};
use expr::Datum;
use expr::fragment::Tuples;
use expr::stored::Malformed;

use crate::row_format::malformed;
use crate::{BATCH_ROWS, Batch};

pub struct Part {
    /// One for each span that has not been read to its end.
    scans: VecDeque<txn::Scan>,
    width: usize,
    /// Each with an estimate of its size.
    batches: VecDeque<(Batch, usize)>,
    /// It follows the batches.
    failure: Option<SqlError>,
    rows_passed: u64,
}

impl Part {
    pub fn new(scans: VecDeque<txn::Scan>, width: usize) -> Part {
        Part { scans, width, batches: VecDeque::new(), failure: None, rows_passed: 0 }
    }

    /// Stands in for a part while a task has it.
    pub fn lost() -> Part {
        let failure = Some(SqlError::new(sqlstate::INTERNAL_ERROR, "the task of a scan ended without a result"));
        Part { failure, ..Part::new(VecDeque::new(), 0) }
    }

    /// Whether no more pages are to be read.
    pub fn has_ended(&self) -> bool {
        self.scans.is_empty() || self.failure.is_some()
    }

    pub fn bytes(&self) -> usize {
        self.batches.iter().map(|(_, bytes)| bytes).sum()
    }

    pub fn needs_more(&self, bytes_max: usize) -> bool {
        !self.has_ended() && self.bytes() < bytes_max
    }

    /// The next batch that has been read.
    pub fn take_batch(&mut self) -> SqlResult<Option<Batch>> {
        match self.batches.pop_front() {
            Some((batch, _)) => Ok(Some(batch)),
            None => self.failure.clone().map_or(Ok(None), Err),
        }
    }

    pub fn take_rows_passed(&mut self) -> u64 {
        std::mem::take(&mut self.rows_passed)
    }

    pub async fn read_up_to(&mut self, bytes_max: usize) {
        while self.needs_more(bytes_max) {
            self.read_page().await;
            // A range on this node responds without suspending the task.
            tokio::task::yield_now().await;
        }
    }

    pub async fn read_page(&mut self) {
        let Some(scan) = self.scans.front_mut() else { return };
        self.failure = match scan.next_page().await {
            Ok(page) if page.is_empty() => return drop(self.scans.pop_front()),
            Ok(page) => page.iter().find_map(|entry| self.add(&entry.value).err().map(|_| malformed(&entry.key))),
            Err(error) => Some(error.into()),
        };
    }

    fn add(&mut self, result: &[u8]) -> Result<(), Malformed> {
        let mut tuples = Tuples::new(result)?;
        self.rows_passed += tuples.rows_passed;
        // The first batch is charged for the contents of all values.
        let mut contents = result.len();
        while let Some((rows, values)) = tuples.take(self.width, BATCH_ROWS)? {
            let bytes = (values.len() + 1) * size_of::<Datum>() + std::mem::take(&mut contents);
            self.batches.push_back((Batch::from_values(values, rows), bytes));
        }
        Ok(())
    }
}
