//! COPY between the client and a table or a query.
//!
//! * [`options`] validates the options.
//! * [`text`], [`csv`] and [`binary`] split and join the fields of the three formats.
//! * [`fields`] holds the fields of one row.
//! * [`lines`] and [`rows`] turn the client's bytes into lines, and those into rows of values.
//! * [`batches`] receives the bytes, and parses the next rows while the last ones are written.
//! * [`from`] and [`to`] run the statement.

mod batches;
mod binary;
mod columns;
mod csv;
mod defaults;
mod fields;
mod from;
mod lines;
mod options;
mod rejects;
mod rows;
mod search;
mod text;
mod to;

pub(crate) use self::to::select;
use crate::statement::{Execution, Prepared, ResultWriter, StatementContext};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CopyStatement, CopyTarget};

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
