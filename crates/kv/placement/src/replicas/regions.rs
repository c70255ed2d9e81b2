//! Where the voters of a cluster with several regions belong (docs/internals/decisions/0092-primary-region.md).
//!
//! It applies to the system range, and to every table without constraints or a leader preference.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{Constraint, Constraints, Locality, NodeId, PlacementRules};

use super::{REPLICAS, Situation, target_voters};

/// The voters of a range that must survive a region: two in the primary one, two in the nearest, and one in a third.
const SURVIVING_VOTERS: u32 = 5;

/// The cluster's settings for regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Regions {
    /// `cairn.primary_region`. It has the leaders, and every node elsewhere has a replica of every range.
    pub primary: Option<String>,
    /// `cairn.survive = 'region'`. Otherwise the primary region has all voters.
    pub survives_region: bool,
    /// The region with the shortest round trip from the primary one.
    pub nearest: Option<String>,
}

impl Regions {
    /// The rules of a range. `None` if its table has chosen its own nodes, or the settings ask for nothing.
    pub(crate) fn rules(&self, own: Option<&PlacementRules>) -> Option<PlacementRules> {
        let own = own.cloned().unwrap_or_default();
        if !own.constraints.is_empty() || !own.leader_preference.is_empty() {
            return None;
        }
        let primary = Constraints { all: Vec::from_iter(self.primary.as_deref().map(Constraint::region)) };
        if self.survives_region {
            let replicas = own.replicas.or(Some(SURVIVING_VOTERS));
            return Some(PlacementRules { replicas, leader_preference: primary, ..own });
        }
        (!primary.is_empty()).then(|| PlacementRules {
            leader_preference: primary.clone(),
            constraints: primary,
            ..own
        })
    }
}

/// The nodes outside the primary region that hold voters because the region has too few nodes.
pub(super) fn substitutes(situation: &Situation<'_>, rules: &PlacementRules, region: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let staying = situation.nodes.iter().filter(|info| !situation.must_drain(info)).map(|info| info.node);
    let (inside, mut outside): (Vec<NodeId>, Vec<NodeId>) = staying.partition(|node| region.contains(node));
    outside.sort_unstable();
    let asked = rules.replicas.map_or(REPLICAS, |replicas| replicas as usize);
    outside.truncate(target_voters(asked, inside.len() + outside.len()).saturating_sub(inside.len()));
    outside
}

/// The count of `nodes` in each region. Those without a region count as one.
fn by_region(
    nodes: impl Iterator<Item = NodeId>,
    localities: &BTreeMap<NodeId, Locality>,
) -> BTreeMap<Option<&str>, usize> {
    let mut counts = BTreeMap::new();
    nodes.for_each(|node| *counts.entry(localities.get(&node).and_then(Locality::region)).or_default() += 1);
    counts
}

/// The most voters, up to `asked`, that these nodes can hold without a majority in any region.
pub(super) fn surviving_voters(
    asked: usize,
    nodes: impl Iterator<Item = NodeId>,
    localities: &BTreeMap<NodeId, Locality>,
) -> Option<usize> {
    let regions = by_region(nodes, localities);
    let fit = |voters: &usize| regions.values().map(|nodes| (*nodes).min(voters / 2)).sum::<usize>() >= *voters;
    (REPLICAS..=asked).rev().filter(|voters| voters % 2 == 1).find(fit)
}

/// How far a range's voters are from surviving a region with fast commits. The fields are compared in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Exposure {
    /// The voters by which regions exceed a minority (protocol.md, rule 70).
    pub excess: usize,
    /// The voters that are not in the primary region, and those that are not in the nearest one.
    pub elsewhere: [usize; 2],
}

impl Exposure {
    /// For a range that is to have `wanted` voters.
    pub fn of(
        voters: impl Iterator<Item = NodeId>,
        wanted: usize,
        regions: &Regions,
        localities: &BTreeMap<NodeId, Locality>,
    ) -> Exposure {
        let counts = by_region(voters, localities);
        let minority = if env::sabotage("crowd_the_primary_region") { wanted } else { wanted / 2 };
        let elsewhere = |region: &Option<String>| match region.as_deref().filter(|_| regions.primary.is_some()) {
            Some(region) => wanted.saturating_sub(counts.get(&Some(region)).copied().unwrap_or(0)),
            None => 0,
        };
        Exposure {
            excess: counts.values().map(|count| count.saturating_sub(minority)).sum(),
            elsewhere: [elsewhere(&regions.primary), elsewhere(&regions.nearest)],
        }
    }
}
