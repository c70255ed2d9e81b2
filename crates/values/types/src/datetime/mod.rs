//! Dates, times, timestamps and intervals: the calendar, input and output, and arithmetic.
//!
//! As in PostgreSQL, values count from 2000-01-01 in the proleptic Gregorian calendar: dates in days (up to 5874897
//! AD), timestamps in microseconds (up to 294276 AD), both with `infinity` and `-infinity`. A timestamp with time zone
//! is in UTC; the session's zone affects only its text and its fields. Zone rules come from jiff's bundled database.

mod abbreviation;
pub mod arithmetic;
mod calendar;
mod digits;
pub mod fields;
mod format;
mod interval;
mod iso;
mod parse;
mod style;
mod tokens;
mod zone;

pub use abbreviation::{Abbreviation, abbreviations};
pub use arithmetic::compare_date_timestamp;
pub(crate) use calendar::timestamp_of;
pub use calendar::{Civil, days_from_civil, days_in_month, iso_week, iso_year_start, split_timestamp};
pub use format::{DAY_NAMES, MONTH_NAMES};
pub(crate) use format::{write_date, write_time, write_timestamp, write_timestamptz, write_timetz};
pub use format::{write_interval, write_json_moment};
pub(crate) use interval::parse_interval;
pub use parse::numeric_zone_offset;
pub(crate) use parse::{parse_date, parse_time, parse_timestamp, parse_timestamptz, parse_timetz};
pub use style::{DateFormat, DateOrder, DateStyle, IntervalStyle};
pub use zone::{Offset, TimeZone, zone_names};

use sqlstate::SqlError;

pub const SECOND: i64 = 1_000_000;
pub const MINUTE: i64 = 60 * SECOND;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
pub(crate) const DAYS_PER_MONTH: i64 = 30;

pub(crate) const DATE_INFINITY: i32 = i32::MAX;
pub(crate) const DATE_NEG_INFINITY: i32 = i32::MIN;
pub const TIMESTAMP_INFINITY: i64 = i64::MAX;
pub const TIMESTAMP_NEG_INFINITY: i64 = i64::MIN;

/// 2000-01-01 as a Julian day, and as seconds of Unix time.
pub const EPOCH_JULIAN: i64 = 2_451_545;
pub const UNIX_EPOCH_SECONDS: i64 = 946_684_800;

/// Dates from 4714-11-24 BC on, before 5874898-01-01.
pub const DATE_MIN: i32 = -2_451_545;
pub const DATE_END: i32 = (2_147_483_494 - EPOCH_JULIAN) as i32;
/// Timestamps from 4714-11-24 BC on, before 294277-01-01.
pub const TIMESTAMP_MIN: i64 = -211_813_488_000_000_000;
pub const TIMESTAMP_END: i64 = 9_223_371_331_200_000_000;

/// Converts a clock's reading, in microseconds since 1970, to a timestamp.
#[inline]
pub fn from_unix_micros(unix_micros: u64) -> i64 {
    unix_micros.cast_signed() - UNIX_EPOCH_SECONDS * SECOND
}

/// Converts a clock's reading, in milliseconds since 1970, to a timestamp.
pub fn from_unix_ms(unix_ms: u64) -> i64 {
    from_unix_micros(unix_ms * 1000)
}

/// Converts a timestamp to milliseconds since 1970, rounded down.
pub fn to_unix_ms(timestamp: i64) -> i64 {
    timestamp.div_euclid(1000) + UNIX_EPOCH_SECONDS * 1000
}

#[inline]
pub fn is_finite_date(date: i32) -> bool {
    date != DATE_INFINITY && date != DATE_NEG_INFINITY
}

#[inline]
pub fn is_finite_timestamp(timestamp: i64) -> bool {
    timestamp != TIMESTAMP_INFINITY && timestamp != TIMESTAMP_NEG_INFINITY
}

pub fn timestamp_out_of_range() -> SqlError {
    SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "timestamp out of range")
}

pub fn date_out_of_range() -> SqlError {
    SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range")
}

pub fn interval_out_of_range() -> SqlError {
    SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range")
}

/// The timestamp, if it is infinite or within what PostgreSQL can hold.
#[inline]
pub fn check_timestamp(timestamp: i64) -> Option<i64> {
    let valid = !is_finite_timestamp(timestamp) || (TIMESTAMP_MIN..TIMESTAMP_END).contains(&timestamp);
    valid.then_some(timestamp)
}

#[inline]
pub(crate) fn check_date(date: i32) -> Option<i32> {
    (!is_finite_date(date) || (DATE_MIN..DATE_END).contains(&date)).then_some(date)
}
