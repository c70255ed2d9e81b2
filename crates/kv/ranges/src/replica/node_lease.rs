//! The lease of a sleeping leader, which rests on the support of its voters' nodes (`node_heartbeats.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use env::{LeaseEnd, LeaseTime};
use smallvec::SmallVec;

/// The time until which one node keeps the pledges of one epoch. All leaders on this node share it.
#[derive(Debug, Default)]
pub struct Support {
    end: LeaseEnd,
    is_used: AtomicBool,
}

impl Support {
    /// Only one caller at a time may extend it. Responses may arrive in any order.
    pub(crate) fn extend(&self, until: LeaseTime) {
        if self.end.get().is_none_or(|end| end.mono < until.mono) {
            self.end.set(until);
        }
    }

    /// True if a request has relied on it since the last call, even in vain.
    pub(crate) fn take_use(&self) -> bool {
        self.is_used.swap(false, Relaxed)
    }

    fn lasts_beyond(&self, now: LeaseTime) -> bool {
        if !self.is_used.load(Relaxed) {
            self.is_used.store(true, Relaxed);
        }
        self.end.get().is_some_and(|end| now.is_before(end))
    }
}

#[derive(Debug)]
pub struct NodeLease {
    /// One for each other voter that has pledged.
    pub supports: SmallVec<[Arc<Support>; 2]>,
    /// The count of those that make a quorum with the leader.
    pub needed: usize,
}

impl NodeLease {
    pub(crate) fn is_valid(&self, now: LeaseTime) -> bool {
        self.supports.iter().filter(|support| support.lasts_beyond(now)).count() >= self.needed
    }

    pub(crate) fn end(&self) -> Option<LeaseTime> {
        let mut ends: Vec<LeaseTime> = self.supports.iter().filter_map(|support| support.end.get()).collect();
        ends.sort_unstable_by_key(|end| std::cmp::Reverse(end.mono));
        ends.get(self.needed.checked_sub(1)?).copied()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_lease_ends_when_too_few_voters_support_it() {
        let at = |micros| LeaseTime::default() + Duration::from_micros(micros);
        let supports: SmallVec<_> = (0..4).map(|_| Arc::new(Support::default())).collect();
        let lease = NodeLease { supports, needed: 2 };
        lease.supports[0].extend(at(300));
        assert_eq!((lease.is_valid(at(0)), lease.end()), (false, None));
        [200, 100].into_iter().for_each(|end| lease.supports[3].extend(at(end)));
        assert_eq!((lease.is_valid(at(199)), lease.is_valid(at(200)), lease.end()), (true, false, Some(at(200))));
        assert_eq!([lease.supports[1].take_use(), lease.supports[1].take_use()], [true, false]);
    }
}
