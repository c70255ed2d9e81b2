//! The functions and operators of bit strings.

use sqlstate::SqlResult;
use types::cancel::Progress;
use types::modules::bits::{Bits, TO_END};

use crate::native::{Call, Module, Table, comparisons, scalar};

pub(super) const MODULE: Module = Module { functions: &[FUNCTIONS, comparisons!("bit")], ..Module::EMPTY };

const FUNCTIONS: Table = &[
    scalar!("bit_and", |a: &Bits, b: &Bits| a.combine(b, "AND", |a, b| a & b)),
    scalar!("bit_or", |a: &Bits, b: &Bits| a.combine(b, "OR", |a, b| a | b)),
    scalar!("bitxor", |a: &Bits, b: &Bits| a.combine(b, "XOR", |a, b| a ^ b)),
    scalar!("bitnot", |a: &Bits| Bits(a.0.iter().map(|bit| !bit).collect())),
    scalar!("bitshiftleft", |a: &Bits, count: i32| a.shifted_left(i64::from(count))),
    scalar!("bitshiftright", |a: &Bits, count: i32| a.shifted_left(-i64::from(count))),
    scalar!("bitcat", |a: &Bits, b: &Bits| Bits::joined(&[&a.0, &b.0])),
    scalar!("bitlength", |a: &Bits| a.0.len() as i32),
    scalar!("sql1812", |a: &Bits| a.0.len() as i32),
    scalar!("bitoctetlength", |a: &Bits| a.0.len().div_ceil(8) as i32),
    scalar!("bit_bit_count", |a: &Bits| a.0.iter().filter(|bit| **bit).count() as i64),
    scalar!("bitsubstr", |a: &Bits, start: i32, length: i32| Bits(a.part(start.into(), length.into())?.to_vec())),
    scalar!("bitsubstr_no_len", |a: &Bits, start: i32| Bits(a.part(start.into(), TO_END)?.to_vec())),
    scalar!("bitoverlay", |a: &Bits, b: &Bits, start: i32, length: i32| a.overlay(b, start.into(), length.into())),
    scalar!("bitoverlay_no_len", |a: &Bits, b: &Bits, start: i32| a.overlay(b, start.into(), b.0.len() as i64)),
    scalar!("bitposition", |call; a: &Bits, b: &Bits| position(call, a, b)),
    scalar!("bitgetbit", |a: &Bits, index: i32| i32::from(a.0[a.checked_index(index)?])),
    scalar!("bitsetbit", |a: &Bits, index: i32, value: i32| a.with_bit(index, value)),
    scalar!("bitfromint4", |value: i64, length: i32| from_integer(value, length)),
    scalar!("bitfromint8", |value: i64, length: i32| from_integer(value, length)),
    scalar!("bittoint4", |a: &Bits| a.to_integer(32, "integer")? as i32),
    scalar!("bittoint8", |a: &Bits| a.to_integer(64, "bigint")?),
];

fn position(call: &Call<'_>, haystack: &Bits, needle: &Bits) -> SqlResult<i32> {
    let mut progress = Progress::new(call.ctx);
    for start in 0..haystack.0.len() {
        if haystack.0[start..].starts_with(&needle.0) {
            return Ok(start as i32 + 1);
        }
        progress.advance(1 + needle.0.len() / 32)?;
    }
    Ok(0)
}

/// Only here do arguments of fixed width make a large value, so the call is not limited by their size.
fn from_integer(value: i64, length: i32) -> sqlstate::SqlResult<Bits> {
    let bytes = usize::try_from(length).unwrap_or(0).min(interrupt::VALUE_BYTES_MAX);
    interrupt::process(bytes, &interrupt::never_cancelled, || Ok(Bits::from_integer(value, length)))
}
