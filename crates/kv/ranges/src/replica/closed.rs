//! The closed timestamp of a range: no transaction will ever commit at or below it (protocol.md, rule 17). A replica
//! that has applied everything up to it serves such reads locally.
//!
//! ```text
//!   follower                                       leader
//!   a read at x, and x is not known to be closed
//!     ── Close { x } ────────────────────────────► raise the timestamp cache's low-water mark to x
//!                                                  wait for writers and intents at or below x
//!                                                  read the applied index; confirm the leadership
//!     ◄───────────────────── Closed { x, index } ──
//!   applied up to index: from now on x is closed here
//! ```
//!
//! It is permanent because a leader's low-water mark never decreases, every new leader starts with a later timestamp
//! ([`timestamp_cache`](crate::replica::timestamp_cache)), and the follower waits for the log index at which it was
//! closed. docs/internals/decisions/0014-follower-reads.md covers each case.

use env::Mono;
use env::sync::Mutex;
use keyspace::Timestamp;

/// The closed timestamp that a follower knows. It is only in memory, and is requested again after a restart.
#[derive(Debug, Default)]
pub struct ClosedPast {
    known: Mutex<Closed>,
    /// Held while the leader is being asked. The value is the earliest time for the next request.
    pub asking: tokio::sync::Mutex<Mono>,
    /// Until then, readers of fenced spans do not wait for this replica to catch up.
    pub lagging_until: Mutex<Mono>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Closed {
    /// The span version for which it holds. After a merge the range may have keys that are not closed.
    span: u64,
    at: Timestamp,
}

impl ClosedPast {
    /// True if all data at or below `at` is final and applied here, for this version of the range's span.
    pub fn covers(&self, at: Timestamp, span: u64) -> bool {
        let known = *self.known.lock();
        known.span == span && at <= known.at
    }

    /// Records that the leader has closed `at`, and that the entries up to then are applied here.
    pub fn learn(&self, at: Timestamp, span: u64) {
        let mut known = self.known.lock();
        *known = (*known).max(Closed { span, at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_timestamp_holds_for_one_span() {
        let past = ClosedPast::default();
        assert!(!past.covers(Timestamp(1), 1));
        past.learn(Timestamp(20), 1);
        past.learn(Timestamp(10), 1);
        assert!(past.covers(Timestamp(20), 1));
        assert!(!past.covers(Timestamp(21), 1));
        assert!(!past.covers(Timestamp(5), 2));
        past.learn(Timestamp(15), 2);
        past.learn(Timestamp(30), 1);
        assert!(past.covers(Timestamp(15), 2) && !past.covers(Timestamp(16), 2), "what is late is of an older span");
    }
}
