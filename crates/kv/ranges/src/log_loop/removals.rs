//! Tells removed replicas of their removal. A sleeping replica that missed it would find out only after ten minutes.

use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::range::RangeDescriptor;

use super::replicas::Replicas;
use crate::peer_message::PeerMessage;

/// How long a notice is repeated: half a minute.
const NOTICE_TICKS: u64 = 300;

#[derive(Default)]
pub struct RemovalNotices {
    notices: Vec<Notice>,
}

struct Notice {
    range: RangeId,
    to: (NodeId, ReplicaId),
    expires_at_tick: u64,
}

impl RemovalNotices {
    /// Adds a notice for each replica that a change of the descriptor removes.
    pub fn note_change(&mut self, old: &RangeDescriptor, new: &RangeDescriptor, tick: u64) {
        for member in &old.replicas {
            if new.replicas.iter().all(|kept| kept.replica != member.replica) {
                let to = (member.node, member.replica);
                self.notices.push(Notice { range: new.id, to, expires_at_tick: tick + NOTICE_TICKS });
            }
        }
    }

    /// Sends the notices of the ranges that are led here and whose membership is durable.
    pub fn notify(&mut self, replicas: &mut Replicas) {
        let Replicas { peers, outbox, dirty, ticks, .. } = replicas;
        self.notices.retain(|notice| *ticks < notice.expires_at_tick);
        for Notice { range, to, .. } in &self.notices {
            let Some(peer) = peers.get_mut(range).filter(|peer| peer.consensus.is_leader()) else { continue };
            // The descriptor drops a voter when a joint configuration begins, but ending it may take that voter.
            if peer.consensus.is_member(to.1) {
                continue;
            }
            if peer.consensus.is_membership_durable() {
                outbox.push(*range, peer.replica.id, *to, &PeerMessage::Retire(peer.descriptor().clone()));
            } else {
                // A poll makes it durable, and a sleeping leader gets none otherwise.
                dirty.insert(*range);
            }
        }
    }
}
