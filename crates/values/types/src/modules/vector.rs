//! The extension vector: vectors of single-precision numbers.

use super::CustomType;
use crate::binary::Input;
use crate::convert::FromDatum;
use crate::error::invalid_syntax;
use crate::{CustomValue, Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| ty == SqlType::VECTOR,
    parse: |text, _, ctx| parse(text, ctx).map(Datum::custom),
    receive: |input, _, _| receive(input).map(Datum::custom),
    load: Some(|body, _| {
        let mut input = Input(body);
        receive(&mut input).ok().filter(|_| input.0.is_empty()).map(Datum::custom)
    }),
    ordered: true,
};

const DIMENSIONS_MAX: usize = 16_000;

/// At least one element; all are finite.
#[derive(Debug)]
pub struct Vector(pub Vec<f32>);

pub fn data_error(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::DATA_EXCEPTION, message)
}

impl Vector {
    pub fn new(values: Vec<f32>) -> SqlResult<Vector> {
        // Unlike a search, a loop without an exit is vectorised.
        let are_finite = values.iter().fold(true, |all, value| all & value.is_finite());
        let invalid = if are_finite { None } else { values.iter().find(|value| !value.is_finite()) };
        match invalid {
            Some(value) if value.is_nan() => Err(data_error("NaN not allowed in vector")),
            Some(_) => Err(data_error("infinite value not allowed in vector")),
            None if values.is_empty() => Err(data_error("vector must have at least 1 dimension")),
            None if values.len() > DIMENSIONS_MAX => {
                let message = format!("vector cannot have more than {DIMENSIONS_MAX} dimensions");
                Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
            }
            None => Ok(Vector(values)),
        }
    }

    fn check_dimensions(&self, other: &Vector) -> SqlResult<()> {
        if self.0.len() != other.0.len() {
            return Err(data_error(format!("different vector dimensions {} and {}", self.0.len(), other.0.len())));
        }
        Ok(())
    }

    /// The sums of `N` terms over the pairs of elements, in one pass.
    ///
    /// The terms are added in their order. Indexes and generated columns store the results, so the rounding must not change.
    #[inline]
    pub fn sums_with<const N: usize>(
        &self,
        other: &Vector,
        terms: impl Fn(f32, f32) -> [f32; N],
    ) -> SqlResult<[f64; N]> {
        self.check_dimensions(other)?;
        let mut sums = [-0.0_f32; N];
        for (a, b) in self.0.iter().zip(&other.0) {
            sums.iter_mut().zip(terms(*a, *b)).for_each(|(sum, term)| *sum += term);
        }
        Ok(sums.map(f64::from))
    }

    pub fn sum_with(&self, other: &Vector, term: impl Fn(f32, f32) -> f32) -> SqlResult<f64> {
        Ok(self.sums_with(other, |a, b| [term(a, b)])?[0])
    }

    pub fn dot(&self, other: &Vector) -> SqlResult<f64> {
        self.sum_with(other, |a, b| a * b)
    }

    pub fn combine(&self, other: &Vector, operation: impl Fn(f32, f32) -> f32) -> SqlResult<Vector> {
        self.check_dimensions(other)?;
        Vector::new(self.0.iter().zip(&other.0).map(|(a, b)| operation(*a, *b)).collect())
            .map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"))
    }

    pub fn norm(&self) -> f64 {
        self.0.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt()
    }

    pub fn divided(&self, divisor: f64) -> Vector {
        Vector(self.0.iter().map(|value| (f64::from(*value) / divisor) as f32).collect())
    }
}

fn parse(text: &str, ctx: &EvalContext<'_>) -> SqlResult<Vector> {
    let list = text.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let list = list.ok_or_else(|| invalid_syntax("vector", text))?;
    let number =
        |item| f32::from_datum(&Datum::parse(item, SqlType::FLOAT4, ctx).map_err(|_| invalid_syntax("vector", text))?);
    Vector::new(list.split(',').filter(|_| !list.trim().is_empty()).map(number).collect::<SqlResult<_>>()?)
}

fn receive(input: &mut Input<'_>) -> SqlResult<Vector> {
    let (count, _reserved) = (input.u16()?, input.u16()?);
    let (elements, _) = input.bytes(4 * usize::from(count))?.as_chunks::<4>();
    Vector::new(elements.iter().map(|bytes| f32::from_be_bytes(*bytes)).collect())
}

impl CustomValue for Vector {
    fn ty(&self) -> SqlType {
        SqlType::VECTOR
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        for (index, value) in self.0.iter().enumerate() {
            out.push(if index == 0 { '[' } else { ',' });
            // The default settings give the shortest exact form, whatever extra_float_digits is.
            Datum::Float4(*value).to_text(SqlType::FLOAT4, &EvalContext::detached(), out)?;
        }
        out.push(']');
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend([(self.0.len() as u16).to_be_bytes(), [0, 0]].concat());
        out.extend(self.0.iter().flat_map(|value| value.to_be_bytes()));
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|value| keyspace::encoding::put_f64(out, f64::from(*value)));
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Vector>() + size_of_val(&self.0[..])
    }

    fn coerce(&self, to: SqlType, _: bool) -> SqlResult<Option<Datum>> {
        match usize::try_from(to.typmod) {
            Ok(expected) if expected != self.0.len() => {
                Err(data_error(format!("expected {expected} dimensions, not {}", self.0.len())))
            }
            _ => Ok(None),
        }
    }
}
