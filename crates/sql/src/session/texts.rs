//! The node's statement cache, by text and declared parameter types.
//!
//! A statement that comes a second time, from whichever session, finds its syntax tree and its plans. Statements that come
//! once (with literals in their text) are not kept: one is admitted when its hash has been seen before.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use expr::Oid;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::prepared::Prepared;
use syntax::ast::Statement;

/// Locks are per shard: sessions that run different texts seldom meet.
const SHARDS: usize = 16;
const TEXTS_PER_SHARD: usize = 128;
/// Longer texts are not kept.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// Hashes remembered of texts that came once.
const SEEN: usize = 4096;

pub(crate) struct Texts {
    hasher: FixedState,
    shards: Box<[Mutex<Shard>]>,
    seen: Box<[AtomicU64]>,
}

#[derive(Default)]
struct Shard {
    /// By hash. Of two statements with the same hash only the first is kept.
    texts: HashMap<u64, Entry, FixedState>,
    /// In the order they came; the first one that was not used since its last turn goes.
    order: VecDeque<u64>,
}

struct Entry {
    prepared: Arc<Prepared>,
    was_used: bool,
}

impl Texts {
    pub fn new() -> Texts {
        Texts {
            hasher: FixedState::default(),
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            seen: (0..SEEN).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    pub fn find(&self, text: &str, declared: &[Oid]) -> Option<Arc<Prepared>> {
        let hash = self.hash(text, declared)?;
        let mut shard = self.shard(hash).lock();
        let entry = shard.texts.get_mut(&hash)?;
        if &*entry.prepared.source != text || entry.prepared.declared != declared {
            return None;
        }
        entry.was_used = true;
        Some(entry.prepared.clone())
    }

    /// Offers a statement that is all of its text. DDL is not kept, because it is seldom repeated.
    pub fn keep(&self, prepared: &Arc<Prepared>) {
        if !prepared.is_planned() && !matches!(prepared.statement, Some(Statement::Utility(_))) {
            return;
        }
        let Some(hash) = self.hash(&prepared.source, &prepared.declared) else { return };
        let seen = &self.seen[(hash >> 20) as usize % SEEN];
        if seen.swap(hash, Ordering::Relaxed) != hash {
            return;
        }
        let mut shard = self.shard(hash).lock();
        if shard.texts.contains_key(&hash) {
            return;
        }
        while shard.texts.len() >= TEXTS_PER_SHARD {
            shard.evict();
        }
        shard.order.push_back(hash);
        shard.texts.insert(hash, Entry { prepared: prepared.clone(), was_used: false });
    }

    /// `None`: the text is too long to be kept.
    fn hash(&self, text: &str, declared: &[Oid]) -> Option<u64> {
        (text.len() <= TEXT_BYTES_MAX).then(|| self.hasher.hash_one((text, declared)))
    }

    fn shard(&self, hash: u64) -> &Mutex<Shard> {
        &self.shards[hash as usize % SHARDS]
    }
}

impl Shard {
    fn evict(&mut self) {
        let Some(hash) = self.order.pop_front() else { return };
        match self.texts.get_mut(&hash) {
            Some(entry) if entry.was_used => {
                entry.was_used = false;
                self.order.push_back(hash);
            }
            _ => {
                self.texts.remove(&hash);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement(text: &str) -> Arc<Prepared> {
        typed(text, &[])
    }

    fn typed(text: &str, declared: &[Oid]) -> Arc<Prepared> {
        let parsed = syntax::parse(text).unwrap().pop().unwrap();
        Arc::new(Prepared::new(text.into(), Some(parsed.statement), declared.to_vec(), 0))
    }

    #[test]
    fn declared_types_are_part_of_the_key() {
        let texts = Texts::new();
        for declared in [Oid(20), Oid(20), Oid(25), Oid(25)] {
            texts.keep(&typed("select $1", &[declared]));
        }
        let found = |declared: &[Oid]| texts.find("select $1", declared).map(|found| found.declared.clone());
        assert_eq!(found(&[Oid(20)]), Some(vec![Oid(20)]));
        assert_eq!(found(&[Oid(25)]), Some(vec![Oid(25)]));
        assert_eq!(found(&[]), None);
    }

    #[test]
    fn a_text_is_kept_from_its_second_time_on() {
        let texts = Texts::new();
        texts.keep(&statement("select 1"));
        assert!(texts.find("select 1", &[]).is_none());
        texts.keep(&statement("select 1"));
        assert!(texts.find("select 1", &[]).is_some());
    }

    #[test]
    fn what_is_used_outlives_what_is_not() {
        let texts = Texts::new();
        let keep = |text: &str| {
            texts.keep(&statement(text));
            texts.keep(&statement(text));
        };
        keep("begin");
        for number in 0..SHARDS * TEXTS_PER_SHARD * 4 {
            keep(&format!("select {number}"));
            assert!(texts.find("begin", &[]).is_some(), "after {number}");
        }
        let held: usize = texts.shards.iter().map(|shard| shard.lock().texts.len()).sum();
        assert!(held <= SHARDS * TEXTS_PER_SHARD);
    }
}
