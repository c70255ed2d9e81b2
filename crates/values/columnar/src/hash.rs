//! The hash table of joins and groupings, which works on a whole vector of keys at a time.

mod keys;
mod table;

pub(crate) use self::keys::{KeyFormat, Keys, SPREAD};
pub(crate) use self::table::{Entry, HashTable, NO_ENTRY};
