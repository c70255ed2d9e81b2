//! The ordered-set aggregates `percentile_cont`, `percentile_disc` and `mode`. Their rows arrive in the order of WITHIN GROUP.

use crate::native::FromDatum;
use crate::{ArrayValue, Datum, EvalError, EvalResult, Interval, SqlType, same_group};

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
    values: Vec<Datum>,
    bytes: usize,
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
        Some(OrderedSet { statistic, fractions: Datum::Null, values: Vec::new(), bytes: 0 })
    }

    pub fn add(&mut self, args: &[Datum]) {
        let Some((value, direct)) = args.split_last().filter(|(value, _)| !value.is_null()) else { return };
        if self.values.is_empty() {
            self.fractions = direct.first().cloned().unwrap_or_default();
        }
        self.bytes += size_of::<Datum>() + value.heap_bytes();
        self.values.push(value.clone());
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn finish(self, result: SqlType) -> EvalResult<Datum> {
        match (self.statistic, &self.fractions) {
            (Statistic::Mode, _) => {
                let runs = self.values.chunk_by(|a, b| same_group(a, b, result));
                Ok(runs.min_by_key(|run| std::cmp::Reverse(run.len())).map_or(Datum::Null, |run| run[0].clone()))
            }
            (_, Datum::Array(fractions)) => Ok(Datum::Array(std::sync::Arc::new(ArrayValue {
                element: result.element().unwrap_or(result).base(),
                dimensions: fractions.dimensions.clone(),
                elements: fractions
                    .elements
                    .iter()
                    .map(|fraction| self.percentile(fraction))
                    .collect::<EvalResult<_>>()?,
            }))),
            (_, fraction) => self.percentile(fraction),
        }
    }

    fn percentile(&self, fraction: &Datum) -> EvalResult<Datum> {
        let Some(fraction) = <Option<f64> as FromDatum>::from_datum(fraction)? else { return Ok(Datum::Null) };
        if !(0.0..=1.0).contains(&fraction) {
            let message = format!("percentile value {fraction} is not between 0 and 1");
            return Err(EvalError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        let count = self.values.len() as f64;
        if let Statistic::Discrete = self.statistic {
            return Ok(self.values[((fraction * count).ceil() as usize).max(1) - 1].clone());
        }
        let position = fraction * (count - 1.0);
        match (&self.values[position.floor() as usize], &self.values[position.ceil() as usize], position.fract()) {
            (low, _, 0.0) => Ok(low.clone()),
            (Datum::Float8(low), Datum::Float8(high), share) => Ok(Datum::Float8(low + share * (high - low))),
            (low, high, share) => {
                let (low, high) = (<&Interval>::from_datum(low)?, <&Interval>::from_datum(high)?);
                Ok(Datum::Interval(Box::new(high.checked_sub(low)?.scale(|part| part * share)?.checked_add(low)?)))
            }
        }
    }
}
