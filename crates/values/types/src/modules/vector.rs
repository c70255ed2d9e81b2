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
    load: None,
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
        match values.iter().find(|value| !value.is_finite()) {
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

    fn zip_with(&self, other: &Vector, operation: impl Fn(f32, f32) -> f32) -> SqlResult<impl Iterator<Item = f32>> {
        if self.0.len() != other.0.len() {
            return Err(data_error(format!("different vector dimensions {} and {}", self.0.len(), other.0.len())));
        }
        Ok(self.0.iter().zip(&other.0).map(move |(a, b)| operation(*a, *b)))
    }

    pub fn sum_with(&self, other: &Vector, term: impl Fn(f32, f32) -> f32) -> SqlResult<f64> {
        Ok(f64::from(self.zip_with(other, term)?.sum::<f32>()))
    }

    pub fn dot(&self, other: &Vector) -> SqlResult<f64> {
        self.sum_with(other, |a, b| a * b)
    }

    pub fn combine(&self, other: &Vector, operation: impl Fn(f32, f32) -> f32) -> SqlResult<Vector> {
        Vector::new(self.zip_with(other, operation)?.collect())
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
    Vector::new((0..count).map(|_| input.take().map(f32::from_be_bytes)).collect::<SqlResult<_>>()?)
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
