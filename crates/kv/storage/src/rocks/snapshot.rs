//! Snapshots of the database, and their iterators.

use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;
use keyspace::Span;
use rocksdb::{DB, DBRawIteratorWithThreadMode, ReadOptions, SnapshotWithThreadMode};

use super::cursors::VersionCursor;
use super::engine::Inner;
use crate::{Family, Iter, Result, SUFFIX_LEN, Snapshot};

type Cursor<'a> = DBRawIteratorWithThreadMode<'a, DB>;

/// An iterator that has stepped over this much adds no further blocks to the block cache. A long scan would displace the
/// blocks of lookups, and duplicate the span cache.
const CACHED_BYTES_MAX: usize = 64 << 10;

// The `'static` lifetimes never leave this struct: the iterator and the snapshot borrow from the database that `inner`
// keeps alive. The fields are dropped in order: iterator, snapshot, database.
pub(super) struct RocksSnapshot {
    /// The cursor for all lookups in [`Family::Data`], created by the first one.
    versions: Mutex<Option<VersionCursor>>,
    /// For point reads.
    options: ReadOptions,
    snapshot: SnapshotWithThreadMode<'static, DB>,
    inner: Arc<Inner>,
}

impl RocksSnapshot {
    pub(super) fn new(inner: Arc<Inner>) -> RocksSnapshot {
        let snapshot = inner.db.snapshot();
        // SAFETY: the snapshot borrows `inner.db`, which neither moves nor is freed while this struct holds the `Arc`.
        // The snapshot is dropped first.
        let snapshot = unsafe {
            std::mem::transmute::<SnapshotWithThreadMode<'_, DB>, SnapshotWithThreadMode<'static, DB>>(snapshot)
        };
        let options = read_options(&snapshot);
        RocksSnapshot { versions: Mutex::new(None), options, snapshot, inner }
    }

    fn version_cursor(&self) -> VersionCursor {
        // SAFETY: the cursor is dropped first of all fields, while `inner` lives.
        unsafe { VersionCursor::new(&self.inner, read_options(&self.snapshot)) }
    }

    fn cursor(&self, family: Family, span: &Span, fills_cache: bool) -> Cursor<'_> {
        let mut options = read_options(&self.snapshot);
        options.set_total_order_seek(true);
        options.set_iterate_lower_bound(&span.start[..]);
        options.set_iterate_upper_bound(&span.end[..]);
        options.fill_cache(fills_cache);
        self.inner.db.raw_iterator_cf_opt(self.inner.family(family), options)
    }
}

fn read_options(snapshot: &SnapshotWithThreadMode<'_, DB>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_snapshot(snapshot);
    options
}

impl Snapshot for RocksSnapshot {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.inner.get(family, key, &self.options)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.inner.poison.check()?;
        let mut versions = self.versions.lock();
        let cursor = versions.get_or_insert_with(|| self.version_cursor());
        self.inner
            .disk_reads
            .watch(|| cursor.seek(prefix, suffix))
            .map_err(|error| self.inner.poison.read_failed(&error))
    }

    fn iter(&self, family: Family, start: &[u8], end: &[u8]) -> Box<dyn Iter + '_> {
        let span = Span { start: start.into(), end: end.into() };
        let (cursor, is_empty) = (self.cursor(family, &span, true), start >= end);
        Box::new(RocksIter { snapshot: self, family, span, cursor, entry: None, is_empty, cached_bytes: Some(0) })
    }
}

struct RocksIter<'s> {
    snapshot: &'s RocksSnapshot,
    family: Family,
    span: Span,
    cursor: Cursor<'s>,
    /// The cursor's key and value, which are asked for several times at each position. They are valid until it moves.
    entry: Option<(&'s [u8], &'s [u8])>,
    /// True if the bounds are empty or inverted. RocksDB is not called then.
    is_empty: bool,
    /// The size of the entries that `next` has passed. `None` once the cursor no longer fills the block cache.
    cached_bytes: Option<usize>,
}

impl RocksIter<'_> {
    /// Continues at the current entry with a cursor that does not fill the block cache.
    #[cold]
    fn bypass_cache(&mut self) -> Result<()> {
        let key = self.key().to_vec();
        (self.entry, self.cached_bytes) = (None, None);
        self.cursor = self.snapshot.cursor(self.family, &self.span, false);
        self.seek(&key)
    }

    fn position(&mut self, step: impl FnOnce(&mut Cursor<'_>)) -> Result<()> {
        self.entry = None;
        let inner = &self.snapshot.inner;
        inner.poison.check()?;
        if self.is_empty {
            return Ok(());
        }
        step(&mut self.cursor);
        if let Some((key, value)) = self.cursor.item() {
            // SAFETY: RocksDB keeps both until the cursor moves or is dropped. Both happen only after `entry` is reset,
            // and they are lent out only for borrows of `self`.
            self.entry = Some(unsafe { (&*std::ptr::from_ref(key), &*std::ptr::from_ref(value)) });
            return Ok(());
        }
        self.cursor.status().map_err(|error| inner.poison.read_failed(&error))
    }
}

impl Iter for RocksIter<'_> {
    fn seek(&mut self, key: &[u8]) -> Result<()> {
        let snapshot = self.snapshot;
        self.position(|cursor| snapshot.inner.disk_reads.watch(|| cursor.seek(key)))
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<()> {
        let snapshot = self.snapshot;
        self.position(|cursor| snapshot.inner.disk_reads.watch(|| cursor.seek_for_prev(key)))
    }

    fn next(&mut self) -> Result<()> {
        if let (Some(bytes), Some((key, value))) = (&mut self.cached_bytes, self.entry) {
            *bytes += key.len() + value.len();
            if *bytes > CACHED_BYTES_MAX {
                self.bypass_cache()?;
            }
        }
        self.position(|cursor| cursor.next())
    }

    fn prev(&mut self) -> Result<()> {
        self.position(|cursor| cursor.prev())
    }

    fn valid(&self) -> bool {
        self.entry.is_some()
    }

    fn key(&self) -> &[u8] {
        self.entry.expect("a cursor is asked only while it is valid").0
    }

    fn value(&self) -> &[u8] {
        self.entry.expect("a cursor is asked only while it is valid").1
    }
}
