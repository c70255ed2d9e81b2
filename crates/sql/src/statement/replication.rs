//! The functions of logical replication.

use catalog::SqlResult;
use env::BoxFuture;
use executor::Context;
use expr::{Datum, FunctionId};

use super::StatementContext;

pub(super) fn call<'a>(
    _: impl FnOnce() -> StatementContext,
    _: &'a Context,
    _: FunctionId,
    _: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    None
}
