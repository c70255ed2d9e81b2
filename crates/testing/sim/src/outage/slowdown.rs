//! Slow disks and write stalls that last until the cluster has shown that it serves beside them (rules 44 and 65).

use std::time::Duration;

use keyspace::Key;
use rpc::range::ReplicaRole;
use storage::memory::Faults;

use super::Outage;
use crate::DiskDelay;
use crate::invariant::write_to_range;
use crate::world::spawn;

/// The time in which a slow node must lose its leaders. Another node may still count as slow after an earlier fault.
const SHEDDING_TIMEOUT: Duration = Duration::from_secs(40);
/// The pause between two writes to the slow node, and how many follow after it has lost its leaders.
const WRITE_INTERVAL: Duration = Duration::from_millis(250);
const LATER_WRITES: usize = 32;
/// Longer than an engine takes to report its stall, and the oracle to use up its window after that.
const ALL_STALLED: Duration = Duration::from_secs(6);

impl Outage<'_> {
    /// The cluster must be whole, and have three nodes or more. Returns `None` at a violation.
    pub async fn slow_down(&mut self) -> Option<()> {
        if self.random.chance(0.25) {
            return self.stall_all_engines().await;
        }
        let range = self.choose_range();
        let Some((slow, descriptor)) = self.leader_of(range) else { return Some(()) };
        if self.random.chance(0.5) {
            self.world.milestone(format!("the engine of node {} stalls", slow + 1));
            self.set_stalled(slow, true);
        } else {
            let max = Duration::from_millis(self.random.between(500, 2_000));
            self.world.milestone(format!("the syncs of node {} take up to {max:?}", slow + 1));
            self.cluster.set_disk_delay(slow, DiskDelay { min: max * 3 / 4, max });
        }
        self.check_shedding(slow, descriptor.spans.start()).await;
        let outcome = self.check_service().await;
        self.set_stalled(slow, false);
        self.cluster.set_disk_delay(slow, DiskDelay::default());
        outcome
    }

    /// No leader has a better place, and the oracle must serve all the same.
    async fn stall_all_engines(&self) -> Option<()> {
        self.world.milestone("all engines stall");
        (0..self.cluster.len()).for_each(|node| self.set_stalled(node, true));
        self.world.sleep(ALL_STALLED).await;
        let outcome = self.check_timestamps().await;
        (0..self.cluster.len()).for_each(|node| self.set_stalled(node, false));
        outcome
    }

    fn set_stalled(&self, node: usize, is_stalled: bool) {
        self.cluster.set_disk_faults(node, Faults { is_stalled, ..Faults::default() });
    }

    /// The node must lose its leaders, and not get them back. It may win an election, and lead until that is corrected.
    async fn check_shedding(&self, slow: usize, key: &Key) {
        let deadline = self.world.elapsed() + SHEDDING_TIMEOUT;
        let mut without_leaders = 0;
        while without_leaders < LATER_WRITES {
            for key in [key.clone(), keyspace::system_span().start] {
                let cluster = self.cluster.clone();
                spawn(async move {
                    write_to_range(&cluster, &key).await;
                });
            }
            self.world.sleep(WRITE_INTERVAL).await;
            if !self.leads_followers(slow) {
                without_leaders += 1;
            } else if self.world.elapsed() < deadline {
                without_leaders = 0;
            } else {
                let what = format!("node {} is slow and still leads: {}", slow + 1, self.cluster.describe());
                return self.world.violation("slow_node_leads_nothing", what);
            }
        }
    }

    fn leads_followers(&self, node: usize) -> bool {
        let led = self.cluster.node(node).map(|node| node.store().leading()).unwrap_or_default();
        led.iter()
            .any(|status| status.descriptor.replicas.iter().filter(|it| it.role == ReplicaRole::Voter).count() > 1)
    }
}
