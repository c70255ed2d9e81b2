//! Sums and differences of dates, times and intervals, and rounding to a declared precision.

use std::cmp::Ordering;

use super::calendar::{days_in_month, wall_clock_of};
use super::*;
use crate::Interval;
use crate::sql_type::modifier::{interval_field, interval_parts};
use sqlstate::SqlResult;

const POWERS: [i64; 7] = [1_000_000, 100_000, 10_000, 1000, 100, 10, 1];

/// Rounds to `typmod` fractional digits of a second, half away from zero.
fn round_micros(micros: i64, typmod: i32) -> i64 {
    let unit = usize::try_from(typmod).ok().and_then(|digits| POWERS.get(digits)).copied().unwrap_or(1);
    let half = unit / 2;
    if micros >= 0 {
        micros.saturating_add(half) / unit * unit
    } else {
        -(micros.saturating_neg().saturating_add(half) / unit * unit)
    }
}

pub fn round_timestamp(timestamp: i64, typmod: i32) -> i64 {
    if typmod < 0 || !is_finite_timestamp(timestamp) { timestamp } else { round_micros(timestamp, typmod) }
}

pub fn round_time(time: i64, typmod: i32) -> i64 {
    if typmod < 0 { time } else { round_micros(time, typmod) }
}

/// Truncates an interval to the fields and the precision of its type.
pub fn adjust_interval(mut interval: Interval, typmod: i32) -> SqlResult<Interval> {
    use interval_field::*;
    if !interval.is_finite() {
        return Ok(interval);
    }
    let (range, precision) = interval_parts(typmod);
    let last = range.filter(|range| *range != 0).map_or(SECOND, |range| {
        // YEAR has a higher bit than MONTH, though it is the larger unit.
        if range & (DAY | HOUR | MINUTE | SECOND) == 0 && range & MONTH != 0 {
            MONTH
        } else {
            1 << (31 - range.leading_zeros())
        }
    });
    match last {
        YEAR => interval = Interval { months: interval.months / 12 * 12, ..Interval::ZERO },
        MONTH => interval = Interval { months: interval.months, ..Interval::ZERO },
        DAY => interval.micros = 0,
        HOUR => interval.micros = interval.micros / super::HOUR * super::HOUR,
        MINUTE => interval.micros = interval.micros / super::MINUTE * super::MINUTE,
        _ => {}
    }
    if let Some(precision) = precision {
        interval.micros = round_micros(interval.micros, precision);
    }
    Ok(interval)
}

/// A day beyond the end of the month is clamped to its last day.
fn add_months(civil: &mut Civil, months: i32) -> Option<()> {
    let total = i64::from(civil.year) * 12 + i64::from(civil.month) - 1 + i64::from(months);
    civil.year = i32::try_from(total.div_euclid(12)).ok()?;
    civil.month = total.rem_euclid(12) as i32 + 1;
    civil.day = civil.day.min(days_in_month(civil.year, civil.month));
    Some(())
}

/// The range of timestamps exceeds 63 bits of microseconds.
fn add_days(timestamp: i64, days: i32) -> Option<i64> {
    i64::try_from(i128::from(timestamp) + i128::from(days) * i128::from(DAY)).ok()
}

fn plus_infinity(timestamp: i64, infinity: &Interval) -> SqlResult<i64> {
    let sum = if *infinity == Interval::INFINITY { TIMESTAMP_INFINITY } else { TIMESTAMP_NEG_INFINITY };
    if is_finite_timestamp(timestamp) || timestamp == sum { Ok(sum) } else { Err(timestamp_out_of_range()) }
}

/// The infinity with the sign of `order`. An undefined result is an error, because intervals have no NaN.
fn infinity_of(order: Option<Ordering>) -> SqlResult<Interval> {
    match order {
        Some(Ordering::Greater) => Ok(Interval::INFINITY),
        Some(Ordering::Less) => Ok(Interval::NEG_INFINITY),
        _ => Err(interval_out_of_range()),
    }
}

/// Months first, then days, then time.
pub fn timestamp_plus_interval(timestamp: i64, interval: &Interval) -> SqlResult<i64> {
    if !interval.is_finite() {
        return plus_infinity(timestamp, interval);
    }
    if !is_finite_timestamp(timestamp) {
        return Ok(timestamp);
    }
    let plus = || {
        let mut result = timestamp;
        if interval.months != 0 {
            let mut civil = split_timestamp(result);
            add_months(&mut civil, interval.months)?;
            result = timestamp_of(&civil)?;
        }
        check_timestamp(add_days(result, interval.days)?.checked_add(interval.micros)?)
            .filter(|t| is_finite_timestamp(*t))
    };
    plus().ok_or_else(timestamp_out_of_range)
}

/// Months and days are added in local time, so a day with a daylight-saving change still counts as one day.
pub fn timestamptz_plus_interval(utc: i64, interval: &Interval, zone: &TimeZone) -> SqlResult<i64> {
    if !interval.is_finite() {
        return plus_infinity(utc, interval);
    }
    if !is_finite_timestamp(utc) {
        return Ok(utc);
    }
    let plus = || {
        let mut result = utc;
        if interval.months != 0 {
            let mut civil = split_timestamp(zone.wall_clock(result));
            add_months(&mut civil, interval.months)?;
            result = zone.to_utc(wall_clock_of(&civil)?)?;
        }
        if interval.days != 0 {
            let local = add_days(zone.wall_clock(result), interval.days).filter(|t| is_finite_timestamp(*t))?;
            result = zone.to_utc(local)?;
        }
        check_timestamp(result.checked_add(interval.micros)?).filter(|t| is_finite_timestamp(*t))
    };
    plus().ok_or_else(timestamp_out_of_range)
}

/// The difference in days and time, with days of 24 hours.
pub fn timestamp_minus(a: i64, b: i64) -> SqlResult<Interval> {
    if !is_finite_timestamp(a) || !is_finite_timestamp(b) {
        return infinity_of(Some(a.cmp(&b)));
    }
    let micros = a.checked_sub(b).ok_or_else(interval_out_of_range)?;
    justify_hours(&Interval { micros, ..Interval::ZERO })
}

impl Interval {
    pub const ZERO: Interval = Interval { months: 0, days: 0, micros: 0 };
    pub const INFINITY: Interval = Interval { months: i32::MAX, days: i32::MAX, micros: i64::MAX };
    pub const NEG_INFINITY: Interval = Interval { months: i32::MIN, days: i32::MIN, micros: i64::MIN };

    #[inline]
    pub fn is_finite(&self) -> bool {
        *self != Interval::INFINITY && *self != Interval::NEG_INFINITY
    }

    /// 1 for infinity, -1 for its negative, and otherwise 0.
    fn infinite_sign(&self) -> i32 {
        if self.is_finite() { 0 } else { self.months.signum() }
    }

    /// The value by which intervals are compared: a month is 30 days, a day 24 hours.
    #[inline]
    pub fn comparison_micros(&self) -> i128 {
        let days = i128::from(self.months) * i128::from(DAYS_PER_MONTH) + i128::from(self.days);
        days * i128::from(DAY) + i128::from(self.micros)
    }

    pub fn checked_neg(&self) -> SqlResult<Interval> {
        if !self.is_finite() {
            return infinity_of(Some(0.cmp(&self.months)));
        }
        let negated = || {
            Some(Interval {
                months: self.months.checked_neg()?,
                days: self.days.checked_neg()?,
                micros: self.micros.checked_neg()?,
            })
        };
        negated().filter(Interval::is_finite).ok_or_else(interval_out_of_range)
    }

    pub fn checked_add(&self, other: &Interval) -> SqlResult<Interval> {
        if !self.is_finite() || !other.is_finite() {
            return infinity_of(Some(self.infinite_sign().cmp(&-other.infinite_sign())));
        }
        let sum = || {
            Some(Interval {
                months: self.months.checked_add(other.months)?,
                days: self.days.checked_add(other.days)?,
                micros: self.micros.checked_add(other.micros)?,
            })
        };
        sum().filter(Interval::is_finite).ok_or_else(interval_out_of_range)
    }

    pub fn checked_sub(&self, other: &Interval) -> SqlResult<Interval> {
        if !self.is_finite() || !other.is_finite() {
            return infinity_of(Some(self.infinite_sign().cmp(&other.infinite_sign())));
        }
        let difference = || {
            Some(Interval {
                months: self.months.checked_sub(other.months)?,
                days: self.days.checked_sub(other.days)?,
                micros: self.micros.checked_sub(other.micros)?,
            })
        };
        difference().filter(Interval::is_finite).ok_or_else(interval_out_of_range)
    }

    /// Fractions of months cascade to days, of days to time.
    pub fn scale(&self, by: impl Fn(f64) -> f64) -> SqlResult<Interval> {
        if !self.is_finite() {
            return infinity_of(by(f64::INFINITY * f64::from(self.months)).partial_cmp(&0.0));
        }
        // Only an infinite factor, or NaN, does this to zero.
        if by(0.0).is_nan() {
            return infinity_of(by(self.comparison_micros() as f64).partial_cmp(&0.0));
        }
        let to_i32 = |value: f64| {
            let fits = value >= f64::from(i32::MIN) && value <= f64::from(i32::MAX);
            if fits { Ok(value as i32) } else { Err(interval_out_of_range()) }
        };
        let to_micros = |value: f64| (value * 1_000_000.0).round_ties_even() / 1_000_000.0;
        let (months_exact, days_exact) = (by(f64::from(self.months)), by(f64::from(self.days)));
        let (months, mut days) = (to_i32(months_exact)?, to_i32(days_exact)?);
        let month_days = to_micros((months_exact - f64::from(months)) * 30.0);
        let mut seconds = to_micros((days_exact - f64::from(days) + month_days - month_days.trunc()) * 86_400.0);
        if seconds.abs() >= 86_400.0 {
            let more = (seconds / 86_400.0).trunc();
            days = days.checked_add(more as i32).ok_or_else(interval_out_of_range)?;
            seconds -= more * 86_400.0;
        }
        let days = days.checked_add(month_days as i32).ok_or_else(interval_out_of_range)?;
        let micros = (by(self.micros as f64) + seconds * 1_000_000.0).round_ties_even();
        if micros.is_nan() || micros < i64::MIN as f64 || micros >= i64::MAX as f64 {
            return Err(interval_out_of_range());
        }
        Ok(Interval { months, days, micros: micros as i64 })
    }
}

/// 24 hours become a day.
pub fn justify_hours(interval: &Interval) -> SqlResult<Interval> {
    if !interval.is_finite() {
        return Ok(*interval);
    }
    let mut result = *interval;
    let days = i32::try_from(result.micros / DAY).map_err(|_| interval_out_of_range())?;
    result.micros %= DAY;
    result.days = result.days.checked_add(days).ok_or_else(interval_out_of_range)?;
    balance_day(&mut result);
    Ok(result)
}

/// Days and time get the same sign.
fn balance_day(interval: &mut Interval) {
    if interval.days > 0 && interval.micros < 0 {
        interval.micros += DAY;
        interval.days -= 1;
    } else if interval.days < 0 && interval.micros > 0 {
        interval.micros -= DAY;
        interval.days += 1;
    }
}

/// 30 days become a month.
pub fn justify_days(interval: &Interval) -> SqlResult<Interval> {
    if !interval.is_finite() {
        return Ok(*interval);
    }
    let mut result = *interval;
    result.months = result.months.checked_add(result.days / 30).ok_or_else(interval_out_of_range)?;
    result.days %= 30;
    if result.months > 0 && result.days < 0 {
        result.days += 30;
        result.months -= 1;
    } else if result.months < 0 && result.days > 0 {
        result.days -= 30;
        result.months += 1;
    }
    Ok(result)
}

/// Justifies both days and hours, and gives all parts the same sign.
pub fn justify_interval(interval: &Interval) -> SqlResult<Interval> {
    if !interval.is_finite() {
        return Ok(*interval);
    }
    let days = i64::from(interval.days) + interval.micros / DAY;
    let mut result = Interval { months: 0, days: (days % 30) as i32, micros: interval.micros % DAY };
    let months = i64::from(interval.months) + days / 30;
    result.months = i32::try_from(months).map_err(|_| interval_out_of_range())?;
    if result.months > 0 && (result.days < 0 || result.days == 0 && result.micros < 0) {
        result.days += 30;
        result.months -= 1;
    } else if result.months < 0 && (result.days > 0 || result.days == 0 && result.micros > 0) {
        result.days -= 30;
        result.months += 1;
    }
    balance_day(&mut result);
    Ok(result)
}

/// The symbolic difference: years, months and days as a calendar counts them.
pub fn age(a: i64, b: i64) -> SqlResult<Interval> {
    if !is_finite_timestamp(a) || !is_finite_timestamp(b) {
        return infinity_of(Some(a.cmp(&b)));
    }
    if a < b { between(b, a).checked_neg() } else { Ok(between(a, b)) }
}

/// Days are borrowed from the month of the earlier timestamp.
fn between(later: i64, earlier: i64) -> Interval {
    let (l, e) = (split_timestamp(later), split_timestamp(earlier));
    let mut micros = l.time() - e.time();
    let mut days = l.day - e.day;
    let mut months = (l.year - e.year) * 12 + l.month - e.month;
    if micros < 0 {
        micros += DAY;
        days -= 1;
    }
    while days < 0 {
        days += days_in_month(e.year, e.month);
        months -= 1;
    }
    Interval { months, days, micros }
}

#[inline]
pub fn date_plus_days(date: i32, days: i32) -> SqlResult<i32> {
    if !is_finite_date(date) {
        return Ok(date);
    }
    date.checked_add(days).and_then(check_date).filter(|d| is_finite_date(*d)).ok_or_else(date_out_of_range)
}

/// Midnight of the date.
#[inline]
pub fn date_to_timestamp(date: i32) -> SqlResult<i64> {
    match date {
        DATE_INFINITY => Ok(TIMESTAMP_INFINITY),
        DATE_NEG_INFINITY => Ok(TIMESTAMP_NEG_INFINITY),
        _ => check_timestamp(i64::from(date).saturating_mul(DAY))
            .filter(|t| is_finite_timestamp(*t))
            .ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "date out of range for timestamp")),
    }
}

pub fn timestamp_to_date(timestamp: i64) -> i32 {
    match timestamp {
        TIMESTAMP_INFINITY => DATE_INFINITY,
        TIMESTAMP_NEG_INFINITY => DATE_NEG_INFINITY,
        _ => timestamp.div_euclid(DAY) as i32,
    }
}

/// Compares a date with a timestamp. A date beyond the range of timestamps is greater than all finite ones.
#[inline]
pub fn compare_date_timestamp(date: i32, timestamp: i64) -> Ordering {
    match date_to_timestamp(date) {
        Ok(midnight) => midnight.cmp(&timestamp),
        Err(_) if timestamp == TIMESTAMP_INFINITY => Ordering::Less,
        Err(_) => Ordering::Greater,
    }
}
