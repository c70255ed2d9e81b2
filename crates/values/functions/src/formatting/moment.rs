//! `to_date`, `to_timestamp` and jsonpath's `.datetime()`: combines the parsed fields into one value.
//!
//! Absent fields default to month 1, day 1, midnight, and the year 0, which is 1 BC.

use sqlstate::{SqlError, SqlResult};
use types::Datum;
use types::datetime::arithmetic::round_timestamp;
use types::datetime::{
    Civil, DATE_END, DATE_MIN, DAY, EPOCH_JULIAN, SECOND, TimeZone, days_in_month, iso_year_start,
    timestamp_out_of_range,
};

use super::datetime_read::{Convention, Found, read, read_exactly};
use super::datetime_template::{Node, Pattern, parse_standard};

/// A bound on years that is beyond the range of dates, yet low enough that no sum of days overflows.
const YEAR_LIMIT: u32 = 6_000_000;

pub(super) fn date(text: &str, template: &str) -> SqlResult<i32> {
    Moment::of(read(text, template)?, text)?.date(text)
}

pub(super) fn timestamptz(text: &str, template: &str, settings: &types::Settings) -> SqlResult<i64> {
    let found = read(text, template)?;
    let moment = Moment::of(found, text)?;
    let utc = match found.abbreviation.and_then(|abbreviation| abbreviation.in_session_zone(settings)) {
        Some(zone) => Moment { offset: None, ..moment }.utc(&zone)?,
        None => moment.utc(&settings.time_zone)?,
    };
    Ok(if found.precision > 0 { round_timestamp(utc, found.precision) } else { utc })
}

/// The value of the type that the template's fields suggest, and the text's offset from UTC in seconds east.
pub(crate) fn parse_datetime(text: &str, template: &str) -> SqlResult<(Datum, i32)> {
    let invalid = |message: String| Err(SqlError::new(sqlstate::INVALID_DATETIME_FORMAT, message));
    let nodes = parse_standard(template);
    let (mut is_dated, mut is_timed, mut is_zoned) = (false, false, false);
    for node in &nodes {
        use Pattern::*;
        match node {
            Node::Separator(separator) if !"-./,':; ".contains(separator) => {
                return invalid(format!("invalid datetime format separator: \"{separator}\""));
            }
            Node::Field(field) => match field.pattern {
                Fixed => {}
                Offset | OffsetHours | OffsetMinutes | ZoneName => is_zoned = true,
                Meridian { .. } | Hour12 | Hour24 | Minute | Second | SecondOfDay => is_timed = true,
                Millisecond | Microsecond | Fraction(_) => is_timed = true,
                _ => is_dated = true,
            },
            Node::Separator(_) | Node::Character(_) => {}
        }
    }
    let moment = Moment::of(read_exactly(text, &nodes)?, text)?;
    let offset = moment.offset.unwrap_or(0);
    let value = match (is_dated, is_timed, is_zoned) {
        (true, true, true) => Datum::TimestampTz(moment.utc(&TimeZone::utc())?),
        (true, true, false) => Datum::Timestamp(moment.utc(&TimeZone::utc())?),
        (true, false, false) => Datum::Date(moment.date(text)?),
        (false, true, true) => Datum::TimeTz(moment.civil.time(), -offset),
        (false, true, false) => Datum::Time(moment.civil.time()),
        (true, false, true) => return invalid("datetime format is zoned but not timed".to_owned()),
        (false, false, _) => return invalid("datetime format is not dated and not timed".to_owned()),
    };
    Ok((value, offset))
}

struct Moment {
    civil: Civil,
    /// Seconds east of UTC, where the text has them.
    offset: Option<i32>,
}

/// The parts of a date that were given, directly or through others.
#[derive(Default)]
struct Given {
    year: bool,
    month: bool,
    day: bool,
}

impl Given {
    const WHOLE: Given = Given { year: true, month: true, day: true };
}

impl Moment {
    fn date(&self, text: &str) -> SqlResult<i32> {
        let days = Some(self.civil.days()).filter(|_| self.civil.year.unsigned_abs() < YEAR_LIMIT);
        days.filter(|days| (i64::from(DATE_MIN)..i64::from(DATE_END)).contains(days))
            .map(|days| days as i32)
            .ok_or_else(|| SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, format!("date out of range: \"{text}\"")))
    }

    /// `zone` applies unless the text has an offset.
    fn utc(&self, zone: &TimeZone) -> SqlResult<i64> {
        let local = Some(&self.civil)
            .filter(|civil| civil.year.unsigned_abs() < YEAR_LIMIT)
            .and_then(|civil| civil.days().checked_mul(DAY)?.checked_add(civil.time()));
        let utc = local.and_then(|local| match self.offset {
            Some(offset) => TimeZone::fixed(offset).to_utc(local),
            None => zone.to_utc(local),
        });
        utc.ok_or_else(timestamp_out_of_range)
    }

    fn of(found: Found, text: &str) -> SqlResult<Moment> {
        let mut civil = Civil::date(0, 1, 1);
        set_time(&mut civil, &found)?;
        let given = set_date(&mut civil, &found)?;
        let micros = i64::from(found.millisecond) * 1000 + i64::from(found.microsecond);
        let is_time = (0..24).contains(&civil.hour)
            && (0..60).contains(&civil.minute)
            && (0..60).contains(&civil.second)
            && (0..SECOND).contains(&micros);
        if !is_time || !is_date(&civil, &given) {
            return Err(SqlError::new(
                sqlstate::DATETIME_FIELD_OVERFLOW,
                format!("date/time field value out of range: \"{text}\""),
            ));
        }
        civil.micros = micros as i32;
        Ok(Moment { civil, offset: offset(&found, &civil, text)? })
    }
}

fn set_time(civil: &mut Civil, found: &Found) -> SqlResult<()> {
    let or = |value: i32, other: i32| if value != 0 { value } else { other };
    civil.hour = or(found.hour, found.second_of_day / 3600);
    civil.minute = or(found.minute, found.second_of_day % 3600 / 60);
    civil.second = or(found.second, found.second_of_day % 60);
    if !found.is_12_hours {
        return Ok(());
    }
    if !(1..=12).contains(&civil.hour) {
        let message = format!("hour \"{}\" is invalid for the 12-hour clock", civil.hour);
        return Err(SqlError::new(sqlstate::INVALID_DATETIME_FORMAT, message)
            .with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
    }
    // On a 12-hour clock, 12 is the first hour.
    civil.hour = civil.hour % 12 + if found.pm != 0 { 12 } else { 0 };
    Ok(())
}

/// Astronomical; `None` if neither year nor century is given.
fn year(found: &Found) -> Option<i32> {
    let century = if found.bc != 0 { found.century.wrapping_neg() } else { found.century };
    if found.year == 0 {
        // The first year of the century: 2001 for the 21st, and 600 BC (-599) for the 6th century BC.
        return match century {
            0 => None,
            1.. => Some((century - 1).wrapping_mul(100).wrapping_add(1)),
            _ => Some(century.wrapping_mul(100).wrapping_add(1)),
        };
    }
    if century != 0 && found.year_digits <= 2 {
        let year = found.year % 100;
        return Some(match (year, century) {
            (0, 0..) => century.wrapping_mul(100),
            (0, _) => century.wrapping_mul(100).wrapping_add(1),
            (year, 0..) => (century - 1).wrapping_mul(100).wrapping_add(year),
            (year, _) => (century + 1).wrapping_mul(100).wrapping_sub(year).wrapping_add(1),
        });
    }
    let year = if found.bc != 0 { found.year.wrapping_neg() } else { found.year };
    Some(if year < 0 { year + 1 } else { year })
}

/// Later rules override earlier ones: a Julian day, a week, then day and month. The day of the year fills in the rest.
fn set_date(civil: &mut Civil, found: &Found) -> SqlResult<Given> {
    let is_iso = found.convention == Some(Convention::IsoWeek);
    let mut given = Given::default();
    let mut day_of_year = found.day_of_year;
    if let Some(year) = year(found) {
        civil.year = year;
        given.year = true;
    }
    if found.julian_day != 0 {
        civil.set_days(i64::from(found.julian_day) - EPOCH_JULIAN);
        given = Given::WHOLE;
    }
    if found.week != 0 && is_iso {
        // Monday, if no day of the week is given.
        let weekday = match i64::from(found.day_of_week) {
            0 => 0,
            day @ 2.. => day - 2,
            _sunday => 6,
        };
        civil.set_days(iso_year_start(civil.year) + (i64::from(found.week) - 1) * 7 + weekday);
        given = Given::WHOLE;
    } else if found.week != 0 {
        day_of_year = found.week.wrapping_sub(1).wrapping_mul(7).wrapping_add(1);
    }
    let day = if found.week_of_month != 0 {
        found.week_of_month.wrapping_sub(1).wrapping_mul(7).wrapping_add(1)
    } else {
        found.day
    };
    if day != 0 {
        civil.day = day;
        given.day = true;
    }
    if found.month != 0 {
        civil.month = found.month;
        given.month = true;
    }
    if day_of_year == 0 || civil.month > 1 && civil.day > 1 {
        return Ok(given);
    }
    if civil.year == 0 && found.bc == 0 {
        return Err(SqlError::new(
            sqlstate::INVALID_DATETIME_FORMAT,
            "cannot calculate day of year without year information",
        ));
    }
    if is_iso {
        civil.set_days(iso_year_start(civil.year) + i64::from(day_of_year) - 1);
        return Ok(Given::WHOLE);
    }
    let (month, day) = month_and_day(civil.year, day_of_year);
    if civil.month <= 1 {
        civil.month = month;
    }
    if civil.day <= 1 {
        civil.day = day;
    }
    Ok(Given { month: true, day: true, ..given })
}

/// A day beyond the end of the year gives month 13, which is invalid.
fn month_and_day(year: i32, day_of_year: i32) -> (i32, i32) {
    let mut day = day_of_year;
    for month in 1..=12 {
        let days = days_in_month(year, month);
        if day <= days {
            return (month, day);
        }
        day -= days;
    }
    (13, day)
}

/// Validates the given fields. The day is checked against the month only if that is known.
fn is_date(civil: &Civil, given: &Given) -> bool {
    let is_month = !given.month || (1..=12).contains(&civil.month);
    let is_day = !given.day || (1..=31).contains(&civil.day);
    let is_whole = given.year && given.month && given.day;
    is_month && is_day && (!is_whole || civil.day <= days_in_month(civil.year, civil.month))
}

fn offset(found: &Found, civil: &Civil, text: &str) -> SqlResult<Option<i32>> {
    if let Some(abbreviation) = found.abbreviation {
        let local = Moment { civil: *civil, offset: None }.utc(&TimeZone::utc())?;
        return Ok(Some(abbreviation.zone().offset_of_local(local)));
    }
    if found.offset_sign == 0 {
        return Ok(None);
    }
    if !(0..=15).contains(&found.offset_hours) || !(0..60).contains(&found.offset_minutes) {
        return Err(SqlError::new(
            sqlstate::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
            format!("time zone displacement out of range: \"{text}\""),
        ));
    }
    Ok(Some(found.offset_sign * (found.offset_hours * 3600 + found.offset_minutes * 60)))
}
