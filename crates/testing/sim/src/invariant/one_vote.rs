//! In one term a replica votes for one candidate, also across restarts. This is checked on the messages as they are
//! sent, which must happen only after the vote is durable.

use std::collections::BTreeMap;

use env::sync::Mutex;
use keyspace::{RangeId, ReplicaId};
use ranges::{Vote, vote_on_the_wire};
use rpc::RaftEnvelope;

use crate::World;

#[derive(Default)]
pub struct OneVote {
    votes: Mutex<Votes>,
}

#[derive(Default)]
struct Votes {
    given: BTreeMap<(RangeId, ReplicaId, u64), ReplicaId>,
    /// The address of the candidate for which each address last voted, other than itself.
    last: BTreeMap<String, String>,
}

impl OneVote {
    /// Checks a message that `from` sends.
    pub fn look(&self, world: &World, from: &str, to: &str, envelope: &RaftEnvelope) {
        let Some(Vote { term, voter, candidate }) = vote_on_the_wire(&envelope.message) else { return };
        let mut votes = self.votes.lock();
        if voter != candidate {
            votes.last.insert(from.to_owned(), to.to_owned());
        }
        let range = envelope.range;
        let first = *votes.given.entry((range, voter, term)).or_insert(candidate);
        if first != candidate {
            let what = format!("{voter} of {range} on {from} votes for {candidate} in term {term}, after {first}");
            world.violation("one_vote_per_term", what);
        }
    }

    /// The address of the candidate for which the process at `voter` last voted.
    pub fn last_of(&self, voter: &str) -> Option<String> {
        self.votes.lock().last.get(voter).cloned()
    }
}
