//! `f(VARIADIC array)` for the functions that take any number of arguments of any type.

use sqlstate::{SqlError, SqlResult};
use types::Datum;

use crate::native::{Call, Table};

pub(super) const FUNCTIONS: &[Table] = &[&[
    ("variadic_concat", |call, args| spread("concat", call, args)),
    ("variadic_concat_ws", |call, args| spread("concat_ws", call, args)),
    ("variadic_format", |call, args| spread("format", call, args)),
    ("variadic_num_nulls", |call, args| spread("num_nulls", call, args)),
    ("variadic_num_nonnulls", |call, args| spread("num_nonnulls", call, args)),
    ("variadic_json_build_array", |call, args| spread("json_build_array", call, args)),
    ("variadic_jsonb_build_array", |call, args| spread("jsonb_build_array", call, args)),
    ("variadic_json_build_object", |call, args| spread("json_build_object", call, args)),
    ("variadic_jsonb_build_object", |call, args| spread("jsonb_build_object", call, args)),
]];

/// Calls the variadic overload of `name` with the elements of the last argument in its place.
fn spread(name: &str, call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let function = super::by_name(name).iter().find(|entry| entry.variadic.is_some());
    let (Some(function), Some((last, fixed))) = (function, args.split_last()) else {
        return Err(SqlError::new(sqlstate::INTERNAL_ERROR, format!("function {name} cannot be called with VARIADIC")));
    };
    let mut values = fixed.to_vec();
    let mut types: Vec<_> = (0..fixed.len()).map(|at| call.arg_type(at)).collect();
    match last {
        Datum::Array(array) => {
            values.extend(&array.elements);
            types.resize(values.len(), array.element);
        }
        // Only format takes a NULL array for no arguments.
        _ if name == "format" => {}
        _ => return Ok(Datum::Null),
    }
    super::call(function.id, &Call::new(call.ctx, &types, call.result), &values)
}
