//! Writes the numbers within dates, times and zone offsets.

use crate::text_sink::TextSink;

/// Appends `value` with at least `width` digits.
#[inline]
pub fn digits(out: &mut impl TextSink, value: i32, width: usize) {
    if width == 2 && (0..100).contains(&value) {
        out.push_ascii(&[b'0' + (value / 10) as u8, b'0' + (value % 10) as u8]);
    } else {
        out.push_padded(value.unsigned_abs().into(), width);
    }
}

/// `+02`, `-03:30`, `+00:19:32`: seconds east of UTC.
pub(super) fn write_offset(out: &mut impl TextSink, seconds: i32) {
    out.push_str(if seconds < 0 { "-" } else { "+" });
    let seconds = seconds.abs();
    digits(out, seconds / 3600, 2);
    if seconds % 3600 != 0 {
        out.push_str(":");
        digits(out, seconds / 60 % 60, 2);
    }
    if seconds % 60 != 0 {
        out.push_str(":");
        digits(out, seconds % 60, 2);
    }
}
