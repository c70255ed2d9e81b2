//! The sums of the ranges and nodes that commits have touched.

use crate::proto::Commits;

impl Commits {
    pub fn count_one(&mut self, ranges: u32, nodes: u32) {
        self.add(Commits {
            count: 1,
            in_one_range: u64::from(ranges == 1),
            ranges: ranges.into(),
            nodes: nodes.into(),
        });
    }

    pub fn mean_ranges(self) -> f64 {
        self.ranges as f64 / self.count.max(1) as f64
    }

    pub fn mean_nodes(self) -> f64 {
        self.nodes as f64 / self.count.max(1) as f64
    }

    pub(crate) fn add(&mut self, other: Commits) {
        self.count += other.count;
        self.in_one_range += other.in_one_range;
        self.ranges += other.ranges;
        self.nodes += other.nodes;
    }

    /// The increase since the `earlier` sums.
    pub(crate) fn since(self, earlier: Commits) -> Commits {
        Commits {
            count: self.count - earlier.count,
            in_one_range: self.in_one_range - earlier.in_one_range,
            ranges: self.ranges - earlier.ranges,
            nodes: self.nodes - earlier.nodes,
        }
    }
}
