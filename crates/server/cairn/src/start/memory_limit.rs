//! Keeps the process within `--memory`.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use node::MemoryPlan;

use crate::allocator::{RELEASES_FREE_PAGES, limit_free_pages, release_free_pages};

/// The intervals at which the resident size is read, below and above half of the memory.
const SLOW_POLL: Duration = Duration::from_millis(100);
const FAST_POLL: Duration = Duration::from_millis(10);

/// The free memory that may build up in an allocator which does not release it by itself.
const RETAINED_BYTES_MAX: usize = 32 << 20;

pub fn enforce(plan: MemoryPlan) -> std::io::Result<()> {
    limit_free_pages();
    interrupt::set_heap_limit(plan.heap_bytes_max());
    let (budgeted_bytes, memory_bytes) = (plan.budgeted_bytes(), plan.total_bytes);
    if budgeted_bytes > memory_bytes {
        tracing::warn!(
            budgeted_bytes,
            memory_bytes,
            "--cache, --sql-memory and --lock-memory exceed the node's memory"
        );
    }
    std::thread::Builder::new().name("memory watch".to_owned()).spawn(move || watch(memory_bytes)).map(drop)
}

/// The allocator keeps freed pages for a while, and may not reuse them for other sizes or threads. Two large statements in
/// a row could then exceed the memory, although the heap never does.
fn watch(memory_bytes: usize) {
    let Ok(statm) = File::open("/proc/self/statm") else { return };
    let outside_heap = |resident: usize| resident.saturating_sub(interrupt::heap_bytes());
    let mut least_outside_heap = usize::MAX;
    loop {
        let (began, resident) = (Instant::now(), anonymous_bytes(&statm).unwrap_or(0));
        least_outside_heap = least_outside_heap.min(outside_heap(resident));
        let retains_much = !RELEASES_FREE_PAGES && outside_heap(resident) > least_outside_heap + RETAINED_BYTES_MAX;
        if retains_much || resident > memory_bytes / 4 * 3 {
            release_free_pages();
            least_outside_heap = outside_heap(anonymous_bytes(&statm).unwrap_or(0));
        }
        let interval = if resident > memory_bytes / 2 { FAST_POLL } else { SLOW_POLL };
        std::thread::sleep(interval.max(began.elapsed()));
    }
}

/// The resident memory that the kernel cannot reclaim.
fn anonymous_bytes(statm: &File) -> Option<usize> {
    let mut line = [0; 64];
    let len = statm.read_at(&mut line, 0).ok()?;
    let mut pages = str::from_utf8(&line[..len]).ok()?.split(' ').skip(1).map(|field| field.parse::<usize>().ok());
    let (resident, shared) = (pages.next()??, pages.next()??);
    Some(resident.saturating_sub(shared) * rustix::param::page_size())
}
