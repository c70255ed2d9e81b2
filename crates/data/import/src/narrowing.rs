//! Finds the values that their column would store with less than they say. The server rounds and truncates without an error.

use crate::error::shown;
use crate::{Kind, Loss, date, number};

const MONEY_SCALE: usize = 2;
const TIMESTAMP_SCALE: usize = 6;

/// `value` is in PostgreSQL's spelling. `scale` is the number of digits that the column keeps after the point, if it says so.
pub(crate) fn check(value: &str, kind: Kind, scale: Option<usize>, accepted: &[Loss]) -> Result<(), String> {
    let report = |loss: Loss, what: &str| loss.problem(accepted, || format!("{} would {what}", shown(value)));
    let rounded = |needed: usize, kept: usize| {
        (needed > kept).then(|| report(Loss::Rounding, &format!("be rounded to {kept} decimal places"))).flatten()
    };
    let seconds = || rounded(date::scale_of_seconds(value), scale.unwrap_or(TIMESTAMP_SCALE));
    let problem = match kind {
        Kind::Numeric => scale.and_then(|scale| rounded(number::scale(value), scale)),
        Kind::Money => rounded(number::scale(value), MONEY_SCALE),
        Kind::Date if date::has_time_of_day(value) => report(Loss::Truncation, "lose its time"),
        Kind::Timestamp if date::has_local_zone(value) => report(Loss::Truncation, "lose its zone").or_else(seconds),
        Kind::Timestamp | Kind::TimestampTz => seconds(),
        _ => None,
    };
    problem.map_or(Ok(()), Err)
}
