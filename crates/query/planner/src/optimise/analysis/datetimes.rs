//! The conversion that lets a date or a timestamp be a join key beside a wider type.
//!
//! Dates reach further than timestamps. The cast of such a date fails, whereas `=` merely finds it unequal. Its key is
//! therefore NULL, which matches nothing.

use functions::Expr;
use types::{CastMethod, Datum, FunctionId, SqlType, operators};

use crate::plan::expression::constant;

/// 294277-01-01, the first date that no timestamp can hold, in days since 2000-01-01.
const FIRST_DISTANT_DATE: i32 = 106_751_983;

const INFINITE_DATE: i32 = i32::MAX;

/// `value` as a join key of the wider type `ty`.
pub fn widened_key(value: Expr, ty: SqlType) -> Option<Expr> {
    let cast = Expr::Cast { arg: Box::new(value.clone()), method: CastMethod::Function, ty, explicit: false };
    if value.ty().base() != SqlType::DATE {
        return Some(cast);
    }
    let test = |symbol: &str, days: i32| {
        let args = vec![value.clone(), constant(Datum::Date(days), SqlType::DATE)];
        comparison_of(symbol, SqlType::DATE).map(|function| Expr::Call { function, args, ty: SqlType::BOOL })
    };
    let fits = Expr::Or(vec![test("<", FIRST_DISTANT_DATE)?, test("=", INFINITE_DATE)?]);
    Some(Expr::Case { whens: vec![(fits, cast)], otherwise: None, ty })
}

/// The cast inside a key that [`widened_key`] has made of a date. Any other expression is returned as it is.
pub fn without_range_test(key: &Expr) -> &Expr {
    if let Expr::Case { whens, .. } = key
        && let [(_, cast)] = &whens[..]
        && let Expr::Cast { arg, ty, .. } = cast
        && widened_key((**arg).clone(), *ty).is_some_and(|widened| widened.same_as(key))
    {
        return cast;
    }
    key
}

/// The function of the built-in operator `symbol` over two values of one type.
pub fn comparison_of(symbol: &str, ty: SqlType) -> Option<FunctionId> {
    let same =
        operators::by_name(symbol).iter().find(|operator| operator.left == Some(ty.oid) && operator.right == ty.oid);
    same.map(|operator| operator.function)
}
