//! The transition and final functions of PostgreSQL's own aggregates, from which CREATE AGGREGATE can build others.
//!
//! A state is an array: the count and the sum of integers, or the count, the sums and the squared deviations of floats.

use sqlstate::{SqlError, SqlResult};
use types::convert::FromDatum;
use types::numeric::out_of_range;
use types::{ArrayValue, Datum, Numeric, SqlType};

use crate::moments::{Moments, PairMoments, Relation, Spread};
use crate::native::{Table, scalar};

macro_rules! spreads {
    ($($name:literal $of_sample:literal $root:literal,)*) => {
        &[$(scalar!($name, |state: &ArrayValue| moments(state)?.finish(Spread { of_sample: $of_sample, root: $root }))),*]
    };
}

macro_rules! relations {
    ($($name:literal $relation:ident,)*) => {
        &[$(scalar!($name, |state: &ArrayValue| pair_moments(state)?.finish(Relation::$relation))),*]
    };
}

pub(super) const FUNCTIONS: &[Table] = &[
    CHOICES,
    INTEGERS,
    FLOATS,
    spreads! {
        "float8_var_samp" true false, "float8_var_pop" false false,
        "float8_stddev_samp" true true, "float8_stddev_pop" false true,
    },
    relations! {
        "float8_regr_sxx" Sxx, "float8_regr_syy" Syy, "float8_regr_sxy" Sxy, "float8_regr_avgx" AverageX,
        "float8_regr_avgy" AverageY, "float8_regr_r2" R2, "float8_regr_slope" Slope, "float8_regr_intercept" Intercept,
        "float8_covar_pop" CovarianceOfPopulation, "float8_covar_samp" CovarianceOfSample, "float8_corr" Correlation,
    },
];

/// Those that keep one of their two arguments.
const CHOICES: Table = &[
    ("any_value_transfn", |_, args| Ok(args[0].clone())),
    ("record_larger", |call, args| Ok(args[usize::from(call.order(args).is_le())].clone())),
    ("record_smaller", |call, args| Ok(args[usize::from(call.order(args).is_ge())].clone())),
];

const INTEGERS: Table = &[
    scalar!("int4inc", |count: i32| count.checked_add(1).ok_or_else(|| out_of_range("integer"))),
    scalar!("int8inc_any", |count: i64, _value: &Datum| add(count, 1)),
    scalar!("int8dec_any", |count: i64, _value: &Datum| add(count, -1)),
    scalar!("int8inc_float8_float8", |count: i64, _y: f64, _x: f64| add(count, 1)),
    scalar!("int2_sum", |sum: Option<i64>, value: Option<i64>| add_present(sum, value)),
    scalar!("int4_sum", |sum: Option<i64>, value: Option<i64>| add_present(sum, value)),
    scalar!("int8_sum", |sum: Option<&Numeric>, value: Option<i64>| match value {
        Some(value) => Some(sum.unwrap_or(&Numeric::ZERO).add(&value.into())?),
        None => sum.cloned(),
    }),
    scalar!("int2_avg_accum", |state: &ArrayValue, value: i64| add_to_average(state, [1, value])),
    scalar!("int4_avg_accum", |state: &ArrayValue, value: i64| add_to_average(state, [1, value])),
    scalar!("int2_avg_accum_inv", |state: &ArrayValue, value: i64| add_to_average(state, [-1, -value])),
    scalar!("int4_avg_accum_inv", |state: &ArrayValue, value: i64| add_to_average(state, [-1, -value])),
    scalar!("int4_avg_combine", |state: &ArrayValue, other: &ArrayValue| add_to_average(state, elements(other)?)),
    scalar!("int2int4_sum", |state: &ArrayValue| elements(state)
        .map(|[count, sum]: [i64; 2]| (count > 0).then_some(sum))),
    scalar!("int8_avg", |state: &ArrayValue| {
        let [count, sum]: [i64; 2] = elements(state)?;
        (count > 0).then(|| Numeric::from(sum).div(&count.into()))
    }),
];

const FLOATS: Table = &[
    scalar!("float4_accum", |state: &ArrayValue, value: f64| add_to_moments(state, value)),
    scalar!("float8_accum", |state: &ArrayValue, value: f64| add_to_moments(state, value)),
    scalar!("float8_combine", |state: &ArrayValue, other: &ArrayValue| {
        let mut merged = moments(state)?;
        merged.merge(moments(other)?)?;
        floats(&merged.to_array())
    }),
    scalar!("float8_avg", |state: &ArrayValue| elements(state)
        .map(|[count, sum, _]: [f64; 3]| (count > 0.0).then(|| sum / count))),
    scalar!("float8_regr_accum", |state: &ArrayValue, y: f64, x: f64| {
        let mut moments = pair_moments(state)?;
        moments.add(y, x)?;
        floats(&moments.to_array())
    }),
    scalar!("float8_regr_combine", |state: &ArrayValue, other: &ArrayValue| {
        let mut merged = pair_moments(state)?;
        merged.merge(pair_moments(other)?)?;
        floats(&merged.to_array())
    }),
];

fn add(a: i64, b: i64) -> SqlResult<i64> {
    a.checked_add(b).ok_or_else(|| out_of_range("bigint"))
}

fn add_present(sum: Option<i64>, value: Option<i64>) -> SqlResult<Option<i64>> {
    value.map_or(Ok(sum), |value| add(sum.unwrap_or(0), value).map(Some))
}

fn elements<'a, T: FromDatum<'a>, const N: usize>(state: &'a ArrayValue) -> SqlResult<[T; N]> {
    let values: Option<Vec<T>> = state.elements.iter().map(|element| T::from_datum(element).ok()).collect();
    values
        .and_then(|values| values.try_into().ok())
        .ok_or_else(|| SqlError::invalid_parameter(format!("expected {N}-element {} array", state.element)))
}

fn add_to_average(state: &ArrayValue, [rows, value]: [i64; 2]) -> SqlResult<Datum> {
    let [count, sum] = elements(state)?;
    Ok(Datum::array(SqlType::INT8, vec![Datum::Int8(add(count, rows)?), Datum::Int8(add(sum, value)?)]))
}

fn moments(state: &ArrayValue) -> SqlResult<Moments> {
    elements(state).map(Moments::from_array)
}

fn pair_moments(state: &ArrayValue) -> SqlResult<PairMoments> {
    elements(state).map(PairMoments::from_array)
}

fn add_to_moments(state: &ArrayValue, value: f64) -> SqlResult<Datum> {
    let mut moments = moments(state)?;
    moments.add(value)?;
    Ok(floats(&moments.to_array()))
}

fn floats(values: &[f64]) -> Datum {
    Datum::array(SqlType::FLOAT8, values.iter().copied().map(Datum::Float8).collect())
}
