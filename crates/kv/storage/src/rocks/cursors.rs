//! Iterators for point lookups of versions, and a pool of them.
//!
//! Creating an iterator costs as much as a seek, because RocksDB builds one for every memtable, file and level.
//! Refreshing a pooled iterator is cheap unless a flush or compaction has happened. An idle iterator pins memtables and
//! files, so the pool is emptied [once a second](Cursors::clear).

use bytes::Bytes;
use env::sync::{Mutex, PerWorker};
use rocksdb::{DB, DBRawIteratorWithThreadMode, ReadOptions};

use super::engine::Inner;
use crate::{Family, Result, SUFFIX_LEN};

/// The idle cursors of one worker. Threads that wait for the disk outnumber the workers, and share their pools.
const KEPT_MAX: usize = 4;

/// A prefix cursor on [`Family::Data`].
pub(super) struct VersionCursor {
    cursor: DBRawIteratorWithThreadMode<'static, DB>,
    /// A buffer for the seek target, which is a prefix and a suffix.
    target: Vec<u8>,
}

impl VersionCursor {
    /// # Safety
    /// The cursor borrows from the database in `inner`: it must be dropped before that is.
    pub unsafe fn new(inner: &Inner, mut options: ReadOptions) -> VersionCursor {
        options.set_prefix_same_as_start(true);
        let cursor = inner.db.raw_iterator_cf_opt(inner.family(Family::Data), options);
        // SAFETY: the caller drops it in time, and the database's allocation does not move.
        let cursor = unsafe {
            std::mem::transmute::<DBRawIteratorWithThreadMode<'_, DB>, DBRawIteratorWithThreadMode<'static, DB>>(cursor)
        };
        VersionCursor { cursor, target: Vec::with_capacity(64) }
    }

    /// See [`crate::Snapshot::seek_suffix`].
    pub fn seek(
        &mut self,
        prefix: &[u8],
        suffix: [u8; SUFFIX_LEN],
    ) -> std::result::Result<Option<([u8; SUFFIX_LEN], Bytes)>, rocksdb::Error> {
        self.target.clear();
        self.target.extend_from_slice(prefix);
        self.target.extend_from_slice(&suffix);
        self.cursor.seek(&self.target[..]);
        let Some((key, value)) = self.cursor.item() else {
            self.cursor.status()?;
            return Ok(None);
        };
        // After the last entry of the prefix, the position of a prefix cursor is undefined.
        match key.split_last_chunk::<SUFFIX_LEN>() {
            Some((found, suffix)) if found == prefix => Ok(Some((*suffix, Bytes::copy_from_slice(value)))),
            _ => Ok(None),
        }
    }
}

/// The idle iterators. The engine drops them before its database.
#[derive(Default)]
pub(super) struct Cursors {
    kept: PerWorker<Mutex<Vec<VersionCursor>>>,
}

impl Cursors {
    /// A cursor on the current state. The caller [returns](Cursors::put_back) it, unless a read with it has failed.
    pub fn take(&self, inner: &Inner) -> Result<VersionCursor> {
        let kept = self.kept.local().lock().pop();
        match kept {
            Some(mut cursor) => {
                cursor.cursor.refresh().map_err(|error| inner.poison.read_failed(&error))?;
                Ok(cursor)
            }
            // SAFETY: the caller returns the cursor to the pool or drops it while it borrows `inner`, and `inner` drops
            // the pool before its database.
            None => Ok(unsafe { VersionCursor::new(inner, ReadOptions::default()) }),
        }
    }

    pub fn put_back(&self, cursor: VersionCursor) {
        let mut kept = self.kept.local().lock();
        if kept.len() < KEPT_MAX {
            kept.push(cursor);
        }
    }

    pub fn clear(&self) {
        for pool in self.kept.iter() {
            let kept = std::mem::take(&mut *pool.lock());
            drop(kept); // outside the lock: the last holder of a memtable frees it
        }
    }
}
