//! The result of one statement on its way to the client.
//!
//! The rows of a statement that may have to restart, because it locks or writes, are buffered until it has ended. The
//! server can retry a statement only while the client has received nothing of it (protocol.md, rule 21).

use std::sync::Arc;

use executor::{Batch, RowBuffer};
use planner::plan::Field;
use sqlstate::SqlResult;
use txn::Scratch;
use types::EvalContext;

use super::row_styles::RowStyles;
use super::{Output, Planned, ResultShape, send_rows};

pub struct ResultWriter<'a> {
    out: &'a mut dyn Output,
    /// RowDescription has yet to be sent. In the extended protocol, Describe sends it instead.
    owes_description: bool,
    /// The rows are kept for a portal that is fetched with a row limit.
    stores: bool,
    buffers: bool,
    buffer: RowBuffer,
    scratch: Option<Arc<dyn Scratch>>,
    has_sent: bool,
    /// The plan of a query that has begun to run.
    running: Option<Arc<Planned>>,
}

impl<'a> ResultWriter<'a> {
    pub fn new(out: &'a mut dyn Output, describes: bool) -> ResultWriter<'a> {
        ResultWriter {
            out,
            owes_description: describes,
            stores: false,
            buffers: false,
            buffer: RowBuffer::default(),
            scratch: None,
            has_sent: false,
            running: None,
        }
    }

    /// A writer that keeps the rows for [`ResultWriter::take_stored`].
    pub fn storing(out: &'a mut dyn Output, scratch: Option<Arc<dyn Scratch>>) -> ResultWriter<'a> {
        ResultWriter { stores: true, buffers: true, scratch, ..ResultWriter::new(out, false) }
    }

    pub fn take_stored(&mut self, shape: &ResultShape) -> Option<StoredResult> {
        let stored = || StoredResult {
            shape: shape.clone(),
            buffer: std::mem::take(&mut self.buffer),
            ready: Batch::default(),
            position: 0,
        };
        self.stores.then(stored)
    }

    /// PostgreSQL describes a query's rows before any run-time error. Here that waits until the plan is final.
    pub fn begin_query(&mut self, planned: &Arc<Planned>) {
        if self.owes_description {
            self.running = Some(planned.clone());
        }
    }

    /// Sends the RowDescription that a failed query still owes.
    pub fn fail(&mut self) -> SqlResult<()> {
        if self.running.is_some() { self.describe(&[]) } else { Ok(()) }
    }

    /// Buffers rows from now on, in `scratch` if there are many.
    pub fn start_buffering(&mut self, scratch: Option<Arc<dyn Scratch>>) {
        (self.buffers, self.scratch) = (true, scratch);
    }

    /// True if the buffered rows no longer fit into memory.
    pub fn has_spilled(&self) -> bool {
        self.buffer.has_spilled()
    }

    pub fn out(&mut self) -> &mut dyn Output {
        self.out
    }

    /// The connection, for an exchange that rules out a retry.
    pub fn begin_copy(&mut self) -> &mut dyn Output {
        self.has_sent = true;
        self.out
    }

    /// Discards the buffered rows. Returns false if the client has already received some.
    pub fn rewind(&mut self) -> bool {
        if !self.has_sent {
            (self.buffer, self.running, self.buffers) = (RowBuffer::default(), None, self.stores);
        }
        !self.has_sent
    }

    pub async fn rows(&mut self, fields: &[Field], rows: Batch, eval: &EvalContext<'_>) -> SqlResult<()> {
        if self.buffers {
            return self.buffer.push(rows, self.scratch.as_ref());
        }
        self.describe(fields)?;
        self.has_sent = true;
        send_rows(&mut *self.out, fields, &rows, 0..rows.len(), eval).await
    }

    /// True if [`ResultWriter::flush`] has anything to send.
    pub fn needs_flush(&self) -> bool {
        self.owes_description || !self.buffer.is_empty()
    }

    /// Sends the buffered rows of a statement that has succeeded.
    pub async fn flush(&mut self, fields: &[Field], mut styles: RowStyles, eval: &EvalContext<'_>) -> SqlResult<()> {
        self.describe(fields)?;
        while !self.buffer.is_empty() {
            let rows = self.buffer.pop()?;
            self.has_sent = true;
            styles.send(&mut *self.out, fields, &rows, eval).await?;
        }
        Ok(())
    }

    /// Sends the RowDescription if it is owed: that of the running query, or else one of `fields`.
    fn describe(&mut self, fields: &[Field]) -> SqlResult<()> {
        if !std::mem::take(&mut self.owes_description) {
            return Ok(());
        }
        match self.running.take() {
            Some(planned) => self.out.plan_fields(planned.fields().unwrap_or_default(), &planned.row_description),
            None => self.out.fields(fields),
        }
    }
}

/// The rows of a statement that ran to its end at the first Execute, such as `INSERT … RETURNING` with a row limit.
pub struct StoredResult {
    shape: ResultShape,
    buffer: RowBuffer,
    /// Taken from `buffer`. The rows before `position` have been sent.
    ready: Batch,
    position: usize,
}

impl StoredResult {
    /// Sends up to `rows_max` rows, then PortalSuspended if that many were sent, or else CommandComplete.
    pub async fn fetch(&mut self, rows_max: usize, eval: &EvalContext<'_>, out: &mut dyn Output) -> SqlResult<()> {
        let fields = self.shape.fields().unwrap_or_default();
        let mut sent = 0;
        while sent < rows_max {
            if self.position == self.ready.len() {
                (self.ready, self.position) = (self.buffer.pop()?, 0);
            }
            let (first, count) = (self.position, (self.ready.len() - self.position).min(rows_max - sent));
            if count == 0 {
                // As in PostgreSQL, the tag counts the rows of the last Execute only.
                return out.complete(&self.shape.tag(sent as u64));
            }
            sent += count;
            self.position += count;
            send_rows(out, fields, &self.ready, first..first + count, eval).await?;
        }
        out.suspended()
    }
}
