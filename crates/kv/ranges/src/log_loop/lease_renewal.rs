//! Leadership confirmations and the leases that they grant (protocol.md, rules 24 to 27;
//! docs/internals/decisions/0008-leases.md). All requests of one turn share one read-index round.
//!
//! ```text
//!            the request is sent ────────┬──────── lease ────────┬──►  this node's clock
//!     leader ────────────────────────────┴───────────────────────┴──
//!                                         \   ▲ responses of a quorum
//!     voters ─────────────────────────────heard────────── silence: no vote ─────────┬──
//! ```
//!
//! Each member of the confirming quorum received the request after it was sent, and then refuses to vote for the time
//! that it promises (`consensus/refusal.rs`). Any new leader needs one of those votes. The lease is shorter than that
//! promise by more than the maximum clock drift, so no leader is elected during it.
//!
//! For example, with the default knobs a leader sends a request at 0 ms, and is cut off just after a quorum has confirmed it.
//! It serves reads until its own clock shows 450 ms. Each of those voters has promised six ticks, of which the first may come
//! at once, so it stays silent for at least 500 ms of its own clock. The two clocks measure only durations, and need not
//! agree on the time.
//!
//! * A lease starts when the request was *sent*, not when it was confirmed.
//! * A request from before a change of the voters grants no lease: [`LeaseRenewal::invalidate_requests`].
//! * A leader that has sent TimeoutNow has no lease for the rest of its term: [`LeaseRenewal::forfeit`].
//! * A confirmation is requested by a read that finds no valid lease, and once per heartbeat while the lease is in use.
//!   An idle range requests none, and a sleeping one has a lease of another kind (`node_heartbeats.rs`).

use std::collections::VecDeque;
use std::time::Duration;

use env::{LeaseTime, probe};
use tokio::sync::oneshot;

pub struct LeaseRenewal {
    /// The duration of a lease. `None` if leases are off.
    lease: Option<Duration>,
    /// The context of the last request.
    context: u64,
    waiting: Vec<oneshot::Sender<bool>>,
    /// True if a request is due although no caller waits for it.
    renews: bool,
    asked: VecDeque<PendingConfirmation>,
    /// Requests up to this context grant no lease.
    forgotten: u64,
    forfeited_in: Option<u64>,
}

struct PendingConfirmation {
    context: u64,
    asked: LeaseTime,
    replies: Vec<oneshot::Sender<bool>>,
}

impl LeaseRenewal {
    pub fn new(lease: Option<Duration>) -> LeaseRenewal {
        LeaseRenewal {
            lease,
            context: 0,
            waiting: Vec::new(),
            renews: false,
            asked: VecDeque::new(),
            forgotten: 0,
            forfeited_in: None,
        }
    }

    /// Queues a caller for the next confirmation.
    pub fn wait(&mut self, reply: oneshot::Sender<bool>) {
        self.waiting.push(reply);
    }

    /// Requests a renewal of the lease of `term`.
    pub fn renew(&mut self, term: u64) {
        self.renews = self.may_grant(term);
    }

    /// True unless leases are off, or forfeited in `term`.
    pub fn may_grant(&self, term: u64) -> bool {
        self.lease.is_some() && self.forfeited_in != Some(term)
    }

    pub fn has_callers(&self) -> bool {
        !self.waiting.is_empty() || self.asked.iter().any(|request| !request.replies.is_empty())
    }

    /// The request to send now, if one is due. Its lease starts when `clock` is read here.
    pub fn ask(&mut self, clock: impl FnOnce() -> LeaseTime) -> Option<u64> {
        if self.waiting.is_empty() && !self.renews {
            return None;
        }
        if self.waiting.len() > 1 {
            probe!("reads_confirmed_together");
        }
        self.renews = false;
        self.context += 1;
        let replies = std::mem::take(&mut self.waiting);
        self.asked.push_back(PendingConfirmation { context: self.context, asked: clock(), replies });
        Some(self.context)
    }

    /// Records that a quorum has confirmed this request of `term` and all earlier ones. Returns the end of the
    /// resulting lease.
    pub fn answered(&mut self, context: u64, term: u64, clock: impl FnOnce() -> LeaseTime) -> Option<LeaseTime> {
        let mut asked = None;
        while self.asked.front().is_some_and(|question| question.context <= context) {
            let question = self.asked.pop_front()?;
            for reply in question.replies {
                let _nobody_waits = reply.send(true);
            }
            asked = (question.context > self.forgotten).then_some(question.asked);
        }
        if self.forfeited_in == Some(term) && !env::sabotage("lease_after_a_transfer") {
            return None;
        }
        let from = if env::sabotage("lease_from_the_response") { asked.map(|_| clock()) } else { asked };
        Some(from? + self.lease?)
    }

    /// Prevents the outstanding requests from granting a lease. Their callers still get a result.
    pub fn invalidate_requests(&mut self) {
        self.forgotten = self.context;
    }

    /// Forfeits leases for the rest of `term`.
    pub fn forfeit(&mut self, term: u64) {
        self.forfeited_in = Some(term);
        self.renews = false;
    }

    /// True if leases are forfeited in `term`, so that only a new term can have one.
    pub fn needs_new_term(&self, term: u64) -> bool {
        self.lease.is_some() && self.forfeited_in == Some(term)
    }

    /// Fails all waiting callers, because the leadership has ended.
    pub fn clear(&mut self) {
        *self =
            LeaseRenewal { context: self.context, forfeited_in: self.forfeited_in, ..LeaseRenewal::new(self.lease) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_micros(100);

    fn at(micros: u64) -> LeaseTime {
        LeaseTime::default() + Duration::from_micros(micros)
    }

    fn asked_by_somebody(lease_renewal: &mut LeaseRenewal, now: u64) -> (u64, oneshot::Receiver<bool>) {
        let (reply, told) = oneshot::channel();
        lease_renewal.wait(reply);
        (lease_renewal.ask(|| at(now)).unwrap(), told)
    }

    #[test]
    fn a_lease_starts_with_its_request() {
        let mut lease_renewal = LeaseRenewal::new(Some(LEASE));
        let (first, mut told_first) = asked_by_somebody(&mut lease_renewal, 10);
        let (second, mut told_second) = asked_by_somebody(&mut lease_renewal, 20);
        // Confirming the second request also confirms the first.
        assert_eq!(lease_renewal.answered(second, 6, || at(70)), Some(at(120)));
        assert_eq!((told_first.try_recv(), told_second.try_recv()), (Ok(true), Ok(true)));
        assert_eq!(lease_renewal.answered(first, 6, || at(80)), None);
    }

    #[test]
    fn an_idle_range_requests_no_lease() {
        let mut lease_renewal = LeaseRenewal::new(Some(LEASE));
        assert_eq!(lease_renewal.ask(|| at(10)), None);
        lease_renewal.renew(6);
        let context = lease_renewal.ask(|| at(20)).unwrap();
        assert_eq!(lease_renewal.ask(|| at(30)), None);
        assert_eq!(lease_renewal.answered(context, 6, || at(40)), Some(at(120)));
    }

    #[test]
    fn a_request_under_other_voters_grants_no_lease() {
        let mut lease_renewal = LeaseRenewal::new(Some(LEASE));
        let (before, mut told) = asked_by_somebody(&mut lease_renewal, 10);
        lease_renewal.invalidate_requests();
        let (after, _) = asked_by_somebody(&mut lease_renewal, 20);
        assert_eq!(lease_renewal.answered(before, 6, || at(30)), None);
        assert_eq!(told.try_recv(), Ok(true));
        assert_eq!(lease_renewal.answered(after, 6, || at(40)), Some(at(120)));
    }

    #[test]
    fn a_transfer_forfeits_the_lease_for_the_term() {
        let mut lease_renewal = LeaseRenewal::new(Some(LEASE));
        let (before, _) = asked_by_somebody(&mut lease_renewal, 10);
        lease_renewal.forfeit(6);
        assert_eq!(lease_renewal.answered(before, 6, || at(20)), None);
        let (after, mut told) = asked_by_somebody(&mut lease_renewal, 30);
        assert_eq!(lease_renewal.answered(after, 6, || at(40)), None);
        assert_eq!(told.try_recv(), Ok(true), "the question itself is answered");
        lease_renewal.renew(6);
        assert_eq!(lease_renewal.ask(|| at(50)), None, "nothing is to be won by asking");
        lease_renewal.clear();
        let (later, _) = asked_by_somebody(&mut lease_renewal, 60);
        assert_eq!(lease_renewal.answered(later, 7, || at(70)), Some(at(160)));
    }

    #[test]
    fn without_leases_a_confirmation_serves_only_its_request() {
        let mut lease_renewal = LeaseRenewal::new(None);
        lease_renewal.renew(6);
        assert_eq!(lease_renewal.ask(|| at(10)), None);
        let (context, mut told) = asked_by_somebody(&mut lease_renewal, 20);
        assert_eq!(lease_renewal.answered(context, 6, || at(30)), None);
        assert_eq!(told.try_recv(), Ok(true));
    }
}
