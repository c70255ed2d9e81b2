//! The compiled patterns of each thread. A short pattern can take megabytes, so all threads share a limit in bytes.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use sqlstate::SqlResult;

use super::{Options, Regex};

const ENTRIES_MAX: usize = 32;
/// Beyond this fraction of the heap's limit, a thread keeps only its latest pattern.
const HEAP_DIVISOR: usize = 16;

static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// The most recently used entry is the first.
    static CACHE: RefCell<Vec<Entry>> = const { RefCell::new(Vec::new()) };
}

struct Entry {
    pattern: String,
    options: Options,
    regex: Arc<Regex>,
    bytes: usize,
}

impl Drop for Entry {
    fn drop(&mut self) {
        TOTAL_BYTES.fetch_sub(self.bytes, Relaxed);
    }
}

pub(super) fn get_or_compile(
    pattern: &str,
    options: Options,
    compile: impl FnOnce() -> SqlResult<Regex>,
) -> SqlResult<Arc<Regex>> {
    CACHE.with_borrow_mut(|cache| {
        if let Some(at) = cache.iter().position(|entry| entry.options == options && entry.pattern == pattern) {
            cache[..=at].rotate_right(1);
            return Ok(cache[0].regex.clone());
        }
        // Searches add states to a compiled pattern, which are not counted.
        cache.truncate(if interrupt::is_memory_scarce() { 0 } else { ENTRIES_MAX - 1 });
        let (regex, bytes) = interrupt::measure(compile);
        let regex = Arc::new(regex?);
        TOTAL_BYTES.fetch_add(bytes, Relaxed);
        cache.insert(0, Entry { pattern: pattern.to_owned(), options, regex: regex.clone(), bytes });
        while cache.len() > 1 && TOTAL_BYTES.load(Relaxed) > interrupt::heap_limit() / HEAP_DIVISOR {
            cache.pop();
        }
        Ok(regex)
    })
}
