//! Maps and sets keyed by rows of values, which are charged to the statement's memory.
//!
//! NULLs are equal to each other, as grouping requires, so a join checks [`has_null`] first.

use env::Reservation;
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, SqlType};

use crate::Context;

pub fn has_null(values: &[Datum]) -> bool {
    values.iter().any(Datum::is_null)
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
