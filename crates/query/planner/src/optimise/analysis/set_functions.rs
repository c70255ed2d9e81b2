//! Estimates of the rows that set-returning functions return.
//!
//! A plan has variants for the length of an array that it unnests. Other parameters are not looked at, because the plan also
//! serves their other values.

use functions::Expr;
use types::Datum;

use super::distribution::scalar;
use super::selectivity::Estimator;
use crate::plan::{Callee, SetCall};

/// The assumed rows of a call about which nothing is known, in FROM and in a select list.
pub const ROWS_IN_FROM: f64 = 1000.0;
pub const ROWS_IN_SELECT: f64 = 10.0;

impl Estimator<'_> {
    /// The rows of calls that run side by side. At least 1.
    pub fn rows_of_calls<'c>(self, calls: impl IntoIterator<Item = &'c SetCall>, unknown: f64) -> f64 {
        calls.into_iter().map(|call| self.rows_of_call(call).unwrap_or(unknown)).fold(1.0, f64::max)
    }

    fn rows_of_call(self, call: &SetCall) -> Option<f64> {
        let Callee::Builtin(id) = call.function else { return None };
        let function = functions::by_id(id)?;
        match (function.name, &call.args[..]) {
            _ if !function.returns_set => Some(1.0),
            ("generate_series", [start, stop, step @ ..]) => {
                let constant = |expr| self.constant(expr);
                let steps = (constant(stop)? - constant(start)?) / step.first().map_or(Some(1.0), constant)?;
                steps.is_finite().then(|| steps.floor().min(i64::MAX as f64) + 1.0)
            }
            ("unnest", [Expr::Const { value: Datum::Array(array), .. }]) => Some(array.elements.len() as f64),
            ("unnest", [array]) if self.has_statistics() => match self.value(array)? {
                Datum::Array(array) => Some(array.elements.len() as f64),
                _ => None,
            },
            _ => None,
        }
    }

    fn constant(self, expr: &Expr) -> Option<f64> {
        if expr.any(&mut |part| matches!(part, Expr::Param { .. })) { None } else { scalar(&self.value(expr)?) }
    }
}
