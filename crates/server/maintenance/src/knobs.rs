//! The constants of splits for load that `cairn start --knob` can set.

env::static_knobs! {
    /// A node splits its busy ranges if its load exceeds this multiple of the mean.
    SPLIT_OVERLOAD: f64 = 1.1, in 1.0..=10.0;
    /// An overloaded node splits a range that causes this share of its load. Moving such a range whole would only overload
    /// another node.
    SPLIT_LOAD_SHARE: f64 = 0.25, in 0.0..=1.0;
    /// A range is divided into this many parts for each node that it could keep busy. The parts are estimated from few samples, so
    /// placement needs several for each node to even them out.
    SPLIT_PARTS_PER_NODE: f64 = 2.0, in 1.0..=16.0;
    /// A range is split between the gateways that use it if receiving their requests causes this share of its leader's load.
    SPLIT_REMOTE_SHARE: f64 = 0.06, in 0.0..=1.0;
    /// A range is not split if this share of its requests comes from its leader's own node, which would lead both halves.
    SPLIT_LOCAL_SHARE: f64 = 0.75, in 0.0..=1.0;
}
