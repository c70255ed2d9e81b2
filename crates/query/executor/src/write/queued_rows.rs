//! Rows that wait for AFTER triggers or a referential action. They move to temporary files when memory runs out.

use sqlstate::SqlResult;
use types::Row;

use crate::{Context, Spool};

/// For each width, a queue of rows.
#[derive(Default)]
pub struct QueuedRows(Vec<Queue>);

struct Queue {
    width: usize,
    rows: Spool,
    next: usize,
}

impl QueuedRows {
    pub fn push(&mut self, ctx: &Context, row: &Row) -> SqlResult<()> {
        self.queue(row.len()).rows.push(ctx, row.iter().cloned())
    }

    /// The oldest row of this width, which must exist.
    pub fn pop(&mut self, width: usize) -> SqlResult<Row> {
        let queue = self.queue(width);
        queue.next += 1;
        Ok(queue.rows.row(queue.next - 1)?.to_vec())
    }

    /// Makes the rows that were popped come again.
    pub fn rewind(&mut self) {
        self.0.iter_mut().for_each(|queue| queue.next = 0);
    }

    fn queue(&mut self, width: usize) -> &mut Queue {
        let index = self.0.iter().position(|queue| queue.width == width).unwrap_or_else(|| {
            self.0.push(Queue { width, rows: Spool::default(), next: 0 });
            self.0.len() - 1
        });
        &mut self.0[index]
    }
}
