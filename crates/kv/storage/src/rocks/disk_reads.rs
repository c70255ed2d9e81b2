//! Tells whether lookups have lately waited for the disk, as opposed to the page cache.
//!
//! It counts the blocks that a thread reads during a sample of its seeks. So compactions do not count, and long scans such as
//! those of backups hardly do.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};

/// One seek in this many is measured, which takes two system calls.
const SEEKS_PER_SAMPLE: i64 = 16;
/// In units of 512 bytes a second: about a hundred of RocksDB's blocks.
const FREQUENT_BLOCKS: i64 = 2048;

thread_local! {
    static SEEKS: Cell<i64> = const { Cell::new(0) };
}

#[derive(Default)]
pub(super) struct DiskReads {
    /// The estimate for the current second.
    blocks: AtomicI64,
    are_frequent: AtomicBool,
}

impl DiskReads {
    #[inline]
    pub fn watch<T>(&self, seek: impl FnOnce() -> T) -> T {
        let before = (SEEKS.replace(SEEKS.get() + 1) % SEEKS_PER_SAMPLE == 0).then(blocks_read_by_thread);
        let found = seek();
        let blocks = before.map_or(0, |before| (blocks_read_by_thread() - before) * SEEKS_PER_SAMPLE);
        if blocks > 0 && self.blocks.fetch_add(blocks, Relaxed) + blocks >= FREQUENT_BLOCKS {
            self.are_frequent.store(true, Relaxed);
        }
        found
    }

    /// Call it about once a second.
    pub fn end_second(&self) {
        self.are_frequent.store(self.blocks.swap(0, Relaxed) >= FREQUENT_BLOCKS, Relaxed);
    }

    pub fn are_frequent(&self) -> bool {
        self.are_frequent.load(Relaxed)
    }
}

fn blocks_read_by_thread() -> i64 {
    // SAFETY: `rusage` consists of integers, and the call only fills it in.
    unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage);
        usage.ru_inblock
    }
}
