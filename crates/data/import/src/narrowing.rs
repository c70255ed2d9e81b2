//! Finds the values that their column would store with less than they say. The server rounds and truncates without an error.

use crate::error::shown;
use crate::{Kind, Loss, date, number};

/// The server truncates longer names.
pub(crate) const NAME_BYTES_MAX: usize = 63;

const MONEY_SCALE: i64 = 2;
const SECONDS_SCALE: i64 = 6;

/// The fields of an interval from the largest, each with its bit in a type modifier.
const INTERVAL_FIELDS: [(&str, u32); 6] =
    [("years", 18), ("months", 17), ("days", 19), ("hours", 26), ("minutes", 27), ("seconds", 28)];

/// The type of an existing column, or the base type of its domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BaseType {
    /// As in `pg_type`, where the name of an array begins with an underscore.
    pub name: String,
    /// As in `pg_attribute`. That of an array applies to its elements.
    pub modifier: Option<i32>,
}

impl BaseType {
    /// The digits that it keeps after the decimal point of a number or of the seconds, if it limits them.
    pub(crate) fn scale(&self) -> Option<i64> {
        let modifier = i64::from(self.modifier?);
        match self.name.as_str() {
            // The scale is a signed number of 11 bits, after a header of 4.
            "numeric" => Some((((modifier - 4) & 0x7ff) ^ 0x400) - 0x400),
            "time" | "timetz" | "timestamp" | "timestamptz" | "interval" => {
                Some((modifier & 0xffff).min(SECONDS_SCALE))
            }
            _ => None,
        }
    }

    /// The position in [`INTERVAL_FIELDS`] of the smallest field that an interval keeps, unless it keeps all.
    fn last_field(&self) -> Option<usize> {
        let modifier = self.modifier.filter(|_| self.name == "interval")?;
        let last = INTERVAL_FIELDS.iter().rposition(|(_, bit)| modifier & (1 << bit) != 0)?;
        (last + 1 < INTERVAL_FIELDS.len()).then_some(last)
    }
}

/// `value` is in PostgreSQL's spelling.
pub(crate) fn check(value: &str, kind: Kind, ty: &BaseType, accepted: &[Loss]) -> Result<(), String> {
    if let Some(name) = ty.name.strip_prefix('_') {
        let (kind, element) = (Kind::of_type(name), BaseType { name: name.to_owned(), modifier: ty.modifier });
        let mut elements = value.split_once('{').map_or("", |(_, rest)| rest).split(['{', '}', ',', '"']);
        return elements.try_for_each(|value| check(value.trim(), kind, &element, accepted));
    }
    let report = |loss: Loss, what: &str| loss.problem(accepted, || format!("{} would {what}", shown(value)));
    let lose = |is_lost: bool, part: &str| is_lost.then(|| report(Loss::Truncation, &format!("lose its {part}")))?;
    let rounded = |needed: i64, kept: i64| {
        (needed > kept).then(|| report(Loss::Rounding, &format!("be rounded to {kept} decimal places")))?
    };
    let seconds = || rounded(date::scale_of_seconds(value) as i64, ty.scale().unwrap_or(SECONDS_SCALE));
    let zone = || lose(date::has_local_zone(value), "zone");
    let problem = match (kind, ty.name.as_str()) {
        (_, "float4") if is_rounded::<f32>(value) => report(Loss::Rounding, "be rounded in a real"),
        (_, "float8") if !value.contains('.') && is_rounded::<f64>(value) => report(Loss::Rounding, "be rounded"),
        (_, "time") => lose(date::has_date(value), "date").or_else(zone).or_else(seconds),
        (_, "timetz") => lose(date::has_date(value), "date").or_else(seconds),
        (_, "interval") => match ty.last_field().filter(|last| last_interval_field(value) > *last) {
            Some(last) => report(Loss::Truncation, &format!("be cut to whole {}", INTERVAL_FIELDS[last].0)),
            None => seconds(),
        },
        (_, "name") => lose(value.len() > NAME_BYTES_MAX, "end"),
        (_, "char") => lose(value.len() > 1 && !value.starts_with('\\') && value != "NULL", "end"),
        (Kind::Numeric, _) => ty.scale().and_then(|kept| rounded(number::scale(value)?, kept)),
        (Kind::Money, _) => number::scale(value).and_then(|needed| rounded(needed, MONEY_SCALE)),
        (Kind::Date, _) => lose(date::has_time_of_day(value), "time"),
        (Kind::Timestamp, _) => zone().or_else(seconds),
        (Kind::TimestampTz, _) => seconds(),
        _ => None,
    };
    problem.map_or(Ok(()), Err)
}

/// True if the nearest floating-point number does not have the digits of the value.
fn is_rounded<Float: std::str::FromStr + std::fmt::LowerExp>(value: &str) -> bool {
    let digits = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        mantissa.replace(|letter: char| !letter.is_ascii_digit(), "").trim_matches('0').to_owned()
    };
    let (Ok(float), given) = (value.parse::<Float>(), digits(value)) else { return false };
    let precision = given.len().saturating_sub(1).min(usize::from(u8::MAX));
    given != digits(&format!("{float:e}")) && given != digits(&format!("{float:.precision$e}"))
}

/// The position in [`INTERVAL_FIELDS`] of the smallest field that is not zero. A fraction fills the next field.
fn last_interval_field(value: &str) -> usize {
    let (text, is_numeral) = (value.to_ascii_lowercase(), |letter: char| letter.is_ascii_digit() || letter == '.');
    let (mut rest, mut last) = (text.as_str(), 0);
    while let Some(start) = rest.find(is_numeral) {
        let before = &text[..text.len() - rest.len() + start];
        let tail = &rest[start..];
        rest = tail.trim_start_matches(is_numeral);
        let amount: f64 = tail[..tail.len() - rest.len()].parse().unwrap_or_default();
        let is_in = |units: &[&str]| units.iter().any(|unit| rest.trim_start().starts_with(unit));
        let field = match () {
            () if before.ends_with(':') || rest.starts_with(':') => 3 + before.matches(':').count(),
            () if is_in(&["s", "ms", "us", "millis", "micros"]) => 5,
            () if is_in(&["mo"]) || is_in(&["m"]) && before.starts_with('p') && !before.contains('t') => 1,
            () if is_in(&["m"]) => 4,
            () if is_in(&["h"]) => 3,
            () if is_in(&["d", "w"]) => 2,
            () => 0,
        };
        if amount != 0.0 {
            last = last.max(field + usize::from(amount.fract() != 0.0));
        }
    }
    last
}
