//! `to_char` of timestamps and intervals.

use std::fmt::Write as _;

use sqlstate::{SqlError, SqlResult};
use types::Interval;
use types::datetime::{
    Civil, DAY_NAMES, EPOCH_JULIAN, HOUR, MINUTE, MONTH_NAMES, SECOND, TimeZone, days_from_civil, is_finite_timestamp,
    iso_week, iso_year_start, split_timestamp,
};

use super::datetime_template::{Case, Field, Node, Pattern, parse};
use super::{ordinal, roman};

/// The fields to format. An interval's fields may be negative, and its hours may exceed a day.
struct Parts {
    /// Astronomical for a timestamp: 0 is 1 BC.
    year: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    hour: i64,
    minute: i64,
    second: i64,
    micros: i64,
    /// Seconds east of UTC, and the zone's abbreviation; a timestamp without time zone has neither.
    offset: i32,
    zone: String,
    is_interval: bool,
}

/// NULL for infinity, and for an empty template.
pub(super) fn timestamp(timestamp: i64, template: &str) -> SqlResult<Option<String>> {
    if template.is_empty() || !is_finite_timestamp(timestamp) {
        return Ok(None);
    }
    Parts::of_civil(&split_timestamp(timestamp)).write(template).map(Some)
}

pub(super) fn timestamptz(utc: i64, template: &str, zone: &TimeZone) -> SqlResult<Option<String>> {
    if template.is_empty() || !is_finite_timestamp(utc) {
        return Ok(None);
    }
    let info = zone.offset_info_at(utc);
    let local = zone.wall_clock(utc);
    let parts = Parts { offset: info.seconds, zone: info.abbreviation, ..Parts::of_civil(&split_timestamp(local)) };
    parts.write(template).map(Some)
}

pub(super) fn interval(interval: &Interval, template: &str) -> SqlResult<Option<String>> {
    if template.is_empty() || !interval.is_finite() {
        return Ok(None);
    }
    let (months, days, micros) = (i64::from(interval.months), i64::from(interval.days), interval.micros);
    let parts = Parts {
        year: months / 12,
        month: months % 12,
        day: days,
        // An approximation in which all months have 30 days.
        day_of_year: i64::from((months * 30 + days) as i32),
        hour: micros / HOUR,
        minute: micros / MINUTE % 60,
        second: micros / SECOND % 60,
        micros: micros % SECOND,
        offset: 0,
        zone: String::new(),
        is_interval: true,
    };
    parts.write(template).map(Some)
}

/// Zero-padded; the sign counts toward the width.
fn padded(value: i64, width: usize) -> String {
    format!("{value:0width$}")
}

/// Zero-padded; a sign adds to the width.
fn signed(value: i64, width: usize, field: &Field<'_>) -> String {
    padded(value, if field.fill { 0 } else { width + usize::from(value < 0) })
}

fn in_case(name: &str, case: Case) -> String {
    match case {
        Case::Upper => name.to_ascii_uppercase(),
        Case::Capital => name.to_owned(),
        Case::Lower => name.to_ascii_lowercase(),
    }
}

impl Parts {
    fn of_civil(civil: &Civil) -> Parts {
        let first = days_from_civil(civil.year, 1, 1);
        Parts {
            year: civil.year.into(),
            month: civil.month.into(),
            day: civil.day.into(),
            day_of_year: civil.days() - first + 1,
            hour: civil.hour.into(),
            minute: civil.minute.into(),
            second: civil.second.into(),
            micros: civil.micros.into(),
            offset: 0,
            zone: String::new(),
            is_interval: false,
        }
    }

    fn write(&self, template: &str) -> SqlResult<String> {
        let mut out = String::new();
        for node in parse(template) {
            let field = match node {
                Node::Separator(text) | Node::Character(text) => {
                    out.push_str(text);
                    continue;
                }
                Node::Field(field) => field,
            };
            if self.is_interval && !has_meaning_for_intervals(field.pattern) {
                return Err(SqlError::new(
                    sqlstate::INVALID_DATETIME_FORMAT,
                    "invalid format specification for an interval value",
                )
                .with_hint("Intervals are not tied to specific calendar dates."));
            }
            if let Some(number) = self.number(&field) {
                out.push_str(&number);
                if let Some(is_upper) = field.ordinal {
                    out.push_str(ordinal::ending(&number, is_upper)?);
                }
            } else {
                out.push_str(&self.word(&field));
            }
        }
        Ok(out)
    }

    /// Days since 2000-01-01.
    fn days(&self) -> i64 {
        days_from_civil(self.year as i32, self.month as i32, self.day as i32)
    }

    /// The year within its era: 1 BC is 1.
    fn shown_year(&self, year: i64) -> i64 {
        if self.is_interval || year > 0 { year } else { 1 - year }
    }

    /// `None` for patterns that do not output a number, and so take no ordinal suffix.
    fn number(&self, field: &Field<'_>) -> Option<String> {
        let width = |width: usize| if field.fill { 0 } else { width };
        Some(match field.pattern {
            Pattern::Hour12 => {
                let hour = if self.hour % 12 == 0 { 12 } else { self.hour % 12 };
                padded(hour, width(2 + usize::from(self.hour < 0)))
            }
            Pattern::Hour24 => signed(self.hour, 2, field),
            Pattern::Minute => signed(self.minute, 2, field),
            Pattern::Second => signed(self.second, 2, field),
            Pattern::Fraction(digits) => self.fraction(digits),
            Pattern::Millisecond => self.fraction(3),
            Pattern::Microsecond => self.fraction(6),
            Pattern::SecondOfDay => (self.hour * 3600 + self.minute * 60 + self.second).to_string(),
            Pattern::Month => signed(self.month, 2, field),
            Pattern::DayOfYear => padded(self.day_of_year, width(3)),
            Pattern::IsoDayOfYear => {
                let days = self.days();
                padded(days - iso_year_start(iso_week(days).0) + 1, width(3))
            }
            Pattern::Day => padded(self.day, width(2)),
            Pattern::DayOfWeek => (self.day_of_week() + 1).to_string(),
            Pattern::IsoDayOfWeek => ((self.day_of_week() + 6) % 7 + 1).to_string(),
            Pattern::WeekOfYear => padded((self.day_of_year - 1) / 7 + 1, width(2)),
            Pattern::IsoWeek => padded(iso_week(self.days()).1.into(), width(2)),
            Pattern::Quarter if self.month == 0 => return None,
            Pattern::Quarter => ((self.month - 1) / 3 + 1).to_string(),
            Pattern::Century => signed(self.century(), 2, field),
            Pattern::YearWithComma => {
                let year = self.shown_year(self.year);
                format!("{},{:03}", year / 1000, year % 1000)
            }
            Pattern::Year(digits) => self.year_digits(self.year, digits, field),
            Pattern::IsoYear(digits) => self.year_digits(iso_week(self.days()).0.into(), digits, field),
            Pattern::WeekOfMonth => ((self.day - 1) / 7 + 1).to_string(),
            Pattern::JulianDay => (self.days() + EPOCH_JULIAN).to_string(),
            _ => return None,
        })
    }

    fn word(&self, field: &Field<'_>) -> String {
        let name = |name: &str, width: usize| {
            let width = if field.fill || field.translated { 0 } else { width };
            format!("{:width$}", in_case(name, field.case))
        };
        let one_of = |first, second, is_second: bool| in_case(if is_second { second } else { first }, field.case);
        match field.pattern {
            Pattern::Meridian { points } => {
                let is_pm = self.hour % 24 >= 12;
                if points { one_of("A.M.", "P.M.", is_pm) } else { one_of("AM", "PM", is_pm) }
            }
            Pattern::Era { points } => {
                let is_bc = self.year <= 0;
                if points { one_of("A.D.", "B.C.", is_bc) } else { one_of("AD", "BC", is_bc) }
            }
            Pattern::MonthName { short } => match MONTH_NAMES.get(self.month as usize - 1) {
                Some(month) if short => name(&month[..3], 0),
                Some(month) => name(month, 9),
                None => String::new(),
            },
            Pattern::DayName { short } => {
                let day = DAY_NAMES[self.day_of_week() as usize];
                if short { name(&day[..3], 0) } else { name(day, 9) }
            }
            Pattern::RomanMonth => self.roman_month().map_or(String::new(), |month| {
                format!("{:1$}", in_case(month, field.case), if field.fill { 0 } else { 4 })
            }),
            Pattern::ZoneName => {
                in_case(&self.zone, if field.case == Case::Lower { Case::Lower } else { Case::Capital })
            }
            Pattern::Offset => self.offset(field),
            Pattern::OffsetHours => format!("{}{:02}", self.offset_sign(), self.offset.abs() / 3600),
            Pattern::OffsetMinutes => format!("{:02}", self.offset.abs() / 60 % 60),
            _ => String::new(),
        }
    }

    fn fraction(&self, digits: u8) -> String {
        padded(self.micros / 10_i64.pow(6 - u32::from(digits)), digits.into())
    }

    fn day_of_week(&self) -> i64 {
        (self.days() + 6).rem_euclid(7)
    }

    fn century(&self) -> i64 {
        match self.year {
            year if self.is_interval => year / 100,
            // The 20th century ended with 2000, and the 6th century BC began with 600 BC.
            year if year > 0 => (year - 1) / 100 + 1,
            year => year / 100 - 1,
        }
    }

    /// The last digits of a year. Padding goes by the sign of the calendar's year, also where ISO's is written.
    fn year_digits(&self, year: i64, digits: u8, field: &Field<'_>) -> String {
        let year = self.shown_year(year);
        let shown = if digits == 4 { year } else { year % 10_i64.pow(digits.into()) };
        let width = if digits == 1 { 1 } else { usize::from(digits) + usize::from(self.shown_year(self.year) < 0) };
        padded(shown, if field.fill { 0 } else { width })
    }

    /// An interval of whole years ends with December, a negative one with January.
    fn roman_month(&self) -> Option<&'static str> {
        let at = match (self.month, self.year) {
            (0, 0) => return None,
            (0, year) => {
                if year > 0 {
                    0
                } else {
                    11
                }
            }
            (month, _) if month < 0 => -(month + 1),
            (month, _) => 12 - month,
        };
        roman::MONTHS.get(at as usize).copied()
    }

    fn offset_sign(&self) -> char {
        if self.offset < 0 { '-' } else { '+' }
    }

    fn offset(&self, field: &Field<'_>) -> String {
        let (hours, minutes) = (self.offset.abs() / 3600, self.offset.abs() / 60 % 60);
        let mut out = format!("{}{}", self.offset_sign(), padded(hours.into(), if field.fill { 0 } else { 2 }));
        if self.offset % 3600 != 0 {
            // Writing to a string cannot fail.
            let _ = write!(out, ":{minutes:02}");
        }
        out
    }
}

/// Names of days and months, eras and zones belong to a date.
fn has_meaning_for_intervals(pattern: Pattern) -> bool {
    !matches!(
        pattern,
        Pattern::Era { .. }
            | Pattern::MonthName { .. }
            | Pattern::DayName { .. }
            | Pattern::DayOfWeek
            | Pattern::IsoDayOfWeek
            | Pattern::ZoneName
            | Pattern::Offset
            | Pattern::OffsetHours
            | Pattern::OffsetMinutes
    )
}
