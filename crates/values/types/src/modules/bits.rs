//! Bit strings: bit and bit varying.

use super::CustomType;
use crate::binary::{Input, invalid};
use crate::{CustomValue, Datum, EvalContext, SqlType};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::BIT | SqlType::VARBIT),
    parse: |text, _, _| parse(text).map(Datum::custom),
    receive: |input, _, _| receive(input).map(Datum::custom),
    load: None,
    ordered: true,
};

const BITS_MAX: usize = 1 << 28;
/// A length that reaches the end of any string from any start.
pub const TO_END: i64 = 1 << 40;

#[derive(Debug)]
pub struct Bits(pub Vec<bool>);

impl Bits {
    pub fn joined(parts: &[&[bool]]) -> SqlResult<Bits> {
        if parts.iter().map(|part| part.len()).sum::<usize>() > BITS_MAX {
            let message = format!("bit string length exceeds the maximum allowed ({BITS_MAX})");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Bits(parts.concat()))
    }

    /// The low `length` bits of the two's complement. As in PostgreSQL, a length that is no valid modifier means one bit.
    pub fn from_integer(value: i64, length: i32) -> Bits {
        let length = if length > i32::MAX - 7 { 1 } else { length };
        Bits((0..length.clamp(1, BITS_MAX as i32)).rev().map(|shift| value >> shift.min(63) & 1 == 1).collect())
    }

    pub fn to_integer(&self, width: usize, name: &str) -> SqlResult<i64> {
        if self.0.len() > width {
            return Err(crate::numeric::out_of_range(name));
        }
        Ok(self.0.iter().fold(0, |value, bit| value << 1 | i64::from(*bit)))
    }

    pub fn combine(&self, other: &Bits, name: &str, operation: fn(bool, bool) -> bool) -> SqlResult<Bits> {
        if self.0.len() != other.0.len() {
            let message = format!("cannot {name} bit strings of different sizes");
            return Err(SqlError::new(sqlstate::STRING_DATA_LENGTH_MISMATCH, message));
        }
        Ok(Bits(self.0.iter().zip(&other.0).map(|(a, b)| operation(*a, *b)).collect()))
    }

    pub fn shifted_left(&self, count: i64) -> Bits {
        let bit = |index: i64| usize::try_from(index + count).is_ok_and(|source| self.0.get(source) == Some(&true));
        Bits((0..self.0.len() as i64).map(bit).collect())
    }

    /// `start` counts from 1.
    pub fn part(&self, start: i64, length: i64) -> SqlResult<&[bool]> {
        if length < 0 {
            return Err(SqlError::new(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed"));
        }
        let offset = |position: i64| (position - 1).clamp(0, self.0.len() as i64) as usize;
        Ok(&self.0[offset(start)..offset(start + length)])
    }

    pub fn overlay(&self, replacement: &Bits, start: i64, length: i64) -> SqlResult<Bits> {
        Bits::joined(&[self.part(1, start - 1)?, &replacement.0, self.part(start + length, TO_END)?])
    }

    pub fn checked_index(&self, index: i32) -> SqlResult<usize> {
        usize::try_from(index).ok().filter(|index| *index < self.0.len()).ok_or_else(|| {
            let message = format!("bit index {index} out of valid range (0..{})", self.0.len() as i64 - 1);
            SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, message)
        })
    }

    pub fn with_bit(&self, index: i32, value: i32) -> SqlResult<Bits> {
        let index = self.checked_index(index)?;
        if !matches!(value, 0 | 1) {
            return Err(SqlError::invalid_parameter("new bit must be 0 or 1"));
        }
        Bits::joined(&[&self.0[..index], &[value == 1], &self.0[index + 1..]])
    }

    fn bytes(&self) -> impl Iterator<Item = u8> {
        self.0.chunks(8).map(|bits| bits.iter().fold(0, |byte, bit| byte << 1 | u8::from(*bit)) << (8 - bits.len()))
    }
}

/// Binary digits, optionally after `b`, or hexadecimal digits after `x`.
fn parse(text: &str) -> SqlResult<Bits> {
    let (digits, width, name) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    let mut bits = Vec::with_capacity(digits.len() * width);
    for digit in digits.chars() {
        let value = digit.to_digit(1 << width).ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("\"{digit}\" is not a valid {name} digit"))
        })?;
        bits.extend((0..width).rev().map(|shift| value >> shift & 1 == 1));
    }
    Ok(Bits(bits))
}

fn receive(input: &mut Input<'_>) -> SqlResult<Bits> {
    let length = usize::try_from(input.i32()?).map_err(|_| invalid("invalid length in external bit string"))?;
    let bytes = input.bytes(length.div_ceil(8))?;
    Ok(Bits((0..length).map(|index| bytes[index / 8] << (index % 8) & 0x80 != 0).collect()))
}

impl CustomValue for Bits {
    fn ty(&self) -> SqlType {
        SqlType::VARBIT
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        out.extend(self.0.iter().map(|bit| if *bit { '1' } else { '0' }));
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        out.extend((self.0.len() as i32).to_be_bytes().into_iter().chain(self.bytes()));
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        keyspace::encoding::put_bytes(out, &self.bytes().collect::<Vec<_>>());
        keyspace::encoding::put_uint(out, self.0.len() as u64);
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Bits>() + self.0.len()
    }

    fn coerce(&self, to: SqlType, explicit: bool) -> SqlResult<Option<Datum>> {
        let (Ok(declared), length) = (usize::try_from(to.typmod), self.0.len()) else { return Ok(None) };
        match to.base() {
            _ if length == declared => Ok(None),
            SqlType::VARBIT if length < declared => Ok(None),
            _ if explicit => {
                let padded = self.0.iter().copied().chain(std::iter::repeat(false));
                Ok(Some(Datum::custom(Bits(padded.take(declared).collect()))))
            }
            SqlType::VARBIT => {
                Err(SqlError::new(sqlstate::STRING_DATA_RIGHT_TRUNCATION, format!("bit string too long for type {to}")))
            }
            _ => {
                let message = format!("bit string length {length} does not match type {to}");
                Err(SqlError::new(sqlstate::STRING_DATA_LENGTH_MISMATCH, message))
            }
        }
    }
}
