//! The functions, operators and aggregates of the extension vector.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::vector::{Vector, data_error};
use types::{ArrayValue, Datum, SqlType};

use crate::native::{AggregateTable, Module, Table, comparisons, scalar};

pub(super) const MODULE: Module =
    Module { functions: &[FUNCTIONS, comparisons!("vector_")], aggregates: AGGREGATES, ..Module::EMPTY };

const FUNCTIONS: Table = &[
    scalar!("l2_distance", |a: &Vector, b: &Vector| a.sum_with(b, |a, b| (a - b) * (a - b))?.sqrt()),
    scalar!("l1_distance", |a: &Vector, b: &Vector| a.sum_with(b, |a, b| (a - b).abs())),
    scalar!("inner_product", |a: &Vector, b: &Vector| a.dot(b)),
    scalar!("vector_negative_inner_product", |a: &Vector, b: &Vector| -a.dot(b)?),
    scalar!("cosine_distance", |a: &Vector, b: &Vector| {
        let [product, a_squared, b_squared] = a.sums_with(b, |a, b| [a * b, a * a, b * b])?;
        1.0 - (product / (a_squared * b_squared).sqrt()).clamp(-1.0, 1.0)
    }),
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

fn from_array(array: &ArrayValue) -> SqlResult<Vector> {
    if array.dimensions.len() > 1 {
        return Err(data_error("array must be 1-D"));
    }
    let number = |element: &Datum| match element {
        Datum::Null => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
        Datum::Int4(value) => Ok(*value as f32),
        Datum::Numeric(value) => value.to_f32(),
        float => Ok(f64::from_datum(float)? as f32),
    };
    Vector::new(array.elements.iter().map(number).collect::<SqlResult<_>>()?)
}
