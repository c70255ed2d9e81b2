//! What a replica does when it gains or loses leadership.

use std::sync::Arc;
use std::time::Duration;

use env::{hesitate, moment, probe};

use super::peer::Peer;
use crate::consensus::{Role, Standing};
use crate::input::Input;
use crate::shared::Shared;

/// The pause between a new leader's attempts to fetch a timestamp.
const FRESH_RETRY: Duration = Duration::from_millis(20);

pub fn new_standing(shared: &Arc<Shared>, peer: &mut Peer, standing: Standing) {
    let range = peer.replica.range;
    let leads = standing.role == Role::Leader;
    let was_elected = peer.replica.leadership.view();
    if was_elected.elected && !(leads && was_elected.term == standing.term) {
        peer.lose_leadership();
    }
    if leads && !(was_elected.elected && was_elected.term == standing.term) {
        peer.win_leadership();
        shared.metrics.elections_won.inc();
        probe!("elected");
        moment!(&shared.env, "elected");
        tracing::debug!(%range, term = standing.term, "elected");
    }
    let leader = if leads { Some(shared.node) } else { standing.leader.and_then(|leader| peer.node_of(leader)) };
    peer.replica.change_view(|view| {
        let same = view.term == standing.term && view.elected && leads;
        view.leads = view.leads && same;
        view.term = standing.term;
        view.elected = leads;
        view.leader = leader;
    });
    if leads && env::sabotage("lead_before_applied") {
        own_entry_applied(shared, peer, standing.term, 0);
    }
}

/// Called when the leader has applied an entry of its own term, and so all earlier ones. It serves once its
/// low-water mark is above all reads of earlier leaders (rule 15).
pub fn own_entry_applied(shared: &Arc<Shared>, peer: &mut Peer, term: u64, index: u64) {
    let range = peer.replica.range;
    assert!(peer.consensus.is_leader() && peer.consensus.term() == term, "only the leader of a term serves it");
    peer.adopt_locks(index);
    peer.replica.change_view(|view| view.leads = true);
    let (shared, replica) = (shared.clone(), peer.replica.clone());
    shared.env.clone().spawn("low-water mark", async move {
        hesitate!(&shared.env, "hesitated_before_the_low_water_mark", 0.05);
        loop {
            let view = replica.leadership.view();
            if view.term != term || !view.leads {
                return;
            }
            if let Some(cluster) = shared.cluster.get()
                && let Ok(fresh) = cluster.fresh_timestamp().await.map(|fresh| fresh.first)
            {
                if !env::sabotage("forget_reads_of_earlier_leaders") {
                    replica.cache.raise_low_water(fresh);
                }
                let _stopped = shared.inbox.send(Input::LowWaterSet { range, term, low_water: fresh });
                return;
            }
            shared.env.sleep(FRESH_RETRY).await;
        }
    });
}
