//! Where the timestamps of a new term begin, so that they still name the time of day (protocol.md, rule 66).
//!
//! The persisted bound is ahead of the clock. A new leader continues at the previous one's next timestamp if it can learn that, as
//! after a transfer. Otherwise it starts at the bound, once its clock has reached it.

use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::cluster_version::V10;
use keyspace::{NodeId, Timestamp};
use rpc::KvResult;
use rpc::cluster::{ClusterReply, ClusterRequest};

use super::Shared;
use crate::cluster_clock::TOLERANCE_MS;
use crate::local_oracle::BOUND;

impl Shared {
    /// An upper bound of all issued timestamps. It is not ahead of the clock, unless that is wrong.
    pub(super) async fn timestamp_floor(&self, term: u64) -> KvResult<Timestamp> {
        // An earlier attempt to begin this term may have issued timestamps, of which the previous leader knows nothing.
        if let Some(next) = self.oracle.hand_over(term) {
            return Ok(next);
        }
        let bound = Timestamp(self.range.number(BOUND)?);
        let ahead = Duration::from_millis((bound.unix_ms() + 1).saturating_sub(self.env.wall_ms()));
        // A larger distance means that this clock is behind or all have stepped back, which no short wait mends.
        let explained = self.env.knobs().oracle_window + Duration::from_millis(TOLERANCE_MS);
        if ahead.is_zero() || ahead > explained || env::sabotage("start_ahead_of_the_clock") {
            return Ok(bound);
        }
        // Only the term just before this one counts, because another leader may have served after any earlier one.
        let voters = if self.cluster_version()? >= V10 { self.range.voters() } else { Vec::new() };
        let responses: FuturesUnordered<_> = voters.into_iter().map(|voter| self.take_over(voter, term - 1)).collect();
        let (mut handed_over, mut terms) = (responses.filter_map(std::future::ready), self.range.term());
        tokio::select! {
            biased;
            Some(next) = handed_over.next() => Ok(next),
            () = self.env.sleep(ahead) => Ok(bound),
            _deposed = terms.wait_for(|current| *current != Some(term)) => Err(self.not_leader()),
        }
    }

    async fn take_over(&self, node: NodeId, term: u64) -> Option<Timestamp> {
        match self.ask_node(node, ClusterRequest::HandOverOracle { term }).await {
            Ok(ClusterReply::OracleHandedOver { next }) => next,
            Ok(_) | Err(_) => None,
        }
    }
}
