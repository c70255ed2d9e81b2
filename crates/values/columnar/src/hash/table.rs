//! A table of keys whose buckets are chains.
//!
//! A search first loads the buckets of all its keys, and only then follows the chains. The loads of the first pass do not depend
//! on each other, so their cache misses overlap.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use super::keys::Keys;
use crate::selection::RowIndex;

/// One more than the position of a key in the table.
pub(crate) type Entry = u32;
pub(crate) const NO_ENTRY: Entry = 0;

/// Single words index the buckets directly if that needs at most so many buckets for each key, or this many in all.
const BUCKETS_PER_KEY_MAX: u64 = 8;
const DIRECT_BUCKETS_MAX: u64 = 1 << 18;

const BUCKETS_MIN: usize = 64;

/// The buckets of so many keys are computed before the first is linked.
const LINKED_TOGETHER: usize = 1024;

/// The links are atomic only so that several tasks can [link](HashTable::link) different buckets.
#[derive(Default)]
pub(crate) struct HashTable {
    keys: Keys,
    /// If set, the bucket of a key is its word minus this one, and a chain has only equal keys.
    first_word: Option<u64>,
    /// The first entry of each bucket.
    heads: Vec<AtomicU32>,
    /// For each key, the next entry of its bucket.
    next: Vec<AtomicU32>,
}

fn empty_links(count: usize) -> Vec<AtomicU32> {
    std::iter::repeat_with(|| AtomicU32::new(NO_ENTRY)).take(count).collect()
}

impl HashTable {
    /// A table of keys that may repeat. None is found until it has been [linked](HashTable::link).
    pub fn unlinked(keys: Keys) -> HashTable {
        let direct = keys.singles().and_then(|words| {
            let signed = words.iter().map(|word| word.cast_signed());
            let (min, max) = signed.fold((i64::MAX, i64::MIN), |(min, max), word| (min.min(word), max.max(word)));
            let affordable =
                (words.len() as u64 * BUCKETS_PER_KEY_MAX).max(DIRECT_BUCKETS_MAX.min(words.len() as u64 * 256));
            (max.abs_diff(min) < affordable).then(|| (min.cast_unsigned(), max.abs_diff(min) as usize + 1))
        });
        let buckets = direct.map_or(buckets_for(keys.len()), |(_, buckets)| buckets);
        HashTable {
            first_word: direct.map(|it| it.0),
            heads: empty_links(buckets),
            next: empty_links(keys.len()),
            keys,
        }
    }

    /// Links the keys that belong to one of `shares` equal shares of the buckets, except those that are `skipped`. The entries
    /// of a chain ascend.
    pub fn link(&self, share: usize, shares: usize, skipped: Option<&[bool]>) {
        let size = self.heads.len().div_ceil(shares);
        for start in (0..self.keys.len()).step_by(LINKED_TOGETHER).rev() {
            interrupt::checkpoint();
            let positions = start..self.keys.len().min(start + LINKED_TOGETHER);
            let buckets: Vec<usize> = match self.keys.singles() {
                Some(words) => words[positions.clone()].iter().map(|word| self.bucket(&[*word])).collect(),
                None => positions.clone().map(|position| self.bucket(self.keys.get(position))).collect(),
            };
            for (position, bucket) in positions.zip(buckets).rev() {
                if bucket.wrapping_sub(share * size) < size && skipped.is_none_or(|skipped| !skipped[position]) {
                    self.prepend(bucket, position);
                }
            }
        }
    }

    #[inline]
    fn prepend(&self, bucket: usize, position: usize) {
        self.next[position].store(self.heads[bucket].load(Relaxed), Relaxed);
        self.heads[bucket].store(position as Entry + 1, Relaxed);
    }

    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    pub fn into_keys(self) -> Keys {
        self.keys
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn bytes(&self) -> usize {
        self.keys.bytes() + size_of::<Entry>() * (self.heads.len() + self.next.capacity())
    }

    /// It is out of range if the table cannot have the key.
    #[inline]
    fn bucket(&self, key: &[u64]) -> usize {
        match (self.first_word, key) {
            (None, _) => ((u128::from(Keys::hash(key)) * self.heads.len() as u128) >> 64) as usize,
            (Some(first), [word]) => word.wrapping_sub(first) as usize,
            (Some(_), _) => usize::MAX,
        }
    }

    #[inline]
    fn head(&self, key: &[u64]) -> Entry {
        self.heads.get(self.bucket(key)).map_or(NO_ENTRY, |head| head.load(Relaxed))
    }

    /// The first entry from `entry` on for which `is_wanted` holds of its position.
    #[inline]
    fn follow(&self, mut entry: Entry, is_wanted: impl Fn(usize) -> bool) -> Entry {
        while entry != NO_ENTRY && !is_wanted(entry as usize - 1) {
            entry = self.next[entry as usize - 1].load(Relaxed);
        }
        entry
    }

    /// The first entry of each key.
    pub fn find_all(&self, wanted: &Keys) -> Vec<Entry> {
        let mut entries: Vec<Entry> = match wanted.singles() {
            Some(words) => words.iter().map(|word| self.head(&[*word])).collect(),
            None => (0..wanted.len()).map(|row| self.head(wanted.get(row))).collect(),
        };
        match (self.first_word, self.keys.singles().zip(wanted.singles())) {
            (Some(_), _) => {}
            (None, Some((own, words))) => {
                entries
                    .iter_mut()
                    .zip(words)
                    .for_each(|(entry, word)| *entry = self.follow(*entry, |at| own[at] == *word));
            }
            (None, None) => {
                for (row, entry) in entries.iter_mut().enumerate() {
                    let key = wanted.get(row);
                    *entry = self.follow(*entry, |at| self.keys.has_at(at, key));
                }
            }
        }
        entries
    }

    /// The next entry with the same key.
    #[inline]
    pub fn find_next(&self, entry: Entry) -> Entry {
        let position = entry as usize - 1;
        let next = self.next[position].load(Relaxed);
        self.follow(next, |at| self.first_word.is_some() || self.keys.has_at(at, self.keys.get(position)))
    }

    /// Adds the keys that are missing. Returns the position of each key in the table, and the rows whose keys were new.
    pub fn insert_all(&mut self, wanted: &Keys) -> (Vec<u32>, Vec<RowIndex>) {
        debug_assert!(self.first_word.is_none(), "the table can take any key");
        let (mut entries, mut new_rows) = (self.find_all(wanted), Vec::new());
        for (row, entry) in entries.iter_mut().enumerate() {
            if *entry == NO_ENTRY {
                let key = wanted.get(row);
                *entry = self.follow(self.head(key), |at| self.keys.has_at(at, key));
                if *entry == NO_ENTRY {
                    new_rows.push(row as RowIndex);
                    *entry = self.insert(key);
                }
            }
            *entry -= 1;
        }
        (entries, new_rows)
    }

    #[inline]
    fn insert(&mut self, key: &[u64]) -> Entry {
        self.keys.push(key);
        self.next.push(AtomicU32::new(NO_ENTRY));
        match self.keys.len() * 4 > self.heads.len() * 3 {
            true => self.grow(),
            false => self.prepend(self.bucket(key), self.keys.len() - 1),
        }
        self.keys.len() as Entry
    }

    #[cold]
    fn grow(&mut self) {
        self.heads = empty_links(buckets_for(self.keys.len() * 2));
        self.link(0, 1, None);
    }
}

fn buckets_for(keys: usize) -> usize {
    (2 * keys).max(BUCKETS_MIN)
}
