//! Enum types: conversion between labels and values, comparison, and `enum_range` and its relatives.

use std::sync::Arc;

use super::Module;
use crate::native::{Call, comparisons, scalar};
use crate::{Datum, EnumLabel, EnumValue, EvalContext, EvalError, EvalResult, Oid, SqlType, UserType};

pub(super) const MODULE: Module = Module {
    functions: &[
        comparisons!("enum_"),
        &[
            scalar!("enum_first", |call; _value: &Datum| end(call, <[_]>::first)),
            scalar!("enum_last", |call; _value: &Datum| end(call, <[_]>::last)),
            scalar!("enum_range_all", |call; _value: &Datum| range(call, &Datum::Null, &Datum::Null)),
            scalar!("enum_range_bounds", |call; from: &Datum, to: &Datum| range(call, from, to)),
        ],
    ],
    ..Module::EMPTY
};

pub(crate) fn parse(text: &str, ty: SqlType, ctx: &EvalContext<'_>) -> EvalResult<Datum> {
    let definition = ctx.user_type(ty)?;
    let label = definition.labels().iter().find(|label| label.label == text).ok_or_else(|| {
        let message = format!("invalid input value for enum {}: \"{text}\"", ctx.describe_type(ty));
        EvalError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message)
    })?;
    Ok(value_of(ty.oid, label))
}

pub(crate) fn write(out: &mut String, value: &EnumValue, ty: SqlType, ctx: &EvalContext<'_>) {
    // The declared type comes first: a copied database gives its types new OIDs, but keeps the rows.
    let definition = ctx.user_type(if ty.is_enum() { ty } else { value.ty() });
    let labels = definition.as_deref().map_or(&[][..], UserType::labels);
    let position = labels.binary_search_by(|label| label.key[..].cmp(value.key()));
    out.push_str(position.map_or("???", |position| &labels[position].label));
}

fn value_of(ty: Oid, label: &EnumLabel) -> Datum {
    Datum::Enum(EnumValue::new(ty, &label.key))
}

fn definition(call: &Call<'_>) -> EvalResult<Arc<UserType>> {
    call.ctx.user_type(call.arg_type(0))
}

fn end(call: &Call<'_>, pick: fn(&[EnumLabel]) -> Option<&EnumLabel>) -> EvalResult<Datum> {
    let definition = definition(call)?;
    pick(definition.labels()).map(|label| value_of(definition.oid, label)).ok_or_else(|| {
        let message = format!("enum {} contains no values", call.ctx.describe_type(call.arg_type(0)));
        EvalError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })
}

/// A NULL bound is the start or the end of the enum.
fn range(call: &Call<'_>, from: &Datum, to: &Datum) -> EvalResult<Datum> {
    let definition = definition(call)?;
    let is_within = |label: &&EnumLabel| {
        !matches!(from, Datum::Enum(from) if label.key[..] < *from.key())
            && !matches!(to, Datum::Enum(to) if label.key[..] > *to.key())
    };
    let values = definition.labels().iter().filter(is_within).map(|label| value_of(definition.oid, label));
    Ok(Datum::array(definition.oid.into(), values.collect()))
}
