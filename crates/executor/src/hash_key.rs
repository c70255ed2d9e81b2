//! Hash tables keyed by rows of values, for GROUP BY, DISTINCT, joins and set operations.
//!
//! Values are encoded to bytes that are equal exactly if the `=` of their type says so. NULLs are equal to each other,
//! as grouping requires, so a join checks [`has_null`] first.

use catalog::SqlResult;
use env::Reservation;
use expr::{Datum, SqlType, keys};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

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

/// A map whose entries are charged to the statement's memory budget.
pub struct KeyMap<V> {
    map: HashMap<Box<[u8]>, V, FixedState>,
    types: Vec<SqlType>,
    buffer: Vec<u8>,
    held: Reservation,
}

/// A table's overhead for one entry.
const ENTRY_BYTES: usize = 32;

impl<V> KeyMap<V> {
    /// For keys of these types.
    pub fn new(ctx: &Context, types: impl IntoIterator<Item = SqlType>) -> KeyMap<V> {
        let types = types.into_iter().collect();
        KeyMap { map: HashMap::default(), types, buffer: Vec::new(), held: ctx.reservation() }
    }

    pub fn get<'a>(&mut self, key: impl IntoIterator<Item = &'a Datum>) -> Option<&mut V> {
        put_key(&mut self.buffer, &self.types, key);
        self.map.get_mut(&self.buffer[..])
    }

    /// The entry of `key`, created by `value` if it is missing, and whether it was created.
    pub fn entry<'a>(
        &mut self,
        key: impl IntoIterator<Item = &'a Datum>,
        value: impl FnOnce() -> SqlResult<V>,
    ) -> SqlResult<(&mut V, bool)> {
        put_key(&mut self.buffer, &self.types, key);
        let is_new = !self.map.contains_key(&self.buffer[..]);
        if is_new {
            self.held.grow(self.buffer.len() + size_of::<V>() + ENTRY_BYTES)?;
            self.map.insert(self.buffer.as_slice().into(), value()?);
        }
        let entry = self.map.get_mut(&self.buffer[..]).expect("the entry exists");
        Ok((entry, is_new))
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
