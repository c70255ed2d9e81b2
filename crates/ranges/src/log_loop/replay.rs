//! Offline replay: applies the logs of a stopped store, without any network traffic.

use std::collections::BTreeSet;

use keyspace::RangeId;

use super::LogLoop;

impl LogLoop {
    /// Applies all entries that are known to be committed, and flushes. The replicas of the ranges in `kept` stay even
    /// if their logs remove them.
    pub(crate) fn replay(mut self, kept: BTreeSet<RangeId>) -> storage::Result<()> {
        self.kept = Some(kept);
        self.load()?;
        self.run_until_idle()?;
        // A replica with an apply backlog has not campaigned yet. A sole voter commits the end of its log by
        // campaigning.
        let left = self.peers.iter().filter(|(_, peer)| peer.halted.is_none() && !peer.consensus.is_leader());
        let left: Vec<RangeId> = left.map(|(range, _)| *range).collect();
        left.into_iter().for_each(|range| self.campaign_if_alone(range));
        self.run_until_idle()?;
        self.abandon();
        self.shared.engine.flush()
    }

    /// A replay polls no futures, so all its syncs are inline.
    pub(super) fn is_replaying(&self) -> bool {
        self.kept.is_some()
    }

    /// Turns until there is nothing to do.
    fn run_until_idle(&mut self) -> storage::Result<()> {
        while !self.dirty.is_empty() {
            self.turn()?;
        }
        Ok(())
    }
}
