//! The scalar types of Parquet: the SQL type of each, and its values in PostgreSQL's text forms.

use half::f16;
use jiff::civil::DateTime;
use jiff::{SignedDuration, civil};
use num_bigint::BigInt;
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical};
use parquet::schema::types::Type;

use super::Values;
use crate::{Kind, date, hex};

pub const MILLIS: i64 = 1_000;
pub const MICROS: i64 = 1_000_000;
pub const NANOS: i64 = 1_000_000_000;

pub const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// The calendar repeats itself after this many years and days. That extends `jiff`, whose years end at 9999.
pub const CYCLE_YEARS: i64 = 400;
pub const CYCLE_DAYS: i64 = 146_097;

/// The precision of `numeric(p, s)` is at most this.
const PRECISION_MAX: i32 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    Boolean,
    Integer {
        bits: u8,
        is_signed: bool,
    },
    Float16,
    Float,
    Double,
    Decimal {
        precision: i32,
        scale: i32,
    },
    Date,
    Time {
        per_second: i64,
    },
    Timestamp {
        per_second: i64,
        is_utc: bool,
    },
    /// The timestamp of Impala and Spark, whose type does not say whether it is in UTC.
    Int96 {
        is_utc: bool,
    },
    /// A month, a quarter or a year of pandas, counted from 1970. It is read as its first day.
    Period {
        months: i64,
    },
    Duration {
        per_second: i64,
    },
    Interval,
    Text,
    Json,
    Uuid,
    Binary,
    /// In the format WKB. The SRID 0 is an unknown system.
    Geometry {
        srid: u32,
        is_spherical: bool,
    },
}

impl Scalar {
    pub fn of(field: &Type) -> Result<Scalar, String> {
        let per_second = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => MILLIS,
            TimeUnit::MICROS => MICROS,
            TimeUnit::NANOS => NANOS,
        };
        // The other logical types have a converted type that says the same.
        Ok(match field.get_basic_info().logical_type_ref() {
            Some(LogicalType::Time(time)) => Scalar::Time { per_second: per_second(&time.unit) },
            Some(LogicalType::Timestamp(it)) => {
                Scalar::Timestamp { per_second: per_second(&it.unit), is_utc: it.is_adjusted_to_u_t_c }
            }
            Some(LogicalType::Uuid) => Scalar::Uuid,
            Some(LogicalType::Float16) => Scalar::Float16,
            Some(LogicalType::Unknown) => Scalar::Text,
            _ if field.get_precision() > PRECISION_MAX => {
                return Err(format!("its column \"{}\" has more than {PRECISION_MAX} digits", field.name()));
            }
            _ => Scalar::of_converted(field),
        })
    }

    fn of_converted(field: &Type) -> Scalar {
        use ConvertedType as C;
        let integer = |bits, is_signed| Scalar::Integer { bits, is_signed };
        match (field.get_basic_info().converted_type(), field.get_physical_type()) {
            (C::UTF8 | C::ENUM, _) => Scalar::Text,
            (C::JSON, _) => Scalar::Json,
            (C::DECIMAL, _) => Scalar::Decimal { precision: field.get_precision(), scale: field.get_scale() },
            (C::DATE, _) => Scalar::Date,
            (C::TIME_MILLIS, _) => Scalar::Time { per_second: MILLIS },
            (C::TIME_MICROS, _) => Scalar::Time { per_second: MICROS },
            (C::TIMESTAMP_MILLIS, _) => Scalar::Timestamp { per_second: MILLIS, is_utc: true },
            (C::TIMESTAMP_MICROS, _) => Scalar::Timestamp { per_second: MICROS, is_utc: true },
            (C::INTERVAL, _) => Scalar::Interval,
            (C::INT_8 | C::UINT_8 | C::INT_16, _) => integer(16, true),
            (C::UINT_32, _) => integer(32, false),
            (C::UINT_64, _) => integer(64, false),
            (_, Physical::BOOLEAN) => Scalar::Boolean,
            (_, Physical::INT32) => integer(32, true),
            (_, Physical::INT64) => integer(64, true),
            (_, Physical::INT96) => Scalar::Int96 { is_utc: false },
            (_, Physical::FLOAT) => Scalar::Float,
            (_, Physical::DOUBLE) => Scalar::Double,
            (_, Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY) => Scalar::Binary,
        }
    }

    pub fn sql_type(self) -> String {
        let name = match self {
            Scalar::Integer { bits: 16, .. } => "smallint",
            Scalar::Integer { bits: 32, is_signed: true } => "integer",
            Scalar::Integer { bits: 64, is_signed: false } => "numeric(20)",
            Scalar::Float16 | Scalar::Float => "real",
            Scalar::Double => "double precision",
            Scalar::Decimal { precision, scale } => return format!("numeric({precision},{scale})"),
            Scalar::Time { .. } => "time",
            Scalar::Duration { .. } | Scalar::Interval => "interval",
            Scalar::Uuid => "uuid",
            Scalar::Geometry { is_spherical: false, .. } => "geometry",
            Scalar::Geometry { is_spherical: true, .. } => "geography",
            _ => self.kind().sql_type(),
        };
        name.to_owned()
    }

    pub fn kind(self) -> Kind {
        match self {
            Scalar::Boolean => Kind::Boolean,
            Scalar::Integer { .. } => Kind::Integer,
            Scalar::Float16 | Scalar::Float | Scalar::Double | Scalar::Decimal { .. } => Kind::Numeric,
            Scalar::Date | Scalar::Period { .. } => Kind::Date,
            Scalar::Timestamp { is_utc: false, .. } | Scalar::Int96 { is_utc: false } => Kind::Timestamp,
            Scalar::Timestamp { is_utc: true, .. } | Scalar::Int96 { is_utc: true } => Kind::TimestampTz,
            Scalar::Json => Kind::Json,
            Scalar::Binary => Kind::Binary,
            Scalar::Time { .. }
            | Scalar::Duration { .. }
            | Scalar::Interval
            | Scalar::Text
            | Scalar::Uuid
            | Scalar::Geometry { .. } => Kind::Text,
        }
    }

    /// `None` if the value is not valid for the type.
    pub fn text(self, values: &Values, index: usize) -> Option<String> {
        match values {
            Values::Boolean(values) => Some(values.get(index)?.to_string()),
            Values::Int32(values) => self.text_of_integer((*values.get(index)?).into()),
            Values::Int64(values) => self.text_of_integer(*values.get(index)?),
            Values::Int96(values) => {
                // The count of nanoseconds would overflow in 2262.
                let value = values.get(index)?;
                let nanos = (u64::from(value.data()[1]) << 32 | u64::from(value.data()[0])).cast_signed() % 1_000;
                let since_epoch = SignedDuration::from_micros(value.to_micros()) + SignedDuration::from_nanos(nanos);
                timestamp_text(since_epoch, self == Scalar::Int96 { is_utc: true })
            }
            Values::Float(values) => Some(float_text(values.get(index)?)),
            Values::Double(values) => Some(float_text(values.get(index)?)),
            Values::Bytes(values) => self.text_of_bytes(values.get(index)?.data()),
            Values::Fixed(values) => self.text_of_bytes(values.get(index)?.data()),
        }
    }

    fn text_of_integer(self, value: i64) -> Option<String> {
        let duration =
            |per_second| SignedDuration::new(value / per_second, (value % per_second * (NANOS / per_second)) as i32);
        let infinity = || (if value > 0 { "infinity" } else { "-infinity" }).to_owned();
        Some(match self {
            Scalar::Integer { bits: 32, is_signed: false } => (value as u32).to_string(),
            Scalar::Integer { bits: 64, is_signed: false } => (value as u64).to_string(),
            Scalar::Decimal { scale, .. } => decimal_text(&value.to_be_bytes(), scale),
            Scalar::Date if value.abs() == i64::from(i32::MAX) => infinity(),
            Scalar::Date => moment_text(SignedDuration::from_hours(value * 24), |_| String::new())?,
            Scalar::Time { per_second } if value == 24 * 3600 * per_second => "24:00:00".to_owned(),
            Scalar::Time { per_second } => civil::Time::MIN.checked_add(duration(per_second)).ok()?.to_string(),
            Scalar::Timestamp { .. } if value.saturating_abs() == i64::MAX => infinity(),
            Scalar::Timestamp { per_second, is_utc } => timestamp_text(duration(per_second), is_utc)?,
            Scalar::Period { months } => {
                let since_epoch = jiff::Span::new().try_months(value.checked_mul(months)?).ok()?;
                EPOCH.date().checked_add(since_epoch).ok()?.to_string()
            }
            Scalar::Duration { per_second } => date::duration_text(value, per_second),
            _ => value.to_string(),
        })
    }

    fn text_of_bytes(self, bytes: &[u8]) -> Option<String> {
        Some(match (self, bytes.as_chunks::<4>()) {
            (Scalar::Text | Scalar::Json, _) => std::str::from_utf8(bytes).ok()?.to_owned(),
            (Scalar::Decimal { scale, .. }, _) if bytes.len() <= PRECISION_MAX as usize => decimal_text(bytes, scale),
            (Scalar::Float16, _) => float_text(&f16::from_le_bytes(bytes.try_into().ok()?).to_f32()),
            (Scalar::Interval, ([months, days, millis], [])) => {
                let [months, days, millis] = [months, days, millis].map(|part| i32::from_le_bytes(*part));
                format!("{months} months {days} days {} milliseconds", millis as u32)
            }
            (Scalar::Uuid, ([_, _, _, _], [])) => [0..4, 4..6, 6..8, 8..10, 10..16].map(|it| hex(&bytes[it])).join("-"),
            (Scalar::Geometry { srid: 0, .. }, _) => hex(bytes),
            (Scalar::Geometry { srid, .. }, _) => format!("SRID={srid};{}", hex(bytes)),
            (Scalar::Binary, _) => format!("\\x{}", hex(bytes)),
            _ => return None,
        })
    }
}

/// The shortest text that reads back as the same number.
fn float_text(value: &impl std::fmt::Debug) -> String {
    format!("{value:?}").replace("inf", "Infinity")
}

fn timestamp_text(since_epoch: SignedDuration, is_utc: bool) -> Option<String> {
    moment_text(since_epoch, |time| format!(" {time}{}", if is_utc { "+00" } else { "" }))
}

fn moment_text(since_epoch: SignedDuration, time_text: impl Fn(civil::Time) -> String) -> Option<String> {
    let cycles = since_epoch.as_hours() / (24 * CYCLE_DAYS);
    let moment = EPOCH.checked_add(since_epoch - SignedDuration::from_hours(cycles * 24 * CYCLE_DAYS)).ok()?;
    let year = i64::from(moment.year()) + cycles * CYCLE_YEARS;
    let (year, era) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    Some(format!("{year:04}-{:02}-{:02}{}{era}", moment.month(), moment.day(), time_text(moment.time())))
}

/// `bytes` is the unscaled value in big-endian two's complement.
fn decimal_text(bytes: &[u8], scale: i32) -> String {
    let (unscaled, scale) = (BigInt::from_signed_bytes_be(bytes), scale.max(0) as usize);
    let mut text = format!("{:01$}", unscaled.magnitude(), scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    if unscaled < BigInt::ZERO { format!("-{text}") } else { text }
}
