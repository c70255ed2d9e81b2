//! The constants of the balancer and of requests for timestamps that `cairn start --knob` can set.
//!
//! The balancer runs on the node that leads the system range, so all nodes need the same values. The header of
//! `replicas/load_model.rs` explains its terms.

use std::time::Duration;

env::static_knobs! {
    /// A node is overloaded above this multiple of the mean load.
    OVERLOAD: f64 = 1.1, in 1.0..=10.0;
    /// A node gives up replicas, as opposed to leaders, only if it exceeds that limit by this share of the floor. Near the floor a
    /// load is measured from few requests, and mere noise must not start a copy.
    COPY_MARGIN: f64 = 0.25, in 0.0..=100.0;
    /// A move must gain this share of the load that it moves, so that it does more than swap the roles of two nodes.
    RELIEF_GAIN_MIN: f64 = 0.08, in 0.0..=1.0;
    /// The price of moving a replica: each this many bytes lower the gain by one microsecond per second. At the default, a copy pays
    /// for itself within about ten minutes.
    COPIED_BYTES_PER_GAIN: f64 = 65_536.0, in 1.0..=1e12;
    /// A range is heavy if its load is at least this share of a node's mean load.
    HEAVY_SHARE: f64 = 0.01, in 0.0..=1.0;
    /// A gateway attracts the leader of a range if it sends more than this share of the range's requests.
    GATEWAY_SHARE_MIN: f64 = 0.6, in 0.5..=0.99;
    /// The bonus for leading a range at a gateway that sends all its requests, as a multiple of the work of sending them.
    GATEWAY_BONUS: f64 = 4.0, in 0.0..=100.0;
    /// The requests that a commit saves if two ranges have one leader, each counted at both ends: the prewrite and the resolution.
    PARTNER_HOPS: f64 = 4.0, in 0.0..=100.0;
    /// A leader moves for affinity only if the bonus rises by this load. The default is the bonus for about 17 requests per second.
    AFFINITY_MIN: f64 = 3_000.0, in 0.0..=1e9;
    /// How long a new range's load must have been measured before its leader may leave an overloaded node, or a replica a saturated one.
    OBSERVED_BRIEFLY: Duration = Duration::from_millis(2_500), in Duration::ZERO..=HOUR;
    /// How long a range's load must have been measured before any other move, and how long a moved leader then stays.
    OBSERVED_FULLY: Duration = Duration::from_secs(10), in Duration::ZERO..=HOUR;
    /// How long a load must have lasted before a replica is copied for it, unless the node is saturated. Measured
    /// processor times take effect over the same time.
    LASTING: Duration = Duration::from_secs(120), in Duration::from_secs(1)..=HOUR;
    /// Once a node is saturated, the share by which the nodes' measured processor times replace their estimated loads.
    MEASURED_WEIGHT: f64 = 1.0, in 0.0..=1.0;
    /// Once a node is saturated, the floor falls to this share, because the estimates may be far too low for its machine or its SQL.
    SATURATED_FLOOR_SHARE: f64 = 0.25, in 0.01..=1.0;
    /// The age at which the weight of a report in a range's load has decayed to 1/e.
    LOAD_DECAY: Duration = Duration::from_secs(10), in Duration::from_secs(1)..=HOUR;
    /// Two nodes count as balanced if their counts or sizes differ by less than this share of the mean.
    SPREAD_TOLERANCE: f64 = 0.06, in 0.01..=10.0;
    /// The most large replicas that move to one node at a time.
    ARRIVALS_MAX: usize = 4, in 1..=1_000;
    /// The most replicas that a saturated node copies for balancing at a time.
    DEPARTURES_MAX: usize = 3, in 1..=1_000;
    /// The most leader transfers for balancing in one plan.
    LEADER_MOVES_MAX: usize = 128, in 0..=100_000;
    /// The callers on a node that may each have a request for a timestamp of their own in flight. All others share one more.
    UNBATCHED_TIMESTAMPS: usize = 1, in 0..=1_000;
    /// In a cluster of more live nodes, requests for timestamps pass through relays.
    NODES_WITHOUT_RELAYS: usize = 16, in 0..=100_000;
    /// How long a relay waits for the oracle's response before it sends another request.
    RELAY_PACE: Duration = Duration::from_millis(1), in Duration::ZERO..=Duration::from_millis(100);
}

const HOUR: Duration = Duration::from_secs(3_600);
