//! The building blocks of the binary forms in which columns are kept in files and sent between nodes.
//!
//! Arrays of numbers are copied as they are in memory, in little-endian order, so reading one is a single pass.

use functions::{Aggregate, SortKey, codec};
use types::AggregateKind;
use types::stored::{self, Malformed, take_count, take_u8};
use types::word::Kind;

/// A value has parts that its stored form lacks, so it cannot leave this process.
#[derive(Clone, Copy, Debug)]
pub struct Unencodable;

pub(crate) trait Fixed: Copy {
    fn put_all(out: &mut Vec<u8>, items: &[Self]);

    fn take_all(input: &mut &[u8]) -> Result<Vec<Self>, Malformed>;
}

macro_rules! fixed {
    ($($number:ty),*) => {$(
        impl Fixed for $number {
            fn put_all(out: &mut Vec<u8>, items: &[Self]) {
                stored::put_uint(out, size_of_val(items) as u64);
                let start = out.len();
                out.resize(start + size_of_val(items), 0);
                out[start..].as_chunks_mut().0.iter_mut().zip(items).for_each(|(to, item)| *to = item.to_le_bytes());
            }

            fn take_all(input: &mut &[u8]) -> Result<Vec<Self>, Malformed> {
                let len = take_number(input)?;
                match input.split_off(..len).ok_or(Malformed)?.as_chunks() {
                    (items, []) => Ok(items.iter().map(|item| Self::from_le_bytes(*item)).collect()),
                    _ => Err(Malformed),
                }
            }
        }
    )*};
}

fixed!(u8, u16, u32, u64, i64, i128);

pub(crate) fn put_flags(out: &mut Vec<u8>, flags: &[bool]) {
    u8::put_all(out, &Vec::from_iter(flags.iter().copied().map(u8::from)));
}

pub(crate) fn take_flags(input: &mut &[u8]) -> Result<Vec<bool>, Malformed> {
    Ok(u8::take_all(input)?.into_iter().map(|flag| flag != 0).collect())
}

pub(crate) fn put_list<T>(out: &mut Vec<u8>, items: &[T], mut put: impl FnMut(&mut Vec<u8>, &T)) {
    stored::put_uint(out, items.len() as u64);
    items.iter().for_each(|item| put(out, item));
}

pub(crate) fn take_list<T>(
    input: &mut &[u8],
    mut take: impl FnMut(&mut &[u8]) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    (0..take_count(input)?).map(|_| take(input)).collect()
}

pub(crate) fn put_option<T>(out: &mut Vec<u8>, item: Option<T>, put: impl FnOnce(&mut Vec<u8>, T)) {
    out.push(u8::from(item.is_some()));
    if let Some(item) = item {
        put(out, item);
    }
}

pub(crate) fn take_option<T>(
    input: &mut &[u8],
    take: impl FnOnce(&mut &[u8]) -> Result<T, Malformed>,
) -> Result<Option<T>, Malformed> {
    (take_u8(input)? != 0).then(|| take(input)).transpose()
}

pub(crate) fn put_number(out: &mut Vec<u8>, number: usize) {
    stored::put_uint(out, number as u64);
}

pub(crate) fn take_number<T: TryFrom<u64>>(input: &mut &[u8]) -> Result<T, Malformed> {
    T::try_from(stored::take_uint(input)?).map_err(|_| Malformed)
}

/// A kind is written as one value of it.
pub(crate) fn put_kind(out: &mut Vec<u8>, kind: Kind) {
    stored::put_word(out, kind, 1);
}

pub(crate) fn take_kind(input: &mut &[u8]) -> Result<Kind, Malformed> {
    Ok(Kind::split(&stored::take(input)?).ok_or(Malformed)?.0)
}

/// Passes a decoded value on if it `is_valid`.
pub(crate) fn checked<T>(value: T, is_valid: impl FnOnce(&T) -> bool) -> Result<T, Malformed> {
    if is_valid(&value) { Ok(value) } else { Err(Malformed) }
}

/// Decodes all of `bytes`.
pub(crate) fn whole<T>(
    mut bytes: &[u8],
    take: impl FnOnce(&mut &[u8]) -> Result<T, Malformed>,
) -> Result<T, Malformed> {
    let value = take(&mut bytes)?;
    checked(value, |_| bytes.is_empty())
}

pub(crate) fn put_call(out: &mut Vec<u8>, call: &Aggregate) {
    stored::put_uint(out, u64::from(call.function.0));
    stored::put_type(out, call.ty);
    put_list(out, &call.args, codec::put);
    put_list(out, call.filter.as_slice(), codec::put);
}

pub(crate) fn take_call(input: &mut &[u8]) -> Result<Aggregate, Malformed> {
    Ok(Aggregate {
        function: AggregateKind(take_number(input)?),
        ty: stored::take_type(input)?,
        args: take_list(input, codec::take)?,
        filter: take_list(input, codec::take)?.pop(),
        distinct: false,
        order_by: Vec::new(),
        user: None,
    })
}

pub(crate) fn put_sort_key(out: &mut Vec<u8>, key: &SortKey) {
    out.push(u8::from(key.descending) | u8::from(key.nulls_first) << 1);
    codec::put(out, &key.expr);
}

pub(crate) fn take_sort_key(input: &mut &[u8]) -> Result<SortKey, Malformed> {
    let flags = take_u8(input)?;
    Ok(SortKey { expr: codec::take(input)?, descending: flags & 1 != 0, nulls_first: flags & 2 != 0 })
}
