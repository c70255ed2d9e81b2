//! Reads the ISO forms of dates and timestamps that drivers send, without splitting them into fields.
//!
//! Any other text gives `None`, and so does an invalid value. The general parser then reads it, or reports the error.

use super::calendar::{Civil, days_in_month};

/// `yyyy-mm-dd`.
pub(super) fn iso_date(text: &[u8]) -> Option<Civil> {
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    let (year, month, day) = (number(&text[..4])?, number(&text[5..7])?, number(&text[8..])?);
    let is_valid = year >= 1 && (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day);
    is_valid.then(|| Civil::date(year, month, day))
}

/// `yyyy-mm-dd`, optionally followed by ` hh:mm:ss[.ffffff][Z|+hh[:mm]]`. Also returns the zone, in seconds east of UTC.
pub(super) fn iso_timestamp(text: &str) -> Option<(Civil, Option<i32>)> {
    let (date, time) = text.as_bytes().split_at_checked(10)?;
    let date = iso_date(date)?;
    let rest = match time {
        [] => return Some((date, None)),
        [b' ' | b'T', _, _, b':', _, _, b':', _, _, rest @ ..] => rest,
        _ => return None,
    };
    let (hour, minute, second) = (number(&time[1..3])?, number(&time[4..6])?, number(&time[7..9])?);
    let (micros, zone) = fraction(rest)?;
    let offset = if zone.is_empty() { None } else { Some(offset(zone)?) };
    (hour < 24 && minute < 60 && second < 60).then_some((Civil { hour, minute, second, micros, ..date }, offset))
}

/// The microseconds at the start of the text, and the rest of it.
fn fraction(text: &[u8]) -> Option<(i32, &[u8])> {
    let Some(text) = text.strip_prefix(b".") else { return Some((0, text)) };
    let (digits, rest) = text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    let missing = 6_usize.checked_sub(digits.len())?;
    Some((number(digits)? * 10_i32.pow(missing as u32), rest))
}

fn offset(zone: &[u8]) -> Option<i32> {
    let minutes = match zone {
        b"Z" => return Some(0),
        [b'+' | b'-', _, _] => 0,
        [b'+' | b'-', _, _, b':', _, _] => number(&zone[4..])?,
        _ => return None,
    };
    let (sign, hours) = (if zone[0] == b'-' { -1 } else { 1 }, number(&zone[1..3])?);
    (hours < 16 && minutes < 60).then_some(sign * (hours * 3600 + minutes * 60))
}

fn number(digits: &[u8]) -> Option<i32> {
    digits.iter().try_fold(0, |number, digit| digit.is_ascii_digit().then(|| number * 10 + i32::from(digit - b'0')))
}
