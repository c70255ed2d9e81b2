//! Proposals that no client waits for, and that therefore wait for their range's next log entry (protocol.md, rule 61).
//!
//! A proposal leaves in one of three ways:
//!
//! * The log loop takes it along with the next ordinary proposal of its range. It then costs no entry, packet or sync.
//! * A request that has to wait in its range [hurries](DeferredProposals::hurry) it.
//! * It goes alone after one to two [intervals](knobs::DEFERRED_PROPOSAL_INTERVAL). One timer serves all ranges, so that those entries share a sync.
//!
//! To the protocol, this is only a pause between evaluation and proposal, which any request may make.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use env::{Env, cork, probe};
use keyspace::RangeId;

use crate::inbox::Inbox;
use crate::input::Input;
use crate::knobs;
use crate::proposal::Proposal;

pub struct DeferredProposals {
    inbox: Arc<Inbox>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By range. The timer sends the old proposals, and the young ones become old. A range's old ones take its young ones along.
    young: BTreeMap<RangeId, Vec<Proposal>>,
    old: BTreeMap<RangeId, Vec<Proposal>>,
    has_timer: bool,
}

impl DeferredProposals {
    pub fn new(inbox: Arc<Inbox>) -> DeferredProposals {
        DeferredProposals { inbox, state: Mutex::default() }
    }

    pub fn add(self: &Arc<Self>, env: &Env, proposal: Proposal) {
        let mut state = self.state.lock();
        state.young.entry(proposal.range).or_default().push(proposal);
        if std::mem::replace(&mut state.has_timer, true) {
            return;
        }
        drop(state);
        let (deferred, clock) = (self.clone(), env.clone());
        env.spawn("send deferred proposals", async move {
            clock.sleep(knobs::DEFERRED_PROPOSAL_INTERVAL.get()).await;
            while deferred.send_old() {
                clock.sleep(knobs::DEFERRED_PROPOSAL_INTERVAL.get()).await;
            }
        });
    }

    /// Removes the proposals of a range, the oldest first.
    pub fn take(&self, range: RangeId) -> impl Iterator<Item = Proposal> + use<> {
        let state = &mut *self.state.lock();
        [state.old.remove(&range), state.young.remove(&range)].into_iter().flatten().flatten()
    }

    /// Sends the proposals of a range now.
    pub fn hurry(&self, range: RangeId) {
        self.send(self.take(range).inspect(|_| probe!("deferred_proposal_hurried")));
    }

    /// Returns false if the timer ends, because no proposal is left.
    fn send_old(&self) -> bool {
        let mut state = self.state.lock();
        let young = std::mem::take(&mut state.young);
        let has_more = !young.is_empty();
        let old = std::mem::replace(&mut state.old, young);
        state.has_timer = has_more;
        drop(state);
        self.send(old.into_values().flatten().inspect(|_| probe!("deferred_proposal_went_alone")));
        has_more
    }

    fn send(&self, proposals: impl Iterator<Item = Proposal>) {
        cork::with_cork(|| {
            for proposal in proposals {
                let _its_proposer_learns_of_the_stop = self.inbox.send(Input::propose(proposal));
            }
        });
    }
}
