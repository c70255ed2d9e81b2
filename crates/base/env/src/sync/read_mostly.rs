//! A reader-writer lock whose readers share no cache line: each takes the lock of its thread, and a writer takes them all.

use std::cell::UnsafeCell;
use std::ops::{Deref, DerefMut};

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

use super::locks::RwLock;
use super::per_worker::PerWorker;

/// As with any [`RwLock`], a thread that holds a guard must not take another.
#[derive(Default)]
pub struct ReadMostly<T> {
    locks: PerWorker<RwLock<()>>,
    value: UnsafeCell<T>,
}

// SAFETY: the value is reached only through the guards, which exclude each other as those of one `RwLock` do.
unsafe impl<T: Send + Sync> Sync for ReadMostly<T> {}

pub struct ReadGuard<'l, T> {
    value: &'l UnsafeCell<T>,
    _own: RwLockReadGuard<'l, ()>,
}

pub struct WriteGuard<'l, T> {
    value: &'l UnsafeCell<T>,
    _all: Vec<RwLockWriteGuard<'l, ()>>,
}

impl<T> ReadMostly<T> {
    pub fn new(value: T) -> ReadMostly<T> {
        ReadMostly { locks: PerWorker::default(), value: UnsafeCell::new(value) }
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read(&self) -> ReadGuard<'_, T> {
        ReadGuard { value: &self.value, _own: self.locks.local().read() }
    }

    #[cfg_attr(debug_assertions, track_caller)]
    pub fn write(&self) -> WriteGuard<'_, T> {
        let mut all = Vec::new();
        for lock in self.locks.iter() {
            all.push(lock.write());
        }
        WriteGuard { value: &self.value, _all: all }
    }
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        // SAFETY: a writer would need the lock that this guard holds.
        unsafe { &*self.value.get() }
    }
}

impl<T> Deref for WriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: this guard holds all locks exclusively.
        unsafe { &*self.value.get() }
    }
}

impl<T> DerefMut for WriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: this guard holds all locks exclusively, and is itself borrowed exclusively.
        unsafe { &mut *self.value.get() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_thread_sees_half_of_a_write() {
        let pair = ReadMostly::new((0, 0));
        let work = || {
            for _ in 0..20 {
                let (first, second) = *pair.read();
                assert_eq!(first, second);
                let mut guard = pair.write();
                guard.0 += 1;
                std::thread::yield_now();
                guard.1 += 1;
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(work))));
        assert_eq!(*pair.read(), (80, 80));
    }
}
