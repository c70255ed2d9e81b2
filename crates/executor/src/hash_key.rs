//! Hash tables keyed by rows of values, for GROUP BY, DISTINCT, joins and set operations.
//!
//! Values are encoded to bytes that are equal exactly if the `=` of their type says so. NULLs are equal to each other,
//! as grouping requires, so a join checks [`has_null`] first.

use std::hash::BuildHasher;

use catalog::SqlResult;
use env::Reservation;
use expr::{Datum, SqlType, keys};
use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::Context;

/// Replaces the contents of `out` by the encoded values.
pub fn put_key<'a>(out: &mut Vec<u8>, types: &[SqlType], values: impl IntoIterator<Item = &'a Datum>) {
    out.clear();
    for (value, ty) in values.into_iter().zip(types) {
        keys::put_grouping(out, value, *ty);
    }
}

pub fn has_null(values: &[Datum]) -> bool {
    values.iter().any(Datum::is_null)
}

/// Numbers the different keys from 0, in the order of their insertion.
pub struct KeyIndex {
    types: Vec<SqlType>,
    /// The hash and the number of each key.
    table: HashTable<(u64, usize)>,
    /// The encoded keys, one after the other, and the start of each followed by the end of the last.
    encoded: Vec<u8>,
    bounds: Vec<usize>,
    /// The key that was looked for last.
    buffer: Vec<u8>,
}

/// The overhead for one key, with the free slots of the table.
const ENTRY_BYTES: usize = 36;

impl KeyIndex {
    pub fn new(types: Vec<SqlType>) -> KeyIndex {
        KeyIndex { types, table: HashTable::new(), encoded: Vec::new(), bounds: vec![0], buffer: Vec::new() }
    }

    pub fn width(&self) -> usize {
        self.types.len()
    }

    pub fn bytes(&self) -> usize {
        self.encoded.len() + self.table.len() * ENTRY_BYTES
    }

    pub fn find<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> Option<usize> {
        self.search(key).ok()
    }

    /// The number of the key, and whether it is new.
    pub fn insert<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> (usize, bool) {
        let hash = match self.search(key) {
            Ok(number) => return (number, false),
            Err(hash) => hash,
        };
        let number = self.table.len();
        self.encoded.extend_from_slice(&self.buffer);
        self.bounds.push(self.encoded.len());
        self.table.insert_unique(hash, (hash, number), |(hash, _)| *hash);
        (number, true)
    }

    /// The number of the key, or else its hash.
    #[inline]
    fn search<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> Result<usize, u64> {
        put_key(&mut self.buffer, &self.types, key);
        let hash = FixedState::default().hash_one(&self.buffer);
        let encoded = |number: usize| &self.encoded[self.bounds[number]..self.bounds[number + 1]];
        let found = self.table.find(hash, |(own, number)| *own == hash && encoded(*number) == self.buffer);
        found.map(|(_, number)| *number).ok_or(hash)
    }

    /// The key that was looked for last, as a `bytea` that is equal exactly for equal keys.
    pub fn last_key(&self) -> Datum {
        Datum::Bytea(self.buffer[..].into())
    }

    /// Also frees the memory.
    pub fn clear(&mut self) {
        *self = KeyIndex::new(std::mem::take(&mut self.types));
    }
}

/// A map whose entries are charged to the statement's memory budget.
pub struct KeyMap<V> {
    index: KeyIndex,
    values: Vec<V>,
    held: Reservation,
}

impl<V> KeyMap<V> {
    /// For keys of these types.
    pub fn new(ctx: &Context, types: impl IntoIterator<Item = SqlType>) -> KeyMap<V> {
        KeyMap { index: KeyIndex::new(types.into_iter().collect()), values: Vec::new(), held: ctx.reservation() }
    }

    pub fn get<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> Option<&mut V> {
        self.values.get_mut(self.index.find(key)?)
    }

    /// The entry of `key`, created by `value` if it is missing, and whether it was created.
    pub fn entry<'a>(
        &mut self,
        key: impl IntoIterator<Item = &'a Datum>,
        value: impl FnOnce() -> SqlResult<V>,
    ) -> SqlResult<(&mut V, bool)> {
        let (number, is_new) = self.index.insert(key);
        if is_new {
            self.values.push(value()?);
            self.held.grow(self.index.bytes() + size_of_val(&self.values[..]) - self.held.bytes())?;
        }
        Ok((&mut self.values[number], is_new))
    }
}

pub struct KeySet(KeyMap<()>);

impl KeySet {
    pub fn new(ctx: &Context, types: impl IntoIterator<Item = SqlType>) -> KeySet {
        KeySet(KeyMap::new(ctx, types))
    }

    /// Returns whether the key is new.
    pub fn insert<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> SqlResult<bool> {
        Ok(self.0.entry(key, || Ok(()))?.1)
    }

    pub fn contains<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> bool {
        self.0.get(key).is_some()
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
