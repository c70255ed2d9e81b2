//! The fraction of a table's rows that have given values in a column, according to its statistics.

use std::cmp::Ordering;
use std::mem::discriminant;

use types::{Datum, compare};

use crate::statistics::{ColumnStatistics, grouping_key};

const MICROS_PER_DAY: f64 = 86_400e6;

impl ColumnStatistics {
    /// The fraction of the rows with an average value.
    pub(super) fn average_fraction(&self) -> f64 {
        (1.0 - self.null_fraction) / self.distinct
    }

    /// The fraction of the rows with one value, if that is common.
    pub(super) fn common_fraction(&self, value: &Datum) -> Option<f64> {
        if let (Some((Datum::Int4(_), _)), Datum::Int4(_))
        | (Some((Datum::Int8(_), _)), Datum::Int8(_))
        | (Some((Datum::Text(_), _)), Datum::Text(_)) = (self.common.first(), value)
        {
            // Each execution of a prepared statement looks up its parameters.
            let (keys, wanted) = (self.common_keys(), grouping_key(value, self.ty));
            return keys.binary_search_by(|(key, _)| key.cmp(&wanted)).ok().map(|position| keys[position].1);
        }
        self.common.iter().find(|(common, _)| self.order(common, value) == Some(Ordering::Equal)).map(|it| it.1)
    }

    /// The fraction of the rows with a value that is assumed to occur.
    pub fn fraction_of(&self, value: &Datum) -> f64 {
        self.common_fraction(value).unwrap_or_else(|| self.uncommon_fraction() / self.uncommon_values())
    }

    /// The number of values that are not common. It is at least one, because new ones may have come since ANALYZE.
    pub(super) fn uncommon_values(&self) -> f64 {
        (self.distinct - self.common.len() as f64).max(1.0)
    }

    /// The fraction of the rows with a value below `bound`; `None` if the two cannot be compared.
    pub(super) fn fraction_below(&self, bound: &Datum, inclusive: bool) -> Option<f64> {
        let mut fraction = 0.0;
        for (value, own) in &self.common {
            let order = self.order(value, bound)?;
            fraction += if order.is_lt() || inclusive && order.is_eq() { *own } else { 0.0 };
        }
        Some(fraction + self.uncommon_fraction() * self.position_in_histogram(bound)?)
    }

    pub(super) fn uncommon_fraction(&self) -> f64 {
        (1.0 - self.null_fraction - self.common.iter().map(|(_, fraction)| fraction).sum::<f64>()).max(0.0)
    }

    /// From 0 at the first bound to 1 at the last. Within a bucket, numbers and times are assumed to be spread evenly.
    fn position_in_histogram(&self, value: &Datum) -> Option<f64> {
        let Some(first) = self.histogram.first() else { return Some(0.5) };
        self.order(first, value)?;
        let below = self.histogram.partition_point(|bound| self.order(bound, value) == Some(Ordering::Less));
        if below == 0 || below == self.histogram.len() {
            return Some(if below == 0 { 0.0 } else { 1.0 });
        }
        let within = || {
            let (low, high) = (scalar(&self.histogram[below - 1])?, scalar(&self.histogram[below])?);
            Some((scalar(value)? - low) / (high - low)).filter(|part| (0.0..=1.0).contains(part))
        };
        Some(((below - 1) as f64 + within().unwrap_or(0.5)) / (self.histogram.len() - 1) as f64)
    }

    fn order(&self, own: &Datum, other: &Datum) -> Option<Ordering> {
        match (own, other) {
            (Datum::Int4(own), Datum::Int4(other)) => Some(own.cmp(other)),
            (Datum::Int8(own), Datum::Int8(other)) => Some(own.cmp(other)),
            _ if discriminant(own) == discriminant(other) => Some(compare(own, other, self.ty)),
            _ => scalar(own)?.partial_cmp(&scalar(other)?),
        }
    }
}

/// A number, or a time in microseconds. Time zones are ignored.
pub(super) fn scalar(value: &Datum) -> Option<f64> {
    Some(match value {
        Datum::Int2(value) => f64::from(*value),
        Datum::Int4(value) => f64::from(*value),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::TimestampTz(value) => *value as f64,
        Datum::Float4(value) => f64::from(*value),
        Datum::Float8(value) => *value,
        Datum::Numeric(value) => value.to_f64_lossy(),
        Datum::Date(days) => f64::from(*days) * MICROS_PER_DAY,
        Datum::Interval(length) => length.comparison_micros() as f64,
        _ => return None,
    })
}
