//! The edges of `RANGE BETWEEN offset PRECEDING AND offset FOLLOWING`, as PostgreSQL's `in_range` functions define them.

use std::ops::Range;

use functions::{Expr, SortKey};
use sqlstate::{SqlError, SqlResult};
use types::{CastMethod, Datum, SqlType, compare, operators};

use super::frame::Edge;
use super::partition::Partition;
use crate::Context;

/// The values of a window's only ORDER BY key, in the type in which offsets are added to them.
pub struct RangeKeys<'p> {
    partition: &'p Partition,
    ty: SqlType,
    descending: bool,
    not_null: Range<usize>,
}

/// A key shifted by an offset.
enum Shifted {
    Value(Datum),
    /// Beyond every key, in the direction of the shift.
    Overflow,
    /// Infinity minus infinity: every key but NaN is in range.
    Indeterminate,
}

impl<'p> RangeKeys<'p> {
    pub fn new(ctx: &Context, key: &SortKey, partition: &'p Partition) -> SqlResult<RangeKeys<'p>> {
        let mut keys =
            RangeKeys { partition, ty: key.expr.ty(), descending: key.descending, not_null: 0..partition.len() };
        let boundary = keys.first_not(ctx, |value| value.is_null() == key.nulls_first)?;
        keys.not_null = if key.nulls_first { boundary..partition.len() } else { 0..boundary };
        if !keys.not_null.is_empty() {
            keys.ty = keys.value(ctx, keys.not_null.start)?.natural_type();
        }
        Ok(keys)
    }

    /// If the key of `row` is NULL, its frame has the edges of its peer group.
    pub fn edge(&self, ctx: &Context, row: usize, offset: &Datum, is_preceding: bool, edge: Edge) -> SqlResult<usize> {
        if !self.not_null.contains(&row) {
            return Ok(edge.of(&self.partition.peers(row)?));
        }
        match shift(ctx, &self.value(ctx, row)?, &widened(ctx, offset)?, is_preceding != self.descending)? {
            Shifted::Value(bound) => self.first_not(ctx, |value| {
                let order =
                    if self.descending { compare(&bound, value, self.ty) } else { compare(value, &bound, self.ty) };
                order.is_lt() || order.is_eq() && edge == Edge::End
            }),
            Shifted::Overflow => Ok(if is_preceding { self.not_null.start } else { self.not_null.end }),
            Shifted::Indeterminate => Ok(edge.of(&self.numbers(ctx)?)),
        }
    }

    /// The rows whose key is neither NULL nor NaN, which sorts above all numbers.
    fn numbers(&self, ctx: &Context) -> SqlResult<Range<usize>> {
        let boundary = self.first_not(ctx, |value| is_nan(value) == self.descending)?;
        Ok(if self.descending { boundary..self.not_null.end } else { self.not_null.start..boundary })
    }

    /// The first of the rows `not_null` for whose key `is_before` does not hold, by binary search.
    fn first_not(&self, ctx: &Context, is_before: impl Fn(&Datum) -> bool) -> SqlResult<usize> {
        let Range { start: mut low, end: mut high } = self.not_null;
        while low < high {
            let middle = low.midpoint(high);
            if is_before(&self.value(ctx, middle)?) { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }

    fn value(&self, ctx: &Context, row: usize) -> SqlResult<Datum> {
        widened(ctx, &self.partition.order_key(row)?)
    }
}

fn widened(ctx: &Context, value: &Datum) -> SqlResult<Datum> {
    Ok(match value {
        Datum::Int2(value) => Datum::Int8((*value).into()),
        Datum::Int4(value) => Datum::Int8((*value).into()),
        Datum::Float4(value) => Datum::Float8((*value).into()),
        Datum::Date(_) => {
            let arg = Box::new(constant(value));
            Expr::Cast { arg, method: CastMethod::Function, ty: SqlType::TIMESTAMP, explicit: false }
                .eval(&[], &ctx.eval())?
        }
        other => other.clone(),
    })
}

fn shift(ctx: &Context, key: &Datum, offset: &Datum, subtract: bool) -> SqlResult<Shifted> {
    if is_invalid_offset(key, offset) {
        let message = "invalid preceding or following size in window function";
        return Err(SqlError::new(sqlstate::INVALID_PRECEDING_OR_FOLLOWING_SIZE, message));
    }
    let integer = |key: i64, offset: i64| if subtract { key.checked_sub(offset) } else { key.checked_add(offset) };
    let shifted = match (key, offset) {
        (Datum::Int8(key), Datum::Int8(offset)) => integer(*key, *offset).map(Datum::Int8),
        (Datum::Float8(key), Datum::Float8(offset)) => {
            Some(Datum::Float8(if subtract { key - offset } else { key + offset }))
        }
        // Unlike `time + interval`, these do not wrap around at midnight.
        (Datum::Time(key), Datum::Interval(offset)) => integer(*key, offset.micros).map(Datum::Time),
        (Datum::TimeTz(key, zone), Datum::Interval(offset)) => {
            integer(*key, offset.micros).map(|time| Datum::TimeTz(time, *zone))
        }
        (_, Datum::Interval(length)) if !length.is_finite() => {
            match apply_operator(ctx, if subtract { "-" } else { "+" }, key, offset) {
                Err(error) if error.state() == sqlstate::DATETIME_FIELD_OVERFLOW => return Ok(Shifted::Indeterminate),
                shifted => Some(shifted?),
            }
        }
        _ => Some(apply_operator(ctx, if subtract { "-" } else { "+" }, key, offset)?),
    };
    Ok(match shifted {
        None => Shifted::Overflow,
        Some(value) if is_nan(&value) && !is_nan(key) => Shifted::Indeterminate,
        Some(value) => Shifted::Value(value),
    })
}

fn is_invalid_offset(key: &Datum, offset: &Datum) -> bool {
    match offset {
        Datum::Int8(offset) => *offset < 0,
        Datum::Float8(offset) => offset.is_nan() || *offset < 0.0,
        Datum::Numeric(offset) => offset.is_nan() || offset.signum() < 0,
        Datum::Interval(offset) if matches!(key, Datum::Time(_) | Datum::TimeTz(..)) => offset.micros < 0,
        Datum::Interval(offset) => offset.comparison_micros() < 0,
        _ => false,
    }
}

fn is_nan(value: &Datum) -> bool {
    match value {
        Datum::Float8(value) => value.is_nan(),
        Datum::Numeric(value) => value.is_nan(),
        _ => false,
    }
}

fn apply_operator(ctx: &Context, name: &str, key: &Datum, offset: &Datum) -> SqlResult<Datum> {
    let (ty, offset_type) = (key.natural_type(), offset.natural_type());
    let mut overloads = operators::by_name(name).iter();
    let operator = overloads.find(|operator| operator.left == Some(ty.oid) && operator.right == offset_type.oid);
    let function = operator.ok_or_else(|| SqlError::not_supported("RANGE with an offset of this type"))?.function;
    Expr::Call { function, args: vec![constant(key), constant(offset)], ty }.eval(&[], &ctx.eval())
}

fn constant(value: &Datum) -> Expr {
    Expr::Const { value: value.clone(), ty: value.natural_type() }
}
