//! The arithmetic of coordinates. It fails on overflow and underflow as that of `float8` does, and compares with a tolerance.

use sqlstate::{SqlError, SqlResult};

use crate::compare_floats;

pub const TOLERANCE: f64 = 1e-6;

pub fn is_zero(a: f64) -> bool {
    a.abs() <= TOLERANCE
}

pub fn eq(a: f64, b: f64) -> bool {
    a == b || is_zero(a - b)
}

/// Like the other comparisons, it is false for NaN.
pub fn ne(a: f64, b: f64) -> bool {
    (a - b).abs() > TOLERANCE
}

pub fn lt(a: f64, b: f64) -> bool {
    a + TOLERANCE < b
}

pub fn le(a: f64, b: f64) -> bool {
    a <= b + TOLERANCE
}

/// An exact comparison in which NaN is the greatest value.
pub fn precedes(a: f64, b: f64) -> bool {
    compare_floats(a, b).is_lt()
}

pub fn min(a: f64, b: f64) -> f64 {
    if precedes(a, b) { a } else { b }
}

pub fn max(a: f64, b: f64) -> f64 {
    if precedes(b, a) { a } else { b }
}

pub fn add(a: f64, b: f64) -> SqlResult<f64> {
    checked(a + b, [a, b], true)
}

pub fn sub(a: f64, b: f64) -> SqlResult<f64> {
    checked(a - b, [a, b], true)
}

pub fn mul(a: f64, b: f64) -> SqlResult<f64> {
    checked(a * b, [a, b], a == 0.0 || b == 0.0)
}

pub fn div(a: f64, b: f64) -> SqlResult<f64> {
    if b == 0.0 && !a.is_nan() {
        return Err(SqlError::new(sqlstate::DIVISION_BY_ZERO, "division by zero"));
    }
    checked(a / b, [a, b], a == 0.0 || b.is_infinite())
}

/// It rounds as PostgreSQL does, which [`f64::hypot`] does not.
pub fn hypot(a: f64, b: f64) -> SqlResult<f64> {
    let (short, long) = (min(a.abs(), b.abs()), max(a.abs(), b.abs()));
    if a.is_infinite() || b.is_infinite() {
        return Ok(f64::INFINITY);
    }
    let ratio = if short == 0.0 { 0.0 } else { short / long };
    checked(long * (1.0 + ratio * ratio).sqrt(), [a, b], true)
}

/// Turns -0 into 0.
pub fn unsigned_zero(a: f64) -> f64 {
    if a == 0.0 { 0.0 } else { a }
}

fn checked(result: f64, operands: [f64; 2], may_be_zero: bool) -> SqlResult<f64> {
    let problem = if result.is_infinite() && operands.into_iter().all(f64::is_finite) {
        "overflow"
    } else if result == 0.0 && !may_be_zero {
        "underflow"
    } else {
        return Ok(result);
    };
    Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {problem}")))
}
