//! The tags, integers, strings and numbers of which [stored](crate::stored) values and documents consist.

pub use keyspace::varint::put_varint as put_uint;
use keyspace::varint::read_varint;
use sqlstate::SqlError;

use crate::Numeric;

/// The bytes are not a valid encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a stored value is malformed")
    }
}

impl std::error::Error for Malformed {}

impl From<Malformed> for SqlError {
    fn from(error: Malformed) -> SqlError {
        SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string())
    }
}

pub(crate) mod tag {
    pub const NULL: u8 = 0;
    pub const FALSE: u8 = 1;
    pub const TRUE: u8 = 2;
    pub const INT2: u8 = 3;
    pub const INT4: u8 = 4;
    pub const INT8: u8 = 5;
    pub const FLOAT4: u8 = 6;
    pub const FLOAT8: u8 = 7;
    pub const NUMERIC: u8 = 8;
    pub const NUMERIC_BIG: u8 = 9;
    pub const TEXT: u8 = 10;
    pub const BYTEA: u8 = 11;
    pub const DATE: u8 = 12;
    pub const TIME: u8 = 13;
    pub const TIMETZ: u8 = 14;
    pub const TIMESTAMP: u8 = 15;
    pub const TIMESTAMPTZ: u8 = 16;
    pub const INTERVAL: u8 = 17;
    pub const UUID: u8 = 18;
    pub const OID: u8 = 19;
    pub const JSONB: u8 = 20;
    pub const ARRAY: u8 = 21;
    pub const RECORD: u8 = 22;
    pub const NUMERIC_NAN: u8 = 23;
    pub const NUMERIC_INFINITY: u8 = 24;
    pub const NUMERIC_NEG_INFINITY: u8 = 25;
    pub const ENUM: u8 = 26;
    pub const CUSTOM: u8 = 27;
}

#[inline]
pub fn take_uint(input: &mut &[u8]) -> Result<u64, Malformed> {
    let (value, len) = read_varint(input).map_err(|_| Malformed)?;
    *input = &input[len..];
    Ok(value)
}

#[inline]
pub fn put_int(out: &mut Vec<u8>, value: i64) {
    put_uint(out, (value << 1 ^ value >> 63) as u64);
}

#[inline]
pub fn take_int(input: &mut &[u8]) -> Result<i64, Malformed> {
    let zigzag = take_uint(input)?;
    Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))
}

#[inline]
pub fn put_body(out: &mut Vec<u8>, body: &[u8]) {
    put_uint(out, body.len() as u64);
    out.extend_from_slice(body);
}

#[inline]
pub fn take_body<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    let length = usize::try_from(take_uint(input)?).map_err(|_| Malformed)?;
    take_slice(input, length)
}

#[inline]
pub fn take_u8(input: &mut &[u8]) -> Result<u8, Malformed> {
    let (first, rest) = input.split_first().ok_or(Malformed)?;
    *input = rest;
    Ok(*first)
}

#[inline]
pub(crate) fn take_text<'i>(input: &mut &'i [u8]) -> Result<&'i str, Malformed> {
    simdutf8::basic::from_utf8(take_body(input)?).map_err(|_| Malformed)
}

#[inline]
pub(crate) fn take_slice<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], Malformed> {
    let (taken, rest) = input.split_at_checked(length).ok_or(Malformed)?;
    *input = rest;
    Ok(taken)
}

#[inline]
pub(crate) fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (taken, rest) = input.split_first_chunk::<N>().ok_or(Malformed)?;
    *input = rest;
    Ok(*taken)
}

#[inline]
pub(crate) fn narrow<T: TryFrom<i64>>(value: i64) -> Result<T, Malformed> {
    T::try_from(value).map_err(|_| Malformed)
}

/// Reads a value that must consume the whole body.
pub(crate) fn whole<T>(mut body: &[u8], read: impl FnOnce(&mut &[u8]) -> Result<T, Malformed>) -> Result<T, Malformed> {
    let value = read(&mut body)?;
    if body.is_empty() { Ok(value) } else { Err(Malformed) }
}

#[inline]
pub(crate) fn put_tagged_int(out: &mut Vec<u8>, tag: u8, value: i64) {
    out.push(tag);
    put_int(out, value);
}

pub(crate) fn put_tagged_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    interrupt::checkpoint();
    out.push(tag);
    put_body(out, bytes);
}

pub(crate) fn put_tagged_body(out: &mut Vec<u8>, tag: u8, write: impl FnOnce(&mut Vec<u8>)) {
    let mut body = Vec::new();
    write(&mut body);
    put_tagged_bytes(out, tag, &body);
}

/// Reads a count of items, each of which takes at least one byte.
#[inline]
pub fn take_count(input: &mut &[u8]) -> Result<usize, Malformed> {
    let count = usize::try_from(take_uint(input)?).map_err(|_| Malformed)?;
    if count > input.len() { Err(Malformed) } else { Ok(count) }
}

pub(crate) fn put_numeric(out: &mut Vec<u8>, value: &Numeric) {
    if let Some((mantissa, scale)) = value.as_scaled()
        && let Ok(scale) = u8::try_from(scale)
    {
        out.extend_from_slice(&[tag::NUMERIC, scale]);
        let bytes = mantissa.to_be_bytes();
        // Leading bytes that only repeat the sign are left out.
        let sign_bits = (mantissa ^ mantissa >> 127).leading_zeros() as usize;
        put_body(out, &bytes[(sign_bits - 1) / 8..]);
        return;
    }
    let parts = value.with_digits(|negative, weight, digits| (negative, weight, digits.to_vec()));
    match parts {
        Some((negative, weight, digits)) => put_tagged_body(out, tag::NUMERIC_BIG, |body| {
            body.push(u8::from(negative));
            put_int(body, i64::from(weight));
            put_int(body, i64::from(value.scale().unwrap_or(0)));
            digits.iter().for_each(|digit| put_uint(body, u64::from(*digit)));
        }),
        None if value.is_nan() => out.push(tag::NUMERIC_NAN),
        None if value.signum() > 0 => out.push(tag::NUMERIC_INFINITY),
        None => out.push(tag::NUMERIC_NEG_INFINITY),
    }
}

/// Validates a number with its tag, and steps over it. Returns the heap memory that it would take.
#[inline]
pub(crate) fn skip_numeric(input: &mut &[u8]) -> Result<usize, Malformed> {
    match take_u8(input)? {
        tag::NUMERIC => {
            let _scale = take_u8(input)?;
            if (1..=size_of::<i128>()).contains(&take_body(input)?.len()) { Ok(0) } else { Err(Malformed) }
        }
        other => Ok(take_numeric(other, input)?.heap_bytes()),
    }
}

pub(crate) fn mantissa(bytes: &[u8]) -> Result<i128, Malformed> {
    if bytes.is_empty() || bytes.len() > 16 {
        return Err(Malformed);
    }
    let start = if bytes[0] & 0x80 != 0 { -1 } else { 0 };
    Ok(bytes.iter().fold(start, |value, byte| value << 8 | i128::from(*byte)))
}

fn take_big(mut body: &[u8]) -> Result<Numeric, Malformed> {
    let negative = take_u8(&mut body)? != 0;
    let (weight, scale) = (narrow(take_int(&mut body)?)?, narrow(take_int(&mut body)?)?);
    let mut digits = Vec::with_capacity(body.len());
    while !body.is_empty() {
        digits.push(u16::try_from(take_uint(&mut body)?).map_err(|_| Malformed)?);
    }
    Numeric::from_parts(negative, weight, &digits, scale).map_err(|_| Malformed)
}

/// Reads what follows the tag of a number.
#[inline]
pub(crate) fn take_numeric(found: u8, input: &mut &[u8]) -> Result<Numeric, Malformed> {
    Ok(match found {
        tag::NUMERIC => {
            let scale = u16::from(take_u8(input)?);
            Numeric::from_scaled(mantissa(take_body(input)?)?, scale)
        }
        tag::NUMERIC_BIG => take_big(take_body(input)?)?,
        tag::NUMERIC_NAN => Numeric::NAN,
        tag::NUMERIC_INFINITY => Numeric::INFINITY,
        tag::NUMERIC_NEG_INFINITY => Numeric::NEG_INFINITY,
        _ => return Err(Malformed),
    })
}
