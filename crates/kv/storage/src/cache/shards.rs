//! Divides the span cache into shards of adjacent leaves, each with its own lock.
//!
//! Scans need the order of keys, so keys cannot be hashed to shards. Instead a shard is split when it exceeds about a megabyte
//! or one index, and merged when eviction has emptied it. Only these two steps exclude the users of other shards.

use std::sync::Arc;

use env::sync::{CachePadded, ReadMostly, RwLock};
use keyspace::Key;

use super::eviction::Eviction;
use super::leaves::Leaves;
use super::sorted_map::SortedMap;

/// The shards cover all keys. The closures that are passed to its methods must not call them again.
pub(super) struct Shards(ReadMostly<ByStart>);

type ByStart = SortedMap<Box<CachePadded<RwLock<Leaves>>>>;

#[inline]
fn containing<'s>(shards: &'s ByStart, key: &[u8]) -> &'s RwLock<Leaves> {
    let (_, shard) = shards.floor(key).expect("the first shard starts at the lowest key");
    &shard.0
}

fn add(shards: &mut ByStart, start: Key, leaves: Leaves) {
    shards.insert(start, Box::new(CachePadded(RwLock::new(leaves))));
}

impl Shards {
    pub fn new(eviction: Arc<Eviction>) -> Shards {
        let mut shards = ByStart::new();
        add(&mut shards, Key::MIN, Leaves::new(eviction));
        Shards(ReadMostly::new(shards))
    }

    /// Reads the shard that contains `key`.
    #[inline]
    pub fn read<T>(&self, key: &[u8], read: impl FnOnce(&Leaves) -> T) -> T {
        read(&containing(&self.0.read(), key).read())
    }

    /// Reads the shard that contains the keys just below `end`.
    pub fn read_below<T>(&self, end: &Key, read: impl FnOnce(&Leaves) -> T) -> T {
        let shards = self.0.read();
        let below = shards.below(end);
        read(&below.map_or_else(|| containing(&shards, end), |(_, shard)| &shard.0).read())
    }

    /// Changes the shard that contains `key`.
    pub fn change<T>(&self, key: &[u8], change: impl FnOnce(&mut Leaves) -> T) -> T {
        self.change_if(&key.into(), |_| true, change).expect("the condition holds")
    }

    /// Like [`Shards::change`] for a change that needs a leaf at `key`. Writers of uncached indexes do not exclude each other.
    pub fn change_leaf(&self, key: &[u8], change: impl FnOnce(&mut Leaves)) {
        let key = Key::from(key);
        self.change_if(&key, |shard| shard.read().may_cover(&key), change);
    }

    fn change_if<T>(
        &self,
        key: &Key,
        condition: impl FnOnce(&RwLock<Leaves>) -> bool,
        change: impl FnOnce(&mut Leaves) -> T,
    ) -> Option<T> {
        let (result, needs_split) = {
            let shards = self.0.read();
            let mut leaves = Some(containing(&shards, key)).filter(|shard| condition(shard))?.write();
            let count = leaves.len();
            (change(&mut leaves), leaves.len() > count && leaves.split_key().is_some())
        };
        if needs_split {
            self.split(key);
        }
        Some(result)
    }

    #[cold]
    fn split(&self, key: &Key) {
        let mut shards = self.0.write();
        let Some(start) = containing(&shards, key).read().split_key() else { return };
        let upper = containing(&shards, key).write().split_off(start.clone());
        add(&mut shards, start, upper);
    }

    /// Merges the shards that have lost most of their leaves into those before them.
    pub fn merge_sparse(&self) {
        let starts: Vec<Key> = self.0.read().keys().skip(1).cloned().collect();
        let is_sparse = |shards: &ByStart, start: &Key| {
            let pair = shards.below(start).zip(shards.get(start));
            pair.is_some_and(|((_, previous), shard)| previous.0.read().may_absorb(&shard.0.read()))
        };
        for start in starts.iter().filter(|start| is_sparse(&self.0.read(), start)) {
            let mut shards = self.0.write();
            if is_sparse(&shards, start)
                && let Some(shard) = shards.remove(start)
            {
                containing(&shards, start).write().absorb(shard.0.into_inner());
            }
        }
    }

    pub fn check_invariants(&self, eviction: &Eviction) {
        let (shards, mut all) = (self.0.write(), Vec::new());
        let mut next_starts = shards.keys().skip(1);
        for shard in shards.values() {
            let leaves = shard.0.read();
            assert_eq!(leaves.end(), next_starts.next(), "the shards cover all keys");
            all.extend(leaves.check_invariants());
        }
        eviction.check_invariants(&all);
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.0.read().len()
    }
}
