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
    /// As in `pg_type`.
    pub name: String,
    /// As in `pg_attribute`.
    pub modifier: Option<i32>,
    pub parts: Option<Parts>,
}

/// The types of the values within a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Parts {
    Elements(Box<BaseType>),
    /// Of a range or a multirange.
    Bounds(Box<BaseType>),
    Fields(Vec<BaseType>),
}

impl Parts {
    /// Each part of a value, with its type. The server finds the errors of syntax.
    fn of(&self, value: &str) -> Vec<(String, &BaseType)> {
        let (texts, ty) = match self {
            Parts::Elements(ty) => (split(value.split_once('{').map_or("", |(_, rest)| rest), "{},"), ty),
            Parts::Bounds(ty) => (split(value, "{}[](),"), ty),
            Parts::Fields(types) => {
                let fields = value.trim().strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
                return split(fields.unwrap_or_default(), ",").into_iter().zip(types).collect();
            }
        };
        texts.into_iter().map(|text| (text, &**ty)).collect()
    }
}

/// Splits at the separators outside double quotes, and removes the quotes and the escapes.
fn split(value: &str, separators: &str) -> Vec<String> {
    let (mut texts, mut text, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut letters = value.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => text.extend(letters.next()),
            '"' if is_quoted && letters.next_if_eq(&'"').is_some() => text.push(letter),
            '"' => is_quoted = !is_quoted,
            _ if !is_quoted && separators.contains(letter) => texts.push(std::mem::take(&mut text)),
            _ => text.push(letter),
        }
    }
    texts.push(text);
    texts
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
    if let Some(parts) = &ty.parts {
        let check_part = |(text, ty): (String, &BaseType)| check(text.trim(), Kind::of_type(&ty.name), ty, accepted);
        return parts.of(value).into_iter().try_for_each(check_part);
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

#[cfg(test)]
mod tests {
    use super::*;

    fn scalar(name: &str, modifier: Option<i32>) -> BaseType {
        BaseType { name: name.to_owned(), modifier, parts: None }
    }

    fn with(parts: Parts) -> BaseType {
        BaseType { parts: Some(parts), ..BaseType::default() }
    }

    #[test]
    fn the_parts_of_a_value_are_checked() {
        let tenths = scalar("numeric", Some((5 << 16 | 1) + 4));
        let days = with(Parts::Bounds(Box::new(scalar("date", None))));
        let stay = with(Parts::Fields(vec![scalar("text", None), tenths.clone(), days.clone()]));
        let [amounts, stays] = [tenths, stay.clone()].map(|element| with(Parts::Elements(Box::new(element))));
        for (ty, value, loss) in [
            (&amounts, "{1.25}", Some(Loss::Rounding)),
            (&amounts, "[0:1]={1.20,NULL}", None),
            (&days, "[2025-02-17 10:00,)", Some(Loss::Truncation)),
            (&days, r#"{[2025-01-01,2025-01-03),("2025-02-17 10:00",)}"#, Some(Loss::Truncation)),
            (&days, "[2025-02-17,infinity)", None),
            (&days, "empty", None),
            (&stay, r#"("a"",1.25",1.5,)"#, None),
            (&stay, "(,1.25,)", Some(Loss::Rounding)),
            (&stays, r#"{"(a,1.5,\"[2025-02-17,)\")",NULL}"#, None),
            (&stays, r#"{"(a,1.5,\"[\"\"2025-02-17 10:00\"\",)\")"}"#, Some(Loss::Truncation)),
        ] {
            assert_eq!(check(value, Kind::Text, ty, &[]).is_err(), loss.is_some(), "{value}");
            assert_eq!(check(value, Kind::Text, ty, loss.as_slice()), Ok(()), "{value}");
        }
    }
}
