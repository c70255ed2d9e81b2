//! The functions, operators and aggregates of the extension vector. Both precisions share their code.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::modules::bits::Bits;
use types::modules::vector::{Precision, Vector, data_error};
use types::{ArrayValue, CustomValue, Datum, SqlType};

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
        Vector::new(a.0[offset(start)..offset(start + count.max(0))].to_vec(), a.1)
    }),
    scalar!("vector_add", |a: &Vector, b: &Vector| a.combine(b, |a, b| a + b)),
    scalar!("vector_sub", |a: &Vector, b: &Vector| a.combine(b, |a, b| a - b)),
    scalar!("vector_mul", |a: &Vector, b: &Vector| a.product(b)),
    scalar!("vector_concat", |a: &Vector, b: &Vector| Vector::new([&a.0[..], &b.0].concat(), a.1)),
    scalar!("array_to_vector", |array: &ArrayValue, typmod: i32, explicit: bool| {
        cast(from_array(array)?, Precision::Single, typmod, explicit)
    }),
    scalar!("array_to_halfvec", |array: &ArrayValue, typmod: i32, explicit: bool| {
        cast(from_array(array)?, Precision::Half, typmod, explicit)
    }),
    scalar!("vector_to_halfvec", |a: &Vector, typmod: i32, explicit: bool| {
        cast(a.0.clone(), Precision::Half, typmod, explicit)
    }),
    scalar!("halfvec_to_vector", |a: &Vector, typmod: i32, explicit: bool| {
        cast(a.0.clone(), Precision::Single, typmod, explicit)
    }),
    scalar!("binary_quantize", |a: &Vector| Bits(a.0.iter().map(|value| *value > 0.0).collect())),
    scalar!("hamming_distance", |a: &Bits, b: &Bits| count_pairs(a, b, |a, b| a != b)),
    scalar!("jaccard_distance", |a: &Bits, b: &Bits| {
        1.0 - count_pairs(a, b, |a, b| a & b)? / count_pairs(a, b, |a, b| a | b)?.max(1.0)
    }),
    scalar!("vector_to_float4", |a: &Vector, _typmod: i32, _explicit: bool| {
        Datum::array(SqlType::FLOAT4, a.0.iter().copied().map(Datum::Float4).collect())
    }),
];

const AGGREGATES: AggregateTable = &[("avg", SqlType::VECTOR, average), ("avg", SqlType::HALFVEC, average)];

fn average(values: &[Datum], _: SqlType) -> SqlResult<Datum> {
    let first = <&Vector>::from_datum(&values[0])?;
    let mut sums: Vec<f64> = first.0.iter().copied().map(f64::from).collect();
    for value in &values[1..] {
        let elements = &<&Vector>::from_datum(value)?.0;
        if elements.len() != sums.len() {
            return Err(data_error(format!("expected {} dimensions, not {}", sums.len(), elements.len())));
        }
        sums.iter_mut().zip(elements).for_each(|(sum, element)| *sum += f64::from(*element));
    }
    let means = sums.into_iter().map(|sum| (sum / values.len() as f64) as f32);
    Vector::new(means.collect(), first.1).map(Datum::custom)
}

fn count_pairs(a: &Bits, b: &Bits, counts: impl Fn(bool, bool) -> bool) -> SqlResult<f64> {
    if a.0.len() != b.0.len() {
        return Err(data_error(format!("different bit lengths {} and {}", a.0.len(), b.0.len())));
    }
    Ok(a.0.iter().zip(&b.0).filter(|(a, b)| counts(**a, **b)).count() as f64)
}

fn cast(values: Vec<f32>, precision: Precision, typmod: i32, explicit: bool) -> SqlResult<Datum> {
    let vector = Vector::new(values, precision)?;
    let ty = vector.ty().with_typmod(typmod);
    Datum::custom(vector).coerced(ty, explicit)
}

fn from_array(array: &ArrayValue) -> SqlResult<Vec<f32>> {
    if array.dimensions.len() > 1 {
        return Err(data_error("array must be 1-D"));
    }
    let number = |element: &Datum| match element {
        Datum::Null => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
        Datum::Int4(value) => Ok(*value as f32),
        Datum::Numeric(value) => value.to_f32(),
        float => Ok(f64::from_datum(float)? as f32),
    };
    array.elements.iter().map(number).collect()
}
