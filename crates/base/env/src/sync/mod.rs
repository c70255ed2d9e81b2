//! Locks, and state that many cores use at once.
//!
//! A cache line passes between cores only a few million times a second. So a lock that every statement takes limits a node
//! however briefly it is held, and even if it is taken in shared mode.
//!
//! | state | type |
//! | --- | --- |
//! | of a session, a transaction or a few keys | [`Mutex`], [`RwLock`] |
//! | that every statement reads, and few change | [`ReadMostly`] |
//! | that every statement changes, and few read | [`PerWorker`] |
//!
//! Builds with debug assertions can record which locks a thread acquires (`LockTrace`).

mod locks;
mod per_worker;
mod read_mostly;
#[cfg(debug_assertions)]
mod trace;

pub use parking_lot::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};

pub use self::locks::{Mutex, RwLock};
pub use self::per_worker::{CachePadded, PerWorker};
pub use self::read_mostly::ReadMostly;
#[cfg(debug_assertions)]
pub use self::trace::{Acquisition, LockTrace};
