//! Joins the small files that loads leave in [`Family::Data`].
//!
//! An ingested run becomes a file of a few megabytes in the last level, where no compaction picks it. Each file takes a descriptor,
//! and makes every later ingestion slower. Joining writes the rows a second time, so it begins only when there are many.

use std::sync::atomic::Ordering;

use rocksdb::{LiveFile, Range};

use super::engine::Inner;
use super::options::family_name;
use crate::Family;

/// Up to this many small files are tolerated.
pub(super) const SMALL_FILES_MAX: usize = 1024;
/// A quarter of the size of the files that compactions write.
const SMALL_BYTES: usize = 16 << 20;
/// The adjacent files that one compaction joins.
const GROUP_FILES_MIN: usize = 4;
const GROUP_FILES_MAX: usize = 64;

impl Inner {
    /// Does nothing unless files were written for ingestion since the last call, or while another call runs.
    pub(super) fn join_small_files(&self, kept: usize) {
        let Some(mut last_written) = self.joining.try_lock() else { return };
        let written = self.files_written.load(Ordering::Relaxed);
        if std::mem::replace(&mut *last_written, written) == written {
            return;
        }
        let mut files = self.db.live_files().unwrap_or_default();
        files.retain(|file| file.column_family_name == family_name(Family::Data) && file.level > 0);
        files.sort_unstable_by(|one, other| (one.level, &one.start_key).cmp(&(other.level, &other.start_key)));
        let is_small = |file: &LiveFile| file.size < SMALL_BYTES;
        let mut excess = files.iter().filter(|file| is_small(file)).count().saturating_sub(kept);
        let stretches = files.chunk_by(|one, next| one.level == next.level && is_small(one) && is_small(next));
        let mut groups: Vec<&[LiveFile]> = stretches.flat_map(|stretch| stretch.chunks(GROUP_FILES_MAX)).collect();
        groups.sort_by_key(|group| group.len());
        while excess > 0
            && let Some(group @ [first, .., last]) = groups.pop().filter(|group| group.len() >= GROUP_FILES_MIN)
        {
            let (Some(start), Some(end)) = (&first.start_key, &last.end_key) else { continue };
            if self.is_cheap_to_rewrite(start, end) {
                self.compact(start, end);
                excess = excess.saturating_sub(group.len() - 1);
            }
        }
    }

    /// False if the span has much data in other levels, or the disk lacks the space for a copy.
    fn is_cheap_to_rewrite(&self, start: &[u8], end: &[u8]) -> bool {
        let bytes = self.db.get_approximate_sizes_cf(self.family(Family::Data), &[Range::new(start, end)])[0];
        let space = self.directory.lock().free_space();
        bytes <= (GROUP_FILES_MAX * SMALL_BYTES) as u64 && space.is_none_or(|space| space.free_bytes > 4 * bytes)
    }
}

#[cfg(test)]
mod tests {
    use crate::rocks::{RocksEngine, RocksOptions, StoreDirectory};
    use crate::{Engine, Family, Identity, SortedBatch};

    #[test]
    fn the_files_of_a_load_are_joined_beyond_their_limit() {
        let folder = tempfile::tempdir().unwrap();
        let mut directory = StoreDirectory::open(folder.path()).unwrap();
        directory.set_identity(Identity { token: 1, member: None }).unwrap();
        let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
        let key = |run: u8| format!("{run:020}");
        let load = |run: u8| {
            let mut sorted = SortedBatch::default();
            sorted.put(key(run).as_bytes(), |out| out.extend_from_slice(&vec![run; 1 << 20]));
            engine.ingest(&sorted).unwrap();
            engine.inner().join_small_files(5);
            engine.inner().db.live_files().unwrap().iter().filter(|file| file.column_family_name == "data").count()
        };
        assert_eq!((0..7).map(load).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 1, 2]);
        for run in 0..7 {
            assert_eq!(engine.get(Family::Data, key(run).as_bytes()).unwrap().unwrap()[0], run);
        }
    }
}
