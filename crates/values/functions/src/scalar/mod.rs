//! The built-in scalar functions of the basic types, one topic per file.
//!
//! An implementation is registered under the name of PostgreSQL's internal function (`prosrc`), which several rows of
//! `pg_proc` can share. A function without one is passed to the session's [`Environment`](types::Environment), and
//! fails with 0A000 if that does not know it either.

mod acl;
mod array;
mod array_order;
mod boolean;
mod bytes;
mod cast;
mod citext;
mod collation;
mod comparison;
mod compose;
mod crypto;
mod datetime;
mod float;
mod hash;
mod hash_index;
mod input_output;
mod integer;
mod json;
mod json_build;
pub(crate) mod json_change;
mod json_record;
mod jsonpath;
mod numeric;
mod pattern;
mod random;
mod registry;
mod regular;
mod search;
mod session;
mod special_functions;
mod text;
mod transitions;
mod unicode;
mod uuid;
mod variadic;

pub(crate) use crate::native::Call;
pub use array::nest_arrays;
pub(crate) use array::split as split_text;
pub(crate) use cast::cast;
pub use cast::{apply_typmod, satisfies_typmod};
pub use collation::{check_collation, indeterminate_collation, uses_ctype};
pub(crate) use compose::as_text;
pub(crate) use datetime::{zone, zone_18};
pub(crate) use json::elements_of;
pub use json_build::write_json;
pub(crate) use json_build::{duplicate_key, jsonb_of, key_of, null_key};
pub(crate) use registry::call_environment;
pub use registry::{Native, call, native};
pub(crate) use regular::{all_matches, split as regexp_split};
pub(crate) use types::procs::{FunctionEntry, FunctionKind, all, by_id, by_name};

pub(crate) const SET_TABLES: [crate::native::SetTable; 5] = [
    acl::SET_FUNCTIONS,
    crypto::SET_FUNCTIONS,
    citext::SET_FUNCTIONS,
    json_record::SET_FUNCTIONS,
    jsonpath::SET_FUNCTIONS,
];
