//! No disk holds a key or a value of a table whose constraints its node does not meet (protocol.md, rules 76 and 77).

use crate::workload::{INSIDE_A, OUTSIDE_A};
use crate::{SimCluster, World};

pub fn check_residency(world: &World, cluster: &SimCluster) {
    for node in 0..cluster.len() {
        let marker = if cluster.region(node) == Some("a") { OUTSIDE_A } else { INSIDE_A };
        if cluster.disk(node).contains(marker.as_bytes()) {
            world.violation("residency", format!("the disk of {} holds \"{marker}\"", cluster.address(node)));
        }
    }
}
