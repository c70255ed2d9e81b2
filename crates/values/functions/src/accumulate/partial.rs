//! Partial aggregation: states that are computed apart and merged later.
//!
//! Only aggregates whose result does not depend on how the rows are divided take part. Sums of floating-point numbers do
//! not, because their rounding does.

use sqlstate::SqlResult;
use types::{Datum, Numeric};

use super::{Accumulator, State, wrong_type};

impl Accumulator {
    /// Whether merging the states of consecutive runs of rows gives exactly the state of all of them.
    pub fn merges_exactly(&self) -> bool {
        self.has_partial_form()
            || matches!(
                self.state,
                State::SumInterval { .. } | State::AverageInterval { .. } | State::Bits { .. } | State::Variance(..)
            )
    }

    /// Whether [`Accumulator::into_partial`] can express the state.
    pub fn has_partial_form(&self) -> bool {
        matches!(
            self.state,
            State::Count { .. }
                | State::SumInt { .. }
                | State::SumNumeric { .. }
                | State::Average { .. }
                | State::Extreme { .. }
                | State::Boolean { .. }
        )
    }

    /// An estimate of the heap memory of [`Accumulator::into_partial`], in bytes.
    #[inline]
    pub fn partial_bytes(&self) -> usize {
        match &self.state {
            State::SumNumeric { sum: Some(sum) } | State::Average { sum, .. } => sum.heap_bytes(),
            _ => self.bytes(),
        }
    }

    /// The state as one value. This is a wire format.
    pub fn into_partial(self) -> SqlResult<Datum> {
        match self.state {
            State::SumInt { sum, seen: true } => {
                Ok(Datum::tuple([Datum::Int8((sum >> 64) as i64), Datum::Int8(sum as i64)]))
            }
            State::Average { sum, rows } => Ok(Datum::tuple([Datum::Numeric(sum), Datum::Int8(rows)])),
            _ => self.finish(),
        }
    }

    /// Adds so many `rows` to a sum or an average of exact numbers. Together they are `sum / 10^scale`.
    pub fn add_total(&mut self, sum: i128, scale: u16, rows: i64) -> SqlResult<()> {
        let state = match self.state {
            State::SumInt { .. } => State::SumInt { sum, seen: true },
            State::SumNumeric { .. } => State::SumNumeric { sum: Some(Numeric::from_scaled(sum, scale)) },
            State::Average { .. } => State::Average { sum: Numeric::from_scaled(sum, scale), rows },
            _ => return Err(wrong_type()),
        };
        self.merge(Accumulator { state, argument: self.argument, result: self.result })
    }

    /// Merges the state that a range has computed for the same aggregate.
    pub fn merge_partial(&mut self, partial: &Datum) -> SqlResult<()> {
        let fields: &[Datum] = if let Datum::Record(fields) = partial { fields } else { &[] };
        let state = match (&self.state, partial, fields) {
            (_, Datum::Null, _) => return Ok(()),
            (State::Count { all, .. }, Datum::Int8(rows), _) => State::Count { rows: *rows, all: *all },
            (State::SumInt { .. }, _, [Datum::Int8(high), Datum::Int8(low)]) => {
                State::SumInt { sum: i128::from(*high) << 64 | i128::from(low.cast_unsigned()), seen: true }
            }
            (State::SumNumeric { .. }, Datum::Numeric(sum), _) => State::SumNumeric { sum: Some(sum.clone()) },
            (State::Average { .. }, _, [Datum::Numeric(sum), Datum::Int8(rows)]) => {
                State::Average { sum: sum.clone(), rows: *rows }
            }
            (State::Extreme { wanted, .. }, best, _) => State::Extreme { best: best.clone(), wanted: *wanted },
            (State::Boolean { all, .. }, Datum::Bool(value), _) => State::Boolean { value: Some(*value), all: *all },
            _ => return Err(wrong_type()),
        };
        self.merge(Accumulator { state, argument: self.argument, result: self.result })
    }
}
