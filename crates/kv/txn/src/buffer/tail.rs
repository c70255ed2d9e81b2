//! Tails: the runs to which a large transaction appends the keys that it writes in ascending order, one for each index.
//!
//! Loads and scanning updates write nearly all their rows that way. Appending needs no search and no allocation.

use env::FastPath;
use keyspace::{Key, PackedWrite, compare_keys, index_prefix};

use super::Buffer;
use super::run::{PackedVersion, Run};
use crate::CommandId;

const TAILS_MAX: usize = 32;

/// The map has no key of this index above the run's last key.
pub(super) struct Tail {
    prefix: Vec<u8>,
    pub run: Run,
}

impl Tail {
    /// The prefix is too short for a call of `memcmp`.
    #[inline]
    fn covers(&self, key: &[u8]) -> bool {
        key.len() >= self.prefix.len() && self.prefix.iter().zip(key).all(|(own, other)| own == other)
    }
}

impl Buffer {
    /// Tries to append the write to a tail, which requires that its key is above all keys of its index in memory.
    /// Returns true if it has.
    #[inline]
    pub(super) fn append(&mut self, key: &[u8], write: PackedWrite<'_>, command: CommandId, author: CommandId) -> bool {
        let tail = match self.tails.iter().position(|tail| tail.covers(key)) {
            Some(tail) if compare_keys(self.tails[tail].run.last_key(), key).is_lt() => tail,
            None if self.has_tails && self.is_large() && self.begin_tail(key) => self.tails.len() - 1,
            _ => return false,
        };
        let run = &mut self.tails[tail].run;
        self.tail_bytes -= run.bytes();
        run.push(key, [PackedVersion { command, author, write }]);
        self.tail_bytes += run.bytes();
        true
    }

    pub(super) fn is_large(&self) -> bool {
        self.fast_paths.is_some() && (self.keys.len() >= self.tail_keys_min || !self.runs.is_empty())
    }

    fn begin_tail(&mut self, key: &[u8]) -> bool {
        let Some(prefix) = index_prefix(key).filter(|_| self.tails.len() < TAILS_MAX) else {
            return false;
        };
        if self.keys.range(Key::from(key)..).next().is_some_and(|(above, _)| above.starts_with(prefix)) {
            return false;
        }
        self.count_use(FastPath::BufferTail);
        let run = Run::new();
        self.tail_bytes += run.bytes();
        self.tails.push(Tail { prefix: prefix.to_vec(), run });
        true
    }

    /// True if the map cannot have the key, because it would be appended.
    #[inline]
    pub(super) fn is_beyond_tail(&self, key: &[u8]) -> bool {
        self.tails.iter().any(|tail| tail.covers(key) && tail.run.last_key() < key)
    }
}
