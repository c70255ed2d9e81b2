//! Accounting for pinned memory: what a transaction cannot spill, such as its row locks.
//!
//! It is charged to the node's [`Budget`], so that everything else spills sooner. Like an operator, it takes at most
//! half of what is free there. An exhausted budget does not fail a transaction. It fails only when the total pinned
//! memory exceeds a separate limit.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use sqlstate::SqlError;

use crate::sync::Mutex;
use crate::{Budget, Reservation};

/// The granularity of large charges. An owner that holds less is never refused.
const UNIT_BYTES: usize = 64 << 10;

/// The granularity of small charges. It lets small transactions avoid the mutex, while the charges of many ranges still
/// add up.
const SMALL_UNIT_BYTES: usize = 4 << 10;

/// The pinned memory of a node, which all clones share. The default has no limit.
#[derive(Clone, Debug)]
pub struct PinnedMemory(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    limit_bytes: usize,
    /// Changed only under the mutex.
    used_bytes: AtomicUsize,
    budget: Budget,
    reserved: Mutex<Reservation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinnedMemoryExceeded {
    pub limit_bytes: usize,
}

impl fmt::Display for PinnedMemoryExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = self.limit_bytes;
        write!(f, "A node's --lock-memory of {limit} bytes is used up. Change fewer rows at once, or raise it.")
    }
}

impl std::error::Error for PinnedMemoryExceeded {}

impl From<PinnedMemoryExceeded> for SqlError {
    fn from(error: PinnedMemoryExceeded) -> SqlError {
        SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(error.to_string())
    }
}

impl Default for PinnedMemory {
    fn default() -> PinnedMemory {
        PinnedMemory::new(Budget::new(usize::MAX), usize::MAX)
    }
}

impl PinnedMemory {
    pub fn new(budget: Budget, limit_bytes: usize) -> PinnedMemory {
        let reserved = Mutex::new(budget.reservation());
        PinnedMemory(Arc::new(Pool { limit_bytes, used_bytes: AtomicUsize::new(0), budget, reserved }))
    }

    pub fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(Relaxed)
    }

    pub fn check(&self) -> Result<(), PinnedMemoryExceeded> {
        let limit_bytes = self.0.limit_bytes;
        if self.used_bytes() > limit_bytes { Err(PinnedMemoryExceeded { limit_bytes }) } else { Ok(()) }
    }

    /// An empty charge.
    pub fn charge(&self) -> PinnedCharge {
        PinnedCharge { memory: self.clone(), bytes: 0 }
    }

    fn replace(&self, old_bytes: usize, new_bytes: usize) {
        let mut reserved = self.0.reserved.lock();
        let (used, held) = (self.used_bytes() - old_bytes + new_bytes, reserved.bytes());
        self.0.used_bytes.store(used, Relaxed);
        reserved.shrink(held.saturating_sub(used));
        let share = self.0.budget.available_bytes().midpoint(reserved.bytes());
        let _the_next_change_retries = reserved.grow(used.min(share).saturating_sub(held));
    }
}

/// One owner's part of [`PinnedMemory`], which is returned on drop.
#[derive(Debug)]
pub struct PinnedCharge {
    memory: PinnedMemory,
    bytes: usize,
}

impl PinnedCharge {
    /// An empty charge to the same memory.
    pub fn sibling(&self) -> PinnedCharge {
        self.memory.charge()
    }

    /// Records what the owner holds now.
    #[inline]
    pub fn set(&mut self, bytes: usize) {
        let bytes = bytes - bytes % if bytes < UNIT_BYTES { SMALL_UNIT_BYTES } else { UNIT_BYTES };
        if bytes != self.bytes {
            self.memory.replace(std::mem::replace(&mut self.bytes, bytes), bytes);
        }
    }

    /// Fails if the owner must not grow further.
    pub fn check(&self) -> Result<(), PinnedMemoryExceeded> {
        if self.bytes < UNIT_BYTES { Ok(()) } else { self.memory.check() }
    }
}

impl Drop for PinnedCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_owners_add_up() {
        let memory = PinnedMemory::new(Budget::new(0), UNIT_BYTES);
        let mut owners = [(); 4].map(|()| memory.charge());
        owners.iter_mut().for_each(|owner| owner.set(UNIT_BYTES / 2));
        assert_eq!((memory.used_bytes(), owners[0].check()), (2 * UNIT_BYTES, Ok(())));
    }

    #[test]
    fn it_takes_half_of_the_budget_and_refuses_only_large_owners() {
        let budget = Budget::new(10 * UNIT_BYTES);
        let memory = PinnedMemory::new(budget.clone(), 20 * UNIT_BYTES);
        let (mut large, mut small) = (memory.charge(), memory.charge());
        small.set(SMALL_UNIT_BYTES - 1);
        for (units, of_budget, may_grow) in [(3, 3, true), (20, 5, true), (21, 5, false), (2, 2, true)] {
            large.set(units * UNIT_BYTES);
            assert_eq!((memory.used_bytes(), budget.used_bytes()), (units * UNIT_BYTES, of_budget * UNIT_BYTES));
            assert_eq!((large.check().is_ok(), small.check()), (may_grow, Ok(())));
        }
        drop(large);
        assert_eq!((memory.used_bytes(), budget.used_bytes()), (0, 0));
    }
}
