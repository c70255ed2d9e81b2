//! Values that fit into 64 bits, as columns hold them.

use crate::{Datum, Numeric, SqlType};

/// Which [`Datum`] a word stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bool,
    Int2,
    Int4,
    Int8,
    /// The bits of the number. This is the only kind whose words do not sort as their values do.
    Float8,
    Date,
    Time,
    Timestamp,
    TimestampTz,
    /// The mantissa of a numeric with this scale.
    Decimal(u16),
}

impl Kind {
    #[inline]
    pub fn split(value: &Datum) -> Option<(Kind, i64)> {
        Some(match value {
            Datum::Bool(value) => (Kind::Bool, i64::from(*value)),
            Datum::Int2(value) => (Kind::Int2, i64::from(*value)),
            Datum::Int4(value) => (Kind::Int4, i64::from(*value)),
            Datum::Int8(value) => (Kind::Int8, *value),
            Datum::Float8(value) => (Kind::Float8, value.to_bits().cast_signed()),
            Datum::Date(value) => (Kind::Date, i64::from(*value)),
            Datum::Time(value) => (Kind::Time, *value),
            Datum::Timestamp(value) => (Kind::Timestamp, *value),
            Datum::TimestampTz(value) => (Kind::TimestampTz, *value),
            Datum::Numeric(value) => {
                let (mantissa, scale) = value.as_scaled()?;
                (Kind::Decimal(scale), i64::try_from(mantissa).ok()?)
            }
            _ => return None,
        })
    }

    /// The inverse of [`Kind::split`].
    #[inline]
    pub fn datum(self, word: i64) -> Datum {
        match self {
            Kind::Bool => Datum::Bool(word != 0),
            Kind::Int2 => Datum::Int2(word as i16),
            Kind::Int4 => Datum::Int4(word as i32),
            Kind::Int8 => Datum::Int8(word),
            Kind::Float8 => Datum::Float8(f64::from_bits(word.cast_unsigned())),
            Kind::Date => Datum::Date(word as i32),
            Kind::Time => Datum::Time(word),
            Kind::Timestamp => Datum::Timestamp(word),
            Kind::TimestampTz => Datum::TimestampTz(word),
            Kind::Decimal(scale) => Datum::Numeric(Numeric::from_scaled(i128::from(word), scale)),
        }
    }

    #[inline]
    pub fn is_integer(self) -> bool {
        matches!(self, Kind::Int2 | Kind::Int4 | Kind::Int8)
    }

    /// Whether the operators of a type are those of its words.
    #[inline]
    pub fn serves(ty: SqlType) -> bool {
        use SqlType as T;
        let is_number = matches!(ty.base(), T::INT2 | T::INT4 | T::INT8 | T::NUMERIC | T::FLOAT8);
        is_number || matches!(ty.base(), T::BOOL | T::DATE | T::TIME | T::TIMESTAMP | T::TIMESTAMPTZ)
    }
}
