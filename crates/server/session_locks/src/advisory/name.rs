//! The name of an advisory lock, and its two keys in the system range.

use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, TableId};
use types::Oid;

/// See the list in `catalog_store::rows`.
const ADVISORY: TableId = TableId(6);

/// A lock's key: one 64-bit integer or two 32-bit ones. The two forms are separate key spaces in each database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockName {
    pub database: Oid,
    pub is_pair: bool,
    pub number: u64,
}

impl LockName {
    /// The key of the lock's in-memory queue.
    pub fn queue_key(self) -> Key {
        self.key(0)
    }

    /// The inverse of [`LockName::queue_key`].
    pub fn of_queue_key(key: &[u8]) -> Option<LockName> {
        let mut rest = key;
        let mut next = || take_uint(&mut rest);
        if next()? != ADVISORY.0 || next()? != IndexId::PRIMARY.0 {
            return None;
        }
        let (database, is_pair, number) = (Oid(next()?.try_into().ok()?), next()? == 1, next()?);
        (next()? == 0).then_some(LockName { database, is_pair, number })
    }

    pub(super) fn record_key(self) -> Key {
        self.key(1)
    }

    fn key(self, what: u64) -> Key {
        let mut key = Vec::with_capacity(32);
        put_uint(&mut key, ADVISORY.0);
        put_uint(&mut key, IndexId::PRIMARY.0);
        put_uint(&mut key, u64::from(self.database.0));
        put_uint(&mut key, u64::from(self.is_pair));
        put_uint(&mut key, self.number);
        put_uint(&mut key, what);
        key.into()
    }
}

/// Prints the key as the arguments of the lock functions.
impl std::fmt::Display for LockName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.is_pair {
            true => write!(f, "({}, {})", (self.number >> 32) as i32, self.number as i32),
            false => write!(f, "({})", self.number as i64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_from_their_keys() {
        let name = LockName { database: Oid(5), is_pair: true, number: 7 << 32 | 9 };
        assert_eq!(LockName::of_queue_key(&name.queue_key()), Some(name));
        assert_eq!(LockName::of_queue_key(&name.record_key()), None);
        assert_eq!(name.to_string(), "(7, 9)");
        assert_eq!(LockName { is_pair: false, number: -1_i64 as u64, ..name }.to_string(), "(-1)");
    }
}
