//! The keys of a block that have been written since it was decoded.
//!
//! It is harmless to read a row again that has not changed, so each key has only its last write and its highest timestamp. A key
//! stays after a block has been patched with it, for the sake of readers at older timestamps.

use std::collections::BTreeMap;

use keyspace::{Key, Span, TRACKED_KEY_BYTES_MAX, Timestamp};

use super::block::Version;

/// The memory of a key beside its bytes.
const ENTRY_BYTES: usize = 96;

/// A lookup costs as much as a scan of this many rows.
const ROWS_PER_LOOKUP: usize = 8;

/// A block with up to this many changes is always patched, however few rows it has.
const PATCHED_MIN: usize = 8;

/// A mark also covers the versions of so many later milliseconds, so that a hot row seldom needs another.
const MARK_MS: u64 = 10_000;

pub(super) struct Changes {
    keys: BTreeMap<Key, Change>,
    /// A block of an earlier version, or a reader at an earlier timestamp, may need keys that are not listed.
    horizon: Version,
    keys_max: usize,
    bytes: usize,
}

#[derive(Clone, Copy)]
struct Change {
    last: Version,
    /// The timestamp up to which the engine has a mark for the key's versions.
    mark: Option<Timestamp>,
}

/// The most changes with which so many rows are patched. With more they are cheaper to decode again.
pub(super) fn patched_max(rows: usize) -> usize {
    PATCHED_MIN + rows / ROWS_PER_LOOKUP
}

impl Change {
    fn is_missing_from(&self, version: Version) -> bool {
        self.last.writes > version.writes || self.last.at > version.at
    }
}

impl Changes {
    pub fn new(horizon: Version, rows: usize) -> Changes {
        Changes { keys: BTreeMap::new(), horizon, keys_max: 2 * patched_max(rows), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// True if there have been too many changes to list.
    pub fn are_lost(&self) -> bool {
        self.horizon.at == Timestamp::MAX
    }

    pub fn lose(&mut self) {
        (self.keys, self.bytes, self.horizon.at) = (BTreeMap::new(), 0, Timestamp::MAX);
    }

    /// Returns false if the list has no room for the key.
    #[must_use]
    pub fn note(&mut self, key: &[u8], write: Version) -> bool {
        if let Some(Change { last, .. }) = self.keys.get_mut(key) {
            *last = Version { at: last.at.max(write.at), writes: last.writes.max(write.writes) };
        } else if self.keys.len() >= self.keys_max || key.len() > TRACKED_KEY_BYTES_MAX {
            return false;
        } else if !self.are_lost() {
            self.keys.insert(key.into(), Change { last: write, mark: None });
            self.bytes += key.len() + ENTRY_BYTES;
        }
        true
    }

    /// The last write to each key of `span`.
    pub fn within<'c>(&'c self, span: &Span) -> impl Iterator<Item = (&'c Key, Version)> + use<'c> {
        self.keys.range::<Key, _>(&span.start..&span.end).map(|(key, change)| (key, change.last))
    }

    /// True if the list has all keys at which the engine differs from a block of this version.
    pub fn reach(&self, version: Version) -> bool {
        version.at >= self.horizon.at && version.writes >= self.horizon.writes
    }

    /// The keys of `span` at which the rows at `at` may differ from a block of this version. `None` if that is not known.
    pub fn since(&self, version: Version, at: Timestamp, span: &Span) -> Option<Vec<Key>> {
        let common = Version { at: version.at.min(at), ..version };
        let changes = self.keys.range::<Key, _>(&span.start..&span.end);
        let missing = changes.filter(|(_, change)| change.is_missing_from(common)).map(|(key, _)| key.clone());
        self.reach(common).then(|| missing.collect())
    }

    /// Once the list is half full, drops the keys that a block of this version has been patched with. No key may have a mark.
    pub fn forget_up_to(&mut self, version: Version) {
        if self.keys.len() > self.keys_max / 2 {
            for (key, change) in self.keys.extract_if(.., |_, change| !change.is_missing_from(version)) {
                assert!(change.mark.is_none(), "every mark belongs to a listed key");
                self.bytes -= key.len() + ENTRY_BYTES;
                self.horizon = Version { at: self.horizon.at.max(change.last.at), writes: version.writes };
            }
        }
    }

    /// The timestamp of a new mark for a listed key, unless its mark covers its versions already.
    pub fn renew_mark(&mut self, key: &[u8]) -> Option<Timestamp> {
        let change = self.keys.get_mut(key).filter(|change| change.mark.is_none_or(|mark| mark < change.last.at))?;
        Some(*change.mark.insert(Timestamp(change.last.at.0.saturating_add(Timestamp::new(MARK_MS, 0).0))))
    }

    /// Adds a mark that an earlier process has written.
    #[must_use]
    pub fn recover_mark(&mut self, key: &[u8], write: Version) -> bool {
        self.note(key, write) && self.keys.get_mut(key).map(|change| change.mark = Some(write.at)).is_some()
    }

    /// The keys that need a mark beside a new file of this version, and the horizon of a list that has only these.
    pub fn beside_file(&self, version: Version) -> (Vec<Key>, Timestamp) {
        let (missing, patched): (Vec<_>, Vec<_>) = self.keys.iter().partition(|(_, it)| it.is_missing_from(version));
        let horizon = patched.iter().map(|(_, change)| change.last.at).fold(self.horizon.at, Timestamp::max);
        (missing.into_iter().map(|(key, _)| key.clone()).collect(), horizon)
    }

    /// The keys that have a mark, which the caller deletes.
    pub fn take_marks(&mut self) -> impl Iterator<Item = &Key> {
        self.keys.iter_mut().filter_map(|(key, change)| change.mark.take().map(|_| key))
    }
}
