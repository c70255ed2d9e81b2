//! The timestamp oracle.
//!
//! Timestamps are issued from memory, below a bound that was replicated through the system range's log:
//!
//! ```text
//!   ───────────────┬──────────────────┬───────────────┬──────────────────►  timestamps
//!     issued       next               covered         bound
//!                   └ issued at once, with the cached catalog version
//!                                      └ issued after reading the version key
//!                                                      └ issued after raising the bound in the log
//! ```
//!
//! ## An example
//!
//! Leader A has persisted the bound 3000, and has issued the timestamps up to 1200 when it is cut off. B is elected and
//! finds 3000 in the log. It persists 6000, and then issues from 3000 on. So B needs no record of what A has issued,
//! and a leader needs only one log entry for many timestamps.
//!
//! A still has 1201 to 2999 in memory. A transaction that read at one of them would miss the commits at B's timestamps.
//! So A must prove its leadership before it responds, which it no longer can.
//!
//! ## Guarantees
//! * Timestamps increase strictly across the cluster and across leaders. Each is below a bound that was persisted in
//!   the term that issued it, and a new leader starts at the highest persisted bound.
//! * [`Oracle::take`] issues timestamps only in the state [`Serving`], and every change of leadership resets the state.
//!   The caller must still prove *afterwards* that the term was current when the request arrived
//!   ([`SystemRange::confirm`], [`SystemRange::leads_for_certain`]).
//! * A settled response names the last catalog change at or below its timestamps. The version key was marked as read up
//!   to `covered`, so a change can only commit above that. After a change is announced (rule 31), responses are
//!   unsettled and the mark does not advance.
//! * The wall clock is only a hint. If it is behind, timestamps advance at half the speed of the monotonic clock. If it
//!   is ahead, they jump to it, so the caller passes only a time that a majority of the voters has reached.
//!
//! [`SystemRange::confirm`]: crate::SystemRange::confirm
//! [`SystemRange::leads_for_certain`]: crate::SystemRange::leads_for_certain

mod clock;
mod dispenser;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Mono, probe};
use keyspace::{Timestamp, TxnId};
use rpc::KvResult;
use rpc::cluster::TimestampReply;

use crate::CatalogKey;
use clock::PhysicalHint;
pub use dispenser::{Dispenser, Grant};

/// How long an announced catalog change may take to stage, before timestamps are settled again (rule 31).
pub const ANNOUNCEMENT: Duration = Duration::from_millis(500);

/// A change that has missed its time gets twice as long for the next attempt, up to this.
const ANNOUNCEMENT_MAX: Duration = Duration::from_secs(4);

/// How far ahead the version key is marked as read, so that the timestamps up to there need no lookup.
const COVER_MS: u64 = 20;

const COUNTER_BITS: u32 = Timestamp::COUNTER_BITS;

#[derive(Debug)]
pub struct Oracle {
    window_ms: u64,
    state: State,
}

#[derive(Debug)]
enum State {
    Follower,
    Syncing(Syncing),
    Serving(Serving),
}

/// This node is the leader, but has not persisted a bound in this term yet.
#[derive(Debug)]
struct Syncing {
    term: u64,
    first: u64,
    clock: PhysicalHint,
}

#[derive(Debug)]
struct Serving {
    term: u64,
    next: u64,
    /// When timestamps were last issued.
    issued_at: Option<Mono>,
    bound: u64,
    clock: PhysicalHint,
    /// The last catalog change that is known.
    catalog: Timestamp,
    /// Timestamps below this may be issued as settled under `catalog`.
    covered: u64,
    /// The announced catalog changes, including those that have expired lately.
    announced: BTreeMap<TxnId, Announcement>,
}

#[derive(Debug)]
struct Announcement {
    until: Mono,
    length: Duration,
}

/// The result of [`Oracle::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// The caller may use the timestamps once it has proven its leadership in `term`. `extend` is a new bound that it
    /// should persist now.
    Timestamps {
        term: u64,
        reply: TimestampReply,
        extend: Option<u64>,
    },
    /// The bound has to be persisted first.
    Exhausted {
        term: u64,
        bound: u64,
    },
    NotServing,
}

impl Oracle {
    /// `window` is how far the persisted bound runs ahead of the issued timestamps.
    pub fn new(window: Duration) -> Oracle {
        let window_ms = u64::try_from(window.as_millis()).expect("a window is a few seconds").max(1);
        Oracle { window_ms, state: State::Follower }
    }

    /// Starts a term in which this node leads and has applied the earlier log. `persisted` is the highest bound in that
    /// log. Returns the bound to persist before any timestamp is issued.
    pub fn lead(&mut self, term: u64, persisted: u64, wall_ms: u64, now: Mono) -> u64 {
        let clock = PhysicalHint::after(persisted >> COUNTER_BITS, wall_ms, now);
        let first = persisted.max(clock.ms() << COUNTER_BITS).max(1);
        self.state = State::Syncing(Syncing { term, first, clock });
        self.bound_above(first)
    }

    /// `bound` is committed and applied in `term`.
    pub fn bound_persisted(&mut self, term: u64, bound: u64) {
        match &mut self.state {
            State::Syncing(syncing) if syncing.term == term => {
                assert!(syncing.first < bound, "the requested bound is above the first timestamp");
                let (next, clock) = (syncing.first, syncing.clock);
                let (catalog, announced) = (Timestamp::ZERO, BTreeMap::new());
                self.state = State::Serving(Serving {
                    term,
                    next,
                    issued_at: None,
                    bound,
                    clock,
                    catalog,
                    covered: 0,
                    announced,
                });
            }
            State::Serving(serving) if serving.term == term => serving.bound = serving.bound.max(bound),
            State::Follower | State::Syncing(_) | State::Serving(_) => {}
        }
    }

    /// Resets the state, because the leadership is lost or about to restart.
    pub fn follow(&mut self) {
        self.state = State::Follower;
    }

    /// An upper bound of all issued timestamps. `None` while not serving.
    pub fn next(&self) -> Option<Timestamp> {
        match &self.state {
            State::Serving(serving) => Some(Timestamp(serving.next)),
            State::Follower | State::Syncing(_) => None,
        }
    }

    /// Takes `count` consecutive timestamps. `look` reads the catalog's version key
    /// ([`SystemRange::catalog_key`](crate::SystemRange::catalog_key)), and is called only if the cached state does not
    /// cover them.
    pub fn take(
        &mut self,
        count: u32,
        wall_ms: u64,
        now: Mono,
        mut look: impl FnMut(Option<Timestamp>) -> KvResult<CatalogKey>,
    ) -> KvResult<Taken> {
        let window = self.window_ms << COUNTER_BITS;
        let State::Serving(serving) = &mut self.state else { return Ok(Taken::NotServing) };
        let gap = serving.issued_at.map_or(0, |issued_at| dispenser::idle_gap(issued_at, now));
        let first = (serving.next + gap).max(serving.clock.advance(wall_ms, now) << COUNTER_BITS);
        let end = first + u64::from(count.max(1));
        let term = serving.term;
        if end > serving.bound {
            return Ok(Taken::Exhausted { term, bound: self.bound_above(end) });
        }
        let unsettled = end > serving.covered && !serving.settle(end, now, &mut look)?;
        (serving.next, serving.issued_at) = (end, Some(now));
        assert!(serving.next <= serving.bound, "numbers stay below the persisted bound");
        let reply =
            TimestampReply { first: Timestamp(first), count: count.max(1), catalog: serving.catalog, unsettled };
        let extend = (end + window / 2 > serving.bound).then(|| end + window);
        Ok(Taken::Timestamps { term, reply, extend })
    }

    /// The next timestamps for which [`Oracle::take`] would neither read the version key nor ask for a new bound. If the caller
    /// issues some, it must [`Oracle::resume`] before any other call.
    pub fn grant(&self) -> Option<Grant> {
        let State::Serving(serving) = &self.state else { return None };
        let end = serving.covered.min(serving.bound.saturating_sub((self.window_ms << COUNTER_BITS) / 2));
        (serving.next < end).then_some(Grant { term: serving.term, next: serving.next, end, catalog: serving.catalog })
    }

    /// Continues after the timestamps below `next` were issued from the last grant.
    pub fn resume(&mut self, next: u64, issued_at: Mono) {
        let State::Serving(serving) = &mut self.state else { unreachable!("a grant ends before its term") };
        assert!((serving.next..=serving.covered).contains(&next), "the timestamps were granted");
        (serving.next, serving.issued_at) = (next, Some(issued_at));
    }

    /// Records that a catalog change is about to fetch its commit timestamp. Timestamps are unsettled until it appears
    /// in the version key or [`ANNOUNCEMENT`] has passed. Returns false while not serving.
    pub fn announce(&mut self, txn: TxnId, now: Mono) -> bool {
        let State::Serving(serving) = &mut self.state else { return false };
        let length = match serving.announced.get(&txn) {
            None => ANNOUNCEMENT,
            Some(last) if now < last.until => last.length,
            Some(last) => (2 * last.length).min(ANNOUNCEMENT_MAX),
        };
        serving.announced.insert(txn, Announcement { until: now + length, length });
        // Its timestamp must be above all that were or may still be issued as settled.
        serving.next = serving.next.max(serving.covered);
        serving.covered = 0;
        true
    }

    fn bound_above(&self, number: u64) -> u64 {
        number.saturating_add(self.window_ms << COUNTER_BITS)
    }
}

impl Serving {
    /// Determines the catalog version up to `end`. Returns false while a change is in progress.
    fn settle(
        &mut self,
        end: u64,
        now: Mono,
        look: &mut impl FnMut(Option<Timestamp>) -> KvResult<CatalogKey>,
    ) -> KvResult<bool> {
        let seen = look(None)?;
        self.catalog = self.catalog.max(seen.newest);
        self.announced.retain(|txn, last| last.until + ANNOUNCEMENT_MAX > now && *txn != seen.writer);
        let is_pending = seen.pending.is_some() && !env::sabotage("settle_over_an_intent");
        if is_pending || self.announced.values().any(|announcement| announcement.until > now) {
            match is_pending {
                true => probe!("timestamps_unsettled_by_intent"),
                false => probe!("timestamps_unsettled_by_announcement"),
            }
            return Ok(false);
        }
        let covered = (end + (COVER_MS << COUNTER_BITS)).min(self.bound).max(end);
        let seen = look(Some(Timestamp(covered - 1)))?;
        self.catalog = self.catalog.max(seen.newest);
        if seen.pending.is_some() && !env::sabotage("settle_over_an_intent") {
            return Ok(false);
        }
        self.covered = covered;
        Ok(true)
    }
}
