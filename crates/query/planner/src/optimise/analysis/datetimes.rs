//! The conversion that lets a date or a timestamp be a join key beside a wider type.
//!
//! Dates reach further than timestamps, and a zone can move a local time beyond their limits. The cast of such a value
//! fails, whereas `=` merely finds it unequal. Its key is therefore NULL, which matches nothing.

use functions::Expr;
use types::datetime::{TIMESTAMP_END, TIMESTAMP_INFINITY, TIMESTAMP_MIN, TIMESTAMP_NEG_INFINITY};
use types::{CastMethod, Datum, FunctionId, SqlType, operators};

use crate::plan::expression::constant;

/// `value` as a join key of the wider type `ty`.
pub fn widened_key(value: Expr, ty: SqlType) -> Option<Expr> {
    let test = |symbol: &str, micros: i64| {
        let limit = if ty == SqlType::TIMESTAMPTZ { Datum::TimestampTz(micros) } else { Datum::Timestamp(micros) };
        let function = comparison_between(symbol, value.ty(), ty)?;
        Some(Expr::Call { function, args: vec![value.clone(), constant(limit, ty)], ty: SqlType::BOOL })
    };
    let is_in_range = Expr::And(vec![test(">=", TIMESTAMP_MIN)?, test("<=", TIMESTAMP_END - 1)?]);
    let fits = Expr::Or(vec![is_in_range, test("<=", TIMESTAMP_NEG_INFINITY)?, test(">=", TIMESTAMP_INFINITY)?]);
    let cast = Expr::Cast { arg: Box::new(value), method: CastMethod::Function, ty, explicit: false };
    Some(Expr::Case { whens: vec![(fits, cast)], otherwise: None, ty })
}

/// The cast inside a key that [`widened_key`] has made. Any other expression is returned as it is.
pub fn without_range_test(key: &Expr) -> &Expr {
    if let Expr::Case { whens, .. } = key
        && let [(_, cast)] = &whens[..]
        && let Expr::Cast { arg, ty, .. } = cast
        && matches!(*ty, SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ)
        && widened_key((**arg).clone(), *ty).is_some_and(|widened| widened.same_as(key))
    {
        return cast;
    }
    key
}

/// The function of the built-in operator `symbol` over two values of one type.
pub fn comparison_of(symbol: &str, ty: SqlType) -> Option<FunctionId> {
    comparison_between(symbol, ty, ty)
}

fn comparison_between(symbol: &str, left: SqlType, right: SqlType) -> Option<FunctionId> {
    let found = operators::by_name(symbol).iter().find(|it| it.left == Some(left.oid) && it.right == right.oid);
    found.map(|operator| operator.function)
}
