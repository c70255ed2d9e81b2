//! COPY between the client and a table or a query.
//!
//! * [`options`] validates the options.
//! * [`text`], [`csv`] and [`binary`] split and join the fields of the three formats.
//! * [`lines`] and [`rows`] turn the client's bytes into lines, and those into rows of values.
//! * [`batches`] receives the bytes, and parses the next rows while the last ones are written.
//! * [`from`] and [`to`] run the statement.

mod batches;
mod binary;
mod columns;
mod csv;
mod from;
mod lines;
mod options;
mod rows;
mod search;
mod text;
mod to;

pub(crate) use self::to::select;
use crate::statement::{Execution, Prepared, ResultWriter, StatementContext};
use catalog::{SqlError, SqlResult};
use syntax::ast::{CopyStatement, CopyTarget, Query, QueryBody};

pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    within: &Prepared,
    client: Option<&mut ResultWriter<'_>>,
) -> SqlResult<Execution> {
    if !matches!(copy.target, CopyTarget::Client) {
        return Err(SqlError::not_supported("COPY with files or programs of the server")
            .with_hint("Use COPY FROM STDIN or TO STDOUT, or psql's \\copy."));
    }
    let client = client
        .ok_or_else(|| SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot COPY to/from client in a function"))?;
    let options = options::Options::check(copy, cx.eval_scope().eval().environment.client_encoding().encoding())?;
    let count = match copy.from {
        true => Box::pin(from::run(cx, copy, options, within, client)).await?,
        false => Box::pin(to::run(cx, copy, &options, within, client)).await?,
    };
    Ok(Execution::done(format!("COPY {count}")))
}

fn query(body: QueryBody) -> Query {
    let (order_by, locking) = (Vec::new(), Vec::new());
    Query { with: None, body, order_by, limit: None, offset: None, with_ties: false, locking, at: 0 }
}

/// The columns of one row as bytes, in one buffer that is used again.
#[derive(Default)]
pub(crate) struct Fields {
    bytes: Vec<u8>,
    /// The offsets of each field in `bytes`; `None` for NULL.
    bounds: Vec<Option<(usize, usize)>>,
    start: usize,
}

impl Fields {
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.bounds.clear();
        self.start = 0;
    }

    pub fn push(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    pub fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Ends the current field.
    pub fn end(&mut self, is_null: bool) {
        self.bounds.push((!is_null).then_some((self.start, self.bytes.len())));
        self.start = self.bytes.len();
    }

    /// The bytes of the current field.
    pub fn current(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    pub fn len(&self) -> usize {
        self.bounds.len()
    }

    pub fn get(&self, at: usize) -> Option<&[u8]> {
        self.bounds[at].map(|(start, end)| &self.bytes[start..end])
    }
}

/// 22P04: the data are not in the format that was named.
pub(crate) fn bad_format(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message)
}
