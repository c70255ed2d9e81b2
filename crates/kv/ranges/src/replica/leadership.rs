//! Whether a replica may serve its range. The log loop sets this state, and every request reads it.
//!
//! ```text
//!   follower ──elected──► elected ──own entry applied──► leads ──low-water mark is fresh──► serves
//!      ▲                     └───────────────┴──── lost, or removed ────┴──────────────────────┘
//!                                    serves ──split or removal proposed──► paused ──applied──► serves
//! ```
//!
//! A request takes a [`Ticket`], does its work, and then checks that the ticket is still valid. Every change of the
//! leader, span or voters starts a new generation of tickets, so one comparison covers them all (protocol.md, rules 12
//! and 26). A leader among several voters also needs its *lease* or a quorum's confirmation: see
//! [`Leadership::is_leased`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};

use env::sync::RwLock;
use env::{LeaseEnd, LeaseTime, probe};
use keyspace::{Epoch, NodeId};
use tokio::sync::watch;

use super::node_lease::NodeLease;

/// The state under which a request was admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    generation: u64,
    pub term: u64,
    pub epoch: Epoch,
    /// True if no other replica can be elected without this one's vote.
    pub sole_voter: bool,
}

/// The range's leadership as this replica sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderView {
    pub term: u64,
    /// The leader's node, if it is known.
    pub leader: Option<NodeId>,
    /// This replica was elected in this term.
    pub elected: bool,
    /// It has applied an entry of its term, and so all earlier entries.
    pub leads: bool,
    /// It serves requests.
    pub serves: bool,
}

impl LeaderView {
    /// The term in which this replica is the leader and has applied all earlier entries.
    pub fn leading_term(&self) -> Option<u64> {
        self.leads.then_some(self.term)
    }
}

#[derive(Debug)]
pub struct Leadership {
    /// The generation of valid tickets, or zero while the replica does not serve.
    generation: AtomicU64,
    generations_made: AtomicU64,
    term: AtomicU64,
    epoch_config: AtomicU64,
    epoch_span: AtomicU64,
    sole_voter: AtomicBool,
    lease_end: LeaseEnd,
    /// The lease while the range sleeps.
    node_lease: RwLock<Option<NodeLease>>,
    /// The term of both leases. It changes only while there is neither.
    lease_term: AtomicU64,
    /// True if a request has used the lease since its last renewal.
    lease_used: AtomicBool,
    view: watch::Sender<LeaderView>,
    leading: Arc<watch::Sender<Option<u64>>>,
}

impl Leadership {
    /// `leading` receives the term in which the replica is the leader, or `None`.
    pub fn new(leading: Arc<watch::Sender<Option<u64>>>) -> Leadership {
        Leadership {
            generation: AtomicU64::new(0),
            generations_made: AtomicU64::new(0),
            term: AtomicU64::new(0),
            epoch_config: AtomicU64::new(0),
            epoch_span: AtomicU64::new(0),
            sole_voter: AtomicBool::new(false),
            lease_end: LeaseEnd::default(),
            node_lease: RwLock::default(),
            lease_term: AtomicU64::new(0),
            lease_used: AtomicBool::new(false),
            view: watch::Sender::new(LeaderView::default()),
            leading,
        }
    }

    /// `None`: this replica does not serve now.
    pub fn ticket(&self) -> Option<Ticket> {
        let generation = self.generation.load(Ordering::SeqCst);
        if generation == 0 {
            return None;
        }
        let ticket = Ticket {
            generation,
            term: self.term.load(Ordering::Relaxed),
            epoch: Epoch {
                config: self.epoch_config.load(Ordering::Relaxed),
                span: self.epoch_span.load(Ordering::Relaxed),
            },
            sole_voter: self.sole_voter.load(Ordering::Relaxed),
        };
        // The fields may have been read during a change, which the generation then shows.
        fence(Ordering::SeqCst);
        (self.generation.load(Ordering::SeqCst) == generation).then_some(ticket)
    }

    /// True if nothing has changed since the ticket was taken. Call it after the work.
    pub fn holds(&self, ticket: &Ticket) -> bool {
        fence(Ordering::SeqCst);
        self.generation.load(Ordering::SeqCst) == ticket.generation
    }

    /// True if the lease is valid when the clock is read here. Call it *after* the work, because a process can be
    /// paused between any two instructions. Then call [`Leadership::holds`], which shows that the term has not changed.
    pub fn is_leased(&self, clock: impl FnOnce() -> LeaseTime) -> bool {
        fence(Ordering::SeqCst);
        let is_valid = self.may_be_leased() && {
            let now = clock();
            self.lease_end.get().is_some_and(|end| now.is_before(end) || env::sabotage("lease_without_end"))
                || self.node_lease.read().as_ref().is_some_and(|lease| lease.is_valid(now))
        };
        if is_valid && !self.lease_used.load(Ordering::Relaxed) {
            self.lease_used.store(true, Ordering::Relaxed);
        }
        is_valid
    }

    /// Like [`Leadership::is_leased`] without a ticket: true if this replica leads in `term` and no later leader
    /// exists.
    pub fn is_leased_in(&self, term: u64, clock: impl FnOnce() -> LeaseTime) -> bool {
        let same = || self.lease_term.load(Ordering::SeqCst) == term;
        same() && self.is_leased(clock) && same()
    }

    /// True if this replica has a lease, which may have expired. Without one, a read must ask a quorum anyway.
    pub fn may_be_leased(&self) -> bool {
        self.lease_end.get().is_some() || self.node_lease.read().is_some()
    }

    /// The term and the end of the lease, for monitoring.
    pub fn lease(&self) -> Option<(u64, LeaseTime)> {
        let ends = self.lease_end.get().into_iter().chain(self.node_lease.read().as_ref().and_then(NodeLease::end));
        ends.max_by_key(|end| end.mono).map(|end| (self.lease_term.load(Ordering::SeqCst), end))
    }

    pub fn view(&self) -> LeaderView {
        *self.view.borrow()
    }

    pub fn subscribe(&self) -> watch::Receiver<LeaderView> {
        self.view.subscribe()
    }

    // ---- for the log loop alone ----

    /// Invalidates all tickets and issues no new ones.
    pub(crate) fn pause(&self) {
        self.generation.store(0, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        self.change_view(|view| view.serves = false);
    }

    /// Starts to issue tickets of a new generation.
    pub(crate) fn serve(&self, term: u64, epoch: Epoch, sole_voter: bool) {
        self.generation.store(0, Ordering::SeqCst);
        fence(Ordering::SeqCst);
        self.term.store(term, Ordering::Relaxed);
        self.epoch_config.store(epoch.config, Ordering::Relaxed);
        self.epoch_span.store(epoch.span, Ordering::Relaxed);
        self.sole_voter.store(sole_voter, Ordering::Relaxed);
        let generation = self.generations_made.fetch_add(1, Ordering::Relaxed) + 1;
        self.generation.store(generation, Ordering::SeqCst);
        self.change_view(|view| view.serves = true);
    }

    /// Extends the lease of `term` to `until`, after a quorum's confirmation.
    pub(crate) fn renew_lease(&self, term: u64, until: LeaseTime) {
        self.begin_lease(term);
        let moves_forward = self.lease_end.get().is_none_or(|before| before.mono <= until.mono);
        assert!(moves_forward, "the end of a lease moves forward only");
        self.lease_end.set(until);
    }

    /// Lets the lease of `term` rest on other nodes' support, because the range has fallen asleep.
    pub(crate) fn begin_node_lease(&self, term: u64, lease: NodeLease) {
        assert!(lease.needed > 0, "a sole voter needs no lease");
        self.begin_lease(term);
        *self.node_lease.write() = Some(lease);
    }

    fn begin_lease(&self, term: u64) {
        let had_lease = self.may_be_leased();
        let term_before = self.lease_term.swap(term, Ordering::SeqCst);
        assert!(!had_lease || term_before == term, "a lease is void when its term is over");
    }

    /// Must precede any new log entry, which ends the followers' pledges.
    pub(crate) fn end_node_lease(&self) {
        *self.node_lease.write() = None;
    }

    /// Drops the lease.
    pub(crate) fn void_lease(&self) {
        self.end_node_lease();
        if self.lease_end.clear() {
            probe!("lease_voided");
        }
        fence(Ordering::SeqCst);
    }

    /// True if a request has used the lease since the last call.
    pub(crate) fn take_lease_use(&self) -> bool {
        self.lease_used.load(Ordering::Relaxed) && self.lease_used.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn change_view(&self, change: impl FnOnce(&mut LeaderView)) {
        self.view.send_if_modified(|view| {
            let before = *view;
            change(view);
            *view != before
        });
        let leading = { self.view.borrow().leading_term() };
        self.leading.send_if_modified(|known| std::mem::replace(known, leading) != leading);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(micros: u64) -> LeaseTime {
        LeaseTime::default() + std::time::Duration::from_micros(micros)
    }

    #[test]
    fn a_lease_holds_until_its_end_in_its_term() {
        let leadership = Leadership::new(Arc::new(watch::Sender::new(None)));
        assert!(!leadership.is_leased(|| at(0)));
        leadership.renew_lease(5, at(100));
        assert!(leadership.is_leased(|| at(99)));
        assert!(!leadership.is_leased(|| at(100)));
        assert!(leadership.is_leased_in(5, || at(99)));
        assert!(!leadership.is_leased_in(6, || at(99)));
        assert!(leadership.take_lease_use());
        assert!(!leadership.take_lease_use());
        leadership.void_lease();
        assert!(!leadership.is_leased(|| at(0)));
        leadership.renew_lease(6, at(50));
        assert_eq!(leadership.lease(), Some((6, at(50))));
    }

    #[test]
    fn a_ticket_holds_until_anything_changes() {
        let leadership = Leadership::new(Arc::new(watch::Sender::new(None)));
        assert_eq!(leadership.ticket(), None);
        let epoch = Epoch { config: 1, span: 2 };
        leadership.serve(5, epoch, true);
        let ticket = leadership.ticket().unwrap();
        assert_eq!((ticket.term, ticket.epoch, ticket.sole_voter), (5, epoch, true));
        assert!(leadership.holds(&ticket));
        leadership.pause();
        assert!(!leadership.holds(&ticket));
        leadership.serve(5, epoch, true);
        assert!(!leadership.holds(&ticket), "the same standing again is another generation");
    }
}
