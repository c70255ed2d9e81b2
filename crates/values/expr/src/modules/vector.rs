//! The extension vector: vectors of single-precision numbers, and the distances between them.

use super::Module;
use crate::binary::Input;
use crate::custom::CustomType;
use crate::error::invalid_syntax;
use crate::native::{AggregateTable, FromDatum, Table, comparisons, scalar};
use crate::{ArrayValue, CustomValue, Datum, EvalContext, EvalError, EvalResult, SqlType};

pub(super) const MODULE: Module = Module {
    types: &[CustomType {
        is: |ty| ty == SqlType::VECTOR,
        parse: |text, _, ctx| parse(text, ctx).map(Datum::custom),
        receive: |input, _, _| receive(input).map(Datum::custom),
        load: None,
        ordered: true,
    }],
    functions: &[FUNCTIONS, comparisons!("vector_")],
    aggregates: AGGREGATES,
    ..Module::EMPTY
};

const DIMENSIONS_MAX: usize = 16_000;

const FUNCTIONS: Table = &[
    scalar!("l2_distance", |a: &Vector, b: &Vector| a.sum_with(b, |a, b| (a - b) * (a - b))?.sqrt()),
    scalar!("l1_distance", |a: &Vector, b: &Vector| a.sum_with(b, |a, b| (a - b).abs())),
    scalar!("inner_product", |a: &Vector, b: &Vector| a.dot(b)),
    scalar!("vector_negative_inner_product", |a: &Vector, b: &Vector| -a.dot(b)?),
    scalar!("cosine_distance", |a: &Vector, b: &Vector| 1.0
        - (a.dot(b)? / (a.dot(a)? * b.dot(b)?).sqrt()).clamp(-1.0, 1.0)),
    scalar!("vector_dims", |a: &Vector| a.0.len() as i32),
    scalar!("vector_norm", |a: &Vector| a.norm()),
    scalar!("l2_normalize", |a: &Vector| a.divided(Some(a.norm()).filter(|norm| *norm > 0.0).unwrap_or(1.0))),
    scalar!("subvector", |a: &Vector, start: i64, count: i64| {
        let offset = |position: i64| (position - 1).clamp(0, a.0.len() as i64) as usize;
        Vector::new(a.0[offset(start)..offset(start + count.max(0))].to_vec())
    }),
    scalar!("vector_add", |a: &Vector, b: &Vector| a.combine(b, |a, b| a + b)),
    scalar!("vector_sub", |a: &Vector, b: &Vector| a.combine(b, |a, b| a - b)),
    scalar!("vector_mul", |a: &Vector, b: &Vector| a.combine(b, |a, b| a * b)),
    scalar!("vector_concat", |a: &Vector, b: &Vector| Vector::new([&a.0[..], &b.0].concat())),
    scalar!("array_to_vector", |array: &ArrayValue, typmod: i32, explicit: bool| {
        Datum::custom(from_array(array)?).coerced(SqlType::VECTOR.with_typmod(typmod), explicit)
    }),
    scalar!("vector_to_float4", |a: &Vector, _typmod: i32, _explicit: bool| {
        Datum::array(SqlType::FLOAT4, a.0.iter().copied().map(Datum::Float4).collect())
    }),
];

const AGGREGATES: AggregateTable = &[("avg", SqlType::VECTOR, |values, _| {
    let first = Vector(<&Vector>::from_datum(&values[0])?.0.clone());
    let sum =
        values[1..].iter().try_fold(first, |sum, value| sum.combine(FromDatum::from_datum(value)?, |a, b| a + b))?;
    Ok(Datum::custom(sum.divided(values.len() as f64)))
})];

/// At least one element; all are finite.
#[derive(Debug)]
struct Vector(Vec<f32>);

fn data_error(message: impl Into<String>) -> EvalError {
    EvalError::new(sqlstate::DATA_EXCEPTION, message)
}

impl Vector {
    fn new(values: Vec<f32>) -> EvalResult<Vector> {
        match values.iter().find(|value| !value.is_finite()) {
            Some(value) if value.is_nan() => Err(data_error("NaN not allowed in vector")),
            Some(_) => Err(data_error("infinite value not allowed in vector")),
            None if values.is_empty() => Err(data_error("vector must have at least 1 dimension")),
            None if values.len() > DIMENSIONS_MAX => {
                let message = format!("vector cannot have more than {DIMENSIONS_MAX} dimensions");
                Err(EvalError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
            }
            None => Ok(Vector(values)),
        }
    }

    fn zip_with(&self, other: &Vector, operation: impl Fn(f32, f32) -> f32) -> EvalResult<impl Iterator<Item = f32>> {
        if self.0.len() != other.0.len() {
            return Err(data_error(format!("different vector dimensions {} and {}", self.0.len(), other.0.len())));
        }
        Ok(self.0.iter().zip(&other.0).map(move |(a, b)| operation(*a, *b)))
    }

    fn sum_with(&self, other: &Vector, term: impl Fn(f32, f32) -> f32) -> EvalResult<f64> {
        Ok(f64::from(self.zip_with(other, term)?.sum::<f32>()))
    }

    fn dot(&self, other: &Vector) -> EvalResult<f64> {
        self.sum_with(other, |a, b| a * b)
    }

    fn combine(&self, other: &Vector, operation: impl Fn(f32, f32) -> f32) -> EvalResult<Vector> {
        Vector::new(self.zip_with(other, operation)?.collect())
            .map_err(|_| EvalError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow"))
    }

    fn norm(&self) -> f64 {
        self.0.iter().map(|value| f64::from(*value).powi(2)).sum::<f64>().sqrt()
    }

    fn divided(&self, divisor: f64) -> Vector {
        Vector(self.0.iter().map(|value| (f64::from(*value) / divisor) as f32).collect())
    }
}

fn parse(text: &str, ctx: &EvalContext<'_>) -> EvalResult<Vector> {
    let list = text.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let list = list.ok_or_else(|| invalid_syntax("vector", text))?;
    let number =
        |item| f32::from_datum(&Datum::parse(item, SqlType::FLOAT4, ctx).map_err(|_| invalid_syntax("vector", text))?);
    Vector::new(list.split(',').filter(|_| !list.trim().is_empty()).map(number).collect::<EvalResult<_>>()?)
}

fn receive(input: &mut Input<'_>) -> EvalResult<Vector> {
    let (count, _reserved) = (input.u16()?, input.u16()?);
    Vector::new((0..count).map(|_| input.take().map(f32::from_be_bytes)).collect::<EvalResult<_>>()?)
}

fn from_array(array: &ArrayValue) -> EvalResult<Vector> {
    if array.dimensions.len() > 1 {
        return Err(data_error("array must be 1-D"));
    }
    let number = |element: &Datum| match element {
        Datum::Null => Err(EvalError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
        Datum::Int4(value) => Ok(*value as f32),
        Datum::Numeric(value) => value.to_f32(),
        float => Ok(f64::from_datum(float)? as f32),
    };
    Vector::new(array.elements.iter().map(number).collect::<EvalResult<_>>()?)
}

impl CustomValue for Vector {
    fn ty(&self) -> SqlType {
        SqlType::VECTOR
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) {
        for (index, value) in self.0.iter().enumerate() {
            out.push(if index == 0 { '[' } else { ',' });
            // The default settings give the shortest exact form, whatever extra_float_digits is.
            Datum::Float4(*value).to_text(SqlType::FLOAT4, &EvalContext::detached(), out);
        }
        out.push(']');
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> EvalResult<()> {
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

    fn coerce(&self, to: SqlType, _: bool) -> EvalResult<Option<Datum>> {
        match usize::try_from(to.typmod) {
            Ok(expected) if expected != self.0.len() => {
                Err(data_error(format!("expected {expected} dimensions, not {}", self.0.len())))
            }
            _ => Ok(None),
        }
    }
}
