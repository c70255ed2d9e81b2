//! The keys that a leader has read without a timestamp, until they enter the timestamp cache (protocol.md, rule 63).
//!
//! ```text
//!   oracle     10 ─────────────────────── 20
//!   leader           reads A    fetches ──┘      A counts as read at 19
//!   writer     └── writes A at 10 ──────────►    pushed, also before the fetch has ended
//! ```
//!
//! A writer that fetched its timestamp between the read and the leader's next fetch is pushed needlessly. A client that reads a row
//! and then writes it would meet that every time, so a push makes the range read with timestamps for a while.

use std::borrow::Borrow;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::time::Duration;

use env::Mono;
use env::sync::Mutex;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::{Key, Timestamp};
use rpc::fetch_log::{Fetch, FetchLog};

use super::timestamp_cache::{Read, TimestampCache};

/// A read fetches a timestamp if its node has fetched none for this long. Earlier reads then get a timestamp and leave the list.
const FETCH_INTERVAL: Duration = Duration::from_millis(100);
const PAUSE_AFTER_PUSH: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub struct UndatedReads {
    /// Spares writers the lock.
    has_any: AtomicBool,
    list: Mutex<ReadList>,
}

#[derive(Debug, Default)]
struct ReadList {
    /// Each key with the fetch that dates its last read.
    keys: HashMap<Key, Fetch, FixedState>,
    /// No key waits for an earlier fetch.
    first_undated: Fetch,
    paused_until: Mono,
}

impl UndatedReads {
    /// Records a read of `key`, unless it had better fetch a timestamp. It ends with the fence that orders it before the check
    /// for in-flight writes.
    #[must_use]
    pub fn record(&self, key: &Key, cache: &TimestampCache, fetches: &FetchLog, now: Mono) -> bool {
        if fetches.last_response().is_none_or(|last| now.since(last) >= FETCH_INTERVAL) {
            return false;
        }
        let mut list = self.list.lock();
        if now < list.paused_until {
            return false;
        }
        list.move_dated(cache, fetches);
        // The caller's key may be a slice of a large receive buffer.
        list.keys.insert(Key::from(&key[..]), fetches.next());
        self.has_any.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        true
    }

    /// Enters the reads of the `written` keys into the timestamp cache, for a registered writer that is about to check it. A read
    /// without a date counts as one at the writer's timestamp, which makes the rejection permanent (rule 4).
    pub fn enter<K: Borrow<Key>>(
        &self,
        written: impl Iterator<Item = K>,
        at: Timestamp,
        cache: &TimestampCache,
        fetches: &FetchLog,
        now: impl Fn() -> Mono,
    ) {
        fence(Ordering::SeqCst);
        if !self.has_any.load(Ordering::Acquire) || env::sabotage("write_under_undated_reads") {
            return;
        }
        let mut list = self.list.lock();
        for key in written {
            let key: &Key = key.borrow();
            let Some(fetch) = list.keys.get(key) else { continue };
            let read = fetches.date(*fetch).map_or(Read { at, reader: None }, read_before);
            cache.raise_point(key, read);
            if read.at >= at {
                env::probe!("commit_pushed_by_undated_read");
                list.paused_until = now() + PAUSE_AFTER_PUSH;
            }
        }
        list.move_dated(cache, fetches);
        self.has_any.store(!list.keys.is_empty(), Ordering::Release);
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.has_any.load(Ordering::Acquire) && self.list.lock().keys.contains_key(key)
    }
}

impl ReadList {
    fn move_dated(&mut self, cache: &TimestampCache, fetches: &FetchLog) {
        let first_undated = fetches.first_undated();
        if std::mem::replace(&mut self.first_undated, first_undated) == first_undated {
            return;
        }
        for (key, fetch) in self.keys.extract_if(|_, fetch| *fetch < first_undated) {
            cache.raise_point(&key, read_before(fetches.date(fetch).expect("the fetch has ended")));
        }
    }
}

/// The transaction that has fetched `date` may commit at it.
fn read_before(date: Timestamp) -> Read {
    Read { at: date.before(), reader: None }
}
