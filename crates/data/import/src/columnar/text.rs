//! Reads PostgreSQL's text forms into the physical types of Parquet. Dates are in the ISO style, and in UTC.

use jiff::civil;
use parquet::basic::{LogicalType, TimeUnit, Type as Physical};
use parquet::data_type::ByteArray;

use super::Values;
use super::scalar::{CYCLE_DAYS, CYCLE_YEARS, EPOCH};
use crate::unhex;

/// The length of a decimal and of a UUID.
pub const FIXED_BYTES: i32 = 16;

const DAY_MICROS: i64 = 24 * 3_600_000_000;

/// The type in which a column is exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportType {
    Boolean,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    /// The precision is at most [`ExportType::PRECISION_MAX`].
    Decimal {
        precision: i32,
        scale: i32,
    },
    Date,
    Time,
    Timestamp,
    TimestampTz,
    Uuid,
    Bytes,
    Json,
    Text,
}

impl ExportType {
    pub const PRECISION_MAX: i32 = 38;

    pub(super) fn parquet_types(self) -> (Physical, Option<LogicalType>) {
        match self {
            ExportType::Boolean => (Physical::BOOLEAN, None),
            ExportType::Int2 => (Physical::INT32, Some(LogicalType::integer(16, true))),
            ExportType::Int4 => (Physical::INT32, None),
            ExportType::Int8 => (Physical::INT64, None),
            ExportType::Float4 => (Physical::FLOAT, None),
            ExportType::Float8 => (Physical::DOUBLE, None),
            ExportType::Decimal { precision, scale } => {
                (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale, precision)))
            }
            ExportType::Date => (Physical::INT32, Some(LogicalType::Date)),
            ExportType::Time => (Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
            ExportType::Timestamp => (Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
            ExportType::TimestampTz => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
            ExportType::Uuid => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::Uuid)),
            ExportType::Bytes => (Physical::BYTE_ARRAY, None),
            ExportType::Json => (Physical::BYTE_ARRAY, Some(LogicalType::Json)),
            ExportType::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        }
    }

    /// `None` if the type cannot hold the value. The infinities are the largest values, as DuckDB writes them.
    pub(super) fn push(self, text: &str, values: &mut Values) -> Option<()> {
        let infinite = |max: i64| (text == "infinity").then_some(max).or((text == "-infinity").then_some(-max));
        match (values, self) {
            (Values::Boolean(values), _) => values.push(text == "t"),
            (Values::Int32(values), ExportType::Date) => {
                values.push(infinite(i32::MAX.into()).or_else(|| Some(moment(text)?.0))? as i32);
            }
            (Values::Int32(values), _) => values.push(text.parse().ok()?),
            (Values::Int64(values), ExportType::Time) => values.push(time_micros(text)?),
            (Values::Int64(values), ExportType::Int8) => values.push(text.parse().ok()?),
            (Values::Int64(values), _) => values.push(infinite(i64::MAX).or_else(|| moment_micros(text))?),
            (Values::Float(values), _) => values.push(text.parse().ok()?),
            (Values::Double(values), _) => values.push(text.parse().ok()?),
            (Values::Bytes(values), ExportType::Bytes) => values.push(unhex(text.strip_prefix("\\x")?)?.into()),
            (Values::Bytes(values), _) => values.push(text.into()),
            (Values::Fixed(values), ExportType::Decimal { precision, scale }) => {
                values.push(ByteArray::from(unscaled(text, precision, scale)?.to_be_bytes().to_vec()).into());
            }
            (Values::Fixed(values), _) => values.push(ByteArray::from(unhex(text.replace('-', ""))?).into()),
            (Values::Int96(_), _) => return None,
        }
        Some(())
    }
}

fn unscaled(text: &str, precision: i32, scale: i32) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let padding = "0".repeat((scale as usize).checked_sub(fraction.len())?);
    let value: i128 = format!("{whole}{fraction}{padding}").parse().ok()?;
    (value.unsigned_abs() < 10_u128.pow(precision as u32)).then_some(value)
}

fn time_micros(text: &str) -> Option<i64> {
    if text == "24:00:00" {
        return Some(DAY_MICROS);
    }
    Some(text.parse::<civil::Time>().ok()?.duration_since(civil::Time::MIN).as_micros() as i64)
}

/// A timestamp, in microseconds since 1970.
fn moment_micros(text: &str) -> Option<i64> {
    let (days, micros) = moment(text)?;
    days.checked_mul(DAY_MICROS)?.checked_add(micros)
}

/// A date or a timestamp, in days since 1970 and microseconds since midnight.
fn moment(text: &str) -> Option<(i64, i64)> {
    let (text, is_bc) = text.strip_suffix(" BC").map_or((text, false), |text| (text, true));
    let (date, time) = text.trim_end_matches("+00").split_once(' ').unwrap_or((text, "00:00:00"));
    let (year, (month, day)) = date.split_once('-').and_then(|(year, rest)| Some((year, rest.split_once('-')?)))?;
    let year = year.parse::<i32>().ok().map(|year| i64::from(if is_bc { 1 - year } else { year }))?;
    let date = civil::Date::new((year % CYCLE_YEARS) as i16, month.parse().ok()?, day.parse().ok()?).ok()?;
    Some((date.duration_since(EPOCH.date()).as_hours() / 24 + year / CYCLE_YEARS * CYCLE_DAYS, time_micros(time)?))
}

/// The elements of an array with one dimension that starts at 1.
pub fn array_elements(text: &str) -> Option<Vec<Option<String>>> {
    let mut letters = text.strip_prefix('{')?.strip_suffix('}')?.chars().peekable();
    let mut elements = Vec::new();
    while letters.peek().is_some() {
        let (is_quoted, mut element) = (letters.next_if_eq(&'"').is_some(), String::new());
        while let Some(letter) = letters.next_if(|letter| *letter != if is_quoted { '"' } else { ',' }) {
            match letter {
                '{' if !is_quoted => return None,
                '\\' => element.push(letters.next()?),
                _ => element.push(letter),
            }
        }
        letters.nth(usize::from(is_quoted));
        elements.push(Some(element).filter(|element| is_quoted || element != "NULL"));
    }
    Some(elements)
}
