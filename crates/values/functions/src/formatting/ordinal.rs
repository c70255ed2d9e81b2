//! `TH` and `th`: 1st, 2nd, 3rd, 4th.

use sqlstate::{SqlError, SqlResult};

/// The suffix for a formatted number. The error is 22P02 if it does not end in a digit, like `NaN`.
pub(super) fn ending(number: &str, is_upper: bool) -> SqlResult<&'static str> {
    let digits = number.as_bytes();
    let last = digits.last().copied().unwrap_or(0);
    if !last.is_ascii_digit() {
        return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("\"{number}\" is not a number")));
    }
    // 11th, 12th, 13th, 111th.
    let is_teen = digits.len() > 1 && digits[digits.len() - 2] == b'1';
    let (upper, lower) = match last {
        b'1' if !is_teen => ("ST", "st"),
        b'2' if !is_teen => ("ND", "nd"),
        b'3' if !is_teen => ("RD", "rd"),
        _ => ("TH", "th"),
    };
    Ok(if is_upper { upper } else { lower })
}
