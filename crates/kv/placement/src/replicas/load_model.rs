//! # The load balancer: what a move of a leader or replica would gain
//!
//! *Load* is estimated processor time, in microseconds per second (docs/internals/decisions/0143-load.md). Leaders report it for
//! each range. This model adds it up for each node, which works as a gateway, as a leader, as a follower and as the oracle, and corrects
//! the sum by the node's measurements (`usage.rs`). It then judges one move at a time, and counts each accepted move as finished before it judges the next.
//!
//! ```text
//!   leaders ── work of each range ──► loads.rs: a decaying mean ──► this model ◄── candidates ── load_moves.rs
//!      ▲                                                                │
//!      └───────────── transfer a leader, or add a learner ◄─────────────┘
//! ```
//!
//! ## The gain of a move
//!
//! * **Balance** is the fall of the sum of the nodes' squared loads, divided by twice the highest load. So work that leaves the
//!   busiest node for an idle one counts almost in full, and so does work that the busiest node no longer has to do.
//! * **Affinity** is a bonus for leading a range at the gateway that sends most of its requests, which saves round trips, and for
//!   leading it beside its *partners*, the ranges that it commits with.
//! * A replica that must be copied has a **price** for its bytes, and needs a load that has lasted for minutes unless the node is
//!   saturated. A leader moves for free.
//!
//! A move is made if it is a *relief*, which takes load from an overloaded node, or if it raises the affinity. Either needs a clear
//! gain. The move back then has the opposite gain, so small fluctuations undo nothing. A node is *overloaded* a tenth above the
//! mean. The mean counts as at least the *floor*, by default a fiftieth of a core, so nothing is relieved in a quiet cluster.
//! The floor is lower once a node is saturated.
//!
//! ## An example
//!
//! Three nodes work 600, 300 and 300 ms a second. The mean is 400, so n1 is overloaded. It leads two ranges, which have replicas on
//! n2 and no affinity:
//!
//! ```text
//!   leading costs    n1, n2 afterwards    balance                                       verdict
//!   100 ms           500, 400             (600² + 300² − 500² − 400²) / 1200 = 33 ms    moved: the gain exceeds 8 % of 100
//!   300 ms           300, 600             0                                             stays: n2 would be overloaded instead
//! ```
//!
//! Only a split helps with the second range, and its leader decides on that (`maintenance/loads/busy`).
//!
//! ## What is left to others
//!
//! `leaders` and `spread` balance the light ranges by count and size. They leave the *heavy* ones alone, whose measurements vary too
//! much to predict what this model would undo. They also spare a node whose heavy range has just been split, because the halves have
//! no measurement yet. [`knobs`] has the constants that are worth tuning.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::load::HOP;
use rpc::range::ReplicaRole;

use super::Situation;
use crate::directory::Entry;
use crate::knobs;
use crate::loads::{Load, NodeLoads};

/// No range is heavy while the busiest node is below this share of the floor, so a quiet cluster is balanced by count alone.
const HEAVY_FLOOR_SHARE: f64 = 0.5;
/// A move relieves a node only if it moves this share of the highest load. Lighter ranges are balanced by their count.
const RELIEF_LOAD_MIN: f64 = 0.0005;

/// A node attracts the leaders of its ranges' partners up to the first multiple of the mean load, and keeps them up to the second.
/// The gap stops a partner from leaving because of the load that it has brought.
const PARTNERS_ATTRACTED: f64 = 1.15;
const PARTNERS_KEPT: f64 = 1.2;
/// A leader moves for affinity only if the bonus rises by this share of the highest one that its range could have.
const AFFINITY_SHARE_MIN: f64 = 0.3;

/// The work of a gateway's requests for timestamps, as a share of that of its other requests.
const GATEWAY_TIMESTAMPS: f64 = 0.1;
/// The oracle moves to a node that fetches this share of all timestamps, if the requests of the cluster cause at least this load.
const ORACLE_SHARE_MIN: f64 = 0.7;
const ORACLE_REQUESTS_MIN: f64 = 20.0 * HOP as f64;

/// A placement of a range, relative to the one in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shift {
    pub leader: NodeId,
    /// The replica that moves from the first node to the second.
    pub replica: Option<(NodeId, NodeId)>,
}

impl Shift {
    pub fn led_by(leader: NodeId) -> Shift {
        Shift { leader, replica: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MovePhase {
    /// The move has not begun.
    Start,
    /// The move is considered as the undoing of another. Half the gain is enough.
    Undo,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Verdict {
    pub gain: f64,
    /// The overloaded node that is relieved. Without one, the move is for the affinity.
    pub relieved: Option<NodeId>,
}

pub(super) struct LoadModel<'a> {
    situation: &'a Situation<'a>,
    nodes: BTreeMap<NodeId, f64>,
    oracle: Option<NodeId>,
    /// The joint commits per second of each pair of ranges, under both of them.
    partners: BTreeMap<RangeId, Vec<(RangeId, f64)>>,
    /// The moves that `nodes` counts as finished.
    planned: BTreeMap<RangeId, Shift>,
    /// The count of nodes that can take load, and their mean and highest load before any move.
    sharing: usize,
    mean: f64,
    highest: f64,
    heavy: BTreeSet<RangeId>,
    /// The nodes with a heavy range that has not been fully observed.
    adapting: BTreeSet<NodeId>,
}

fn leader_of(entry: &Entry) -> Option<NodeId> {
    entry.leader.map(|(_, node)| node)
}

/// The bonus for leading a range on this node.
fn gateway_bonus(load: &Load, node: NodeId) -> f64 {
    knobs::GATEWAY_BONUS.get() * (load.of_gateway(node) - knobs::GATEWAY_SHARE_MIN.get() * load.requests).max(0.0)
        / (1.0 - knobs::GATEWAY_SHARE_MIN.get())
}

/// The bonus for each commit of two ranges that have one leader.
fn partner_bonus() -> f64 {
    knobs::PARTNER_HOPS.get() * HOP as f64
}

/// The gateway that has a bonus for a range.
pub(super) fn main_gateway(load: &Load) -> Option<NodeId> {
    load.gateways.first().map(|(node, _)| *node).filter(|node| gateway_bonus(load, *node) > 0.0)
}

/// The load that each gateway's requests cause at one end. What a range no longer attributes is shared by all gateways.
fn gateway_loads<'l>(loads: impl Iterator<Item = &'l Load>) -> BTreeMap<NodeId, f64> {
    let (mut gateways, mut unattributed) = (BTreeMap::<NodeId, f64>::new(), 0.0);
    for load in loads {
        unattributed += load.requests;
        for (node, requests) in &load.gateways {
            *gateways.entry(*node).or_default() += requests;
            unattributed -= requests;
        }
    }
    let each = unattributed / gateways.len() as f64;
    gateways.values_mut().for_each(|requests| *requests += each);
    gateways
}

impl<'a> LoadModel<'a> {
    /// `sharing` are the nodes that can take load.
    pub fn new(situation: &'a Situation<'a>, sharing: &[NodeId]) -> LoadModel<'a> {
        let mut model = LoadModel {
            situation,
            nodes: situation.nodes.iter().map(|info| (info.node, situation.usages.correction(info.node))).collect(),
            oracle: situation.directory.get(SYSTEM_RANGE).and_then(leader_of),
            partners: BTreeMap::new(),
            planned: BTreeMap::new(),
            sharing: sharing.len(),
            mean: 0.0,
            highest: 0.0,
            heavy: BTreeSet::new(),
            adapting: BTreeSet::new(),
        };
        for (gateway, requests) in gateway_loads(situation.loads.values()) {
            // The statement behind a request costs its gateway about as much as the hop.
            model.add(gateway, 2.0 * requests);
            model.timestamp_loads(gateway, GATEWAY_TIMESTAMPS * requests).for_each(|(node, it)| model.add(node, it));
        }
        for (range, load) in situation.loads {
            let Some(entry) = situation.directory.get(*range) else { continue };
            // A learner counts once a planned move puts it in the place of a voter.
            let voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
            voters.for_each(|voter| model.add(voter.node, load.follower));
            if let Some(leader) = leader_of(entry) {
                model.shift_loads(load, Shift::led_by(leader)).for_each(|(node, it)| model.add(node, it));
            }
            for (partner, commits) in &load.partners {
                model.partners.entry(*range).or_default().push((*partner, *commits));
                model.partners.entry(*partner).or_default().push((*range, *commits));
            }
        }
        model.mean = sharing.iter().map(|node| model.of_node(*node)).sum::<f64>() / sharing.len().max(1) as f64;
        let busiest = sharing.iter().map(|node| model.of_node(*node)).fold(0.0, f64::max);
        model.highest = busiest.max(model.floor());
        if busiest >= HEAVY_FLOOR_SHARE * model.floor() {
            model.find_heavy_ranges();
        }
        model
    }

    fn find_heavy_ranges(&mut self) {
        let (situation, load_min) = (self.situation, self.limit(knobs::HEAVY_SHARE.get()));
        for (range, load) in situation.loads.iter().filter(|(_, load)| load.leader + load.requests >= load_min) {
            self.heavy.insert(*range);
            if let Some(entry) = situation.directory.get(*range).filter(|_| load.observed < knobs::OBSERVED_FULLY.get())
            {
                self.adapting.extend(entry.descriptor.replicas.iter().map(|replica| replica.node));
            }
        }
    }

    fn add(&mut self, node: NodeId, load: f64) {
        self.nodes.entry(node).and_modify(|sum| *sum += load);
    }

    /// The loads that arise when `node` fetches timestamps.
    fn timestamp_loads(&self, node: NodeId, load: f64) -> impl Iterator<Item = (NodeId, f64)> + use<> {
        let remote = self.oracle.filter(|oracle| *oracle != node);
        remote.into_iter().flat_map(move |oracle| [(node, load), (oracle, load)])
    }

    /// What a placement adds to the loads that arise if all gateways are remote and all the directory's voters follow.
    fn shift_loads(&self, load: &Load, shift: Shift) -> impl Iterator<Item = (NodeId, f64)> + use<> {
        let leading = load.leader - load.follower + load.requests - 2.0 * load.of_gateway(shift.leader);
        let moved = shift.replica.map(|(from, to)| [(from, -load.follower), (to, load.follower)]);
        let timestamps = self.timestamp_loads(shift.leader, load.timestamps);
        [(shift.leader, leading)].into_iter().chain(moved.into_iter().flatten()).chain(timestamps)
    }

    // ---- queries ----

    pub fn of_node(&self, node: NodeId) -> f64 {
        self.nodes.get(&node).copied().unwrap_or(0.0)
    }

    pub fn of_range(&self, range: RangeId) -> Option<&'a Load> {
        self.situation.loads.get(&range)
    }

    pub fn summary(&self) -> NodeLoads {
        NodeLoads {
            nodes: self.nodes.iter().map(|(node, load)| (*node, *load as u64)).collect(),
            sharing: self.sharing as u64,
            mean: self.mean as u64,
            floor: self.situation.limits.load_floor,
        }
    }

    fn floor(&self) -> f64 {
        self.situation.limits.load_floor.max(1) as f64
    }

    /// The load at this multiple of the mean, or of the floor if that is higher.
    fn limit(&self, multiple: f64) -> f64 {
        multiple * self.mean.max(self.floor())
    }

    pub fn is_overloaded(&self, node: NodeId) -> bool {
        self.of_node(node) > self.limit(knobs::OVERLOAD.get())
    }

    pub fn has_heavy_ranges(&self) -> bool {
        !self.heavy.is_empty()
    }

    pub fn is_heavy(&self, range: RangeId) -> bool {
        self.heavy.contains(&range)
    }

    pub fn is_adapting(&self, node: NodeId) -> bool {
        self.adapting.contains(&node)
    }

    pub fn planned(&self, range: RangeId) -> Option<Shift> {
        self.planned.get(&range).copied()
    }

    /// The placement of a range that the model counts.
    fn counted(&self, range: RangeId) -> Option<Shift> {
        self.planned(range).or_else(|| self.situation.directory.get(range).and_then(leader_of).map(Shift::led_by))
    }

    /// The partners of a range, each with its leader and the joint commits per second.
    pub fn partners(&self, range: RangeId) -> impl Iterator<Item = (RangeId, NodeId, f64)> {
        let partners = self.partners.get(&range).into_iter().flatten();
        partners.filter_map(|(partner, commits)| Some((*partner, self.counted(*partner)?.leader, *commits)))
    }

    /// The node that fetches most timestamps, or will when the leaders have followed their gateways, with its percentage.
    pub fn main_oracle_client(&self) -> Option<(NodeId, u64)> {
        let all = || self.situation.loads.values();
        let mut clients = gateway_loads(all().filter(|load| load.led_for >= knobs::OBSERVED_FULLY.get()));
        let requests: f64 = all().map(|load| load.requests).sum();
        if clients.values().sum::<f64>() < ORACLE_REQUESTS_MIN.max(ORACLE_SHARE_MIN * requests) {
            return None;
        }
        clients.values_mut().for_each(|requests| *requests *= GATEWAY_TIMESTAMPS);
        for (range, load) in self.situation.loads {
            if let Some(node) = main_gateway(load).or_else(|| Some(self.counted(*range)?.leader)) {
                *clients.entry(node).or_default() += load.timestamps;
            }
        }
        let total: f64 = clients.values().sum();
        let (node, load) = clients.into_iter().find(|(_, load)| *load >= ORACLE_SHARE_MIN * total)?;
        Some((node, (100.0 * load / total).round() as u64))
    }

    // ---- moves ----

    /// Counts a move as finished.
    pub fn assume(&mut self, range: RangeId, shift: Shift) {
        if let (Some(load), Some(counted)) = (self.of_range(range), self.counted(range)) {
            self.shift_loads(load, counted).for_each(|(node, it)| self.add(node, -it));
            self.shift_loads(load, shift).for_each(|(node, it)| self.add(node, it));
            self.planned.insert(range, shift);
        }
    }

    /// The nodes whose loads depend on the choice between two placements of a range, with their loads under each.
    fn compare(&self, load: &Load, counted: Shift, placements: [Shift; 2]) -> Vec<(NodeId, [f64; 2])> {
        let mut nodes: Vec<(NodeId, [f64; 2])> = Vec::new();
        for (shift, signs) in [(counted, [-1.0, -1.0]), (placements[0], [1.0, 0.0]), (placements[1], [0.0, 1.0])] {
            for (node, part) in self.shift_loads(load, shift) {
                let at = nodes.iter().position(|(known, _)| *known == node).unwrap_or_else(|| {
                    nodes.push((node, [self.of_node(node); 2]));
                    nodes.len() - 1
                });
                nodes[at].1.iter_mut().zip(signs).for_each(|(sum, sign)| *sum += sign * part);
            }
        }
        nodes
    }

    /// Judges a move from one placement of a range to another. `None` if it is not worth making.
    pub fn judge(&self, entry: &Entry, from: Shift, to: Shift, phase: MovePhase) -> Option<Verdict> {
        let range = entry.descriptor.id;
        let load = self.of_range(range)?;
        let nodes = self.compare(load, self.counted(range)?, [from, to]);
        let balance = nodes.iter().map(|(_, [before, after])| before * before - after * after).sum::<f64>();
        let moved = nodes.iter().map(|(_, [before, after])| (before - after).abs()).sum::<f64>() / 2.0;

        let bonus = |leader: NodeId, side: usize, multiple: f64| {
            let has_room = nodes.iter().any(|(node, loads)| *node == leader && loads[side] <= self.limit(multiple));
            let beside = self.partners(range).filter(|(_, node, _)| has_room && *node == leader);
            gateway_bonus(load, leader) + partner_bonus() * beside.map(|(.., commits)| commits).sum::<f64>()
        };
        let affinity = match from.leader == to.leader {
            true => 0.0,
            false => bonus(to.leader, 1, PARTNERS_ATTRACTED) - bonus(from.leader, 0, PARTNERS_KEPT),
        };

        let is_start = phase == MovePhase::Start;
        let is_copy = is_start && from.replica != to.replica;
        let (copied, margin) =
            if is_copy { (entry.size_bytes, knobs::COPY_MARGIN.get() * self.floor()) } else { (0, 0.0) };
        let gain = balance / (2.0 * self.highest) + affinity - copied as f64 / knobs::COPIED_BYTES_PER_GAIN.get();
        let (strictness, overload) = if is_start { (1.0, knobs::OVERLOAD.get()) } else { (0.5, 1.0) };
        let is_observed = !is_start || load.observed >= knobs::OBSERVED_FULLY.get();
        let has_first_leader = load.led_for >= load.observed;
        let may_transfer = !is_start
            || load.led_for
                >= if has_first_leader { knobs::OBSERVED_BRIEFLY.get() } else { knobs::OBSERVED_FULLY.get() };

        let relieved = nodes
            .iter()
            .filter(|(_, [before, after])| after + 1.0 < *before && *before > self.limit(overload) + margin);
        let relieved = relieved.max_by(|(_, a), (_, b)| a[0].total_cmp(&b[0])).map(|(node, _)| *node);
        let is_relief = relieved.is_some()
            && moved >= strictness * RELIEF_LOAD_MIN * self.highest
            && gain >= strictness * knobs::RELIEF_GAIN_MIN.get() * moved
            && if is_copy { relieved.is_some_and(|node| self.justifies_copy(load, node)) } else { may_transfer };
        let highest_bonus = match main_gateway(load) == Some(to.leader) {
            true => knobs::GATEWAY_BONUS.get() * load.requests,
            false => partner_bonus() * self.partners(range).map(|(.., commits)| commits).sum::<f64>(),
        };
        let is_attracted = affinity >= strictness * knobs::AFFINITY_MIN.get().max(AFFINITY_SHARE_MIN * highest_bonus)
            && gain >= strictness * (knobs::AFFINITY_MIN.get() / 2.0).max(knobs::RELIEF_GAIN_MIN.get() * moved)
            && is_observed
            && (!is_copy || self.justifies_copy(load, from.leader) || self.justifies_copy(load, to.leader));
        (is_attracted || is_relief).then_some(Verdict { gain, relieved: relieved.filter(|_| !is_attracted) })
    }

    /// True if the load has lasted long enough to copy a replica for the sake of `node`. A burst does not harm a node that has room.
    fn justifies_copy(&self, load: &Load, node: NodeId) -> bool {
        match self.situation.usages.is_saturated(node) {
            Some(true) => load.observed >= knobs::OBSERVED_BRIEFLY.get(),
            Some(false) => load.is_lasting,
            None => load.observed >= knobs::OBSERVED_FULLY.get(),
        }
    }

    /// True if load balancing might undo this move.
    pub fn would_undo(&self, entry: &Entry, shift: Shift) -> bool {
        leader_of(entry)
            .is_some_and(|leader| self.judge(entry, shift, Shift::led_by(leader), MovePhase::Undo).is_some())
    }

    /// The reason for a move that has not been counted yet.
    pub fn explain(&self, range: RangeId, shift: Shift, verdict: Verdict) -> String {
        if let Some(node) = verdict.relieved {
            let [load, mean] = [self.of_node(node), self.mean].map(|load| (load / 1e3).round());
            return format!("{node} works {load} ms a second, and the mean is {mean}");
        }
        if let Some(load) = self.of_range(range).filter(|load| main_gateway(load) == Some(shift.leader)) {
            let percent = (100.0 * load.of_gateway(shift.leader) / load.requests).round();
            return format!("{percent} % of its requests come from {}", shift.leader);
        }
        let beside = self.partners(range).filter(|(_, leader, _)| *leader == shift.leader);
        let partner = beside.max_by(|(.., a), (.., b)| a.total_cmp(b));
        partner.map_or_else(String::new, |(partner, ..)| format!("it often commits together with {partner}"))
    }
}
