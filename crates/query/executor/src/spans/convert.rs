//! Locates a value among the keys of a column of another type ([`Conversion`]).
//!
//! All such columns are integers in a key: numbers, days or microseconds.

use types::datetime::{SECOND, TIMESTAMP_END};
use types::{Datum, EvalContext, Numeric, SqlType};

use planner::plan::Conversion;

const DAY: i64 = 86_400_000_000;

/// An upper bound, in microseconds, on the UTC offset of any zone whose offset changes.
const OFFSET_MAX: i64 = 26 * 3_600_000_000;

/// Above every key.
const BEYOND: i128 = i64::MAX as i128 + 1;

/// A value in the terms of an index column.
pub enum Position {
    /// It has the column's key encoding.
    At(Datum),
    /// No key below `low` is greater than the value or equal to it, and no key above `high` is less or equal.
    Between { low: i128, high: i128 },
}

impl Position {
    /// `value` is not NULL, and is of type `ty`.
    pub fn of(value: Datum, ty: SqlType, column: SqlType, ctx: &EvalContext<'_>) -> Position {
        if Conversion::between(column, ty).is_none_or(|conversion| conversion == Conversion::None) {
            return Position::At(value);
        }
        let (low, high) = match (&value, column.base()) {
            (Datum::Numeric(number), _) => (integer(number, Numeric::ceil), integer(number, Numeric::floor)),
            (Datum::Float4(number), _) => around_float(f64::from(*number)),
            (Datum::Float8(number), _) => around_float(*number),
            (Datum::Date(days), column) => around_midnight(*days, column, ctx),
            (Datum::Timestamp(local), SqlType::DATE) => (day(*local, DAY - 1), day(*local, 0)),
            (Datum::Timestamp(local), _) => instant(*local, ctx),
            (Datum::TimestampTz(utc), column) => match (local_times(*utc, ctx), column) {
                ((earliest, latest), SqlType::DATE) => around_day(earliest, latest),
                ((earliest, latest), _) => (earliest.into(), latest.into()),
            },
            _ => return Position::At(value),
        };
        match i64::try_from(low) {
            Ok(key) if low == high => Position::At(Datum::Int8(key)),
            _ => Position::Between { low, high },
        }
    }
}

fn integer(number: &Numeric, round: fn(&Numeric) -> sqlstate::SqlResult<Numeric>) -> i128 {
    match round(number).and_then(|rounded| rounded.to_i64()) {
        Ok(value) => value.into(),
        // NaN sorts above all numbers.
        Err(_) if number.is_nan() || number.signum() > 0 => BEYOND,
        Err(_) => -BEYOND - 1,
    }
}

fn around_float(number: f64) -> (i128, i128) {
    if number.is_nan() { (BEYOND, BEYOND) } else { (number.ceil() as i128, number.floor() as i128) }
}

/// The date of a local time that is `later` microseconds on. Infinities stay what they are.
fn day(local: i64, later: i64) -> i128 {
    match local {
        i64::MIN => i32::MIN.into(),
        i64::MAX => i32::MAX.into(),
        _ => (i128::from(local) + i128::from(later)).div_euclid(DAY.into()),
    }
}

fn around_midnight(days: i32, column: SqlType, ctx: &EvalContext<'_>) -> (i128, i128) {
    let local = match days {
        i32::MIN => Some(i64::MIN),
        i32::MAX => Some(i64::MAX),
        _ => i64::from(days).checked_mul(DAY).filter(|midnight| *midnight < TIMESTAMP_END),
    };
    match local {
        Some(local) if column == SqlType::TIMESTAMPTZ => instant(local, ctx),
        Some(local) => (local.into(), local.into()),
        // Dates reach further than timestamps: this one lies just before infinity.
        None => (i64::MAX.into(), i128::from(i64::MAX) - 1),
    }
}

fn instant(local: i64, ctx: &EvalContext<'_>) -> (i128, i128) {
    let utc = ctx.settings.time_zone.instant(local);
    (utc.into(), utc.into())
}

/// The earliest and the latest local time that may be converted to this instant.
fn local_times(utc: i64, ctx: &EvalContext<'_>) -> (i64, i64) {
    if utc == i64::MIN || utc == i64::MAX {
        return (utc, utc);
    }
    let offset = |at: i64| i64::from(ctx.settings.time_zone.offset_at(at)) * SECOND;
    let (before, after) = (offset(utc - OFFSET_MAX), offset(utc + OFFSET_MAX));
    (utc + before.min(after), utc + before.max(after))
}

/// The first and the last date whose midnight may be converted to an instant with these local times.
fn around_day(earliest: i64, latest: i64) -> (i128, i128) {
    let (low, high) = (day(earliest, DAY - 1), day(latest, 0));
    // A date beyond the timestamps is greater than all finite ones, whatever the zone.
    let distant = day(TIMESTAMP_END, 0);
    if latest == i64::MAX { (low, high) } else { (low.min(distant), high.min(distant - 1)) }
}
