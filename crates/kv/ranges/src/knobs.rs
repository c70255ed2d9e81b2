//! The constants of batching that `cairn start --knob` can set.

use std::time::Duration;

env::static_knobs! {
    /// A proposal that no client waits for goes into the log alone after one to two of these intervals.
    DEFERRED_PROPOSAL_INTERVAL: Duration = Duration::from_millis(5), in Duration::from_millis(1)..=Duration::from_millis(100);
    /// The most inputs in one turn of the log loop, so that ticks and syncs are not starved.
    INPUTS_PER_TURN: usize = 1024, in 1..=1 << 20;
    /// The committed entries that a follower collects before it applies them, while appends keep arriving.
    FOLLOWER_APPLY_ENTRIES: usize = 32, in 1..=10_000;
    /// A sync that takes no longer than this is quick. Inputs wait for a quick sync, which is cheaper than waking another thread
    /// for each of them.
    QUICK_SYNC: Duration = Duration::from_micros(500), in Duration::ZERO..=Duration::from_millis(100);
}
