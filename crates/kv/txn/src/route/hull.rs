//! The smallest span around some keys.

use keyspace::{Key, Span};

/// `None` if there are no keys.
pub(crate) fn hull<'k>(keys: impl Iterator<Item = &'k Key> + Clone) -> Option<Span> {
    Some(Span::new(keys.clone().min()?.clone(), keys.max()?.successor()))
}
