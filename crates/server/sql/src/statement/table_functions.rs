//! The functions of the extension tablefunc that run queries. As in PostgreSQL, values pass through their text forms.

mod connect_by;
mod crosstab;
mod rows;

use std::sync::LazyLock;

use env::BoxFuture;
use executor::{Context, RoutineResult};
use session_functions::{Entry, Table, bind_arguments};
use sqlstate::SqlResult;
use types::{Datum, FunctionId, SqlType};

use self::rows::{Output, Source};
use super::StatementContext;

#[derive(Clone, Copy)]
enum Function {
    Crosstab,
    CrosstabByCategory,
    ConnectBy { is_ordered: bool },
}

const FUNCTIONS: &[Entry<Function>] = &[
    Entry { sources: &["crosstab"], run: Function::Crosstab },
    Entry { sources: &["crosstab_hash"], run: Function::CrosstabByCategory },
    Entry { sources: &["connectby_text"], run: Function::ConnectBy { is_ordered: false } },
    Entry { sources: &["connectby_text_serial"], run: Function::ConnectBy { is_ordered: true } },
];

/// Starts the call if the function is one of these. `ty` has the columns of its definition list.
pub(super) fn call<'a>(
    caller: impl FnOnce() -> StatementContext,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
    ty: SqlType,
) -> Option<BoxFuture<'a, SqlResult<RoutineResult>>> {
    static TABLE: LazyLock<Table<Function>> = LazyLock::new(|| Table::new(&[FUNCTIONS]));
    let (function, cx) = (*TABLE.get(function)?, caller());
    Some(Box::pin(async move {
        cx.state().require_client()?;
        if args.iter().any(Datum::is_null) {
            return Ok(RoutineResult::Value(None));
        }
        let mut output = Output::new(ctx, ty)?;
        match function {
            Function::Crosstab => {
                bind_arguments!(args.iter(); query: &str);
                crosstab::by_position(Source::start(&cx, ctx, query).await?, &mut output).await?;
            }
            Function::CrosstabByCategory => {
                bind_arguments!(args.iter(); query: &str, categories: &str);
                let categories = crosstab::categories(Source::start(&cx, ctx, categories).await?).await?;
                crosstab::by_category(Source::start(&cx, ctx, query).await?, &categories, &mut output).await?;
            }
            Function::ConnectBy { is_ordered } => connect_by::walk(&cx, ctx, args, is_ordered, &mut output).await?,
        }
        Ok(output.finish())
    }))
}
