//! Type modifiers: the numbers in `numeric(10,2)`, packed as PostgreSQL packs them.

use super::spatial::{self, Modifier};
use crate::{Oid, SqlType};
use sqlstate::{SqlError, SqlResult};

/// The varlena header size, which PostgreSQL adds to the length in a modifier.
const HEADER: i32 = 4;
const LENGTH_MAX: i32 = 10 * 1024 * 1024;
const PRECISION_MAX: i32 = 1000;
const TIME_PRECISION_MAX: i32 = 6;
const INTERVAL_FULL_RANGE: i32 = 0x7fff;
const INTERVAL_FULL_PRECISION: i32 = 0xffff;

/// Fields of an interval's range, as bits of the upper half of its modifier.
pub(crate) mod interval_field {
    pub const MONTH: i32 = 1 << 1;
    pub const YEAR: i32 = 1 << 2;
    pub const DAY: i32 = 1 << 3;
    pub const HOUR: i32 = 1 << 10;
    pub const MINUTE: i32 = 1 << 11;
    pub const SECOND: i32 = 1 << 12;
}

/// The modifier of `type(words)`, whose words are numbers, strings or identifiers.
pub fn typmod_of_words(oid: Oid, words: &[&str]) -> SqlResult<i32> {
    let scalar = SqlType::from(oid).element().unwrap_or(oid.into());
    if scalar.is_postgis_shape() {
        return Modifier::pack(scalar, words);
    }
    let number = |word: &&str| word.parse().map_err(|_| crate::invalid_syntax("integer", word));
    typmod_in(oid, &words.iter().map(number).collect::<SqlResult<Vec<i32>>>()?)
}

/// The modifier of `type(args)`. The error is 22023 if the arguments are invalid for the type.
pub fn typmod_in(oid: Oid, args: &[i32]) -> SqlResult<i32> {
    match SqlType::from(oid) {
        SqlType::VARCHAR => length(args, "varchar", LENGTH_MAX).map(|n| n + HEADER),
        SqlType::BPCHAR => length(args, "char", LENGTH_MAX).map(|n| n + HEADER),
        SqlType::NUMERIC => numeric(args),
        SqlType::TIME => precision(args, "TIME", ""),
        SqlType::TIMETZ => precision(args, "TIME", " WITH TIME ZONE"),
        SqlType::TIMESTAMP => precision(args, "TIMESTAMP", ""),
        SqlType::TIMESTAMPTZ => precision(args, "TIMESTAMP", " WITH TIME ZONE"),
        SqlType::INTERVAL => interval(args),
        SqlType::BIT => length(args, "bit", LENGTH_MAX * 8),
        SqlType::VARBIT => length(args, "varbit", LENGTH_MAX * 8),
        SqlType::VECTOR => length(args, "vector", LENGTH_MAX),
        SqlType::HALFVEC => length(args, "halfvec", 16_000),
        ty => match ty.entry() {
            Some(entry) if entry.is_array() => typmod_in(entry.element, args),
            _ => Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                format!("type modifier is not allowed for type \"{}\"", type_name(oid)),
            )),
        },
    }
}

fn type_name(oid: Oid) -> &'static str {
    super::by_oid(oid).map_or("???", |entry| entry.name)
}

fn length(args: &[i32], name: &str, most: i32) -> SqlResult<i32> {
    match args {
        [n] if *n < 1 => Err(SqlError::invalid_parameter(format!("length for type {name} must be at least 1"))),
        [n] if *n > most => Err(SqlError::invalid_parameter(format!("length for type {name} cannot exceed {most}"))),
        [n] => Ok(*n),
        _ => Err(SqlError::invalid_parameter("invalid type modifier")),
    }
}

fn numeric(args: &[i32]) -> SqlResult<i32> {
    let (precision, scale) = match args {
        [precision] => (*precision, 0),
        [precision, scale] => (*precision, *scale),
        _ => return Err(SqlError::invalid_parameter("invalid NUMERIC type modifier")),
    };
    if !(1..=PRECISION_MAX).contains(&precision) {
        let message = format!("NUMERIC precision {precision} must be between 1 and {PRECISION_MAX}");
        return Err(SqlError::invalid_parameter(message));
    }
    if !(-PRECISION_MAX..=PRECISION_MAX).contains(&scale) {
        let message = format!("NUMERIC scale {scale} must be between -{PRECISION_MAX} and {PRECISION_MAX}");
        return Err(SqlError::invalid_parameter(message));
    }
    Ok(((precision << 16) | (scale & 0x7ff)) + HEADER)
}

fn precision(args: &[i32], name: &str, zone: &str) -> SqlResult<i32> {
    match args {
        [n] if *n < 0 => Err(SqlError::invalid_parameter(format!("{name}({n}){zone} precision must not be negative"))),
        // PostgreSQL warns and reduces the precision to the maximum.
        [n] => Ok((*n).min(TIME_PRECISION_MAX)),
        _ => Err(SqlError::invalid_parameter("invalid type modifier")),
    }
}

/// `[range]` or `[range, precision]`, the range as bits of [`interval_field`].
fn interval(args: &[i32]) -> SqlResult<i32> {
    let invalid = || Err(SqlError::invalid_parameter("invalid INTERVAL type modifier"));
    match args {
        [range, ..] if interval_fields(*range).is_none() => invalid(),
        [range] => Ok((*range << 16) | INTERVAL_FULL_PRECISION),
        [_, n] if *n < 0 => Err(SqlError::invalid_parameter(format!("INTERVAL({n}) precision must not be negative"))),
        [range, n] => Ok((*range << 16) | (*n).min(TIME_PRECISION_MAX)),
        _ => invalid(),
    }
}

/// The interval modifier of `interval(n)`.
pub(crate) fn interval_precision_only(n: i32) -> SqlResult<i32> {
    interval(&[INTERVAL_FULL_RANGE, n])
}

/// `(range bits or None for all, precision or None for full)` of an interval's modifier.
pub(crate) fn interval_parts(typmod: i32) -> (Option<i32>, Option<i32>) {
    if typmod < 0 {
        return (None, None);
    }
    let (range, precision) = ((typmod >> 16) & 0x7fff, typmod & 0xffff);
    ((range != INTERVAL_FULL_RANGE).then_some(range), (precision != INTERVAL_FULL_PRECISION).then_some(precision))
}

/// Precision and scale of a numeric's modifier; `None` if it has none.
pub fn numeric_precision_and_scale(typmod: i32) -> Option<(i32, i32)> {
    if typmod < HEADER {
        return None;
    }
    let packed = typmod - HEADER;
    Some(((packed >> 16) & 0xffff, ((packed & 0x7ff) ^ 1024) - 1024))
}

/// The length in characters of a varchar's or bpchar's modifier.
pub(crate) fn character_length(typmod: i32) -> Option<usize> {
    typmod.checked_sub(HEADER).filter(|n| (1..=LENGTH_MAX).contains(n)).map(|n| n as usize)
}

/// The modifier as it follows the type's name, with its parentheses.
pub fn typmod_out(oid: Oid, typmod: i32) -> String {
    if typmod < 0 {
        return String::new();
    }
    match SqlType::from(oid) {
        SqlType::VARCHAR | SqlType::BPCHAR => format!("({})", typmod - HEADER),
        SqlType::NUMERIC => numeric_precision_and_scale(typmod).map_or(String::new(), |(p, s)| format!("({p},{s})")),
        SqlType::TIME | SqlType::TIMESTAMP => format!("({typmod}) without time zone"),
        SqlType::TIMETZ | SqlType::TIMESTAMPTZ => format!("({typmod}) with time zone"),
        SqlType::INTERVAL => interval_out(typmod),
        SqlType::GEOMETRY | SqlType::GEOGRAPHY => spatial::text(typmod),
        ty if ty.entry().is_some_and(|entry| entry.is_array()) => {
            typmod_out(ty.entry().map_or(oid, |e| e.element), typmod)
        }
        _ => format!("({typmod})"),
    }
}

fn interval_out(typmod: i32) -> String {
    let (range, precision) = interval_parts(typmod);
    let fields = range.and_then(interval_fields).unwrap_or_default();
    precision.map_or(fields.to_owned(), |n| format!("{fields}({n})"))
}

/// The words that follow `interval` for a range; `None` if the range is invalid.
fn interval_fields(range: i32) -> Option<&'static str> {
    use interval_field::*;
    Some(match range {
        INTERVAL_FULL_RANGE => "",
        YEAR => " year",
        MONTH => " month",
        DAY => " day",
        HOUR => " hour",
        MINUTE => " minute",
        SECOND => " second",
        _ if range == YEAR | MONTH => " year to month",
        _ if range == DAY | HOUR => " day to hour",
        _ if range == DAY | HOUR | MINUTE => " day to minute",
        _ if range == DAY | HOUR | MINUTE | SECOND => " day to second",
        _ if range == HOUR | MINUTE => " hour to minute",
        _ if range == HOUR | MINUTE | SECOND => " hour to second",
        _ if range == MINUTE | SECOND => " minute to second",
        _ => return None,
    })
}
