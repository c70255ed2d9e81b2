//! No disk holds a key or a value of a table whose constraints its node does not meet (protocol.md, rules 76 and 77).

use crate::{SimCluster, World};

/// The markers of the data that must stay in the region `a`, and of the data that must stay out of it.
pub const INSIDE_A: &str = "only-inside-a";
pub const OUTSIDE_A: &str = "only-outside-a";

pub fn check_residency(world: &World, cluster: &SimCluster) {
    for node in 0..cluster.len() {
        let marker = if cluster.region(node) == Some("a") { OUTSIDE_A } else { INSIDE_A };
        if cluster.disk(node).contains(marker.as_bytes()) {
            world.violation("residency", format!("the disk of {} holds \"{marker}\"", cluster.address(node)));
        }
    }
}
