//! A comparison with a constant, as the interval of the words that satisfy it.

use types::Datum;
use types::datetime::{DAY, is_finite_timestamp};
use types::word::Kind;

/// Both bounds are included. It is empty if `low` is above `high`.
#[derive(Clone, Copy)]
pub(crate) struct Interval {
    pub low: i64,
    pub high: i64,
}

impl Interval {
    /// The words of this kind for which `word operator constant` holds. `None` if they form no interval, or if it is unknown.
    pub fn of(kind: Kind, operator: &str, constant: &Datum) -> Option<Interval> {
        let (own, word) = Kind::split(constant)?;
        let power = |digits: u16| 10_i64.checked_pow(digits.into()).map(i128::from);
        // In the unit of the words, the constant is `numerator / denominator`.
        let (numerator, denominator) = match (kind, own) {
            (Kind::Float8, _) => return None,
            (a, b) if a == b || a.is_integer() && b.is_integer() => (i128::from(word), 1),
            (Kind::Decimal(a), Kind::Decimal(b)) if a > b => (i128::from(word) * power(a - b)?, 1),
            (Kind::Decimal(a), Kind::Decimal(b)) => (word.into(), power(b - a)?),
            (Kind::Date, Kind::Timestamp) if is_finite_timestamp(word) => (word.into(), DAY.into()),
            _ => return None,
        };
        let floor = numerator.div_euclid(denominator);
        let ceiling = floor + i128::from(floor * denominator != numerator);
        let (low, high) = match operator {
            "=" => (ceiling, floor),
            "<" => (i64::MIN.into(), ceiling - 1),
            "<=" => (i64::MIN.into(), floor),
            ">" => (floor + 1, i64::MAX.into()),
            ">=" => (ceiling, i64::MAX.into()),
            _ => return None,
        };
        Some(Interval { low: low.try_into().ok()?, high: high.try_into().ok()? })
    }

    #[inline]
    pub fn contains(self, word: i64) -> bool {
        (self.low <= word) & (word <= self.high)
    }

    pub fn intersection(self, other: Interval) -> Interval {
        Interval { low: self.low.max(other.low), high: self.high.min(other.high) }
    }

    /// Whether it has all the words within these bounds, or none. `None` if it has some.
    pub fn decides(self, (min, max): (i64, i64)) -> Option<bool> {
        let has_none = self.high < self.low || self.high < min || max < self.low;
        (has_none || self.low <= min && max <= self.high).then_some(!has_none)
    }
}
