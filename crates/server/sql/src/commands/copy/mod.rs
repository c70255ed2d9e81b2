//! COPY between a table or a query and a [`channel`].
//!
//! * [`options`] validates the options.
//! * [`text`], [`csv`] and [`binary`] split and join the fields of the three formats.
//! * [`fields`] holds the fields of one row.
//! * [`lines`] and [`rows`] turn the client's bytes into lines, and those into rows of values.
//! * [`batches`] receives the bytes, and parses the next rows while the last ones are written.
//! * [`single_lines`] does that job if each row must be written before the next is parsed.
//! * [`from`] and [`to`] run the statement.

mod batches;
mod binary;
mod channel;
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
mod single_lines;
mod text;
mod to;

pub(crate) use self::to::select;
use crate::statement::{Execution, Prepared, ResultWriter, StatementContext};
use sqlstate::SqlResult;
use syntax::ast::CopyStatement;

pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    within: &Prepared,
    client: Option<&mut ResultWriter<'_>>,
) -> SqlResult<Execution> {
    let peer = channel::Peer::of(copy, client)?;
    let options = options::Options::check(copy, cx.eval_scope().eval().environment.client_encoding().encoding())?;
    let count = match copy.from {
        true => Box::pin(from::run(cx, copy, options, within, peer)).await?,
        false => Box::pin(to::run(cx, copy, &options, within, peer)).await?,
    };
    Ok(Execution::done(format!("COPY {count}")))
}
