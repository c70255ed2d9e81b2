//! The spans of the ranges tile the key space: no gap, no overlap, from the first key to the last.

use keyspace::Key;
use rpc::cluster::ClusterState;

use crate::World;

pub fn check_tiling(world: &World, cluster_state: &ClusterState) {
    if let Some(what) = gap(cluster_state) {
        world.violation("ranges_tile", what);
    }
}

/// Describes a gap or an overlap, if there is one. Just after a split, the right side may not have reported yet.
pub fn gap(cluster_state: &ClusterState) -> Option<String> {
    let ranges = cluster_state.ranges.iter().map(|range| &range.descriptor);
    let mut spans: Vec<_> = ranges.flat_map(|range| range.spans.iter().map(|span| (span.clone(), range.id))).collect();
    spans.sort_by(|a, b| a.0.start.cmp(&b.0.start));
    let mut end = Key::MIN;
    for (span, range) in spans {
        if span.start != end {
            return Some(format!("a span of {range} begins at {}, what is before it ends at {end}", span.start));
        }
        end = span.end;
    }
    (end != Key::MAX).then(|| format!("nothing covers what follows {end}"))
}
