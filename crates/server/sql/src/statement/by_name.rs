//! The map of a session's portals.

use std::collections::BTreeMap;

/// Drivers replace the unnamed entry for each execution, so it has a slot of its own.
pub(super) struct ByName<T> {
    pub unnamed: Option<T>,
    /// No key is empty.
    pub named: BTreeMap<String, T>,
}

impl<T> Default for ByName<T> {
    fn default() -> ByName<T> {
        ByName { unnamed: None, named: BTreeMap::new() }
    }
}

impl<T> ByName<T> {
    pub fn get_mut(&mut self, name: &str) -> Option<&mut T> {
        if name.is_empty() { self.unnamed.as_mut() } else { self.named.get_mut(name) }
    }

    pub fn insert(&mut self, name: &str, value: T) {
        if name.is_empty() {
            self.unnamed = Some(value);
        } else {
            self.named.insert(name.to_owned(), value);
        }
    }

    pub fn remove(&mut self, name: &str) -> Option<T> {
        if name.is_empty() { self.unnamed.take() } else { self.named.remove(name) }
    }

    pub fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        if self.unnamed.as_ref().is_some_and(|value| !keep(value)) {
            self.unnamed = None;
        }
        if !self.named.is_empty() {
            self.named.retain(|_, value| keep(value));
        }
    }

    /// In the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        let named = self.named.iter().map(|(name, value)| (name.as_str(), value));
        self.unnamed.iter().map(|value| ("", value)).chain(named)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.unnamed.iter_mut().chain(self.named.values_mut())
    }
}
