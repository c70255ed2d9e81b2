//! Accumulating a run of words at once.

use std::cmp::Ordering;

use sqlstate::SqlResult;
use types::word::Kind;
use types::{Datum, EvalContext, Numeric};

use super::{Accumulator, State};

impl Accumulator {
    /// Has the effect of [`Accumulator::update`] for each of the words. There is at least one.
    pub fn add_words(&mut self, kind: Kind, words: &[i64], ctx: &EvalContext<'_>) -> SqlResult<()> {
        let total = || words.iter().map(|word| i128::from(*word)).sum::<i128>();
        let scale = match kind {
            Kind::Decimal(scale) => Some(scale),
            _ => kind.is_integer().then_some(0),
        };
        match (&mut self.state, scale) {
            (State::Count { rows, .. }, _) => *rows += words.len() as i64,
            (State::SumInt { sum, seen }, _) if kind.is_integer() => (*sum, *seen) = (*sum + total(), true),
            (State::SumNumeric { .. }, Some(scale)) => {
                self.update(&[Datum::Numeric(Numeric::from_scaled(total(), scale))], ctx)?;
            }
            (State::Average { sum, rows }, Some(scale)) => {
                *sum = sum.add(&Numeric::from_scaled(total(), scale))?;
                *rows += words.len() as i64;
            }
            (State::Extreme { wanted, .. }, _) if kind != Kind::Float8 => {
                let best = if *wanted == Ordering::Less { words.iter().min() } else { words.iter().max() };
                self.update(&[best.map_or(Datum::Null, |word| kind.datum(*word))], ctx)?;
            }
            _ => words.iter().try_for_each(|word| self.update(&[kind.datum(*word)], ctx))?,
        }
        Ok(())
    }
}
