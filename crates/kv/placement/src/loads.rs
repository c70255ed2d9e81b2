//! The recent load of each range, from the reports of its leaders. [`rpc::load`] has the units.
//!
//! A load is the mean over the reported time, in which the past counts exponentially less. So a short burst weighs little,
//! and the load of a new range is known after a few reports. The load follows the range's leader. Nothing is persisted.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{Key, NodeId, RangeId};
use rpc::load::{ClusterLoads, NodeShare, RangeLoad, Work, WorkReport};

use crate::directory::Directory;
use crate::knobs;

/// The silence after which a range counts as idle. A new leader takes two seconds to send its first report.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The load below which a range is forgotten.
const LOAD_MIN: f64 = 0.1;
/// The share of a steady load that its slow mean reaches after one time constant, rounded down.
const LASTING_SHARE: f64 = 0.6;
/// The most gateways, and the most partners, that are kept for a range.
const SHARES_MAX: usize = 16;
/// The share of a range's joint commits from which another range counts as its partner.
const PARTNER_SHARE_MIN: f64 = 0.2;

/// The load of a range. The parts are those of [`Work`], per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Load {
    pub leader: f64,
    pub follower: f64,
    pub timestamps: f64,
    /// The sum over all gateways.
    pub requests: f64,
    /// The busiest gateways, in descending order.
    pub gateways: Vec<(NodeId, f64)>,
    /// The ranges that have the anchors of this range's transactions, each with the commits per second.
    pub partners: Vec<(RangeId, f64)>,
    /// For how long the range's current keys have been measured, and for how much of that time by the current leader.
    pub observed: Duration,
    pub led_for: Duration,
    /// True if the load has been about as high for [`knobs::LASTING`].
    pub is_lasting: bool,
}

impl Load {
    pub fn of_gateway(&self, node: NodeId) -> f64 {
        self.gateways.iter().find(|(gateway, _)| *gateway == node).map_or(0.0, |(_, load)| *load)
    }

    pub(crate) fn scale(&mut self, factor: f64) {
        let parts = [&mut self.leader, &mut self.follower, &mut self.timestamps, &mut self.requests];
        let gateways = self.gateways.iter_mut().map(|(_, load)| load);
        let partners = self.partners.iter_mut().map(|(_, commits)| commits);
        parts.into_iter().chain(gateways).chain(partners).for_each(|part| *part *= factor);
    }

    fn add(&mut self, work: &Work, partners: impl Iterator<Item = (RangeId, u64)>, factor: f64) {
        self.leader += factor * work.leader as f64;
        self.follower += factor * work.follower as f64;
        self.timestamps += factor * work.timestamps as f64;
        self.requests += factor * work.gateways.iter().map(|(_, work)| *work as f64).sum::<f64>();
        add_shares(&mut self.gateways, work.gateways.iter().copied(), factor);
        add_shares(&mut self.partners, partners, factor);
    }
}

fn add_shares<T: PartialEq>(shares: &mut Vec<(T, f64)>, more: impl Iterator<Item = (T, u64)>, factor: f64) {
    for (owner, amount) in more {
        match shares.iter_mut().find(|(known, _)| *known == owner) {
            Some((_, share)) => *share += factor * amount as f64,
            None => shares.push((owner, factor * amount as f64)),
        }
    }
    shares.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    shares.truncate(SHARES_MAX);
}

/// The loads of the nodes, as the planner estimates them.
#[derive(Clone, Debug, Default)]
pub struct NodeLoads {
    pub nodes: BTreeMap<NodeId, u64>,
    /// The count of nodes that can take load, and their mean.
    pub sharing: u64,
    pub mean: u64,
    /// See [`Limits::load_floor`](crate::Limits::load_floor).
    pub floor: u64,
}

#[derive(Debug, Default)]
pub struct Loads {
    ranges: BTreeMap<RangeId, Average>,
    nodes: NodeLoads,
    /// Since when some node has been above the floor.
    busy_since: Option<Mono>,
}

#[derive(Debug, Default)]
struct Average {
    load: Load,
    /// The sum of the reports' weights, which approaches 1.
    weight: f64,
    /// The leader's load, smoothed over [`knobs::LASTING`] from zero on.
    slow_mean: f64,
    as_of: Mono,
    leader: NodeId,
    span_version: u64,
    ascending: Option<Key>,
}

impl Average {
    /// The factor by which the load has faded, if the range was idle from the last report until `until` before `now`.
    fn fading(&self, now: Mono, until: Duration) -> f64 {
        decay(now.since(self.as_of).saturating_sub(until + SILENCE_MAX), knobs::LOAD_DECAY.get())
    }
}

pub(crate) fn decay(age: Duration, time_constant: Duration) -> f64 {
    (-age.div_duration_f64(time_constant)).exp()
}

impl Loads {
    pub fn add(&mut self, leader: NodeId, reports: Vec<WorkReport>, directory: &Directory, now: Mono) {
        for WorkReport { range, span_version, during, work, anchors, ascending } in reports {
            let average = self.ranges.entry(range).or_default();
            if span_version < average.span_version || during.is_zero() {
                continue;
            }
            if span_version > average.span_version {
                *average = Average::default();
            }
            let [fast, slow] = [knobs::LOAD_DECAY.get(), knobs::LASTING.get()].map(|time| decay(during, time));
            let kept = average.weight * fast;
            let weight = kept + 1.0 - fast;
            let slow_mean = slow * average.slow_mean + (1.0 - slow) * work.leader as f64 / during.as_secs_f64();
            let faded = average.fading(now, during);
            average.load.scale(faded * kept / weight);
            let partner = |(anchor, commits): &(Key, u64)| Some((directory.locate(anchor)?.descriptor.id, *commits));
            let partners = anchors.iter().filter_map(partner).filter(|(partner, _)| *partner != range);
            average.load.add(&work, partners, (1.0 - kept / weight) / during.as_secs_f64());
            let mut load = std::mem::take(&mut average.load);
            load.observed = load.observed.saturating_add(during);
            load.led_for = if average.leader == leader { load.led_for.saturating_add(during) } else { during };
            load.is_lasting = slow_mean >= LASTING_SHARE * load.leader && load.observed >= knobs::LASTING.get();
            *average = Average { load, weight, slow_mean, as_of: now, leader, span_version, ascending };
        }
    }

    pub fn forget_the_idle(&mut self, now: Mono) {
        self.ranges.retain(|_, it| (it.load.leader + it.load.requests) * it.fading(now, Duration::ZERO) >= LOAD_MIN);
    }

    /// The loads of the ranges in use.
    pub fn current(&self, directory: &Directory, now: Mono) -> BTreeMap<RangeId, Load> {
        let current = |(range, average): (&RangeId, &Average)| {
            let (entry, mut load) = (directory.get(*range)?, average.load.clone());
            load.scale(average.fading(now, Duration::ZERO));
            let joint: f64 = load.partners.iter().map(|(_, commits)| commits).sum();
            load.partners.retain(|(_, commits)| *commits >= PARTNER_SHARE_MIN * joint);
            if entry.descriptor.epoch.span != average.span_version {
                (load.observed, load.led_for, load.is_lasting) = Default::default();
            } else if entry.leader.is_none_or(|(_, leader)| leader != average.leader) {
                load.led_for = Duration::ZERO;
            }
            Some((*range, load))
        };
        self.ranges.iter().filter_map(current).collect()
    }

    pub fn set_nodes(&mut self, nodes: NodeLoads, now: Mono) {
        let is_busy = nodes.nodes.values().any(|load| *load > nodes.floor);
        self.busy_since = is_busy.then(|| self.busy_since.unwrap_or(now));
        self.nodes = nodes;
    }

    /// The node's share of the load, if it is above the floor and the cluster has been busy for `lasting`.
    pub fn share(&self, node: NodeId, lasting: Duration, now: Mono) -> Option<NodeShare> {
        let NodeLoads { nodes, sharing, mean, floor } = &self.nodes;
        let load = *nodes.get(&node).filter(|load| *load > floor)?;
        (now.since(self.busy_since?) >= lasting).then_some(NodeShare { load, mean: *mean, nodes: *sharing })
    }

    pub fn list(&self, directory: &Directory, now: Mono) -> ClusterLoads {
        let of_range = |(range, average): (&RangeId, &Average)| {
            let followers = directory.get(*range)?.descriptor.replicas.len().saturating_sub(1);
            let load = average.load.leader + followers as f64 * average.load.follower;
            Some(RangeLoad {
                range: *range,
                load: (load * average.fading(now, Duration::ZERO)) as u64,
                ascending: average.ascending.clone().filter(|_| now.since(average.as_of) <= SILENCE_MAX),
            })
        };
        let ranges = self.ranges.iter().filter_map(of_range).collect();
        ClusterLoads { nodes: self.nodes.nodes.clone().into_iter().collect(), ranges }
    }
}

#[cfg(test)]
mod tests {
    use keyspace::{Epoch, Span};
    use rpc::range::RangeDescriptor;

    use super::*;

    const RANGE: RangeId = RangeId(2);

    fn directory() -> Directory {
        let mut directory = Directory::default();
        for (id, start, end) in [(2, "a", "m"), (3, "m", "t"), (4, "t", "z")] {
            let (epoch, spans) = (Epoch { config: 1, span: 1 }, Span::new(start.into(), end.into()).into());
            directory.observe_descriptor(&RangeDescriptor { id: RangeId(id), epoch, spans, replicas: Vec::new() });
        }
        directory
    }

    fn second(number: u64) -> Mono {
        Mono::default() + Duration::from_secs(number)
    }

    fn report(span_version: u64, seconds: u64, leader: u64) -> WorkReport {
        let (during, work) = (Duration::from_secs(seconds), Work { leader, ..Work::default() });
        WorkReport { range: RANGE, span_version, during, work, ..WorkReport::default() }
    }

    #[test]
    fn a_steady_load_survives_a_transfer_follows_a_split_and_fades_when_it_ends() {
        let (mut loads, directory) = (Loads::default(), directory());
        let mut seen = |node, report, at| {
            loads.add(NodeId(node), vec![report], &directory, second(at));
            loads.current(&directory, second(at))[&RANGE].leader.round()
        };
        assert_eq!(seen(1, report(1, 100, 1_000), 100), 10.0, "a burst");
        assert_eq!((101..=200).map(|at| seen(1, report(1, 1, 1_000), at)).fold(0.0, f64::max), 1_000.0);
        assert_eq!(seen(2, report(1, 1, 1_000), 203), 1_000.0);
        assert_eq!(seen(2, report(2, 1, 500), 205), 500.0);
        assert_eq!(seen(1, report(1, 1, 1_000), 205), 500.0, "a late report");
        assert_eq!(loads.current(&directory, second(218))[&RANGE].leader.round(), 184.0);
        loads.forget_the_idle(second(300));
        assert!(loads.current(&directory, second(300)).is_empty());
    }

    #[test]
    fn a_burst_is_no_lasting_load() {
        let (mut loads, directory, mut at) = (Loads::default(), directory(), 0);
        let mut is_lasting_after = |(seconds, work)| {
            for _ in 0..seconds {
                at += 1;
                loads.add(NodeId(1), vec![report(1, 1, work)], &directory, second(at));
            }
            loads.current(&directory, second(at))[&RANGE].is_lasting
        };
        let phases = [(100, 100), (500, 100), (60, 5_000), (60, 5_000)];
        assert_eq!(phases.map(&mut is_lasting_after), [false, true, false, true]);
    }

    #[test]
    fn the_ranges_of_frequent_anchors_are_partners() {
        let (mut loads, directory) = (Loads::default(), directory());
        let anchors = vec![("n".into(), 50), ("o".into(), 40), ("u".into(), 10), ("b".into(), 70)];
        loads.add(NodeId(1), vec![WorkReport { anchors, ..report(1, 1, 1_000) }], &directory, second(1));
        assert_eq!(loads.current(&directory, second(1))[&RANGE].partners, [(RangeId(3), 90.0)]);
    }

    #[test]
    fn a_node_learns_its_share_only_under_a_lasting_load() {
        let mut loads = Loads::default();
        let mut share = |node, busiest, at| {
            let nodes = BTreeMap::from([(NodeId(1), busiest), (NodeId(2), 0)]);
            loads.set_nodes(NodeLoads { nodes, sharing: 2, mean: busiest / 2, floor: 100 }, second(at));
            loads.share(NodeId(node), Duration::from_secs(10), second(at)).is_some()
        };
        let told = [share(1, 500, 1), share(1, 500, 11), share(2, 500, 12), share(1, 50, 13), share(1, 500, 14)];
        assert_eq!(told, [false, true, false, false, false]);
    }
}
