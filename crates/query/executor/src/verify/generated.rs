//! Whether the stored value of a generated column follows from its expression.

use catalog::{ColumnDescriptor, SearchPath};
use functions::Expr;
use planner::bind::{Environment, coerce_definition};
use sqlstate::SqlResult;
use types::casts::CastContext;
use types::{Datum, Row, SqlType, Volatility};

use crate::Context;

/// False if `stored` can neither have been computed from `row` by `expr`, nor under a former type of the column and then converted.
pub(super) async fn may_hold(
    ctx: &Context,
    column: &ColumnDescriptor,
    expr: &Expr,
    row: &Row,
    stored: &Datum,
) -> SqlResult<bool> {
    if depends_on_settings(expr) {
        return Ok(true);
    }
    let is_current = ctx.value(expr, row).await.map(|value| value.is_identical(stored));
    if column.former_types.is_empty() || matches!(is_current, Ok(true)) {
        return is_current;
    }
    let mut source = expr;
    while let Expr::Cast { arg, explicit: false, .. } | Expr::CheckDomain { arg, .. } = source {
        source = &**arg;
    }
    let computed = Expr::Const { value: ctx.value(source, row).await?, ty: source.ty() };
    // The values that the row can have had under each type in turn.
    let mut possible: Vec<(Datum, SqlType)> = Vec::new();
    for to in column.former_types.iter().copied().chain([column.ty]) {
        let earlier = std::mem::take(&mut possible).into_iter().map(|(value, ty)| Expr::Const { value, ty });
        for value in earlier.chain([computed.clone()]) {
            let Some(conversion) = repeatable_conversion(ctx, value, to) else { return Ok(true) };
            if let Ok(value) = conversion.eval(&[], &ctx.eval())
                && !possible.iter().any(|(known, _)| known.is_identical(&value))
            {
                possible.push((value, to));
            }
        }
    }
    Ok(possible.iter().any(|(value, _)| value.is_identical(stored)))
}

/// `None` if the conversion may have had another result. A user's type or cast may have been changed or dropped since.
fn repeatable_conversion(ctx: &Context, value: Expr, to: SqlType) -> Option<Expr> {
    if to.user_id().is_some() {
        return None;
    }
    let path = SearchPath::default();
    let environment = Environment::new(&ctx.shared.catalog, &path, "");
    let conversion = coerce_definition(value, to, CastContext::Assignment, environment).ok()??;
    (!conversion.calls_routine() && !depends_on_settings(&conversion)).then_some(conversion)
}

/// Whether the outermost casts of a generation expression, which convert it to the column's type, are not immutable.
/// A change of the type can add a cast that depends on the writer's settings, such as its time zone.
fn depends_on_settings(expr: &Expr) -> bool {
    match expr {
        Expr::Cast { arg, .. } | Expr::CheckDomain { arg, .. } => {
            expr.own_volatility() != Volatility::Immutable || depends_on_settings(arg)
        }
        _ => false,
    }
}
