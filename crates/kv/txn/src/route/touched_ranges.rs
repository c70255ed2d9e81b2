//! Counts the distinct ranges of a commit, and their leaders.

use keyspace::{NodeId, RangeId};
use smallvec::SmallVec;

use crate::route::{Route, Router};

/// The number of ranges in which a commit writes or validates locks, and of the nodes that lead them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    pub ranges: u32,
    pub nodes: u32,
}

/// Distinct ranges and their known leaders, each in ascending order.
#[derive(Default)]
pub(crate) struct TouchedRanges {
    ranges: SmallVec<[RangeId; 4]>,
    leaders: SmallVec<[NodeId; 4]>,
}

impl TouchedRanges {
    pub fn add(&mut self, router: &Router, route: &Route) {
        if let Err(position) = self.ranges.binary_search(&route.descriptor.id) {
            self.ranges.insert(position, route.descriptor.id);
            if let Some(leader) = router.leader_of(route)
                && let Err(position) = self.leaders.binary_search(&leader)
            {
                self.leaders.insert(position, leader);
            }
        }
    }

    pub fn footprint(&self) -> Option<Footprint> {
        let (ranges, nodes) = (self.ranges.len() as u32, self.leaders.len().max(1) as u32);
        (ranges > 0).then_some(Footprint { ranges, nodes })
    }
}
