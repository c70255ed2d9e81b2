//! Estimates of the rows that set-returning functions return.
//!
//! Parameters are not looked at, because the plan also serves their other values.

use expr::{Datum, Expr, functions};

use super::distribution::scalar;
use crate::plan::{Callee, SetCall};

/// The assumed rows of a call about which nothing is known, in FROM and in a select list.
pub const ROWS_IN_FROM: f64 = 1000.0;
pub const ROWS_IN_SELECT: f64 = 10.0;

/// The rows of calls that run side by side. At least 1.
pub fn rows_of_calls<'c>(calls: impl IntoIterator<Item = &'c SetCall>, unknown: f64) -> f64 {
    calls.into_iter().map(|call| rows_of(call).unwrap_or(unknown)).fold(1.0, f64::max)
}

fn rows_of(call: &SetCall) -> Option<f64> {
    let Callee::Builtin(id) = call.function else { return None };
    let function = functions::by_id(id)?;
    match (function.name, &call.args[..]) {
        _ if !function.returns_set => Some(1.0),
        ("generate_series", [start, stop, step @ ..]) => {
            let steps = (constant(stop)? - constant(start)?) / step.first().map_or(Some(1.0), constant)?;
            steps.is_finite().then(|| steps.floor().min(i64::MAX as f64) + 1.0)
        }
        ("unnest", [Expr::Const { value: Datum::Array(array), .. }]) => Some(array.elements.len() as f64),
        _ => None,
    }
}

fn constant(expr: &Expr) -> Option<f64> {
    match expr {
        Expr::Const { value, .. } => scalar(value),
        _ => None,
    }
}
