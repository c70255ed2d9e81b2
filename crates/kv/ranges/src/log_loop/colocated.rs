//! Proposals in several ranges that take effect together or not at all (protocol.md, rule 52).
//!
//! A turn appends the entries of all ranges to the log as one batch, which a crash keeps or loses as a whole. For a sole voter
//! a durable entry is committed. So it is enough to propose them in one turn, where nothing can make one of them a no-op.
//! If a replica is quarantined in the turn that appends them, the node stops.

use std::collections::BTreeMap;

use keyspace::RangeId;
use rpc::KvError;

use super::replicas::Replicas;
use crate::proposal::Proposal;

#[derive(Default)]
pub struct Colocated {
    waiting: Vec<Vec<Proposal>>,
    /// The ranges of the groups that were proposed in this turn.
    proposed: Vec<RangeId>,
}

impl Colocated {
    /// Queues proposals for different ranges until the next turn begins.
    pub fn add(&mut self, group: Vec<Proposal>) {
        self.waiting.push(group);
    }

    /// Proposes or rejects each queued group. The caller must poll the replicas before it handles any other event.
    pub fn propose(&mut self, replicas: &mut Replicas) {
        if self.waiting.is_empty() {
            return;
        }
        // The proposals of each range with their bytes, so that they share an entry.
        let mut accepted: BTreeMap<RangeId, (Vec<Proposal>, usize)> = BTreeMap::new();
        for mut group in std::mem::take(&mut self.waiting) {
            let is_certain = |proposal: &Proposal| {
                let bytes_before = accepted.get(&proposal.range).map_or(0, |(_, bytes)| *bytes);
                replicas.peers.get(&proposal.range).is_some_and(|peer| peer.is_sure_to_apply(proposal, bytes_before))
            };
            if !group.iter().all(is_certain) && !env::sabotage("colocate_without_checks") {
                let error = KvError::Refused { why: "a range is changing".to_owned() };
                group.into_iter().for_each(|proposal| proposal.completion.failed(error.clone()));
                continue;
            }
            if env::sabotage("colocate_in_separate_turns") && group.len() > 1 {
                self.waiting.push(group.split_off(1));
            }
            for proposal in group {
                let (proposals, bytes) = accepted.entry(proposal.range).or_default();
                *bytes += proposal.encoded.len();
                proposals.push(proposal);
            }
        }
        for (range, (proposals, _)) in accepted {
            self.proposed.push(range);
            replicas.mark_active(range);
            replicas.touch(range).expect("the replica was just checked").propose_now(proposals.into_iter());
        }
    }

    /// Fails if a replica was quarantined instead of adding its entry to the turn's batch, which must not be written then.
    pub fn check_polled(&mut self, replicas: &Replicas) -> storage::Result<()> {
        match self.proposed.drain(..).find(|range| replicas.peers.get(range).is_none_or(|peer| peer.halted.is_some())) {
            Some(range) => Err(storage::Error::Unusable(format!("{range} failed during a commit over several ranges"))),
            None => Ok(()),
        }
    }
}
