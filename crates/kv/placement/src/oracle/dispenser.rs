//! Issues timestamps without a lock, from a grant that the oracle renews every millisecond.
//!
//! The holder of the oracle's lock [closes](Dispenser::close) the dispenser before it uses the oracle, and may open it again
//! afterwards. So at any time only one of the two issues timestamps.
//!
//! A caller reads `next`, then the grant, and then advances `next` by compare-and-swap. The grant changes only while the
//! dispenser is closed, and each opening has a higher `next`. A swap that succeeds has therefore read one whole, current grant.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use env::Mono;
use keyspace::Timestamp;
use rpc::cluster::TimestampReply;

/// The value of `next` while there is no grant. No timestamp is zero.
const CLOSED: u64 = 0;

/// A grant ends with its millisecond of the wall clock, and after this long if that clock stands still.
const GRANT_TIME: Duration = Duration::from_millis(1);

/// A batch of timestamps that are settled under one catalog version, and need no new bound.
#[derive(Clone, Copy, Debug)]
pub struct Grant {
    pub term: u64,
    pub next: u64,
    pub end: u64,
    pub catalog: Timestamp,
}

/// The current grant, laid out to fill one cache line.
#[derive(Default)]
#[repr(align(128))]
pub struct Dispenser {
    next: AtomicU64,
    issued_at: AtomicU64,
    term: AtomicU64,
    end: AtomicU64,
    catalog: AtomicU64,
    wall_ms: AtomicU64,
    expiry: AtomicU64,
}

impl Dispenser {
    /// The oracle must have issued a timestamp since the dispenser was closed.
    pub fn open(&self, grant: Grant, wall_ms: u64, now: Mono) {
        self.issued_at.store(now.0, Relaxed);
        self.term.store(grant.term, SeqCst);
        self.end.store(grant.end, SeqCst);
        self.catalog.store(grant.catalog.0, SeqCst);
        self.wall_ms.store(wall_ms, SeqCst);
        self.expiry.store((now + GRANT_TIME).0, SeqCst);
        assert_eq!(self.next.swap(grant.next, SeqCst), CLOSED, "there is one grant at a time");
    }

    /// Ends the grant, if there is one. Returns the first unused timestamp, and when the last one was issued.
    pub fn close(&self) -> Option<(u64, Mono)> {
        let next = self.next.swap(CLOSED, SeqCst);
        (next != CLOSED).then(|| (next, Mono(self.issued_at.load(Relaxed))))
    }

    /// The term and `count` consecutive timestamps. `None` if the oracle has to be asked.
    pub fn take(&self, count: u32, wall_micros: u64, now: Mono) -> Option<(u64, TimestampReply)> {
        let (count, wall_ms, mut next) = (count.max(1), wall_micros / 1000, self.next.load(SeqCst));
        loop {
            let time =
                if Timestamp(next).unix_ms() == wall_ms { Timestamp::from_unix_micros(wall_micros).0 } else { 0 };
            let first = (next + idle_gap(Mono(self.issued_at.load(Relaxed)), now)).max(time);
            let end = first + u64::from(count);
            let is_current = wall_ms <= self.wall_ms.load(SeqCst) && now.0 < self.expiry.load(SeqCst);
            if next == CLOSED || !is_current || end > self.end.load(SeqCst) {
                return None;
            }
            let (term, catalog) = (self.term.load(SeqCst), Timestamp(self.catalog.load(SeqCst)));
            match self.next.compare_exchange(next, end, SeqCst, SeqCst) {
                Ok(_) => {
                    self.issued_at.fetch_max(now.0, Relaxed);
                    return Some((term, TimestampReply { first: Timestamp(first), count, catalog, unsettled: false }));
                }
                Err(current) => next = current,
            }
        }
    }
}

/// The timestamps to skip for [`Timestamp::IDLE_SPACING`]. They pass at less than half the speed of the clock.
pub(super) fn idle_gap(issued_at: Mono, now: Mono) -> u64 {
    let passed = now.0.saturating_sub(issued_at.0) / 8;
    passed.saturating_sub(Timestamp::SPACING.into()).min(Timestamp::IDLE_SPACING.into())
}

#[cfg(test)]
mod tests {
    use env::sync::Mutex;

    use super::*;

    #[test]
    fn a_grant_ends_with_its_timestamps_and_with_either_clock() {
        let dispenser = Dispenser::default();
        let first =
            |count, wall_ms: u64, now| dispenser.take(count, 1000 * wall_ms, Mono(now)).map(|(_, reply)| reply.first.0);
        dispenser.open(Grant { term: 1, next: 10, end: 50_000, catalog: Timestamp(1) }, 7, Mono(0));
        assert_eq!([first(1, 8, 0), first(1, 7, 1_000_000), first(50_000, 7, 0)], [None; 3]);
        assert_eq!([first(5, 7, 0), first(5, 7, 0)], [Some(10), Some(15)]);
        assert_eq!((dispenser.close(), first(1, 7, 0)), (Some((20, Mono(0))), None));
    }

    #[test]
    fn a_grant_follows_the_microseconds_of_the_clock() {
        let (dispenser, next, end) = (Dispenser::default(), Timestamp::new(7, 0).0, Timestamp::new(9, 0).0);
        dispenser.open(Grant { term: 1, next, end, catalog: Timestamp(1) }, 7, Mono(0));
        assert_eq!(dispenser.take(1, 7_500, Mono(0)).unwrap().1.first, Timestamp::new(7, 1 << 17));
    }

    /// Each grant has a hundred timestamps, and their hundreds as its term.
    #[test]
    fn threads_get_distinct_timestamps_under_their_own_grant() {
        let (dispenser, last_term, all) = (Dispenser::default(), Mutex::new(0), Mutex::new(Vec::new()));
        let work = || {
            let mut own = Vec::new();
            while own.len() < 20_000 {
                if let Some((term, reply)) = dispenser.take(7, 0, Mono(0)) {
                    assert_eq!((reply.first.0 / 100, reply.catalog.0), (term, term));
                    own.push(reply.first.0);
                    continue;
                }
                let mut last_term = last_term.lock();
                *last_term += 1;
                let term: u64 = *last_term;
                dispenser.close();
                dispenser.open(
                    Grant { term, next: 100 * term, end: 100 * term + 99, catalog: Timestamp(term) },
                    0,
                    Mono(0),
                );
            }
            assert!(own.is_sorted());
            all.lock().extend(own);
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(work))));
        let mut all: Vec<u64> = all.into_inner();
        all.sort();
        assert!(all.is_sorted_by(|a, b| a + 7 <= *b));
    }
}
