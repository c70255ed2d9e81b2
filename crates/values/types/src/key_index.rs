//! A hash table that numbers rows of values.
//!
//! Values are encoded to bytes that are equal exactly if the `=` of their type says so. NULLs are equal to each other, as
//! grouping requires.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::{Datum, SqlType, keys};

/// Replaces the contents of `out` by the encoded values.
#[inline]
pub fn put_key<'a>(out: &mut Vec<u8>, types: &[SqlType], values: impl IntoIterator<Item = &'a Datum>) {
    out.clear();
    for (value, ty) in values.into_iter().zip(types) {
        keys::put_grouping(out, value, *ty);
    }
}

/// Numbers the different keys from 0, in the order of their insertion.
pub struct KeyIndex {
    types: Vec<SqlType>,
    /// The fingerprint and the number of each key.
    table: HashTable<(Fingerprint, usize)>,
    /// The encoded keys, one after the other, and the end of each.
    encoded: Vec<u8>,
    ends: Vec<usize>,
    /// The key that was looked for last.
    buffer: Vec<u8>,
}

/// The overhead for one key, with the free slots of the table.
const ENTRY_BYTES: usize = 36;

/// A short key itself with its length in the top byte, so that a search need not visit the key. For any other, its hash with
/// the top bit set.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint(u64);

impl Fingerprint {
    #[inline]
    fn of(key: &[u8]) -> Fingerprint {
        Fingerprint(match key.len() {
            len @ ..8 => key.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)) | (len as u64) << 56,
            _ => FixedState::default().hash_one(key) | 1 << 63,
        })
    }

    fn is_whole_key(self) -> bool {
        self.0 >> 63 == 0
    }

    #[inline]
    fn hash(self) -> u64 {
        FixedState::default().hash_one(self.0)
    }
}

impl KeyIndex {
    pub fn new(types: Vec<SqlType>) -> KeyIndex {
        KeyIndex { types, table: HashTable::new(), encoded: Vec::new(), ends: Vec::new(), buffer: Vec::new() }
    }

    #[inline]
    pub fn width(&self) -> usize {
        self.types.len()
    }

    /// The number of keys.
    #[inline]
    pub fn count(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.encoded.len() + self.table.len() * ENTRY_BYTES
    }

    pub fn find<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> Option<usize> {
        self.search(key).ok()
    }

    /// The number of the key, and whether it is new.
    pub fn insert<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> (usize, bool) {
        let fingerprint = match self.search(key) {
            Ok(number) => return (number, false),
            Err(fingerprint) => fingerprint,
        };
        let number = self.table.len();
        self.encoded.extend_from_slice(&self.buffer);
        self.ends.push(self.encoded.len());
        self.table.insert_unique(fingerprint.hash(), (fingerprint, number), |(fingerprint, _)| fingerprint.hash());
        (number, true)
    }

    /// The number of the key, or else its fingerprint.
    #[inline]
    fn search<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> Result<usize, Fingerprint> {
        put_key(&mut self.buffer, &self.types, key);
        let wanted = Fingerprint::of(&self.buffer);
        let start = |number: usize| number.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        let encoded = |number: usize| &self.encoded[start(number)..self.ends[number]];
        let is_wanted = |(own, number): &(Fingerprint, usize)| {
            *own == wanted && (wanted.is_whole_key() || encoded(*number) == self.buffer)
        };
        self.table.find(wanted.hash(), is_wanted).map(|(_, number)| *number).ok_or(wanted)
    }

    /// The encoding of the key that was looked for last.
    #[inline]
    pub fn last_encoded(&self) -> &[u8] {
        &self.buffer
    }

    /// The key that was looked for last, as a `bytea` that is equal exactly for equal keys.
    #[inline]
    pub fn last_key(&self) -> Datum {
        Datum::Bytea(self.buffer[..].into())
    }

    /// Also frees the memory.
    pub fn clear(&mut self) {
        *self = KeyIndex::new(std::mem::take(&mut self.types));
    }

    /// Moves the keys out, and leaves an empty index.
    pub fn take(&mut self) -> KeyIndex {
        std::mem::replace(self, KeyIndex::new(self.types.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn same(ty: SqlType, a: Datum, b: Datum) -> bool {
        let (mut x, mut y) = (Vec::new(), Vec::new());
        put_key(&mut x, &[ty], [&a]);
        put_key(&mut y, &[ty], [&b]);
        x == y
    }

    #[test]
    fn equal_values_have_equal_bytes() {
        let number = |text: &str| Datum::Numeric(text.parse().unwrap());
        assert!(same(SqlType::NUMERIC, number("1.0"), number("1.000")));
        assert!(!same(SqlType::NUMERIC, number("1.0"), number("1.001")));
        assert!(same(SqlType::FLOAT8, Datum::Float8(-0.0), Datum::Float8(0.0)));
        assert!(same(SqlType::FLOAT8, Datum::Float8(f64::NAN), Datum::Float8(-f64::NAN)));
        assert!(same(SqlType::INT8, Datum::Int8(7), Datum::Int4(7)));
        assert!(same(SqlType::BPCHAR, Datum::text("a"), Datum::text("a  ")));
        assert!(!same(SqlType::TEXT, Datum::text("a"), Datum::text("a  ")));
        assert!(same(SqlType::TEXT, Datum::Null, Datum::Null));
        assert!(!same(SqlType::TEXT, Datum::Null, Datum::text("")));
    }

    #[test]
    fn values_are_self_delimiting() {
        let key = |a: &str, b: &str| {
            let mut out = Vec::new();
            put_key(&mut out, &[SqlType::TEXT; 2], [&Datum::text(a), &Datum::text(b)]);
            out
        };
        assert_ne!(key("ab", "c"), key("a", "bc"));
    }
}
