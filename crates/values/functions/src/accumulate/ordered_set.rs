//! The ordered-set aggregates `percentile_cont`, `percentile_disc` and `mode`. Their rows arrive in the order of WITHIN GROUP.
//!
//! Their memory does not grow with the rows. A percentile is told the number of values first, and keeps only those that it needs.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::{ArrayValue, Datum, Interval, SqlType, same_group};

#[derive(Clone, Copy, Debug)]
enum Statistic {
    Continuous,
    Discrete,
    Mode,
}

#[derive(Clone, Debug)]
pub(super) struct OrderedSet {
    statistic: Statistic,
    /// The direct argument of a percentile: a fraction or an array of fractions.
    fractions: Datum,
    /// The number of values in all, and of those that have arrived.
    count: usize,
    seen: usize,
    /// The positions of the values that a percentile needs, ascending, and those of the values that have arrived.
    positions: Vec<usize>,
    values: Vec<Datum>,
    /// For `mode`: the last and the longest run of equal values.
    last: Repeated,
    longest: Repeated,
}

#[derive(Clone, Debug, Default)]
struct Repeated {
    value: Datum,
    times: usize,
}

impl OrderedSet {
    /// `None` for the name of another aggregate.
    pub fn of(name: &str) -> Option<OrderedSet> {
        let statistic = match name {
            "percentile_cont" => Statistic::Continuous,
            "percentile_disc" => Statistic::Discrete,
            "mode" => Statistic::Mode,
            _ => return None,
        };
        let (fractions, positions, values, last, longest) = Default::default();
        Some(OrderedSet { statistic, fractions, count: 0, seen: 0, positions, values, last, longest })
    }

    pub fn expect_values(&mut self, count: usize) {
        self.count = count;
    }

    pub fn add(&mut self, args: &[Datum], result: SqlType) {
        let Some((value, direct)) = args.split_last().filter(|(value, _)| !value.is_null()) else { return };
        if let Statistic::Mode = self.statistic {
            return self.add_to_mode(value, result);
        }
        if self.seen == 0 {
            self.fractions = direct.first().cloned().unwrap_or_default();
            self.positions = self.needed_positions();
        }
        if self.positions.get(self.values.len()) == Some(&self.seen) {
            self.values.push(value.clone());
        }
        self.seen += 1;
    }

    fn add_to_mode(&mut self, value: &Datum, ty: SqlType) {
        if !same_group(&self.last.value, value, ty) {
            self.last = Repeated { value: value.clone(), times: 0 };
        }
        self.last.times += 1;
        if self.last.times > self.longest.times {
            self.longest = self.last.clone();
        }
    }

    /// An invalid fraction is reported at the end.
    fn needed_positions(&self) -> Vec<usize> {
        let fractions = match &self.fractions {
            Datum::Array(fractions) => &fractions.elements[..],
            fraction => std::slice::from_ref(fraction),
        };
        let exact = fractions.iter().filter_map(|fraction| self.position_of(fraction).ok().flatten());
        let mut positions: Vec<usize> = exact.flat_map(|it| [it.floor() as usize, it.ceil() as usize]).collect();
        positions.sort_unstable();
        positions.dedup();
        positions
    }

    pub fn finish(self, result: SqlType) -> SqlResult<Datum> {
        match (self.statistic, &self.fractions) {
            (Statistic::Mode, _) => Ok(self.longest.value),
            _ if self.seen != self.count => {
                Err(SqlError::new(sqlstate::INTERNAL_ERROR, "a percentile was not told the number of its values"))
            }
            (_, Datum::Array(fractions)) => Ok(Datum::Array(std::sync::Arc::new(ArrayValue {
                element: result.element().unwrap_or(result).base(),
                dimensions: fractions.dimensions.clone(),
                elements: fractions
                    .elements
                    .iter()
                    .map(|fraction| self.percentile(fraction))
                    .collect::<SqlResult<_>>()?,
            }))),
            (_, fraction) => self.percentile(fraction),
        }
    }

    /// The position of a percentile among the values. A continuous one may be between two.
    fn position_of(&self, fraction: &Datum) -> SqlResult<Option<f64>> {
        let Some(fraction) = <Option<f64> as FromDatum>::from_datum(fraction)? else { return Ok(None) };
        if !(0.0..=1.0).contains(&fraction) {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        let count = self.count as f64;
        Ok(Some(match self.statistic {
            Statistic::Discrete => (fraction * count).ceil().max(1.0) - 1.0,
            _ => fraction * (count - 1.0),
        }))
    }

    fn percentile(&self, fraction: &Datum) -> SqlResult<Datum> {
        let Some(position) = self.position_of(fraction)? else { return Ok(Datum::Null) };
        let value_at = |position: f64| &self.values[self.positions.partition_point(|kept| *kept < position as usize)];
        match (value_at(position.floor()), value_at(position.ceil()), position.fract()) {
            (low, _, 0.0) => Ok(low.clone()),
            (Datum::Float8(low), Datum::Float8(high), share) => Ok(Datum::Float8(low + share * (high - low))),
            (low, high, share) => {
                let (low, high) = (<&Interval>::from_datum(low)?, <&Interval>::from_datum(high)?);
                Ok(Datum::Interval(Box::new(high.checked_sub(low)?.scale(|part| part * share)?.checked_add(low)?)))
            }
        }
    }
}
