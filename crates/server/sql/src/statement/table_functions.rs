//! The functions of the extension tablefunc that run queries. As in PostgreSQL, values pass through their text forms.

mod connect_by;
mod crosstab;
mod rows;

use executor::{Context, RoutineResult};
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use self::rows::{Output, Source};
use super::StatementContext;
use crate::session_functions::text;

/// Calls the function whose `prosrc` is `source`. `ty` has the columns of its definition list.
pub(super) async fn call(
    cx: StatementContext,
    ctx: &Context,
    source: &str,
    args: &[Datum],
    ty: SqlType,
) -> SqlResult<RoutineResult> {
    if args.iter().any(Datum::is_null) {
        return Ok(RoutineResult::Value(None));
    }
    let mut output = Output::new(ctx, ty)?;
    match source {
        "crosstab" => crosstab::by_position(Source::start(&cx, ctx, text(&args[0])).await?, &mut output).await?,
        "crosstab_hash" => {
            let categories = crosstab::categories(Source::start(&cx, ctx, text(&args[1])).await?).await?;
            crosstab::by_category(Source::start(&cx, ctx, text(&args[0])).await?, &categories, &mut output).await?;
        }
        _ => connect_by::walk(&cx, ctx, args, source == "connectby_text_serial", &mut output).await?,
    }
    Ok(output.finish())
}
