//! `ts_stat` and `ts_rewrite(query, select)`, the built-in functions that run a query.

use std::sync::{Arc, LazyLock};

use env::BoxFuture;
use executor::{BATCH_ROWS, Context};
use functions::{LexemeCounts, Rewriter};
use session_functions::{Entry, Table, Waiting, waiting};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, FunctionId, SqlType, Volatility};

use super::{Execution, Prepared, StatementContext};

const FUNCTIONS: &[Entry<Waiting<StatementContext>>] = &[
    waiting!("ts_stat1" | "ts_stat2", |call; query: &str, weights: Option<&str>| {
        statistics(call.session, call.ctx, query, weights.unwrap_or_default()).await
    }),
    waiting!("tsquery_rewrite_query", |call; query: &Datum, rules: &str| rewrite(call.session, query, rules).await),
];

/// Starts the call if the function is one of these. The result of `ts_stat` is an array of its rows.
pub(super) fn call<'a>(
    caller: impl FnOnce() -> StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    static TABLE: LazyLock<Table<Waiting<StatementContext>>> = LazyLock::new(|| Table::new(&[FUNCTIONS]));
    TABLE.start_with(caller, ctx, function, args)
}

async fn statistics(cx: &StatementContext, ctx: &Context, query: &str, weights: &str) -> SqlResult<Datum> {
    let mut documents = start(cx, query, &[SqlType::TSVECTOR], "ts_stat query must return one tsvector column").await?;
    let (mut counts, mut memory) = (LexemeCounts::new(weights), ctx.reservation());
    while let Some(rows) = documents.next(BATCH_ROWS).await? {
        for document in rows.iter().flatten().filter(|document| !document.is_null()) {
            memory.grow(counts.add(document)?)?;
        }
    }
    Ok(Datum::array(SqlType::RECORD, counts.into_rows().map(Datum::tuple).collect()))
}

async fn rewrite(cx: &StatementContext, query: &Datum, rules: &str) -> SqlResult<Datum> {
    let mut rules =
        start(cx, rules, &[SqlType::TSQUERY; 2], "ts_rewrite query must return two tsquery columns").await?;
    let cancellation = || cx.state().cancel.check();
    let mut rewriter = interrupt::scope(&cancellation, || Rewriter::new(query))?;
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
async fn start(cx: &StatementContext, query: &str, columns: &[SqlType], otherwise: &str) -> SqlResult<Execution> {
    let wrong = || SqlError::invalid_parameter(otherwise);
    let [parsed] = <[_; 1]>::try_from(syntax::parse(query)?).map_err(|_| wrong())?;
    let prepared = Arc::new(Prepared::new(query.into(), parsed.statement, Vec::new()));
    let execution = cx.nested(Volatility::Stable)?.start(&prepared, &[]).await?;
    let types = execution.fields().unwrap_or_default().iter().map(|field| field.ty.base());
    if types.eq(columns.iter().copied()) { Ok(execution) } else { Err(wrong()) }
}
