//! The locks of `parking_lot`, whose acquisitions can be traced. Without debug assertions they add no field and no instruction.

use std::fmt;

use parking_lot::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};

#[cfg(debug_assertions)]
use super::trace::LockId;

#[derive(Default)]
pub struct Mutex<T> {
    inner: parking_lot::Mutex<T>,
    #[cfg(debug_assertions)]
    id: LockId,
}

impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex {
            inner: parking_lot::Mutex::new(value),
            #[cfg(debug_assertions)]
            id: LockId::new(),
        }
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        #[cfg(debug_assertions)]
        self.id.record_exclusive();
        self.inner.lock()
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        #[cfg(debug_assertions)]
        self.id.record_exclusive();
        self.inner.try_lock()
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }

    pub fn into_inner(self) -> T {
        self.inner.into_inner()
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(value: T) -> Mutex<T> {
        Mutex::new(value)
    }
}

impl<T: fmt::Debug> fmt::Debug for Mutex<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}

#[derive(Default)]
pub struct RwLock<T> {
    inner: parking_lot::RwLock<T>,
    #[cfg(debug_assertions)]
    id: LockId,
}

impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock {
            inner: parking_lot::RwLock::new(value),
            #[cfg(debug_assertions)]
            id: LockId::new(),
        }
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        #[cfg(debug_assertions)]
        self.id.record_shared();
        self.inner.read()
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        #[cfg(debug_assertions)]
        self.id.record_shared();
        self.inner.try_read()
    }

    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        #[cfg(debug_assertions)]
        self.id.record_exclusive();
        self.inner.write()
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }

    pub fn into_inner(self) -> T {
        self.inner.into_inner()
    }
}

impl<T> From<T> for RwLock<T> {
    fn from(value: T) -> RwLock<T> {
        RwLock::new(value)
    }
}

impl<T: fmt::Debug> fmt::Debug for RwLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}
