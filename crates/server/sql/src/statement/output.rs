//! The connection to which results are streamed.

use env::BoxFuture;
use types::{EvalContext, Row};

use planner::plan::Field;
use sqlstate::{Notice, SqlResult};
use syntax::ast::CopyFormat;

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

/// Implemented by `pgfront` over the socket. Output is buffered until it is large or flushed. A slow client blocks the
/// statement, and a lost client fails it.
pub trait Output: Send {
    /// Chooses the format of the rows of a Query message's next statement. An output without a binary format ignores it.
    fn set_binary(&mut self, _is_binary: bool) {}
    /// RowDescription: sent for simple queries, and in response to Describe.
    fn fields(&mut self, fields: &[Field]) -> SqlResult<()>;
    /// DataRow messages, in the formats with which the portal was bound. `ctx` has the time zone, styles and names.
    fn rows<'a>(
        &'a mut self,
        fields: &'a [Field],
        rows: &'a [Row],
        ctx: &'a EvalContext<'a>,
    ) -> BoxFuture<'a, SqlResult<()>>;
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
