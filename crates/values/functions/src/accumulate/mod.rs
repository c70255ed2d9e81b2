//! Aggregate evaluation: an [`Accumulator`] holds the state of one aggregate over one group.
//!
//! States can be merged, so that an aggregate can be computed in parts. Accumulators skip NULL arguments where the
//! aggregate requires it. The executor applies FILTER, DISTINCT and ORDER BY.

mod json;
mod ordered_set;
mod partial;

use std::cmp::Ordering;
use std::sync::Arc;

use json::Document;
use ordered_set::OrderedSet;
use sqlstate::{SqlError, SqlResult};
use types::numeric::NumericMoments;
use types::{AggregateKind, ArrayValue, Datum, EvalContext, FunctionId, Interval, Numeric, SqlType, compare};

use crate::library::{self, AggregateState};
use crate::modules::MODULES;
use crate::moments::{Moments, PairMoments, Relation, Spread, check_overflow};
use crate::native::{AggregateFn, Call};
use crate::scalar::{self, FunctionEntry};
use crate::{Aggregate, Expr};

/// The state of an aggregate over the rows it has seen.
#[derive(Clone, Debug)]
pub struct Accumulator {
    state: State,
    /// The type of the first argument.
    argument: SqlType,
    result: SqlType,
}

#[derive(Clone, Debug)]
enum State {
    /// `count(*)` and `count(x)`.
    Count {
        rows: i64,
        all: bool,
    },
    SumInt {
        sum: i128,
        seen: bool,
    },
    SumFloat {
        sum: Option<f64>,
    },
    SumNumeric {
        sum: Option<Numeric>,
    },
    SumInterval {
        sum: Option<Interval>,
    },
    Average {
        sum: Numeric,
        rows: i64,
    },
    AverageFloat {
        sum: f64,
        rows: i64,
    },
    AverageInterval {
        sum: Interval,
        rows: i64,
    },
    /// min and max: the order that a new value must have to replace the old one.
    Extreme {
        best: Datum,
        wanted: Ordering,
    },
    Boolean {
        value: Option<bool>,
        all: bool,
    },
    Bits {
        value: Option<i64>,
        how: Bits,
    },
    Text {
        text: Option<String>,
    },
    Bytes {
        bytes: Option<Vec<u8>>,
    },
    Array {
        elements: Vec<Datum>,
        element: SqlType,
        /// The memory of the elements, updated with each one.
        bytes: usize,
    },
    Document(Box<Document>),
    OrderedSet(Box<OrderedSet>),
    /// The first value, combined with each further one by a built-in function.
    Fold {
        value: Datum,
        transition: FunctionId,
    },
    /// The values, for an aggregate of a module.
    Collected {
        values: Vec<Datum>,
        bytes: usize,
        finish: AggregateFn,
    },
    OfLibrary(Box<dyn AggregateState>),
    Variance(Box<NumericMoments>, Spread),
    VarianceFloat(Moments, Spread),
    Pairs(PairMoments, Relation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bits {
    And,
    Or,
    Xor,
}

impl Accumulator {
    /// The error is 0A000 for an aggregate that is not implemented.
    pub fn new(aggregate: &Aggregate) -> SqlResult<Accumulator> {
        let ty = |at: usize| aggregate.args.get(at).map_or(SqlType::ANY, Expr::ty);
        Accumulator::of(aggregate.function, [ty(0), ty(1)], aggregate.ty)
    }

    pub(crate) fn supports(entry: &FunctionEntry) -> bool {
        initial(entry, [0, 1].map(|position| entry.args.get(position).map_or(SqlType::ANY, |oid| (*oid).into())))
            .is_ok()
    }

    fn of(kind: AggregateKind, arguments: [SqlType; 2], result: SqlType) -> SqlResult<Accumulator> {
        let entry = scalar::by_id(FunctionId(kind.0))
            .ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_FUNCTION, "the aggregate does not exist"))?;
        let state = initial(entry, arguments)?;
        Ok(Accumulator { state, argument: arguments[0], result })
    }

    /// Tells an ordered-set aggregate how many rows will follow whose last argument is not NULL. Others need not know.
    pub fn expect_values(&mut self, count: usize) {
        if let State::OrderedSet(set) = &mut self.state {
            set.expect_values(count);
        }
    }

    /// Accumulates the arguments of one row.
    pub fn update(&mut self, args: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<()> {
        let first = args.first().unwrap_or(&Datum::Null);
        match &mut self.state {
            State::Count { rows, all } => *rows += i64::from(*all || !first.is_null()),
            State::Array { elements, bytes, .. } => {
                *bytes += size_of::<Datum>() + first.heap_bytes();
                elements.push(first.clone());
            }
            State::Document(document) => document.add(args, ctx)?,
            State::OrderedSet(set) => set.add(args, self.result),
            State::OfLibrary(state) => state.add(args, ctx)?,
            _ if first.is_null() => {}
            State::Fold { value: value @ Datum::Null, .. } => *value = first.clone(),
            State::Fold { value, transition } => {
                *value = scalar::call(*transition, &Call::new(ctx, &[self.result; 2], self.result), &[value, first])?;
            }
            State::Collected { values, bytes, .. } => {
                *bytes += size_of::<Datum>() + first.heap_bytes();
                values.push(first.clone());
            }
            State::SumInt { sum, seen } => {
                *sum += integer(first)?;
                *seen = true;
            }
            State::SumFloat { sum } => *sum = Some(add_floats(*sum, float(first)?, self.result)?),
            State::SumNumeric { sum } => {
                let value = numeric(first)?;
                *sum = Some(match sum.take() {
                    Some(sum) => sum.add(&value)?,
                    None => value,
                });
            }
            State::SumInterval { sum } => {
                let value = interval(first)?;
                *sum = Some(match sum {
                    Some(sum) => sum.checked_add(&value)?,
                    None => value,
                });
            }
            State::Average { sum, rows } => {
                *sum = sum.add(&numeric(first)?)?;
                *rows += 1;
            }
            State::AverageFloat { sum, rows } => {
                *sum = add_floats(Some(*sum), float(first)?, self.result)?;
                *rows += 1;
            }
            State::AverageInterval { sum, rows } => {
                *sum = sum.checked_add(&interval(first)?)?;
                *rows += 1;
            }
            State::Extreme { best, wanted } => {
                if replaces(first, best, *wanted, self.argument) {
                    *best = first.clone();
                }
            }
            State::Boolean { value, all } => {
                let Datum::Bool(new) = first else { return Err(wrong_type()) };
                *value = Some(value.map_or(*new, |old| if *all { old && *new } else { old || *new }));
            }
            State::Bits { value, how } => {
                let new = i64::try_from(integer(first)?).map_err(|_| wrong_type())?;
                *value = Some(value.map_or(new, |old| how.of(old, new)));
            }
            State::Text { text } => {
                let (Datum::Text(new), separator) = (first, args.get(1)) else { return Err(wrong_type()) };
                match text {
                    None => *text = Some(new.to_string()),
                    Some(text) => {
                        if let Some(Datum::Text(separator)) = separator {
                            text.push_str(separator);
                        }
                        text.push_str(new);
                        types::size::reserve_length(text.len())?;
                    }
                }
            }
            State::Bytes { bytes } => {
                let (Datum::Bytea(new), separator) = (first, args.get(1)) else { return Err(wrong_type()) };
                match bytes {
                    None => *bytes = Some(new.to_vec()),
                    Some(bytes) => {
                        if let Some(Datum::Bytea(separator)) = separator {
                            bytes.extend_from_slice(separator);
                        }
                        bytes.extend_from_slice(new);
                        types::size::reserve_length(bytes.len())?;
                    }
                }
            }
            State::Variance(moments, _) => moments.add(&numeric(first)?)?,
            State::VarianceFloat(moments, _) => moments.add(float(first)?)?,
            State::Pairs(moments, how) => match args.get(1) {
                None | Some(Datum::Null) => {}
                // Counting cannot overflow.
                Some(_) if *how == Relation::Count => moments.add(0.0, 0.0)?,
                Some(second) => moments.add(float(first)?, float(second)?)?,
            },
        }
        Ok(())
    }

    /// Adds a row for a call that has no DISTINCT or ORDER BY.
    #[inline]
    pub fn add_row(&mut self, call: &Aggregate, row: &[Datum], ctx: &EvalContext<'_>) -> SqlResult<()> {
        if let Some(filter) = &call.filter
            && filter.eval_bool(row, ctx)? != Some(true)
        {
            return Ok(());
        }
        match &call.args[..] {
            [] => self.update(&[], ctx),
            [Expr::Column { index, .. }] => self.update(&row[*index..=*index], ctx),
            [arg] => self.update(&[arg.eval(row, ctx)?], ctx),
            args => self.update(&args.iter().map(|arg| arg.eval(row, ctx)).collect::<SqlResult<Vec<_>>>()?, ctx),
        }
    }

    /// Merges the state of another accumulator of the same aggregate. Order-sensitive aggregates such as array_agg
    /// append.
    pub fn merge(&mut self, other: Accumulator) -> SqlResult<()> {
        match (&mut self.state, other.state) {
            (State::Count { rows, .. }, State::Count { rows: more, .. }) => *rows += more,
            (State::SumInt { sum, seen }, State::SumInt { sum: more, seen: any }) => {
                *sum += more;
                *seen |= any;
            }
            (State::SumFloat { sum }, State::SumFloat { sum: Some(more) }) => {
                *sum = Some(add_floats(*sum, more, self.result)?);
            }
            (State::SumNumeric { sum }, State::SumNumeric { sum: Some(more) }) => {
                *sum = Some(match sum.take() {
                    Some(sum) => sum.add(&more)?,
                    None => more,
                });
            }
            (State::SumInterval { sum }, State::SumInterval { sum: Some(more) }) => {
                *sum = Some(match sum {
                    Some(sum) => sum.checked_add(&more)?,
                    None => more,
                });
            }
            (State::Average { sum, rows }, State::Average { sum: more, rows: count }) => {
                *sum = sum.add(&more)?;
                *rows += count;
            }
            (State::AverageFloat { sum, rows }, State::AverageFloat { sum: more, rows: count }) => {
                *sum = add_floats(Some(*sum), more, self.result)?;
                *rows += count;
            }
            (State::AverageInterval { sum, rows }, State::AverageInterval { sum: more, rows: count }) => {
                *sum = sum.checked_add(&more)?;
                *rows += count;
            }
            (State::Extreme { best, wanted }, State::Extreme { best: more, .. }) => {
                if !more.is_null() && replaces(&more, best, *wanted, self.argument) {
                    *best = more;
                }
            }
            (State::Boolean { value, all }, State::Boolean { value: Some(more), .. }) => {
                *value = Some(value.map_or(more, |old| if *all { old && more } else { old || more }));
            }
            (State::Bits { value, how }, State::Bits { value: Some(more), .. }) => {
                *value = Some(value.map_or(more, |old| how.of(old, more)));
            }
            (State::Array { elements, bytes, .. }, State::Array { elements: more, bytes: added, .. }) => {
                elements.extend(more);
                *bytes += added;
            }
            (State::Variance(moments, _), State::Variance(more, _)) => moments.merge(*more)?,
            (State::VarianceFloat(moments, _), State::VarianceFloat(more, _)) => moments.merge(more)?,
            // The other accumulator had no input.
            (
                _,
                State::SumFloat { sum: None }
                | State::SumNumeric { sum: None }
                | State::SumInterval { sum: None }
                | State::Boolean { value: None, .. }
                | State::Bits { value: None, .. },
            ) => {}
            _ => {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "this aggregate cannot be computed in parts",
                ));
            }
        }
        Ok(())
    }

    /// The aggregate's value.
    pub fn finish(self) -> SqlResult<Datum> {
        let result = self.result;
        Ok(match self.state {
            State::Count { rows, .. } => Datum::Int8(rows),
            State::SumInt { seen: false, .. } | State::SumFloat { sum: None } => Datum::Null,
            State::SumInt { sum, .. } if result.oid == SqlType::INT8.oid => Datum::Int8(
                i64::try_from(sum)
                    .map_err(|_| SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"))?,
            ),
            State::SumInt { sum, .. } => Datum::Numeric(Numeric::from(sum)),
            State::SumFloat { sum: Some(sum) } if result.oid == SqlType::FLOAT4.oid => Datum::Float4(sum as f32),
            State::SumFloat { sum: Some(sum) } => Datum::Float8(sum),
            State::SumNumeric { sum } => sum.map_or(Datum::Null, Datum::Numeric),
            State::SumInterval { sum } => sum.map_or(Datum::Null, |sum| Datum::Interval(Box::new(sum))),
            State::Average { rows: 0, .. }
            | State::AverageFloat { rows: 0, .. }
            | State::AverageInterval { rows: 0, .. } => Datum::Null,
            State::Average { sum, rows } => Datum::Numeric(sum.div(&Numeric::from(rows))?),
            State::AverageFloat { sum, rows } => Datum::Float8(sum / rows as f64),
            State::AverageInterval { sum, rows } => Datum::Interval(Box::new(sum.scale(|part| part / rows as f64)?)),
            State::Extreme { best, .. } => best,
            State::Boolean { value, .. } => value.map_or(Datum::Null, Datum::Bool),
            State::Bits { value: None, .. } => Datum::Null,
            State::Bits { value: Some(value), .. } => match result {
                SqlType::INT2 => Datum::Int2(value as i16),
                SqlType::INT4 => Datum::Int4(value as i32),
                _ => Datum::Int8(value),
            },
            State::Text { text } => text.map_or(Datum::Null, Datum::text),
            State::Bytes { bytes } => bytes.map_or(Datum::Null, |bytes| Datum::Bytea(bytes.into())),
            State::Array { elements, .. } if elements.is_empty() => Datum::Null,
            State::Array { elements, element, .. } => array(elements, element)?,
            State::Document(document) => document.finish(),
            State::OrderedSet(set) => set.finish(result)?,
            State::Fold { value, .. } => value,
            State::OfLibrary(state) => {
                interrupt::process(state.bytes(), &interrupt::never_cancelled, || state.finish())?
            }
            State::Collected { values, .. } if values.is_empty() => Datum::Null,
            State::Collected { values, finish, .. } => finish(&values, result)?,
            State::Variance(moments, how) => {
                moments.variance(how.of_sample, how.root)?.map_or(Datum::Null, Datum::Numeric)
            }
            State::VarianceFloat(moments, how) => moments.finish(how),
            State::Pairs(moments, how) => moments.finish(how),
        })
    }

    /// An estimate of the heap memory, in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        match &self.state {
            State::Text { text } => text.as_ref().map_or(0, String::len),
            State::Bytes { bytes } => bytes.as_ref().map_or(0, Vec::len),
            State::Array { bytes, .. } | State::Collected { bytes, .. } => *bytes,
            State::Document(document) => document.bytes(),
            State::OfLibrary(state) => state.bytes(),
            State::Extreme { best: value, .. } | State::Fold { value, .. } => value.heap_bytes(),
            _ => 0,
        }
    }
}

fn initial(entry: &FunctionEntry, arguments: [SqlType; 2]) -> SqlResult<State> {
    let argument = arguments[0];
    if let Some(document) = Document::of(entry.name, arguments) {
        return Ok(State::Document(Box::new(document)));
    }
    if let Some(set) = OrderedSet::of(entry.name) {
        return Ok(State::OrderedSet(Box::new(set)));
    }
    let base = argument.base();
    let is_int = matches!(base, SqlType::INT2 | SqlType::INT4 | SqlType::INT8);
    let is_float = matches!(base, SqlType::FLOAT4 | SqlType::FLOAT8);
    let spread = |of_sample, root| {
        let how = Spread { of_sample, root };
        if is_float { State::VarianceFloat(Moments::default(), how) } else { State::Variance(Box::default(), how) }
    };
    let pairs = |how| State::Pairs(PairMoments::default(), how);
    Ok(match entry.name {
        "count" => State::Count { rows: 0, all: entry.args.is_empty() },
        "sum" if is_int => State::SumInt { sum: 0, seen: false },
        "sum" if is_float => State::SumFloat { sum: None },
        "sum" if base == SqlType::NUMERIC => State::SumNumeric { sum: None },
        "sum" if base == SqlType::INTERVAL => State::SumInterval { sum: None },
        "avg" if is_float => State::AverageFloat { sum: 0.0, rows: 0 },
        "avg" if is_int || base == SqlType::NUMERIC => State::Average { sum: Numeric::ZERO, rows: 0 },
        "avg" if base == SqlType::INTERVAL => State::AverageInterval { sum: Interval::ZERO, rows: 0 },
        "min" => State::Extreme { best: Datum::Null, wanted: Ordering::Less },
        "max" => State::Extreme { best: Datum::Null, wanted: Ordering::Greater },
        "bool_and" | "every" => State::Boolean { value: None, all: true },
        "bool_or" => State::Boolean { value: None, all: false },
        "bit_and" if is_int => State::Bits { value: None, how: Bits::And },
        "bit_or" if is_int => State::Bits { value: None, how: Bits::Or },
        "bit_xor" if is_int => State::Bits { value: None, how: Bits::Xor },
        "string_agg" if base == SqlType::BYTEA => State::Bytes { bytes: None },
        "string_agg" => State::Text { text: None },
        "array_agg" => State::Array { elements: Vec::new(), element: argument, bytes: 0 },
        "variance" | "var_samp" => spread(true, false),
        "var_pop" => spread(false, false),
        "stddev" | "stddev_samp" => spread(true, true),
        "stddev_pop" => spread(false, true),
        "regr_count" => pairs(Relation::Count),
        "regr_avgx" => pairs(Relation::AverageX),
        "regr_avgy" => pairs(Relation::AverageY),
        "regr_sxx" => pairs(Relation::Sxx),
        "regr_syy" => pairs(Relation::Syy),
        "regr_sxy" => pairs(Relation::Sxy),
        "covar_pop" => pairs(Relation::CovarianceOfPopulation),
        "covar_samp" => pairs(Relation::CovarianceOfSample),
        "corr" => pairs(Relation::Correlation),
        "regr_r2" => pairs(Relation::R2),
        "regr_slope" => pairs(Relation::Slope),
        "regr_intercept" => pairs(Relation::Intercept),
        _ if let Some(state) = of_module(entry) => state,
        _ if let Some(state) = library::of(entry).and_then(|it| (it.aggregate)(entry, argument)) => {
            State::OfLibrary(state)
        }
        name => {
            return Err(SqlError::not_supported(format!("aggregate {name}({argument})")));
        }
    })
}

/// The state of an aggregate that a module implements: by its table, or by the aggregate's transition function.
fn of_module(entry: &FunctionEntry) -> Option<State> {
    let mut listed = MODULES.iter().flat_map(|module| module.aggregates);
    if let Some((_, _, finish)) = listed.find(|(name, result, _)| *name == entry.name && result.oid == entry.result) {
        return Some(State::Collected { values: Vec::new(), bytes: 0, finish: *finish });
    }
    let aggregate = types::aggregates::by_kind(AggregateKind(entry.id.0))?;
    let is_fold = *entry.args == [aggregate.state]
        && aggregate.finish.is_none()
        && scalar::native(aggregate.transition).is_some();
    is_fold.then_some(State::Fold { value: Datum::Null, transition: aggregate.transition })
}

impl Bits {
    fn of(self, a: i64, b: i64) -> i64 {
        match self {
            Bits::And => a & b,
            Bits::Or => a | b,
            Bits::Xor => a ^ b,
        }
    }
}

fn integer(value: &Datum) -> SqlResult<i128> {
    Ok(match value {
        Datum::Int2(value) => i128::from(*value),
        Datum::Int4(value) => i128::from(*value),
        Datum::Int8(value) => i128::from(*value),
        _ => return Err(wrong_type()),
    })
}

fn float(value: &Datum) -> SqlResult<f64> {
    Ok(match value {
        Datum::Float4(value) => f64::from(*value),
        Datum::Float8(value) => *value,
        _ => return Err(wrong_type()),
    })
}

/// Whether `value` becomes the new min or max. Among equal values such as 1.0 and 1.00, PostgreSQL keeps the later one.
fn replaces(value: &Datum, best: &Datum, wanted: Ordering, ty: SqlType) -> bool {
    if best.is_null() {
        return true;
    }
    let order = compare(value, best, ty);
    order == wanted || order.is_eq() && !matches!(value, Datum::Text(_))
}

/// Adds in the precision of `ty`. The first value is taken as it is, so that a sum of negative zeros is one.
fn add_floats(sum: Option<f64>, value: f64, ty: SqlType) -> SqlResult<f64> {
    let Some(sum) = sum else { return Ok(value) };
    let total = if ty.oid == SqlType::FLOAT4.oid { f64::from(sum as f32 + value as f32) } else { sum + value };
    check_overflow(total, &[sum, value])
}

fn numeric(value: &Datum) -> SqlResult<Numeric> {
    match value {
        Datum::Numeric(value) => Ok(value.clone()),
        other => integer(other).map(Numeric::from),
    }
}

fn interval(value: &Datum) -> SqlResult<Interval> {
    match value {
        Datum::Interval(value) => Ok(**value),
        _ => Err(wrong_type()),
    }
}

/// The result of array_agg. Aggregating arrays adds a dimension.
fn array(elements: Vec<Datum>, element: SqlType) -> SqlResult<Datum> {
    let length = i32::try_from(elements.len())
        .map_err(|_| SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, "array size exceeds the maximum allowed"))?;
    let Some(inner) = element.element() else {
        // The modifier of a record identifies its columns.
        let element = if element.oid == SqlType::RECORD.oid { element } else { element.base() };
        let array = ArrayValue { element, dimensions: vec![(length, 1)], elements };
        return Ok(Datum::Array(Arc::new(array)));
    };
    let mut dimensions = vec![(length, 1)];
    let mut all = Vec::new();
    for (position, value) in elements.into_iter().enumerate() {
        let Datum::Array(value) = value else {
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays"));
        };
        if value.elements.is_empty() {
            return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate empty arrays"));
        }
        if position == 0 {
            dimensions.extend_from_slice(&value.dimensions);
            types::io::check_dimensions(&dimensions)?;
        } else if dimensions[1..] != value.dimensions[..] {
            return Err(SqlError::new(
                sqlstate::ARRAY_SUBSCRIPT_ERROR,
                "cannot accumulate arrays of different dimensionality",
            ));
        }
        all.extend(value.elements.iter().cloned());
    }
    Ok(Datum::Array(Arc::new(ArrayValue { element: inner.base(), dimensions, elements: all })))
}

fn wrong_type() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "an aggregate was given a value of another type than it was bound for")
}

#[cfg(test)]
mod tests;
