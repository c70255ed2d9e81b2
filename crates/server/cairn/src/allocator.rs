//! The allocator, which measures the memory of statements, and the settings of jemalloc.

use interrupt::MeteredAllocator;

// One allocator for Rust and for RocksDB's C++.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: MeteredAllocator<tikv_jemallocator::Jemalloc> = MeteredAllocator(tikv_jemallocator::Jemalloc);

#[cfg(not(feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: MeteredAllocator<std::alloc::System> = MeteredAllocator(std::alloc::System);

/// Returns freed memory to the system within a second. By default jemalloc keeps it for ten, so that two large statements
/// on different threads would need twice as much. Thread caches are trimmed once per MiB allocated, not several times in
/// each transaction. Four cores share an arena, because a statement moves between threads and leaves free pages in the arena
/// of each. jemalloc reads this symbol; MALLOC_CONF in the environment overrides it.
// SAFETY: jemalloc declares it as `const char *malloc_conf`: a thin pointer to a text that ends with a zero.
#[cfg(feature = "jemalloc")]
#[unsafe(export_name = "malloc_conf")]
pub static MALLOC_CONF: &[u8; 68] = b"dirty_decay_ms:1000,tcache_gc_incr_bytes:1048576,narenas_ratio:0.25\0";

/// Whether the allocator returns free pages to the system without [`release_free_pages`]. By itself, glibc only trims the top
/// of its heap.
pub const RELEASES_FREE_PAGES: bool = cfg!(feature = "jemalloc");

/// Makes glibc's allocator return freed memory too. By default it keeps up to 64 MiB for each thread that has run a large statement.
pub fn limit_free_pages() {
    // SAFETY: the calls take only numbers.
    #[cfg(all(target_env = "gnu", not(feature = "jemalloc")))]
    unsafe {
        libc::mallopt(libc::M_TRIM_THRESHOLD, 8 << 20);
        libc::mallopt(libc::M_MMAP_THRESHOLD, 4 << 20);
    }
}

/// Returns the allocator's free pages to the system now.
#[cfg(all(target_env = "gnu", feature = "jemalloc"))]
pub fn release_free_pages() {
    use std::ffi::{c_char, c_int, c_void};
    use std::ptr::null_mut;
    unsafe extern "C" {
        fn mallctl(
            name: *const c_char,
            old: *mut c_void,
            old_len: *mut usize,
            new: *mut c_void,
            new_len: usize,
        ) -> c_int;
    }
    // SAFETY: this command reads and writes no value. 4096 is `MALLCTL_ARENAS_ALL`.
    unsafe { mallctl(c"arena.4096.purge".as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
}

#[cfg(not(all(target_env = "gnu", feature = "jemalloc")))]
pub fn release_free_pages() {
    // SAFETY: the call takes only a number.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}
