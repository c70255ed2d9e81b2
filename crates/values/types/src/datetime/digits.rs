//! Writes the numbers within dates, times and zone offsets.

use std::fmt::Write;

/// Appends `value` with at least `width` digits.
pub fn digits(out: &mut String, value: i32, width: usize) {
    let value = value.unsigned_abs();
    if width == 2 && value < 100 {
        out.push((b'0' + (value / 10) as u8) as char);
        out.push((b'0' + (value % 10) as u8) as char);
        return;
    }
    // Writing to a string cannot fail.
    let _ = write!(out, "{value:0width$}");
}

/// `+02`, `-03:30`, `+00:19:32`: seconds east of UTC.
pub(super) fn write_offset(out: &mut String, seconds: i32) {
    out.push(if seconds < 0 { '-' } else { '+' });
    let seconds = seconds.abs();
    digits(out, seconds / 3600, 2);
    if seconds % 3600 != 0 {
        out.push(':');
        digits(out, seconds / 60 % 60, 2);
    }
    if seconds % 60 != 0 {
        out.push(':');
        digits(out, seconds % 60, 2);
    }
}
