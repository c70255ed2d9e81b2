//! Tests of the oracle.

use std::cell::RefCell;
use std::time::Duration;

use env::Mono;
use keyspace::{Timestamp, TxnId};
use rpc::cluster::TimestampReply;

use super::{ANNOUNCEMENT, Extension, Oracle, Taken};
use crate::CatalogKey;

const MS: u64 = 1 << Timestamp::COUNTER_BITS;

/// An oracle, its clocks, its log and its version key.
struct World {
    oracle: Oracle,
    now: Mono,
    wall_ms: u64,
    persisted: u64,
    term: u64,
    key: RefCell<CatalogKey>,
    /// The timestamp up to which the version key is marked as read.
    read_to: RefCell<Timestamp>,
    looks: RefCell<usize>,
}

impl World {
    fn new() -> World {
        World {
            oracle: Oracle::new(Duration::from_secs(3)),
            now: Mono(1_000_000_000),
            wall_ms: 1_000_000,
            persisted: 0,
            term: 0,
            key: RefCell::default(),
            read_to: RefCell::default(),
            looks: RefCell::default(),
        }
    }

    fn leading() -> World {
        let mut world = World::new();
        world.elect();
        world
    }

    fn elect(&mut self) {
        self.term += 1;
        let bound = self.oracle.lead(self.term, self.persisted, self.wall_ms, self.now);
        self.persist(bound);
    }

    fn persist(&mut self, bound: u64) {
        self.persisted = self.persisted.max(bound);
        self.oracle.bound_persisted(self.term, bound, Duration::ZERO);
    }

    fn extension(&mut self) -> Option<Extension> {
        self.oracle.extension(self.term, self.wall_ms, self.now)
    }

    /// Persists the bound that is due, which `takes` that long.
    fn extend(&mut self, takes: Duration) {
        let Some(Extension::Due(bound)) = self.extension() else { panic!("no extension is due") };
        self.pass(takes);
        self.persisted = self.persisted.max(bound);
        self.oracle.bound_persisted(self.term, bound, takes);
    }

    fn pass(&mut self, duration: Duration) {
        self.now = self.now + duration;
        self.wall_ms += duration.as_millis() as u64;
    }

    fn take(&mut self, count: u32) -> Taken {
        let look = |read_to: Option<Timestamp>| {
            *self.looks.borrow_mut() += 1;
            if let Some(at) = read_to {
                self.read_to.replace(at);
            }
            Ok(*self.key.borrow())
        };
        self.oracle.take(count, self.wall_ms.saturating_mul(1000), self.now, look).unwrap()
    }

    fn announce(&mut self, txn: TxnId) {
        let look = |read_to: Option<Timestamp>| {
            self.read_to.replace(read_to.expect("an announcement moves the mark"));
            Ok(*self.key.borrow())
        };
        assert!(self.oracle.announce(txn, self.now, look).unwrap());
    }

    /// Takes timestamps, and raises the bound when necessary.
    fn timestamps(&mut self, count: u32) -> TimestampReply {
        loop {
            match self.take(count) {
                Taken::Timestamps { reply, .. } => return reply,
                Taken::Exhausted { .. } => self.extend(Duration::ZERO),
                Taken::NotServing => panic!("not serving"),
            }
        }
    }

    /// Tries to commit a catalog change at `at`, with the checks that the range would make.
    fn commit_change(&mut self, txn: TxnId, at: Timestamp) -> bool {
        let may_commit = at > *self.read_to.borrow() && at > self.key.borrow().newest;
        if may_commit {
            *self.key.borrow_mut() = CatalogKey { newest: at, writer: txn, pending: None };
        }
        may_commit
    }
}

#[test]
fn timestamps_follow_the_wall_clock_and_never_decrease() {
    let mut world = World::leading();
    let first = world.timestamps(1).first;
    assert_eq!(first.unix_ms(), 1_000_000);
    let batch = world.timestamps(10);
    assert_eq!(batch.first, Timestamp(first.0 + 1));
    assert_eq!(world.timestamps(1).first, Timestamp(batch.first.0 + 10));
    world.pass(Duration::from_millis(700));
    assert_eq!(world.timestamps(1).first, Timestamp(1_000_700 * MS));
}

#[test]
fn a_new_leader_starts_at_the_bound_and_an_old_one_has_forgotten() {
    let mut world = World::leading();
    world.timestamps(1);
    let bound = world.persisted;
    world.oracle.follow();
    assert_eq!(world.take(1), Taken::NotServing);
    // Another node led meanwhile and persisted a bound of its own.
    world.persisted = bound + 77;
    world.elect();
    assert_eq!(world.timestamps(1).first, Timestamp(bound + 77));
}

#[test]
fn nothing_is_issued_before_the_bound_is_persisted_in_this_term() {
    let mut world = World::new();
    let bound = world.oracle.lead(4, 0, world.wall_ms, world.now);
    assert_eq!(world.take(1), Taken::NotServing);
    world.oracle.bound_persisted(3, bound + 1000, Duration::ZERO);
    assert_eq!(world.take(1), Taken::NotServing, "a bound of an earlier term is not ours");
    world.oracle.bound_persisted(4, bound, Duration::ZERO);
    assert!(matches!(world.take(1), Taken::Timestamps { term: 4, .. }));
}

#[test]
fn the_bound_is_raised_before_it_is_reached() {
    let mut world = World::leading();
    assert_eq!(world.extension(), Some(Extension::DueIn(Duration::from_millis(501))));
    world.pass(Duration::from_millis(600));
    assert!(matches!(world.take(1), Taken::Timestamps { extend: true, .. }));
    world.extend(Duration::ZERO);
    assert!(matches!(world.take(1), Taken::Timestamps { extend: false, .. }));
    world.pass(Duration::from_secs(60));
    assert!(matches!(world.take(1), Taken::Exhausted { .. }));
    world.extend(Duration::ZERO);
    assert_eq!(world.persisted, 1_061_600 * MS);
    // An excessive count is rejected, not truncated.
    let rest = world.persisted - world.timestamps(1).first.0;
    assert!(matches!(world.take(u32::try_from(rest).unwrap()), Taken::Exhausted { .. }));
}

#[test]
fn the_window_follows_the_time_of_a_commit() {
    let mut world = World::leading();
    let mut window_ms_after = |takes_ms| {
        world.pass(Duration::from_secs(3));
        world.extend(Duration::from_millis(takes_ms));
        world.pass(Duration::from_secs(3));
        let Some(Extension::Due(bound)) = world.extension() else { panic!("the window has passed") };
        bound / MS - world.wall_ms
    };
    assert_eq!([10, 500, 2_000, 10].map(&mut window_ms_after), [1_000, 2_000, 3_000, 2_625]);
    assert_eq!([10; 8].map(&mut window_ms_after)[7], 1_000);
}

#[test]
fn timestamps_are_issued_while_commits_take_longer_than_any_window() {
    let mut world = World::leading();
    world.pass(Duration::from_secs(1));
    world.extend(Duration::from_secs(10));
    assert!(matches!(world.take(1), Taken::Exhausted { .. }), "one stall does not leave timestamps behind");
    for _ in 0..3 {
        world.extend(Duration::from_secs(10));
        assert!((0..1000).all(|_| matches!(world.take(128), Taken::Timestamps { .. })));
    }
    world.extend(Duration::from_millis(1));
    assert_eq!(world.timestamps(1).first.unix_ms(), world.wall_ms);
}

#[test]
fn only_a_term_that_has_served_is_handed_over() {
    let mut world = World::leading();
    let last = world.timestamps(1).first;
    assert_eq!([0, 2].map(|term| world.oracle.hand_over(term)), [None; 2]);
    assert!(matches!(world.oracle.next(), Some(next) if next > last), "it still serves");
    assert_eq!([1, 1].map(|term| world.oracle.hand_over(term)), [Some(Timestamp(last.0 + 1)); 2]);
    assert_eq!(world.take(1), Taken::NotServing);
    world.oracle.lead(2, world.persisted, world.wall_ms, world.now);
    assert_eq!(world.oracle.hand_over(2), None);
}

#[test]
fn timestamps_tell_the_microseconds_of_a_millisecond_apart() {
    let World { mut oracle, wall_ms, now, .. } = World::leading();
    let time = wall_ms * 1000 + 500;
    let mut take_at = |micros| match oracle.take(1, micros, now, |_| Ok(CatalogKey::default())) {
        Ok(Taken::Timestamps { reply, .. }) => reply.first,
        other => panic!("{other:?}"),
    };
    assert!([take_at(time - 1), Timestamp::from_unix_micros(time), take_at(time + 1)].is_sorted_by(|a, b| a < b));
}

#[test]
fn catalog_changes_commit_at_the_time_of_the_clock() {
    let mut world = World::leading();
    for _ in 0..100 {
        let txn = TxnId(world.timestamps(1).first.0);
        world.announce(txn);
        let at = world.timestamps(1).first;
        assert!(world.commit_change(txn, at));
        assert_eq!(at.unix_ms(), world.wall_ms);
        world.pass(Duration::from_millis(2));
    }
}

#[test]
fn wall_clocks_that_jump_do_no_harm() {
    let mut world = World::leading();
    let before = world.timestamps(1).first;
    world.wall_ms -= 600_000;
    assert_eq!(world.timestamps(1).first, Timestamp(before.0 + 1), "behind: numbers go on by counting");
    world.pass(Duration::from_secs(60));
    let half = world.timestamps(1).first.unix_ms();
    assert_eq!(half, before.unix_ms() + 30_000, "and at half the speed, until the clock has caught up");
    world.pass(Duration::from_secs(1200));
    assert_eq!(world.timestamps(1).first.unix_ms(), world.wall_ms);

    world.wall_ms += 3_600_000;
    world.pass(Duration::from_millis(800));
    let ahead = world.timestamps(1).first;
    assert_eq!(ahead.unix_ms(), world.wall_ms, "ahead: timestamps follow at once");

    // A wall clock in the far future is ignored, and moves a new leader by at most a year.
    world.wall_ms = u64::MAX;
    world.now = world.now + Duration::from_millis(800);
    assert_eq!(world.timestamps(1).first.unix_ms(), ahead.unix_ms() + 800);
    world.oracle.follow();
    let persisted_ms = world.persisted >> Timestamp::COUNTER_BITS;
    world.elect();
    assert!(world.timestamps(1).first.unix_ms() <= persisted_ms + 366 * 24 * 3_600_000);
}

#[test]
fn settled_timestamps_share_one_lookup() {
    let mut world = World::leading();
    for _ in 0..1000 {
        assert!(!world.timestamps(1).unsettled);
    }
    assert_eq!(*world.looks.borrow(), 2);
}

#[test]
fn an_announced_change_commits_and_becomes_visible() {
    let mut world = World::leading();
    let before = world.timestamps(1);
    let txn = TxnId(before.first.0);
    world.announce(txn);
    let own = world.timestamps(1);
    let between = world.timestamps(1);
    assert!(own.unsettled && between.unsettled);
    assert!(world.commit_change(txn, own.first), "numbers given out meanwhile do not refuse it");
    let after = world.timestamps(1);
    assert!(!after.unsettled);
    assert_eq!(after.catalog, own.first);
}

#[test]
fn a_change_that_comes_too_late_is_refused() {
    let mut world = World::leading();
    let txn = TxnId(world.timestamps(1).first.0);
    world.announce(txn);
    let own = world.timestamps(1);
    world.pass(ANNOUNCEMENT);
    let settled = world.timestamps(1);
    assert!(!settled.unsettled);
    assert!(!world.commit_change(txn, own.first), "a settled number above it was given out");
    // It announces itself again and takes a new timestamp.
    world.announce(txn);
    let again = world.timestamps(1);
    world.pass(ANNOUNCEMENT);
    assert!(world.timestamps(1).unsettled, "the second attempt has twice the time");
    assert!(world.commit_change(txn, again.first));
    assert_eq!(world.timestamps(1).catalog, again.first);
}

#[test]
fn timestamps_are_unsettled_while_a_change_is_staged() {
    let mut world = World::leading();
    world.key.borrow_mut().pending = Some(TxnId(5));
    assert!(world.timestamps(1).unsettled);
    world.pass(Duration::from_secs(30));
    assert!(world.timestamps(1).unsettled);
    assert_eq!(*world.read_to.borrow(), Timestamp::ZERO, "a change under way is not pushed by looks");
    let at = world.timestamps(1).first;
    *world.key.borrow_mut() = CatalogKey { newest: at, writer: TxnId(5), pending: None };
    let after = world.timestamps(1);
    assert_eq!((after.unsettled, after.catalog), (false, at));
}

#[test]
fn a_new_leader_reads_the_version_key_first() {
    let mut world = World::leading();
    *world.key.borrow_mut() = CatalogKey { newest: Timestamp(9), writer: TxnId(3), pending: Some(TxnId(5)) };
    world.elect();
    let first = world.timestamps(1);
    assert_eq!((first.unsettled, first.catalog), (true, Timestamp(9)));
}

/// In random histories, settled responses name the last change at or below their timestamps.
#[test]
fn settled_answers_are_true_whatever_happens() {
    let mut random = 1_u64;
    let mut below = |bound: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % bound
    };
    for _ in 0..200 {
        let mut world = World::leading();
        let mut changes = vec![Timestamp::ZERO];
        let mut answers: Vec<TimestampReply> = Vec::new();
        let mut announced: Vec<(TxnId, Option<Timestamp>)> = Vec::new();
        for step in 0..100 {
            match below(7) {
                0 | 1 => {
                    let reply = world.timestamps(1 + below(3) as u32);
                    assert!(answers.last().is_none_or(|last| last.first.0 + u64::from(last.count) <= reply.first.0));
                    answers.push(reply);
                }
                2 => world.pass(Duration::from_millis(below(400))),
                3 => {
                    announced.push((TxnId(step), None));
                    world.announce(TxnId(step));
                }
                4 | 5 if !announced.is_empty() => {
                    let (txn, number) = announced.pop().unwrap();
                    match number {
                        None => announced.push((txn, Some(world.timestamps(1).first))),
                        Some(at) if world.commit_change(txn, at) => changes.push(at),
                        Some(_) => {}
                    }
                }
                _ => {
                    world.oracle.follow();
                    // Rule 15: the new leader's timestamp cache starts at a fresh timestamp.
                    world.elect();
                    let first = world.timestamps(1).first;
                    let mut read_to = world.read_to.borrow_mut();
                    *read_to = first.max(*read_to);
                }
            }
        }
        for response in answers.iter().filter(|response| !response.unsettled) {
            let last = Timestamp(response.first.0 + u64::from(response.count) - 1);
            let expected = *changes.iter().rfind(|change| **change <= last).unwrap();
            assert_eq!(response.catalog, expected, "{response:?} {changes:?}");
        }
    }
}
