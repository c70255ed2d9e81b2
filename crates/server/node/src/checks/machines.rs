//! The health checks of the nodes' disks and clocks.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use background::health::{Check, Problem};
use keyspace::NodeId;
use monitor::brief;
use monitor::proto::{Gauge, ResourceSample};
use rpc::disks::SlowNode;

use timeline::Probe;

/// The oracle ignores a clock that is further off.
const CLOCK_OFFSET_MAX_MS: u64 = 1000;
/// How far timestamps may be behind the clocks, and ahead of them. A recovery on a machine whose clock is behind puts them a minute ahead.
const ORACLE_OFFSETS_MS: RangeInclusive<i64> = -2_000..=90_000;
/// Free space below a tenth of the disk causes no warning if it exceeds both this and the size of the store.
const AMPLE_BYTES: u64 = 1 << 30;

/// `low` lists the nodes that have reached their disk reserve.
pub fn full_disks(low: &[(NodeId, u64)]) -> Option<Problem> {
    let names: Vec<String> = low.iter().map(|(node, _)| node.to_string()).collect();
    let text = match &names[..] {
        [] => return None,
        [one] => format!("The disk of {one} is nearly full."),
        several => format!("The disks of {} are nearly full.", several.join(", ")),
    };
    Some(Problem { check: Check::Disk, subject: names.concat() + " full", text })
}

pub fn slow_node(SlowNode { node, slowness, .. }: SlowNode) -> Problem {
    Problem { check: Check::SlowNode, subject: node.to_string(), text: format!("Node {node} is slow: {slowness}.") }
}

/// A node outside the primary region is a problem from this lag on. It is twice the wait for open transactions.
const LAG_MAX: Duration = Duration::from_secs(60);

pub fn lagging_node(node: NodeId, Probe { vitals, .. }: &Probe) -> Option<Problem> {
    let lag = vitals.lag_ms.map(Duration::from_millis).filter(|lag| *lag > LAG_MAX)?;
    let text = format!("The replicas of node {node} are {} behind the primary region.", brief(lag));
    Some(Problem { check: Check::Replication, subject: node.to_string(), text })
}

/// A warning while there is still time to add space.
pub fn filling_disk(node: NodeId, Probe { vitals, .. }: &Probe) -> Option<Problem> {
    let free = vitals.disk_free_bytes;
    (free < (vitals.disk_bytes / 10).min(vitals.store_bytes.max(AMPLE_BYTES))).then(|| Problem {
        check: Check::Disk,
        subject: node.to_string(),
        text: format!("The disk of {node} has only {} MiB free.", free >> 20),
    })
}

/// The clocks that differ from the median. Using the median makes every node report the same ones.
pub fn wrong_clocks(probes: &BTreeMap<NodeId, Probe>) -> Vec<Problem> {
    let mut offsets: Vec<(i64, NodeId)> =
        probes.iter().filter_map(|(node, probe)| Some((probe.clock_offset_ms?, *node))).collect();
    offsets.sort_unstable();
    let Some(&(median, _)) = offsets.get(offsets.len() / 2) else { return Vec::new() };
    let problem = |(offset, node): (i64, NodeId)| {
        let distance = brief(Duration::from_millis(offset.abs_diff(median)));
        let text = format!("The clock of {node} is {distance} {}.", if offset > median { "ahead" } else { "behind" });
        Problem { check: Check::Clock, subject: node.to_string(), text }
    };
    offsets.into_iter().filter(|(offset, _)| offset.abs_diff(median) > CLOCK_OFFSET_MAX_MS).map(problem).collect()
}

/// Reports timestamps whose time differs from that of most clocks. `offset_ms` is relative to this node's clock.
pub fn wrong_oracle(offset_ms: i64, probes: &BTreeMap<NodeId, Probe>) -> Option<Problem> {
    let clocks = probes.values().filter_map(|probe| probe.clock_offset_ms);
    let mut offsets: Vec<i64> = clocks.map(|clock_ms| offset_ms.saturating_sub(clock_ms)).collect();
    offsets.sort_unstable_by_key(|offset| (!ORACLE_OFFSETS_MS.contains(offset), offset.unsigned_abs()));
    let offset =
        *offsets.get(offsets.len().checked_sub(1)? / 2).filter(|offset| !ORACLE_OFFSETS_MS.contains(offset))?;
    let distance = brief(Duration::from_millis(offset.unsigned_abs()));
    let text = format!("Timestamps are {distance} {} the clocks.", if offset > 0 { "ahead of" } else { "behind" });
    Some(Problem { check: Check::Clock, subject: String::new(), text })
}

/// How long a node must use how much of its cores to be saturated.
pub const SATURATION_MS: u64 = 60_000;
const SATURATED_SHARE: f64 = 0.85;

/// `samples` are those of about the last [`SATURATION_MS`].
pub fn is_saturated(samples: &[ResourceSample]) -> bool {
    let (mut measured_ms, mut busy_ms) = (0.0, 0.0);
    for sample in samples {
        if let Some(share) = sample.values.get(Gauge::Cpu as usize).filter(|share| share.is_finite()) {
            let length_ms = sample.end_ms.saturating_sub(sample.start_ms) as f64;
            (measured_ms, busy_ms) = (measured_ms + length_ms, busy_ms + length_ms * f64::from(*share));
        }
    }
    measured_ms >= SATURATION_MS as f64 && busy_ms >= measured_ms * SATURATED_SHARE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_saturated_after_a_busy_minute() {
        let samples = |shares: &[f32]| -> Vec<ResourceSample> {
            let sample = |(at, share): (u64, &f32)| ResourceSample {
                start_ms: at * 20_000,
                end_ms: (at + 1) * 20_000,
                values: vec![*share],
            };
            (0..).zip(shares).map(sample).collect()
        };
        assert!(is_saturated(&samples(&[1.0, 0.8, 0.9])));
        assert!(!is_saturated(&samples(&[1.0, 0.4, 1.0])) && !is_saturated(&samples(&[1.0, 1.0, f32::NAN])));
    }
}
