//! Boolean functions, and those that count NULLs.

use sqlstate::SqlResult;
use types::Datum;

use crate::native::{Table, scalar};

pub(super) const FUNCTIONS: &[Table] = &[&[
    scalar!("booland_statefunc", |a: bool, b: bool| a && b),
    scalar!("boolor_statefunc", |a: bool, b: bool| a || b),
    ("pg_num_nulls", |_, args| count(args, true)),
    ("pg_num_nonnulls", |_, args| count(args, false)),
]];

fn count(args: &[&Datum], nulls: bool) -> SqlResult<Datum> {
    Ok(Datum::Int4(args.iter().filter(|arg| arg.is_null() == nulls).count() as i32))
}
