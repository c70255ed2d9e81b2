//! State that most transactions never use. Even an empty B-tree takes about 50 instructions to drop.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use keyspace::PackedMap;

/// A collection that is allocated by its first mutable use.
#[derive(Debug, Default)]
pub(crate) struct Lazy<T>(Option<Box<T>>);

pub(crate) trait Collection: Default + 'static {
    const EMPTY: &'static Self;
}

impl<K: 'static, V: 'static> Collection for BTreeMap<K, V> {
    const EMPTY: &'static Self = &BTreeMap::new();
}

impl<K: 'static> Collection for BTreeSet<K> {
    const EMPTY: &'static Self = &BTreeSet::new();
}

impl<V: 'static> Collection for PackedMap<V> {
    const EMPTY: &'static Self = &PackedMap::new();
}

impl<T: Collection> Lazy<T> {
    /// The collection, if it may have entries to change or remove.
    pub fn if_used(&mut self) -> Option<&mut T> {
        self.0.as_deref_mut()
    }
}

impl<T: Collection> Deref for Lazy<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::EMPTY)
    }
}

impl<T: Collection> DerefMut for Lazy<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}
