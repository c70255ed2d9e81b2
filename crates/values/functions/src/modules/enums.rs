//! The functions of enum types: comparison, and `enum_range` and its relatives.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};
use types::{Datum, EnumLabel, UserType};

use crate::native::{Call, Module, comparisons, scalar};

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

fn definition(call: &Call<'_>) -> SqlResult<Arc<UserType>> {
    call.ctx.user_type(call.arg_type(0))
}

fn end(call: &Call<'_>, pick: fn(&[EnumLabel]) -> Option<&EnumLabel>) -> SqlResult<Datum> {
    let definition = definition(call)?;
    pick(definition.labels()).map(|label| label.value(definition.oid)).ok_or_else(|| {
        let message = format!("enum {} contains no values", call.ctx.describe_type(call.arg_type(0)));
        SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })
}

/// A NULL bound is the start or the end of the enum.
fn range(call: &Call<'_>, from: &Datum, to: &Datum) -> SqlResult<Datum> {
    let definition = definition(call)?;
    let is_within = |label: &&EnumLabel| {
        !matches!(from, Datum::Enum(from) if label.key[..] < *from.key())
            && !matches!(to, Datum::Enum(to) if label.key[..] > *to.key())
    };
    let values = definition.labels().iter().filter(is_within).map(|label| label.value(definition.oid));
    Ok(Datum::array(definition.oid.into(), values.collect()))
}
