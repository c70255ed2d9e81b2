//! The connection to which results are streamed.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use env::BoxFuture;
use executor::Batch;
use planner::plan::Field;
use sqlstate::{Notice, SqlResult};
use syntax::ast::CopyFormat;
use types::{Datum, EvalContext};

/// The letter in ReadyForQuery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    InTransaction,
    Failed,
}

/// A position in the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// A measure of what has been sent. It only has to change whenever more is sent.
    pub sent: u64,
    /// The bytes that are buffered.
    pub waiting: usize,
}

/// The format codes of the columns of a result: 0 for text, 1 for binary.
#[derive(Clone, Debug)]
pub enum Formats {
    All(i16),
    Each(Arc<[i16]>),
}

impl Default for Formats {
    fn default() -> Formats {
        Formats::All(0)
    }
}

impl Formats {
    /// `codes` is as in Bind: empty for all text, one code for all, or one for each column.
    pub fn new(codes: &[i16]) -> Formats {
        let first = codes.first().copied().unwrap_or(0);
        if codes.iter().all(|code| *code == first) { Formats::All(first) } else { Formats::Each(codes.into()) }
    }

    #[inline]
    pub fn are_text(&self) -> bool {
        matches!(self, Formats::All(0))
    }

    #[inline]
    pub fn of(&self, column: usize) -> i16 {
        match self {
            Formats::All(code) => *code,
            Formats::Each(codes) => codes.get(column).copied().unwrap_or(0),
        }
    }
}

/// The rows of a batch that have yet to be sent.
pub struct ResultRows<'a> {
    batch: &'a Batch,
    left: Range<usize>,
}

impl<'a> Iterator for ResultRows<'a> {
    type Item = &'a [Datum];

    #[inline]
    fn next(&mut self) -> Option<&'a [Datum]> {
        self.left.next().map(|index| self.batch.row(index))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.left.size_hint()
    }
}

impl ExactSizeIterator for ResultRows<'_> {}

/// Sends a range of the rows of a batch. It waits only if they fill the output's buffer.
pub async fn send_rows(
    out: &mut dyn Output,
    fields: &[Field],
    batch: &Batch,
    range: Range<usize>,
    ctx: &EvalContext<'_>,
) -> SqlResult<()> {
    let mut rows = ResultRows { batch, left: range };
    while !rows.left.is_empty() {
        out.rows(fields, &mut rows, ctx)?;
        if !out.is_full() {
            break;
        }
        out.flush().await?;
    }
    Ok(())
}

/// Implemented by `pgfront` over the socket. Output is buffered until it is large or flushed. A slow client blocks the
/// statement, and a lost client fails it.
pub trait Output: Send {
    /// Chooses the formats of the next statement's rows. An output without a binary format ignores it.
    fn set_formats(&mut self, _formats: Formats) {}
    /// RowDescription of a statement in a Query message.
    fn fields(&mut self, fields: &[Field]) -> SqlResult<()>;
    /// [`Output::fields`] for a plan, with the place where the plan keeps the encoded message.
    fn plan_fields(&mut self, fields: &[Field], _encoded: &OnceLock<Box<[u8]>>) -> SqlResult<()> {
        self.fields(fields)
    }
    /// DataRow messages. `ctx` has the time zone, styles and names. An output that becomes [full](Output::is_full) may leave
    /// rows for the next call.
    fn rows(&mut self, fields: &[Field], rows: &mut ResultRows<'_>, ctx: &EvalContext<'_>) -> SqlResult<()>;
    /// True if the output must be flushed before it takes more rows.
    fn is_full(&self) -> bool {
        false
    }
    /// While the output is withheld, it is never full.
    fn withhold(&mut self, _is_withheld: bool) {}
    /// CommandComplete.
    fn complete(&mut self, tag: &str) -> SqlResult<()>;
    fn empty_query(&mut self) -> SqlResult<()>;
    /// PortalSuspended.
    fn suspended(&mut self) -> SqlResult<()>;
    fn notice(&mut self, notice: &Notice) -> SqlResult<()>;
    /// A setting that the protocol reports has a new value.
    fn parameter(&mut self, name: &str, value: &str) -> SqlResult<()>;
    /// Sends CopyInResponse. `copy_data` then returns the client's data, `None` at CopyDone, and 57014 at CopyFail.
    fn copy_in<'a>(&'a mut self, format: CopyFormat, columns: usize) -> BoxFuture<'a, SqlResult<()>>;
    fn copy_data(&mut self) -> BoxFuture<'_, SqlResult<Option<bytes::Bytes>>>;
    /// True if COPY has consumed the Sync that followed its Execute, and no other Sync is next. The implicit transaction
    /// must then stay open.
    fn awaits_sync(&self) -> bool {
        false
    }
    /// CopyOutResponse, messages, CopyDone.
    fn copy_out(&mut self, format: CopyFormat, columns: usize) -> SqlResult<()>;
    /// One CopyData, which clients take for one row.
    fn copy_out_data<'a>(&'a mut self, data: &'a [u8]) -> BoxFuture<'a, SqlResult<()>>;
    /// Several CopyData messages. `ends` holds the end offset of each in `data`.
    fn copy_out_all<'a>(&'a mut self, data: &'a [u8], ends: &'a [usize]) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let mut start = 0;
            for end in ends {
                self.copy_out_data(&data[start..*end]).await?;
                start = *end;
            }
            Ok(())
        })
    }
    fn copy_out_done(&mut self) -> SqlResult<()>;
    fn flush(&mut self) -> BoxFuture<'_, SqlResult<()>>;
    fn mark(&self) -> Mark;
    /// Discards the output after the mark. Returns false, and discards nothing, if some of it has been sent.
    fn rewind(&mut self, mark: Mark) -> bool;
}
