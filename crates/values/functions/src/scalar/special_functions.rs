//! The error and gamma functions.

use sqlstate::{SqlError, SqlResult};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("derf", |x: f64| libm::erf(x)),
    scalar!("derfc", |x: f64| libm::erfc(x)),
    scalar!("dgamma", |x: f64| gamma(x)),
    scalar!("dlgamma", |x: f64| log_gamma(x)),
]];

fn out_of_range(how: &str) -> SqlResult<f64> {
    Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {how}")))
}

fn gamma(x: f64) -> SqlResult<f64> {
    match libm::tgamma(x) {
        0.0 => out_of_range("underflow"),
        result if !result.is_finite() && x < f64::INFINITY => out_of_range("overflow"),
        result => Ok(result),
    }
}

fn log_gamma(x: f64) -> SqlResult<f64> {
    let result = libm::lgamma(x);
    if result.is_infinite() && x.is_finite() { out_of_range("overflow") } else { Ok(result) }
}
