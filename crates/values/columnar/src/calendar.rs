//! `extract` and `date_trunc` over words, for the units by which reports group.

use types::datetime::{Civil, DAY, HOUR, MINUTE, days_from_civil, is_finite_timestamp, split_timestamp};
use types::word::Kind;
use types::{Datum, EvalContext, FunctionId};

use crate::words::Words;

/// The first day of the year 1. Earlier years are numbered differently.
const FIRST_DAY: i64 = -730_119;

pub(crate) enum CalendarFunction {
    Extract(fn(&Civil) -> i32),
    Truncate(fn(i64) -> i64),
}

impl CalendarFunction {
    /// `None` for any other function or unit, and for a time zone other than UTC.
    pub fn of(function: FunctionId, unit: &Datum, ctx: &EvalContext<'_>) -> Option<CalendarFunction> {
        let Datum::Text(unit) = unit else { return None };
        let source = functions::by_id(function)?.source;
        let is_utc = || ctx.settings.time_zone.is_utc();
        match source {
            "extract_date" => date_field(unit).map(CalendarFunction::Extract),
            "extract_timestamptz" | "timestamptz_trunc" if !is_utc() => None,
            "extract_timestamp" | "extract_timestamptz" => {
                date_field(unit).or_else(|| time_field(unit)).map(CalendarFunction::Extract)
            }
            "timestamp_trunc" | "timestamptz_trunc" => truncation(unit).map(CalendarFunction::Truncate),
            _ => None,
        }
    }

    /// `None` if a value is infinite, or outside the common era.
    pub fn apply(&self, words: Words) -> Option<Words> {
        let (kind, unit) = (words.kind, if words.kind == Kind::Date { DAY } else { 1 });
        let timestamp =
            |word: i64| word.checked_mul(unit).filter(|it| is_finite_timestamp(*it) && *it >= FIRST_DAY * DAY);
        match self {
            CalendarFunction::Extract(field) => {
                words.map(Kind::Decimal(0), |word| Some(field(&split_timestamp(timestamp(word)?)).into()))
            }
            CalendarFunction::Truncate(truncate) => words.map(kind, |word| timestamp(word).map(truncate)),
        }
    }
}

fn date_field(unit: &str) -> Option<fn(&Civil) -> i32> {
    Some(match unit {
        "year" => |civil| civil.year,
        "quarter" => |civil| (civil.month + 2) / 3,
        "month" => |civil| civil.month,
        "day" => |civil| civil.day,
        _ => return None,
    })
}

fn time_field(unit: &str) -> Option<fn(&Civil) -> i32> {
    Some(match unit {
        "hour" => |civil| civil.hour,
        "minute" => |civil| civil.minute,
        _ => return None,
    })
}

fn truncation(unit: &str) -> Option<fn(i64) -> i64> {
    Some(match unit {
        "year" => |timestamp| days_from_civil(split_timestamp(timestamp).year, 1, 1) * DAY,
        "month" => |timestamp| Civil { day: 1, ..split_timestamp(timestamp) }.days() * DAY,
        "day" => |timestamp| timestamp - timestamp.rem_euclid(DAY),
        "hour" => |timestamp| timestamp - timestamp.rem_euclid(HOUR),
        "minute" => |timestamp| timestamp - timestamp.rem_euclid(MINUTE),
        _ => return None,
    })
}
