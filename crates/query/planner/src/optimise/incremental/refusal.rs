//! The reasons for which a query cannot be maintained.

use catalog::Deparser;
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use types::Volatility;

/// `what` completes "its query has".
pub(super) fn refuse(what: impl std::fmt::Display) -> SqlError {
    let message = format!("cannot maintain the materialized view incrementally, because its query has {what}");
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
        .with_hint("Move that part into an ordinary view above this one, or use refresh = 'manual'.")
}

/// Fails if a node of an expression may have another value although no row has changed.
pub(super) fn require_immutable(node: &Expr, names: Deparser<'_>) -> SqlResult<()> {
    if node.own_volatility() == Volatility::Immutable {
        return Ok(());
    }
    let what = match (node, node.builtin_function().and_then(functions::by_id)) {
        (Expr::Routine { routine, .. }, _) => format!("the function {}", routine.name),
        (Expr::Cast { arg, ty, .. }, _) => {
            format!("a cast from type {} to type {}", names.type_name(arg.ty()), names.type_name(*ty))
        }
        (_, Some(entry)) => format!("the function {}", entry.name),
        (_, None) => "an expression".to_owned(),
    };
    Err(refuse(format_args!("{what}, which is not immutable")))
}
