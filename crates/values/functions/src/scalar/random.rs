//! Random numbers in a range, and with a normal distribution. They follow `setseed`.

use sqlstate::{SqlError, SqlResult};
use types::{EvalContext, Numeric};

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("int4random", |call; low: i64, high: i64| between(low, high, call.ctx)? as i32),
    scalar!("int8random", |call; low: i64, high: i64| between(low, high, call.ctx)),
    scalar!("numeric_random", |call; low: &Numeric, high: &Numeric| numeric(low, high, call.ctx)),
    scalar!("drandom_normal", |call; mean: f64, deviation: f64| deviation * normal(call.ctx)? + mean),
]];

fn empty_range() -> SqlError {
    SqlError::invalid_parameter("lower bound must be less than or equal to upper bound")
}

/// Both bounds are included. Rejection sampling keeps the distribution uniform.
pub(super) fn between(low: i64, high: i64, ctx: &EvalContext<'_>) -> SqlResult<i64> {
    if low >= high {
        return if low == high { Ok(low) } else { Err(empty_range()) };
    }
    let range = high.abs_diff(low);
    loop {
        let offset = ctx.environment.seedable_random_u64()? >> range.leading_zeros();
        if offset <= range {
            return Ok(low.wrapping_add_unsigned(offset));
        }
    }
}

/// The result has as many fractional digits as the bound that has more.
fn numeric(low: &Numeric, high: &Numeric, ctx: &EvalContext<'_>) -> SqlResult<Numeric> {
    if let Some((name, bound)) = [("lower", low), ("upper", high)].into_iter().find(|(_, bound)| !bound.is_finite()) {
        let message = format!("{name} bound cannot be {}", if bound.is_nan() { "NaN" } else { "infinity" });
        return Err(SqlError::invalid_parameter(message));
    }
    if low > high {
        return Err(empty_range());
    }
    let range = high.sub(low)?.to_string();
    loop {
        // The first significant digit is at most that of the range, so at least half of the attempts succeed.
        let (mut offset, mut is_leading) = (String::new(), true);
        for character in range.chars() {
            interrupt::checkpoint();
            let Some(digit) = character.to_digit(10) else {
                offset.push(character);
                continue;
            };
            offset.push(char::from(b'0' + between(0, if is_leading { digit.into() } else { 9 }, ctx)? as u8));
            is_leading &= digit == 0;
        }
        if offset <= range {
            return low.add(&offset.parse()?);
        }
    }
}

/// The Box-Muller transform.
fn normal(ctx: &EvalContext<'_>) -> SqlResult<f64> {
    let uniform = || ctx.environment.seedable_random_u64().map(|bits| 1.0 - (bits >> 12) as f64 / (1_u64 << 52) as f64);
    Ok((-2.0 * uniform()?.ln()).sqrt() * (std::f64::consts::TAU * uniform()?).sin())
}
