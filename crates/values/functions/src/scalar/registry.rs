//! Finds the code of a built-in function by its OID, and calls it.

use std::sync::LazyLock;

use sqlstate::SqlResult;
use types::{Datum, FunctionId};

use crate::modules::MODULES;
use crate::native::{Call, ScalarFn, Table};

/// The implementation of a built-in function.
#[derive(Clone, Copy)]
pub struct Native {
    pub run: ScalarFn,
    pub strict: bool,
    /// Its cost does not depend on the size of its arguments, so large ones need not move it off the worker.
    pub is_constant_time: bool,
}

const CONSTANT_TIME: [&str; 7] =
    ["array_length", "array_lower", "array_upper", "array_cardinality", "array_ndims", "textoctetlen", "byteaoctetlen"];

/// The native functions, a table for each topic.
static TABLES: &[&[Table]] = &[
    super::acl::FUNCTIONS,
    super::integer::FUNCTIONS,
    super::float::FUNCTIONS,
    super::numeric::FUNCTIONS,
    super::boolean::FUNCTIONS,
    super::comparison::FUNCTIONS,
    super::text::FUNCTIONS,
    super::compose::FUNCTIONS,
    super::bytes::FUNCTIONS,
    super::pattern::FUNCTIONS,
    super::regular::FUNCTIONS,
    super::datetime::FUNCTIONS,
    crate::formatting::FUNCTIONS,
    super::array::FUNCTIONS,
    super::array_order::FUNCTIONS,
    super::random::FUNCTIONS,
    super::special_functions::FUNCTIONS,
    super::json::FUNCTIONS,
    super::json_build::FUNCTIONS,
    super::json_change::FUNCTIONS,
    super::transitions::FUNCTIONS,
    super::session::FUNCTIONS,
    super::hash::FUNCTIONS,
    super::uuid::FUNCTIONS,
    super::variadic::FUNCTIONS,
    super::citext::FUNCTIONS,
    super::collation::FUNCTIONS,
    super::crypto::FUNCTIONS,
    super::hash_index::FUNCTIONS,
    super::json_record::FUNCTIONS,
    super::jsonpath::FUNCTIONS,
    super::unicode::FUNCTIONS,
];

/// The implementations, indexed by OID.
static NATIVE: LazyLock<Vec<Option<Native>>> = LazyLock::new(|| {
    let mut by_source = types::table::StaticMap::default();
    let tables = TABLES.iter().copied().chain(MODULES.iter().map(|module| module.functions));
    for (source, run) in tables.flatten().copied().flatten() {
        let earlier = by_source.insert(*source, *run);
        assert!(earlier.is_none(), "the function {source} is registered twice");
    }
    let entries = super::all().iter().chain(types::procs::variants());
    let most = entries.clone().map(|entry| entry.id.0).max().unwrap_or(0);
    let mut by_id = vec![None; most as usize + 1];
    for entry in entries {
        if let Some(run) = by_source.get(entry.source).copied().or_else(|| super::input_output::implementation(entry)) {
            let is_constant_time = CONSTANT_TIME.contains(&entry.source);
            by_id[entry.id.0 as usize] = Some(Native { run, strict: entry.strict, is_constant_time });
        }
    }
    by_id
});

/// The implementation of a function, if it is in this crate or in the linked library.
#[inline]
pub fn native(function: FunctionId) -> Option<&'static Native> {
    NATIVE.get(function.0 as usize)?.as_ref().or_else(|| crate::library::native(function))
}

/// Calls a function with given values: native, or through the environment.
pub fn call(function: FunctionId, call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    interrupt::checkpoint();
    match native(function) {
        Some(native) if native.strict && args.iter().any(|arg| arg.is_null()) => Ok(Datum::Null),
        Some(native) => call.invoke(native.run, args),
        None => call_environment(function, call, args),
    }
}

#[cold]
pub(crate) fn call_environment(function: FunctionId, call: &Call<'_>, args: &[&Datum]) -> SqlResult<Datum> {
    let strict = super::by_id(function).is_some_and(|entry| entry.strict);
    if strict && args.iter().any(|arg| arg.is_null()) {
        return Ok(Datum::Null);
    }
    call.ctx.environment.call(function, args, call.ctx)
}
