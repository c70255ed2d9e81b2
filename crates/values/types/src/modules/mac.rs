//! macaddr and macaddr8.

use super::CustomType;
use crate::error::invalid_syntax;
use crate::{CustomValue, Datum, EvalContext, SqlType, lookup3};
use sqlstate::{SqlError, SqlResult};

pub(super) const TYPE: CustomType = CustomType {
    is: |ty| matches!(ty, SqlType::MACADDR | SqlType::MACADDR8),
    parse: |text, ty, _| {
        let bytes = if ty == SqlType::MACADDR { parse_short(text.trim()) } else { parse_long(text.trim()) };
        bytes
            .and_then(|bytes| Mac::of(bytes, ty))
            .map(Datum::custom)
            .ok_or_else(|| invalid_syntax(&ty.to_string(), text))
    },
    receive: |input, ty, _| {
        Mac::of(input.rest().to_vec(), ty).map(Datum::custom).ok_or_else(crate::binary::insufficient)
    },
    load: None,
    ordered: true,
};

/// The bytes that EUI-64 inserts in the middle of a six-byte address.
const FILLER: [u8; 2] = [0xff, 0xfe];

/// Six or eight bytes.
#[derive(Debug)]
pub struct Mac(pub Vec<u8>);

impl Mac {
    pub fn of(bytes: Vec<u8>, ty: SqlType) -> Option<Mac> {
        match (bytes.len(), ty) {
            (6, SqlType::MACADDR) | (8, SqlType::MACADDR8) => Some(Mac(bytes)),
            (6, _) => Some(Mac([&bytes[..3], &FILLER, &bytes[3..]].concat())),
            _ => None,
        }
    }

    pub fn combine(&self, other: &Mac, operation: fn(u8, u8) -> u8) -> Mac {
        Mac(self.0.iter().zip(&other.0).map(|(a, b)| operation(*a, *b)).collect())
    }

    pub fn manufacturer(&self) -> Mac {
        Mac([&self.0[..3], &[0; 5][..self.0.len() - 3]].concat())
    }

    pub fn shortened(&self) -> SqlResult<Mac> {
        if self.0[3..5] != FILLER {
            return Err(SqlError::new(
                sqlstate::NUMERIC_VALUE_OUT_OF_RANGE,
                "macaddr8 data out of range to convert to macaddr",
            ));
        }
        Ok(Mac([&self.0[..3], &self.0[5..]].concat()))
    }
}

fn hex_byte(digits: &[u8]) -> Option<u8> {
    digits.iter().try_fold(0, |byte, digit| Some(byte << 4 | char::from(*digit).to_digit(16)? as u8))
}

/// Groups of one, two, three or six bytes, with the separators that each grouping allows.
fn parse_short(text: &str) -> Option<Vec<u8>> {
    let separator = text.chars().find(|c| !c.is_ascii_hexdigit()).unwrap_or(':');
    let groups: Vec<&str> = text.splitn(7, separator).collect();
    let lengths = match (groups.len(), separator) {
        (6, ':' | '-') => 1..=2,
        (3, '.' | '-') => 4..=4,
        (2, ':' | '-') => 6..=6,
        _ => 12..=12,
    };
    let is_valid = groups.iter().all(|group| lengths.contains(&group.len()));
    groups.iter().flat_map(|group| group.as_bytes().chunks(2)).map(hex_byte).collect::<Option<_>>().filter(|_| is_valid)
}

/// Pairs of digits, with one kind of separator between any of them.
fn parse_long(text: &str) -> Option<Vec<u8>> {
    let groups = text.split(text.chars().find(|c| matches!(c, ':' | '-' | '.')).unwrap_or(':'));
    let is_valid = groups.clone().all(|group| !group.is_empty() && group.len().is_multiple_of(2));
    groups.flat_map(|group| group.as_bytes().chunks(2)).map(hex_byte).collect::<Option<_>>().filter(|_| is_valid)
}

impl CustomValue for Mac {
    fn ty(&self) -> SqlType {
        if self.0.len() == 6 { SqlType::MACADDR } else { SqlType::MACADDR8 }
    }

    fn write_text(&self, _: &EvalContext<'_>, out: &mut String) -> SqlResult<()> {
        out.push_str(&self.0.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":"));
        Ok(())
    }

    fn write_binary(&self, _: &EvalContext<'_>, out: &mut Vec<u8>) -> SqlResult<()> {
        self.write_key(out);
        Ok(())
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn hash(&self, seed: i64) -> SqlResult<i64> {
        Ok(lookup3::bytes(&self.0, seed))
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Mac>() + self.0.len()
    }
}
