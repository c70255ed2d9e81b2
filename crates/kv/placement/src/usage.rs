//! The processor time that nodes have measured, and how it corrects their estimated loads.
//!
//! The estimates divide the load among ranges, but they miss the complexity of SQL and the speed of a machine. A measurement has
//! both, but follows a move only with a delay. So the planner keeps using the estimates, and adds to each node the lasting
//! difference between its share of the measured time and its share of the estimated one. That begins when a node is
//! saturated, and goes on until half of the load is gone, because the moves that it causes would otherwise be undone. In a quiet
//! cluster, the measurements are mostly of heartbeats.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::NodeId;
use rpc::load::NodeUsage;

use crate::knobs;
use crate::loads::decay;

/// The age at which a node's measurement no longer counts.
const AGE_MAX: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub struct Usages {
    nodes: BTreeMap<NodeId, Measured>,
    compared_at: Option<Mono>,
    /// The processor time of all nodes when one was last saturated.
    at_saturation: Option<u64>,
}

#[derive(Debug, Default)]
struct Measured {
    usage: NodeUsage,
    at: Mono,
    correction: f64,
}

impl Usages {
    pub fn note(&mut self, node: NodeId, usage: Option<NodeUsage>, now: Mono) {
        if let Some(usage) = usage {
            let measured = self.nodes.entry(node).or_default();
            (measured.usage, measured.at) = (usage, now);
        }
    }

    /// `None` if the node reports no measurements, as before cluster version 10.
    pub fn is_saturated(&self, node: NodeId) -> Option<bool> {
        self.nodes.get(&node).map(|measured| measured.usage.is_saturated)
    }

    /// True from the saturation of a node until half of the load is gone.
    pub fn is_busy(&self) -> bool {
        self.at_saturation.is_some()
    }

    /// What to add to the node's estimated load. The corrections of all nodes cancel out.
    pub fn correction(&self, node: NodeId) -> f64 {
        self.nodes.get(&node).map_or(0.0, |measured| measured.correction)
    }

    /// Moves the corrections towards the present differences, slowly, because splits and copies cause differences that do not
    /// last. `loads` include the corrections so far.
    pub fn compare_with(&mut self, loads: &BTreeMap<NodeId, u64>, now: Mono) {
        self.nodes.retain(|node, measured| loads.contains_key(node) && now.since(measured.at) < AGE_MAX);
        let estimate = |node: &NodeId, measured: &Measured| loads[node] as f64 - measured.correction;
        let estimated: f64 = self.nodes.iter().map(|(node, measured)| estimate(node, measured)).sum();
        let processor: u64 = self.nodes.values().map(|measured| measured.usage.processor).sum();
        let is_saturated = self.nodes.values().any(|measured| measured.usage.is_saturated);
        let at_saturation = if is_saturated { Some(processor) } else { self.at_saturation };
        self.at_saturation = at_saturation.filter(|then| 2 * processor > *then);
        let weight = if self.is_busy() { knobs::MEASURED_WEIGHT.get() } else { 0.0 };
        let step = 1.0 - decay(now.since(self.compared_at.replace(now).unwrap_or(now)), knobs::LASTING.get());
        for (node, measured) in &mut self.nodes {
            let share = measured.usage.processor as f64 / processor.max(1) as f64;
            let difference = weight * (share * estimated - estimate(node, measured));
            measured.correction += step * (difference - measured.correction);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loads_approach_the_measured_shares_once_a_node_is_saturated() {
        let (mut usages, mut now) = (Usages::default(), Mono::default());
        let mut loads_in_the_end = |(processor, is_saturated): (u64, bool)| {
            let load = |usages: &Usages, node| (NodeId(node), (100e3 + usages.correction(NodeId(node))) as u64);
            for _second in 0..1_200 {
                now = now + Duration::from_secs(1);
                usages.note(NodeId(1), Some(NodeUsage { processor: 3 * processor, is_saturated }), now);
                usages.note(NodeId(2), Some(NodeUsage { processor, is_saturated: false }), now);
                let loads = [1, 2].map(|node| load(&usages, node)).into();
                usages.compare_with(&loads, now);
            }
            [1, 2].map(|node| (load(&usages, node).1 + 500) / 1_000)
        };
        let phases = [(300_000, false), (300_000, true), (200_000, false), (100_000, false)];
        assert_eq!(phases.map(&mut loads_in_the_end), [[100, 100], [150, 50], [150, 50], [100, 100]]);
    }
}
