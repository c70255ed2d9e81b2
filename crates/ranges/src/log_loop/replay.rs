//! A store that nobody uses is brought to where its own logs are, as by every start: without a word to anybody.

use std::collections::BTreeSet;

use keyspace::RangeId;

use super::LogLoop;

impl LogLoop {
    /// Applies everything that is known to be committed, and makes it durable. `kept`: ranges whose replica here stays,
    /// even if its log says that it left.
    pub(crate) fn replay(mut self, kept: BTreeSet<RangeId>) -> storage::Result<()> {
        self.kept = Some(kept);
        self.load()?;
        self.work_off()?;
        // Who had much to apply has not stood for election yet, and a sole voter commits the end of its log by that.
        let left = self.peers.iter().filter(|(_, peer)| peer.halted.is_none() && !peer.consensus.is_leader());
        let left: Vec<RangeId> = left.map(|(range, _)| *range).collect();
        left.into_iter().for_each(|range| self.campaign_if_alone(range));
        self.work_off()?;
        self.abandon();
        self.shared.engine.flush()
    }

    /// A replay polls no futures, so all its syncs are inline.
    pub(super) fn is_replaying(&self) -> bool {
        self.kept.is_some()
    }

    /// Turns until there is nothing to do.
    fn work_off(&mut self) -> storage::Result<()> {
        while !self.dirty.is_empty() {
            self.turn()?;
        }
        Ok(())
    }
}
