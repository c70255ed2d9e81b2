//! Ordinates as PostGIS writes them in text.

use std::fmt::Write;

pub const DEFAULT_DIGITS: i32 = 15;

/// Writes the shortest digits that identify `value`, rounded to at most `digits` after the decimal point.
pub fn write_number(out: &mut String, value: f64, digits: i32) {
    let (magnitude, digits) = (value.abs(), digits.max(0) as usize);
    if value.is_nan() {
        return out.push_str("NaN");
    }
    let sign = out.len();
    out.push_str(if value < 0.0 { "-" } else { "" });
    let start = out.len();
    if magnitude.is_infinite() {
        out.push_str("Infinity");
    } else if magnitude >= 1e15 || magnitude <= 1e-8 && magnitude != 0.0 {
        let text = format!("{magnitude:e}");
        let (mantissa, exponent) = text.split_once('e').expect("the format has an exponent");
        out.push_str(mantissa);
        round(out, start, digits);
        out.extend([if magnitude > 1.0 { "e+" } else { "e" }, exponent]);
    } else {
        write!(out, "{magnitude}").expect("writing to a string does not fail");
        round(out, start, digits);
        if &out[start..] == "0" {
            out.replace_range(sign..start, "");
        }
    }
}

/// Rounds the decimal number that begins at `start`, with ties to even, and removes trailing zeros.
fn round(out: &mut String, start: usize, digits: usize) {
    let Some(point) = out[start..].find('.').filter(|point| out.len() - start - point - 1 > digits) else { return };
    let mut number = out.split_off(start).into_bytes();
    let dropped = number.split_off(point + 1 + digits);
    let is_odd = number.iter().rfind(|byte| **byte != b'.').is_some_and(|last| last % 2 == 1);
    let mut carries = dropped[..] > b"5"[..] || dropped == b"5" && is_odd;
    for digit in number.iter_mut().rev().filter(|byte| **byte != b'.') {
        if carries {
            carries = *digit == b'9';
            *digit = if carries { b'0' } else { *digit + 1 };
        }
    }
    out.push_str(if carries { "1" } else { "" });
    let number = str::from_utf8(&number).expect("digits are ASCII");
    out.push_str(number.trim_end_matches('0').trim_end_matches('.'));
}
