//! COPY between a table or a query and a [`channel`]. The crate `copy` has the formats.

mod channel;
mod from;
mod to;
use sqlstate::SqlResult;
use syntax::ast::CopyStatement;

use crate::statement::{Execution, Prepared, ResultWriter, StatementContext};

pub async fn run(
    cx: &StatementContext,
    copy: &CopyStatement,
    within: &Prepared,
    client: Option<&mut ResultWriter<'_>>,
) -> SqlResult<Execution> {
    let peer = channel::Peer::of(copy, client)?;
    let options = copy::Options::check(copy, cx.eval_scope().eval().environment.client_encoding().encoding())?;
    let count = match copy.from {
        true => Box::pin(from::run(cx, copy, options, within, peer)).await?,
        false => Box::pin(to::run(cx, copy, &options, within, peer)).await?,
    };
    Ok(Execution::done(format!("COPY {count}")))
}
