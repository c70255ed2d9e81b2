//! The state of one aggregate in one group, from which values can be removed exactly.
//!
//! Sums are exact, those of floating-point numbers too. The values are also counted by *class*, because a sum shows as many
//! decimal places as the most precise of its present values, and because NaN and the infinities cannot be subtracted.

use std::collections::BTreeMap;

use planner::optimise::incremental::FoldKind;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Interval, Numeric, SqlType, stored};

use super::consistency::require_consistent;

/// The class of a finite `numeric` is its scale, and that of any other finite value is 0.
const NAN: i64 = -1;
const INFINITY: i64 = -2;
const NEG_INFINITY: i64 = -3;
/// A floating-point sum is -0 only if all its values are.
const NEG_ZERO: i64 = -4;

#[derive(Clone, Default)]
pub(super) struct FoldState {
    /// The number of values in each class that has some.
    counts: BTreeMap<i64, i64>,
    /// The sum of the finite values. That of intervals has months, days and microseconds.
    totals: Vec<Numeric>,
    /// The minimum or maximum.
    pub extreme: Datum,
}

impl FoldState {
    /// Adds so many copies of a value that is not NULL to a count, sum or average.
    pub fn add(&mut self, kind: FoldKind, value: &Datum, weight: i64) -> SqlResult<()> {
        self.add_multiple(kind, value, weight, weight)
    }

    /// Adds `count` values of one class, given their sum.
    pub fn add_sum(&mut self, kind: FoldKind, sum: &Datum, count: i64) -> SqlResult<()> {
        self.add_multiple(kind, sum, 1, count)
    }

    fn add_multiple(&mut self, kind: FoldKind, value: &Datum, factor: i64, weight: i64) -> SqlResult<()> {
        let (class, parts) = if kind == FoldKind::Count { (0, Vec::new()) } else { classify(value)? };
        let count = self.counts.entry(class).or_default();
        *count += weight;
        require_consistent(*count >= 0)?;
        if *count == 0 {
            self.counts.remove(&class);
        }
        self.totals.resize(self.totals.len().max(parts.len()), Numeric::ZERO);
        for (total, part) in self.totals.iter_mut().zip(parts) {
            *total = total.add(&part.mul(&Numeric::from(factor))?)?;
        }
        Ok(())
    }

    pub fn result(&self, kind: FoldKind, ty: SqlType) -> SqlResult<Datum> {
        let count: i64 = self.counts.values().sum();
        let divisor = match kind {
            FoldKind::Min | FoldKind::Max => return Ok(self.extreme.clone()),
            FoldKind::Count => return Ok(Datum::Int8(count)),
            FoldKind::Sum | FoldKind::Average if count == 0 => return Ok(Datum::Null),
            FoldKind::Sum => None,
            FoldKind::Average => Some(count),
        };
        let sum = self.total(0);
        let is_negative_zero = divisor.is_none() && self.counts.get(&NEG_ZERO) == Some(&count);
        Ok(match ty.base() {
            SqlType::FLOAT4 if is_negative_zero => Datum::Float4(-0.0),
            SqlType::FLOAT8 if is_negative_zero => Datum::Float8(-0.0),
            SqlType::INT8 => Datum::Int8(sum.to_i64()?),
            SqlType::FLOAT4 => Datum::Float4(sum.to_f32()?),
            SqlType::FLOAT8 => Datum::Float8(sum.to_f64()? / divisor.unwrap_or(1) as f64),
            SqlType::INTERVAL => {
                let sum = self.interval()?;
                Datum::Interval(Box::new(divisor.map_or(Ok(sum), |count| sum.scale(|part| part / count as f64))?))
            }
            _ if !sum.is_finite() => Datum::Numeric(sum),
            _ => {
                let sum = sum.round(self.counts.keys().next_back().map_or(0, |scale| *scale as i32))?;
                Datum::Numeric(match divisor {
                    Some(count) => sum.div(&Numeric::from(count))?,
                    None => sum,
                })
            }
        })
    }

    fn total(&self, part: usize) -> Numeric {
        match [NAN, INFINITY, NEG_INFINITY].map(|class| self.counts.contains_key(&class)) {
            [true, _, _] | [_, true, true] => Numeric::NAN,
            [_, true, _] => Numeric::INFINITY,
            [_, _, true] => Numeric::NEG_INFINITY,
            _ => self.totals.get(part).cloned().unwrap_or_default(),
        }
    }

    fn interval(&self) -> SqlResult<Interval> {
        let months = self.total(0);
        if !months.is_finite() && !months.is_nan() {
            return Ok(if months.signum() > 0 { Interval::INFINITY } else { Interval::NEG_INFINITY });
        }
        match (months.to_i32(), self.total(1).to_i32(), self.total(2).to_i64()) {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Interval { months, days, micros }),
            _ => Err(SqlError::new(sqlstate::DATETIME_FIELD_OVERFLOW, "interval out of range")),
        }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        stored::put_uint(out, self.counts.len() as u64);
        for (class, count) in &self.counts {
            stored::put_int(out, *class);
            stored::put_int(out, *count);
        }
        stored::put_uint(out, self.totals.len() as u64);
        self.totals.iter().for_each(|total| stored::put(out, &Datum::Numeric(total.clone())));
        stored::put(out, &self.extreme);
    }

    /// The inverse of [`FoldState::put`]. `take_value` reads a value of the aggregate's type.
    pub fn take(input: &mut &[u8], take_value: impl FnOnce(&mut &[u8]) -> SqlResult<Datum>) -> SqlResult<FoldState> {
        let (mut counts, mut totals) = (BTreeMap::new(), Vec::new());
        for _ in 0..stored::take_count(input)? {
            counts.insert(stored::take_int(input)?, stored::take_int(input)?);
        }
        for _ in 0..stored::take_count(input)? {
            let Datum::Numeric(total) = stored::take(input)? else { return Err(stored::Malformed.into()) };
            totals.push(total);
        }
        Ok(FoldState { counts, totals, extreme: take_value(input)? })
    }
}

/// The class of a value, and what it adds to the totals.
fn classify(value: &Datum) -> SqlResult<(i64, Vec<Numeric>)> {
    let number = match value {
        Datum::Int2(value) => Numeric::from(i32::from(*value)),
        Datum::Int4(value) => Numeric::from(*value),
        Datum::Int8(value) => Numeric::from(*value),
        Datum::Numeric(value) => value.clone(),
        Datum::Float4(value) if *value == 0.0 && value.is_sign_negative() => return Ok((NEG_ZERO, Vec::new())),
        Datum::Float8(value) if *value == 0.0 && value.is_sign_negative() => return Ok((NEG_ZERO, Vec::new())),
        Datum::Float4(value) => exactly(f64::from(*value))?,
        Datum::Float8(value) => exactly(*value)?,
        Datum::Interval(it) if it.is_finite() => {
            return Ok((0, vec![it.months.into(), it.days.into(), it.micros.into()]));
        }
        Datum::Interval(it) if it.months > 0 => Numeric::INFINITY,
        Datum::Interval(_) => Numeric::NEG_INFINITY,
        _ => return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the argument of a sum is not a number")),
    };
    Ok(match number.scale() {
        Some(scale) => (if matches!(value, Datum::Numeric(_)) { i64::from(scale) } else { 0 }, vec![number]),
        None if number.is_nan() => (NAN, Vec::new()),
        None => (if number.signum() > 0 { INFINITY } else { NEG_INFINITY }, Vec::new()),
    })
}

/// Converts a float without rounding. A number with n binary places has n decimal places.
fn exactly(value: f64) -> SqlResult<Numeric> {
    if !value.is_finite() {
        return Ok(Numeric::from_f64(value));
    }
    let places = std::iter::successors(Some(value), |it| Some(it * 2.0)).take_while(|it| it.fract() != 0.0).count();
    format!("{value:.places$}").parse()
}
