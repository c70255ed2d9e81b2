//! The time by which all leases are measured (protocol.md, rule 30).
//!
//! A lease lets a node act without asking, because others have promised to wait for it. The monotonic clock measures that
//! wait, but it may stand still while a hypervisor pauses the machine. The wall clock is then set ahead when the machine resumes.
//! So a lease ends as soon as *either* clock has reached its end. A wrong wall clock can shorten a lease, and never extend it.
//!
//! If both clocks may stand still, [`Knobs::leader_lease`](crate::Knobs::leader_lease) turns all leases off.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crate::{Env, Mono};

/// A moment on both clocks of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTime {
    pub mono: Mono,
    pub wall_micros: u64,
}

/// The end of a lease, which one task changes and many read.
#[derive(Debug, Default)]
pub struct LeaseEnd {
    /// Zero without a lease.
    mono: AtomicU64,
    wall_micros: AtomicU64,
}

impl Env {
    #[inline]
    pub fn lease_time(&self) -> LeaseTime {
        LeaseTime { mono: self.now(), wall_micros: self.wall_micros() }
    }

    /// False if nothing may be assumed about clocks. The holder of a lease must then ask its grantor each time.
    #[inline]
    pub fn uses_leases(&self) -> bool {
        self.knobs().leader_lease
    }
}

impl LeaseTime {
    /// True if neither clock has reached `end`.
    #[inline]
    pub fn is_before(self, end: LeaseTime) -> bool {
        self.mono < end.mono && self.wall_micros < end.wall_micros
    }
}

impl std::ops::Add<Duration> for LeaseTime {
    type Output = LeaseTime;

    fn add(self, length: Duration) -> LeaseTime {
        let micros = u64::try_from(length.as_micros()).unwrap_or(u64::MAX);
        LeaseTime { mono: self.mono + length, wall_micros: self.wall_micros.saturating_add(micros) }
    }
}

impl LeaseEnd {
    /// During a renewal this may combine the old monotonic time with the new wall time, which is no later than the new end.
    #[inline]
    pub fn get(&self) -> Option<LeaseTime> {
        let mono = self.mono.load(SeqCst);
        (mono != 0).then(|| LeaseTime { mono: Mono(mono), wall_micros: self.wall_micros.load(SeqCst) })
    }

    pub fn set(&self, end: LeaseTime) {
        self.wall_micros.store(end.wall_micros, SeqCst);
        self.mono.store(end.mono.0, SeqCst);
    }

    /// Returns true if there was a lease.
    pub fn clear(&self) -> bool {
        self.mono.swap(0, SeqCst) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_with_the_first_clock_that_reaches_its_end() {
        let at = |mono_micros: u64, wall_micros| LeaseTime { mono: Mono(mono_micros * 1000), wall_micros };
        let end = at(10, 500) + Duration::from_micros(100);
        assert!(at(109, 599).is_before(end));
        assert!(!at(110, 0).is_before(end), "a wall clock that is set back extends nothing");
        assert!(!at(10, 600).is_before(end), "the monotonic clock stood still");
    }
}
