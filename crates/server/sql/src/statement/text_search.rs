//! `ts_stat` and `ts_rewrite(query, select)`, the built-in functions that run a query.

use std::sync::Arc;

use env::BoxFuture;
use executor::{BATCH_ROWS, Context};
use functions::{LexemeCounts, Rewriter};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, SqlType, Volatility};

use super::{Execution, Prepared, StatementContext};
use crate::session_functions::text;

/// Starts the call if the function is one of these. The result of `ts_stat` is an array of its rows.
pub(super) fn call<'a>(
    caller: impl FnOnce() -> StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    match functions::by_id(function).filter(|_| !args.iter().any(Datum::is_null))?.source {
        "ts_stat1" | "ts_stat2" => Some(Box::pin(statistics(caller(), ctx, args))),
        "tsquery_rewrite_query" => Some(Box::pin(rewrite(caller(), args))),
        _ => None,
    }
}

async fn statistics(cx: StatementContext, ctx: &Context, args: &[Datum]) -> SqlResult<Datum> {
    let mut documents =
        start(&cx, &args[0], &[SqlType::TSVECTOR], "ts_stat query must return one tsvector column").await?;
    let (mut counts, mut memory) = (LexemeCounts::new(args.get(1).map_or("", text)), ctx.reservation());
    while let Some(rows) = documents.next(BATCH_ROWS).await? {
        for document in rows.iter().flatten().filter(|document| !document.is_null()) {
            memory.grow(counts.add(document)?)?;
        }
    }
    Ok(Datum::array(SqlType::RECORD, counts.into_rows().map(Datum::tuple).collect()))
}

async fn rewrite(cx: StatementContext, args: &[Datum]) -> SqlResult<Datum> {
    let mut rules =
        start(&cx, &args[1], &[SqlType::TSQUERY; 2], "ts_rewrite query must return two tsquery columns").await?;
    let cancellation = || cx.state().cancel.check();
    let mut rewriter = interrupt::scope(&cancellation, || Rewriter::new(&args[0]))?;
    while let Some(rows) = rules.next(BATCH_ROWS).await? {
        for rule in rows.iter().filter(|rule| !rule.iter().any(Datum::is_null)) {
            interrupt::scope(&cancellation, || rewriter.apply(&rule[0], &rule[1]))?;
        }
    }
    interrupt::scope(&cancellation, || {
        rewriter.normalize();
        rewriter.finish()
    })
}

/// Starts a read-only query that must have these columns.
async fn start(cx: &StatementContext, query: &Datum, columns: &[SqlType], otherwise: &str) -> SqlResult<Execution> {
    let wrong = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, otherwise);
    let [parsed] = <[_; 1]>::try_from(syntax::parse(text(query))?).map_err(|_| wrong())?;
    let prepared = Arc::new(Prepared::new(text(query).into(), parsed.statement, Vec::new()));
    let execution = cx.nested(Volatility::Stable)?.start(&prepared, &[]).await?;
    let types = execution.fields().unwrap_or_default().iter().map(|field| field.ty.base());
    if types.eq(columns.iter().copied()) { Ok(execution) } else { Err(wrong()) }
}
