//! Up to which number the past of a range is closed: nobody commits there at or below it any more, for ever
//! (protocol.md, rule 17). A replica that has all of such a past reads in it without asking anybody.
//!
//! ```text
//!   follower                                       leader
//!   a read at x, and x is not known to be closed
//!     ── Close { x } ────────────────────────────► raise the read cache's low-water mark to x
//!                                                  wait for writers and intents at or below x
//!                                                  take the index that is applied; still the leader?
//!     ◄───────────────────── Closed { x, index } ──
//!   applied up to index: from now on x is closed here
//! ```
//!
//! Why for ever: a leader's low-water mark never falls; the next leader, and the first one of the right-hand side of a
//! split, begin with a number that is issued after all that was closed before ([`read_cache`](crate::replica::timestamp_cache)); and
//! what was in the log before the index is applied at the index. docs/internals/decisions/0014-follower-reads.md goes through it
//! case by case.

use env::Mono;
use keyspace::Timestamp;
use parking_lot::Mutex;

/// What a replica knows of it as a follower. In memory only: after a restart the leader is asked again.
#[derive(Debug, Default)]
pub struct ClosedPast {
    known: Mutex<Closed>,
    /// Held by the one who asks the leader. Nobody is to ask it again before this moment.
    pub asking: tokio::sync::Mutex<Mono>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Closed {
    /// The span version of the range's epoch. Of the range with another span nothing is known: it may have got keys
    /// whose past is open.
    span: u64,
    at: Timestamp,
}

impl ClosedPast {
    /// Is everything at or below `at` final and here, in the range as it is in this version of its span?
    pub fn covers(&self, at: Timestamp, span: u64) -> bool {
        let known = *self.known.lock();
        known.span == span && at <= known.at
    }

    /// The leader has closed the range up to `at`, and what was committed there is applied here.
    pub fn learn(&self, at: Timestamp, span: u64) {
        let mut known = self.known.lock();
        *known = (*known).max(Closed { span, at });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_closed_holds_for_one_span() {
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
