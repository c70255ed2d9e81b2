//! Fetches the estimated loads from the system range's leader.

use env::Env;
use peers::Loads;
use placement::Placement;

/// `None` if the leader does not respond promptly.
pub async fn fetch(env: &Env, placement: &Placement) -> Option<Loads> {
    let limit = env.knobs().node_heartbeat;
    let loads = env.timeout(limit, placement.leader().loads(limit)).await?.ok()?;
    let cores = |micros_per_second: u64| micros_per_second as f64 / 1e6;
    Some(Loads {
        nodes: loads.nodes.iter().map(|(node, load)| (node.0, cores(*load))).collect(),
        ranges: loads.ranges.iter().map(|it| (it.range.0, cores(it.load))).collect(),
        ascending: loads.ranges.into_iter().filter_map(|it| Some((it.range.0, it.ascending?))).collect(),
    })
}
