//! Measures memory in the allocator, so that the limits also cover what no code charges to a budget.
//!
//! * **A statement's computed bytes** rise with each allocation in a scope, and fall with everything that its task frees,
//!   down to zero. They are a lower bound of the values, syntax trees and plans that it holds. Caches that it fills and
//!   messages that it sends are made outside scopes, and do not count.
//! * **The process's heap** is exact to within 64 KiB per thread. At its limit, a statement fails if it has allocated a
//!   MiB more than it has freed. Those with large computed values fail first. While the heap stays beyond the limit,
//!   the statements of a session count together, so that many small ones cannot fill it either.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicUsize};

use sqlstate::{SqlError, SqlResult};

use crate::thread::{THREAD, Thread};

/// The limit on one value. It is below PostgreSQL's 1 GB, because several copies can be alive at once and a node serves
/// many statements.
pub const VALUE_BYTES_MAX: usize = 256 << 20;

/// A statement may always use this much, so that an operator can still find and cancel the others.
const SMALL_BYTES: usize = 1 << 20;

static HEAP_BYTES: AtomicIsize = AtomicIsize::new(0);
static HEAP_BYTES_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);
/// The sum of the threads' reservations.
static RESERVED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Counts the bytes that pass through an allocator. It never refuses any, because that would abort the process.
pub struct MeteredAllocator<A>(pub A);

// SAFETY: each call is passed on unchanged, and counting neither allocates nor unwinds.
unsafe impl<A: GlobalAlloc> GlobalAlloc for MeteredAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count_allocated(layout.size());
        unsafe { self.0.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count_allocated(layout.size());
        unsafe { self.0.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count_freed(layout.size());
        unsafe { self.0.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        match new_size.checked_sub(layout.size()) {
            Some(added) => count_allocated(added),
            None => count_freed(layout.size() - new_size),
        }
        unsafe { self.0.realloc(pointer, layout, new_size) }
    }
}

/// This and [`count_freed`] are not inlined, because the crate that declares the allocator is hardly optimised.
fn count_allocated(bytes: usize) {
    THREAD.with(|thread| {
        if thread.scope.get().is_some() {
            thread.computed_bytes.set(thread.computed_bytes.get().wrapping_add(bytes));
        }
        let unflushed = thread.unflushed_bytes.get().wrapping_add_unsigned(bytes);
        thread.unflushed_bytes.set(unflushed);
        if unflushed > thread.unflushed_bytes_max.get() {
            flush_thread();
            thread.steps_left.set(0);
        }
    });
}

fn count_freed(bytes: usize) {
    THREAD.with(|thread| {
        thread.computed_bytes.set(thread.computed_bytes.get().saturating_sub(bytes));
        let unflushed = thread.unflushed_bytes.get().wrapping_sub_unsigned(bytes);
        thread.unflushed_bytes.set(unflushed);
        if unflushed < -thread.unflushed_bytes_max.get() {
            flush_thread();
        }
    });
}

/// A thread must call this before it ends, or the process's total drifts. It also covers the destructors of thread-local values.
pub fn end_thread() {
    THREAD.with(|thread| thread.unflushed_bytes_max.set(0));
    flush_thread();
}

/// Adds this thread's latest allocations to the process's total.
#[cold]
fn flush_thread() {
    THREAD.with(|thread| {
        let bytes = thread.unflushed_bytes.take();
        thread.flushed_bytes.set(thread.flushed_bytes.get().wrapping_add(bytes));
        HEAP_BYTES.fetch_add(bytes, Relaxed);
    });
}

/// The bytes that Rust code holds. Zero without a [`MeteredAllocator`].
pub fn heap_bytes() -> usize {
    usize::try_from(HEAP_BYTES.load(Relaxed)).unwrap_or(0)
}

pub fn set_heap_limit(bytes: usize) {
    HEAP_BYTES_MAX.store(bytes, Relaxed);
}

pub fn heap_limit() -> usize {
    HEAP_BYTES_MAX.load(Relaxed)
}

/// True if the heap is near its limit. State that outlives a statement must then not grow.
pub fn is_memory_scarce() -> bool {
    heap_bytes() > HEAP_BYTES_MAX.load(Relaxed) / 8 * 7
}

/// The result of `work`, and the bytes that it left allocated. They are zero on a thread that is not supervised.
pub fn measure<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let net_bytes = || THREAD.with(|thread| thread.worker.get().map_or(0, |_| thread.net_bytes()));
    let before = net_bytes();
    let result = work();
    (result, usize::try_from(net_bytes() - before).unwrap_or(0))
}

/// The memory of one task, which moves with it between threads.
pub struct Account {
    computed_bytes: usize,
    computed_bytes_max: usize,
    net_bytes: isize,
}

impl Default for Account {
    fn default() -> Account {
        Account { computed_bytes: 0, computed_bytes_max: usize::MAX, net_bytes: 0 }
    }
}

impl Account {
    /// Charges the allocations of `work`, which is one poll of the task, to this account.
    #[inline]
    pub fn charge<T>(&mut self, work: impl FnOnce() -> T) -> T {
        THREAD.with(|thread| {
            thread.computed_bytes.set(self.computed_bytes);
            thread.computed_bytes_max.set(self.computed_bytes_max);
            thread.origin_bytes.set(thread.net_bytes() - self.net_bytes);
            thread.poll_origin_bytes.set(thread.net_bytes());
            let result = work();
            self.computed_bytes = thread.computed_bytes.take();
            self.computed_bytes_max = thread.computed_bytes_max.replace(usize::MAX);
            self.net_bytes = (thread.net_bytes() - thread.origin_bytes.get()).max(0);
            end_reservation(thread);
            result
        })
    }
}

/// Resets the running task's account. The statement may compute `budget_bytes`, and one value of the largest size besides.
pub fn begin_statement(budget_bytes: usize) {
    THREAD.with(|thread| {
        thread.computed_bytes.set(0);
        thread.computed_bytes_max.set(budget_bytes.saturating_add(VALUE_BYTES_MAX));
        if heap_bytes() <= heap_limit() {
            thread.origin_bytes.set(thread.net_bytes());
        }
    });
}

/// Fails with 53200 unless there is memory for a value of `bytes` and for the buffer in which it is built. Other threads
/// count that as used until the scope or the poll ends.
#[inline]
pub fn reserve(bytes: usize) -> SqlResult<()> {
    if bytes < SMALL_BYTES { Ok(()) } else { THREAD.with(|thread| admit(thread, bytes, bytes.saturating_mul(2))) }
}

/// [`reserve`] for the encoded form of values, as in a message. Only half of it counts against the statement, so that the
/// hexadecimal form of the largest value fits.
#[inline]
pub fn reserve_encoded(bytes: usize) -> SqlResult<()> {
    if bytes < SMALL_BYTES { Ok(()) } else { THREAD.with(|thread| admit(thread, bytes / 2, bytes.saturating_mul(2))) }
}

/// Checks that the statement may keep `kept_bytes` more, and that the process can provide `peak_bytes` more.
pub(crate) fn admit(thread: &Thread, kept_bytes: usize, peak_bytes: usize) -> SqlResult<()> {
    if !thread.may_interrupt() {
        return Ok(());
    }
    let (computed, limit) = (thread.computed_bytes.get(), thread.computed_bytes_max.get());
    if computed.saturating_add(kept_bytes) > limit {
        return Err(SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")
            .with_detail(format!("The values and plans of the statement need more than {limit} bytes."))
            .with_hint("Make the statement smaller, or raise statement_memory."));
    }
    let net = usize::try_from(thread.net_bytes() - thread.origin_bytes.get()).unwrap_or(0);
    if net.max(computed).max(peak_bytes) < SMALL_BYTES {
        return Ok(());
    }
    // The reservation comes first, so that two threads cannot both be given the same free memory.
    let own = thread.reserved_bytes.get();
    if peak_bytes > own {
        RESERVED_BYTES.fetch_add(peak_bytes - own, Relaxed);
        thread.reserved_bytes.set(peak_bytes);
    }
    let of_others = RESERVED_BYTES.load(Relaxed) - thread.reserved_bytes.get();
    // A value may be copied, or its buffer doubled, before the next checkpoint.
    let wanted = peak_bytes.max(computed.min(VALUE_BYTES_MAX));
    if (heap_bytes() + of_others).saturating_add(wanted) > HEAP_BYTES_MAX.load(Relaxed) {
        end_reservation(thread);
        return Err(node_out_of_memory());
    }
    Ok(())
}

/// True if a statement is so far beyond the limits, within one poll, that it may never reach a scope or a check.
pub(crate) fn is_runaway(thread: &Thread) -> bool {
    let grown = usize::try_from(thread.net_bytes() - thread.poll_origin_bytes.get()).unwrap_or(0);
    let limit = thread.computed_bytes_max.get();
    thread.runs_statement()
        && (grown / 2 > limit || grown > VALUE_BYTES_MAX / 4 && heap_bytes() > HEAP_BYTES_MAX.load(Relaxed))
}

#[inline]
pub(crate) fn end_reservation(thread: &Thread) {
    if thread.reserved_bytes.get() > 0 {
        RESERVED_BYTES.fetch_sub(thread.reserved_bytes.take(), Relaxed);
    }
}

/// The error for work that would take the heap beyond its limit.
pub fn node_out_of_memory() -> SqlError {
    let (used, limit) = (heap_bytes(), HEAP_BYTES_MAX.load(Relaxed));
    SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory")
        .with_detail(format!("The node uses {used} of {limit} bytes, and the rest is not enough."))
        .with_hint("Make the statement smaller, retry when others are done, or give the node more memory.")
}
