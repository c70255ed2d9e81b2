//! Scores the placement of a range's replicas, by its table's rules and by diversity.
//!
//! Two nodes are closer the more locality tiers they share, starting from the widest. One pair of replicas in a zone
//! outweighs any count of pairs that share only a region, so two replicas share a zone only if there is no alternative.
//!
//! Where fewer nodes meet a table's constraints than it has replicas, a lost replica is not replaced elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{Constraint, Constraints, Locality, NodeId, PlacementRules, RangeId, Span, SpanSet};
use rpc::cluster::{NodeInfo, NodeMode};
use rpc::range::ReplicaDescriptor;

use super::regions::{self, Exposure, Regions};
use super::{REPLICAS, Situation};

/// An upper bound of the pairs of replicas in a range.
const PAIRS_MAX: u64 = 64;

/// How badly a range is placed. The fields are compared in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlacementPenalty {
    /// The count of replicas that violate the rules.
    pub misplaced: usize,
    pub exposure: Exposure,
    /// The weighted count of replica pairs that share a locality.
    pub crowding: u64,
    /// True if no replica is on a node that is preferred for the leader.
    is_led_elsewhere: bool,
}

pub(super) struct Topology<'a> {
    localities: &'a BTreeMap<NodeId, Locality>,
    regions: &'a Regions,
    /// Groups of nodes that are equally close to every node, and to each other.
    places: BTreeMap<NodeId, usize>,
    /// The closeness of each pair of groups.
    nearness: Vec<Vec<u64>>,
    rules: Vec<EligibleNodes>,
    /// The rules that apply to each range.
    of_range: BTreeMap<RangeId, usize>,
}

/// Rules, and the nodes that meet them.
pub(super) struct EligibleNodes {
    pub rules: PlacementRules,
    /// The rules are those of the cluster's [`Regions`].
    pub follows_regions: bool,
    /// The count of voters with which the range survives a region, if it must and can.
    pub surviving_voters: Option<usize>,
    /// The nodes that may have a voter, those that should have the leader, and those that keep a replica even without a vote.
    pub may_hold: BTreeSet<NodeId>,
    pub may_lead: BTreeSet<NodeId>,
    copies: BTreeSet<NodeId>,
    /// The count of eligible nodes that are not decommissioning.
    pub members_that_stay: usize,
}

/// The rules that apply to all keys in `spans`. `rules` are in key order.
pub(crate) fn rules_for<'r>(rules: &'r [(Span, PlacementRules)], spans: &SpanSet) -> Option<&'r PlacementRules> {
    first_rules(rules, spans).filter(|(_, keys)| keys == spans).map(|(first, _)| first)
}

/// The rules of the first table in `spans` that has any, and the keys in `spans` that may share a range with it: those with the
/// same rules, or only its own if it has constraints.
pub(crate) fn first_rules<'r>(
    rules: &'r [(Span, PlacementRules)],
    spans: &SpanSet,
) -> Option<(&'r PlacementRules, SpanSet)> {
    let (mut first, mut keys) = (None, Vec::new());
    for span in spans {
        for (table, own) in overlapping(rules, span) {
            let (first_table, first_rules) = *first.get_or_insert((table, own));
            if first_table == table || first_rules == own && own.constraints.is_empty() {
                keys.push(table.intersection(span));
            }
        }
    }
    Some((first?.1, keys.into_iter().collect()))
}

/// The tables among `rules` that have keys in `span`.
pub(super) fn overlapping<'r>(rules: &'r [(Span, PlacementRules)], span: &Span) -> &'r [(Span, PlacementRules)] {
    let rest = &rules[rules.partition_point(|(table, _)| table.end <= span.start)..];
    &rest[..rest.partition_point(|(table, _)| table.start < span.end)]
}

static NOWHERE: Locality = Locality { tiers: Vec::new() };

impl<'a> Topology<'a> {
    pub fn new(situation: &'a Situation<'a>) -> Topology<'a> {
        let at = |node: NodeId| situation.localities.get(&node).unwrap_or(&NOWHERE);
        let (places, nearness) = model_places(situation.nodes.iter().map(|info| (&at(info.node).tiers[..], info.node)));
        let (localities, regions) = (situation.localities, situation.regions);
        let mut topology =
            Topology { localities, regions, places, nearness, rules: Vec::new(), of_range: BTreeMap::new() };
        // A primary region that has lost all its nodes cannot have the voters.
        let is_primary = |info: &NodeInfo| at(info.node).region() == regions.primary.as_deref();
        let regions_apply = regions.survives_region
            || regions.primary.is_some()
                && situation.nodes.iter().any(|it| is_primary(it) && !situation.must_drain(it));
        if situation.rules.is_empty() && !regions_apply {
            return topology;
        }
        let mut known: BTreeMap<Option<&PlacementRules>, Option<usize>> = BTreeMap::new();
        for entry in situation.directory.entries() {
            let own = rules_for(situation.rules, &entry.descriptor.spans);
            let number = *known.entry(own).or_insert_with(|| {
                topology.rules.push(match regions.rules(own).filter(|_| regions_apply) {
                    Some(rules) => EligibleNodes::new(rules, true, situation),
                    None => EligibleNodes::new(own?.clone(), false, situation),
                });
                Some(topology.rules.len() - 1)
            });
            topology.of_range.extend(number.map(|number| (entry.descriptor.id, number)));
        }
        topology
    }

    /// True if all nodes are equivalent for every range.
    pub fn is_flat(&self) -> bool {
        self.nearness.len() <= 1 && self.rules.is_empty()
    }

    /// The node's group. `None` if it is not a member.
    pub fn place(&self, node: NodeId) -> Option<usize> {
        self.places.get(&node).copied()
    }

    fn nearness(&self, a: NodeId, b: NodeId) -> u64 {
        self.place(a).zip(self.place(b)).map_or(0, |(a, b)| self.nearness[a][b])
    }

    /// The tiers that two nodes share.
    pub fn common(&self, a: NodeId, b: NodeId) -> Locality {
        let at = |node: NodeId| &self.localities.get(&node).unwrap_or(&NOWHERE).tiers[..];
        Locality { tiers: at(a)[..shared(at(a), at(b))].to_vec() }
    }

    pub fn rules(&self, range: RangeId) -> Option<&EligibleNodes> {
        self.of_range.get(&range).map(|number| &self.rules[*number])
    }

    pub fn may_hold(&self, range: RangeId, node: NodeId) -> bool {
        self.rules(range).is_none_or(|eligible| eligible.may_hold.contains(&node))
    }

    /// True if some nodes keep replicas without a vote.
    pub fn has_copies(&self) -> bool {
        self.rules.iter().any(|eligible| !eligible.copies.is_empty())
    }

    pub fn keeps_copy(&self, range: RangeId, node: NodeId) -> bool {
        self.rules(range).is_some_and(|eligible| eligible.copies.contains(&node))
    }

    pub fn may_lead(&self, range: RangeId, node: NodeId) -> bool {
        self.rules(range).is_none_or(|eligible| eligible.may_lead.contains(&node))
    }

    /// The misfit of a range with replicas on these nodes. It is comparable only for equal replica counts.
    pub fn penalty(&self, range: RangeId, nodes: impl Iterator<Item = NodeId> + Clone) -> PlacementPenalty {
        if self.is_flat() {
            return PlacementPenalty::default();
        }
        let mut crowding = 0;
        let mut rest = nodes.clone();
        while let Some(node) = rest.next() {
            crowding += rest.clone().map(|other| self.nearness(node, other)).sum::<u64>();
        }
        let wanted = self.rules(range).and_then(|eligible| eligible.surviving_voters);
        PlacementPenalty {
            misplaced: nodes.clone().filter(|node| !self.may_hold(range, *node)).count(),
            exposure: wanted
                .map_or_else(Exposure::default, |it| Exposure::of(nodes.clone(), it, self.regions, self.localities)),
            crowding,
            is_led_elsewhere: !nodes.clone().any(|node| self.may_lead(range, node)),
        }
    }

    /// A key that is equal for ranges with the same rules and node groups. A move that does not help one of them helps
    /// none.
    pub fn arrangement(
        &self,
        range: RangeId,
        nodes: impl Iterator<Item = NodeId>,
    ) -> (Vec<Option<usize>>, Option<usize>) {
        let mut places: Vec<_> = nodes.map(|node| self.place(node)).collect();
        places.sort_unstable();
        (places, self.of_range.get(&range).copied())
    }
}

impl EligibleNodes {
    fn new(mut rules: PlacementRules, follows_regions: bool, situation: &Situation<'_>) -> EligibleNodes {
        let Regions { primary, survives_region, nearest } = situation.regions;
        let meeting = |constraints: &Constraints| -> BTreeSet<NodeId> {
            let nodes = situation.nodes.iter().map(|info| info.node);
            nodes.filter(|node| constraints.are_met(situation.localities.get(node).unwrap_or(&NOWHERE))).collect()
        };
        let is_confined = follows_regions && !survives_region;
        let (mut may_hold, preferred) = (meeting(&rules.constraints), meeting(&rules.leader_preference));
        let mut copies = if rules.is_global { may_hold.clone() } else { BTreeSet::new() };
        if follows_regions && primary.is_some() {
            copies.extend(meeting(&Constraints::default()).difference(&preferred));
        }
        if is_confined {
            may_hold.extend(regions::substitutes(situation, &rules, &may_hold));
        }
        // While the primary region is down, the leaders stay together with the oracle.
        let is_down = !situation.nodes.iter().any(|info| info.live && preferred.contains(&info.node));
        if let Some(nearest) = nearest.as_deref().filter(|_| follows_regions && *survives_region && is_down) {
            rules.leader_preference = Constraints { all: vec![Constraint::region(nearest)] };
        }
        // A dead node of the primary region may have a substitute, and must not count twice.
        let stays = |info: &&NodeInfo| match is_confined {
            true => !situation.must_drain(info),
            false => situation.modes.get(&info.node) != Some(&NodeMode::Decommissioning),
        };
        let staying = || situation.nodes.iter().filter(stays).map(|info| info.node).filter(|it| may_hold.contains(it));
        let asked = rules.replicas.map_or(REPLICAS, |replicas| replicas as usize);
        let surviving_voters = regions::surviving_voters(asked, staying(), situation.localities);
        EligibleNodes {
            follows_regions,
            surviving_voters: surviving_voters.filter(|_| follows_regions && *survives_region),
            members_that_stay: staying().count(),
            may_lead: meeting(&rules.leader_preference),
            may_hold,
            copies,
            rules,
        }
    }
}

/// The nodes of these replicas, with `to` in place of `from`.
pub(super) fn after_move(
    replicas: &[ReplicaDescriptor],
    from: NodeId,
    to: NodeId,
) -> impl Iterator<Item = NodeId> + Clone {
    replicas.iter().map(|replica| replica.node).filter(move |node| *node != from).chain([to])
}

type Tiers<'t> = &'t [(String, String)];

/// Groups the nodes by locality. Tiers that no other node shares are ignored, because two replicas are never on one
/// node.
fn model_places<'t>(nodes: impl Iterator<Item = (Tiers<'t>, NodeId)>) -> (BTreeMap<NodeId, usize>, Vec<Vec<u64>>) {
    let mut nodes: Vec<_> = nodes.collect();
    // In this order each node is adjacent to its closest one.
    nodes.sort_unstable();
    let mut timestamps: BTreeMap<Tiers<'t>, usize> = BTreeMap::new();
    let mut tiers: Vec<Tiers<'t>> = Vec::new();
    let mut places = BTreeMap::new();
    for (at, &(own, node)) in nodes.iter().enumerate() {
        let before = at.checked_sub(1).map_or(0, |before| shared(own, nodes[before].0));
        let after = nodes.get(at + 1).map_or(0, |(after, _)| shared(own, after));
        let place = &own[..before.max(after)];
        let number = *timestamps.entry(place).or_insert(tiers.len());
        if number == tiers.len() {
            tiers.push(place);
        }
        places.insert(node, number);
    }
    let nearness = tiers.iter().map(|a| tiers.iter().map(|b| pair_crowding(a, b)).collect()).collect();
    (places, nearness)
}

/// What a pair of replicas in these localities adds to [`PlacementPenalty::crowding`].
pub(super) fn pair_crowding(a: Tiers<'_>, b: Tiers<'_>) -> u64 {
    match shared(a, b).min(Locality::TIERS_MAX) {
        0 => 0,
        depth => PAIRS_MAX.pow(depth as u32 - 1),
    }
}

/// How many tiers two nodes have in common, from the widest on.
fn shared(a: Tiers<'_>, b: Tiers<'_>) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
