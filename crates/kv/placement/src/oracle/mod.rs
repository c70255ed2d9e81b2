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
//! ## The time of day
//!
//! Users name timestamps by the time of day, so B must not issue 3000 while its clock shows 2000. If A is alive, it
//! [hands over](Oracle::hand_over) 1201, and B continues there. Otherwise B waits for its clock. The bound is therefore only a short
//! [`Window`] ahead, most of which passes during the election.
//!
//! ## Guarantees
//! * Timestamps increase strictly across the cluster and across leaders. Each is below a bound that was persisted in
//!   the term that issued it. A new leader starts at the highest persisted bound, or where the previous term has ended.
//! * [`Oracle::take`] issues timestamps only in the state [`Serving`], and every change of leadership resets the state.
//!   The caller must still prove *afterwards* that the term was current when the request arrived
//!   ([`SystemRange::confirm`], [`SystemRange::leads_for_certain`]).
//! * A settled response names the last catalog change at or below its timestamps. The version key was marked as read up
//!   to `covered`, so a change can only commit above that. When a change is announced (rule 31), the mark returns to the
//!   last issued timestamp, and responses are unsettled.
//! * The wall clock is only a hint. If it is behind, timestamps advance at half the speed of the monotonic clock. If it
//!   is ahead, they jump to it, so the caller passes only a time that a majority of the voters has reached.
//!
//! [`SystemRange::confirm`]: crate::SystemRange::confirm
//! [`SystemRange::leads_for_certain`]: crate::SystemRange::leads_for_certain

mod clock;
mod dispenser;
#[cfg(test)]
mod tests;
mod window;

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Mono, probe};
use keyspace::{Timestamp, TxnId};
use rpc::KvResult;
use rpc::cluster::TimestampReply;

use crate::CatalogKey;
use clock::PhysicalHint;
pub use dispenser::{Dispenser, Grant};
use window::Window;

/// How long an announced catalog change may take to stage, before timestamps are settled again (rule 31).
pub const ANNOUNCEMENT: Duration = Duration::from_millis(500);

/// A change that has missed its time gets twice as long for the next attempt, up to this.
const ANNOUNCEMENT_MAX: Duration = Duration::from_secs(4);

const COUNTER_BITS: u32 = Timestamp::COUNTER_BITS;

/// How far ahead of the clock the version key is marked as read, so that the timestamps up to there need no lookup.
const COVER: u64 = 20 << COUNTER_BITS;
/// The least distance of that mark from the last timestamp.
const COVER_MIN: u64 = 1 << (COUNTER_BITS - 2);

#[derive(Debug)]
pub struct Oracle {
    window: Window,
    state: State,
    /// The last term in which the oracle has stopped serving, and its next timestamp then.
    ended: Option<(u64, Timestamp)>,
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
    /// The caller may use the timestamps once it has proven its leadership in `term`. With `extend`, an [`Extension`] is due.
    Timestamps {
        term: u64,
        reply: TimestampReply,
        extend: bool,
    },
    /// The bound has to be extended first.
    Exhausted {
        term: u64,
    },
    NotServing,
}

/// The result of [`Oracle::extension`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extension {
    /// The caller should persist this bound now.
    Due(u64),
    /// The bound lasts for this long, unless timestamps run ahead of the clock.
    DueIn(Duration),
}

impl Oracle {
    /// The persisted bound runs at most `window_max` ahead of the issued timestamps.
    pub fn new(window_max: Duration) -> Oracle {
        Oracle { window: Window::new(window_max), state: State::Follower, ended: None }
    }

    /// Starts a term in which this node leads and has applied the earlier log. Earlier terms have issued only timestamps below
    /// `floor`. Returns the bound to persist before any timestamp is issued.
    pub fn lead(&mut self, term: u64, floor: u64, wall_ms: u64, now: Mono) -> u64 {
        let clock = PhysicalHint::after(floor >> COUNTER_BITS, wall_ms, now);
        let first = floor.max(clock.ms() << COUNTER_BITS).max(1);
        self.state = State::Syncing(Syncing { term, first, clock });
        self.window.reset();
        first.saturating_add(self.window.length())
    }

    /// The next bound, from the time of this call. `None` unless the oracle serves in `term`.
    pub fn extension(&mut self, term: u64, wall_ms: u64, now: Mono) -> Option<Extension> {
        let State::Serving(serving) = &mut self.state else { return None };
        if serving.term != term {
            return None;
        }
        let reached = serving.next.max(serving.clock.advance(wall_ms, now) << COUNTER_BITS);
        Some(match self.window.extension_point(serving.bound).saturating_sub(reached) {
            0 => Extension::Due(reached + self.window.length()),
            left => Extension::DueIn(Duration::from_millis((left >> COUNTER_BITS) + 1)),
        })
    }

    /// `bound` is committed and applied in `term`, which `took` that long.
    pub fn bound_persisted(&mut self, term: u64, bound: u64, took: Duration) {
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
            State::Follower | State::Syncing(_) | State::Serving(_) => return,
        }
        self.window.fit(took);
    }

    /// Stops issuing timestamps, because the leadership is lost or about to restart. If the oracle was serving, it returns the term
    /// and an upper bound of all issued timestamps.
    pub fn follow(&mut self) -> Option<(u64, Timestamp)> {
        let State::Serving(serving) = std::mem::replace(&mut self.state, State::Follower) else { return None };
        self.ended = Some((serving.term, Timestamp(serving.next)));
        self.ended
    }

    /// Stops serving in `term`. Returns an upper bound of all timestamps of that term and the earlier ones, or `None` if this
    /// oracle knows none.
    pub fn hand_over(&mut self, term: u64) -> Option<Timestamp> {
        if matches!(&self.state, State::Serving(serving) if serving.term == term) {
            self.follow();
        }
        self.ended.filter(|(ended, _)| *ended == term).map(|(_, next)| next)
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
        wall_micros: u64,
        now: Mono,
        mut look: impl FnMut(Option<Timestamp>) -> KvResult<CatalogKey>,
    ) -> KvResult<Taken> {
        let State::Serving(serving) = &mut self.state else { return Ok(Taken::NotServing) };
        let (term, extension_point) = (serving.term, self.window.extension_point(serving.bound));
        let time = serving.clock.timestamp(wall_micros, now).0;
        let time = if self.window.is_outrun() { time.min(extension_point) } else { time };
        let gap = serving.issued_at.map_or(0, |issued_at| dispenser::idle_gap(issued_at, now));
        let first = (serving.next + gap).max(time);
        let end = first + u64::from(count.max(1));
        if end > serving.bound {
            return Ok(Taken::Exhausted { term });
        }
        let unsettled = end > serving.covered && !serving.settle(end, time, now, &mut look)?;
        (serving.next, serving.issued_at) = (end, Some(now));
        assert!(serving.next <= serving.bound, "timestamps stay below the persisted bound");
        let reply =
            TimestampReply { first: Timestamp(first), count: count.max(1), catalog: serving.catalog, unsettled };
        Ok(Taken::Timestamps { term, reply, extend: end > extension_point })
    }

    /// The next timestamps for which [`Oracle::take`] would neither read the version key nor ask for a new bound. If the caller
    /// issues some, it must [`Oracle::resume`] before any other call.
    pub fn grant(&self) -> Option<Grant> {
        let State::Serving(serving) = &self.state else { return None };
        let end = serving.covered.min(self.window.extension_point(serving.bound));
        (serving.next < end).then_some(Grant { term: serving.term, next: serving.next, end, catalog: serving.catalog })
    }

    /// Continues after the timestamps below `next` were issued from the last grant.
    pub fn resume(&mut self, next: u64, issued_at: Mono) {
        let State::Serving(serving) = &mut self.state else { unreachable!("a grant ends before its term") };
        assert!((serving.next..=serving.covered).contains(&next), "the timestamps were granted");
        (serving.next, serving.issued_at) = (next, Some(issued_at));
    }

    /// Records that a catalog change is about to fetch its commit timestamp. Timestamps are unsettled until it appears
    /// in the version key or [`ANNOUNCEMENT`] has passed. `look` is as for [`Oracle::take`]. Returns false while not serving.
    pub fn announce(
        &mut self,
        txn: TxnId,
        now: Mono,
        look: impl FnOnce(Option<Timestamp>) -> KvResult<CatalogKey>,
    ) -> KvResult<bool> {
        let State::Serving(serving) = &mut self.state else { return Ok(false) };
        let length = match serving.announced.get(&txn) {
            None => ANNOUNCEMENT,
            Some(last) if now < last.until => last.length,
            Some(last) => (2 * last.length).min(ANNOUNCEMENT_MAX),
        };
        serving.announced.insert(txn, Announcement { until: now + length, length });
        // The change must commit above the mark. Skipping to that would put timestamps ahead of the clock, so the mark is lowered.
        // It stays above every issued timestamp, which keeps the settled responses true and all rejections permanent (rule 4).
        serving.covered = 0;
        look(Some(Timestamp(serving.next - 1)))?;
        Ok(true)
    }
}

impl Serving {
    /// Determines the catalog version up to `end`, when the clock shows `time`. Returns false while a change is in progress.
    fn settle(
        &mut self,
        end: u64,
        time: u64,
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
        let covered = (time + COVER).max(end + COVER_MIN).min(self.bound);
        let seen = look(Some(Timestamp(covered - 1)))?;
        self.catalog = self.catalog.max(seen.newest);
        if seen.pending.is_some() && !env::sabotage("settle_over_an_intent") {
            return Ok(false);
        }
        self.covered = covered;
        Ok(true)
    }
}
