//! The constants of batching on a connection that `cairn start --knob` can set.

use std::time::Duration;

env::static_knobs! {
    /// With this many requests in progress on a connection, a sender lets the other ready tasks run before it writes, because one of
    /// them probably has a message for the same connection.
    COALESCING_REQUESTS: usize = 4, in 0..=1 << 20;
    /// How long a message that no commit waits for is held, so that it can share a write. A commit is delayed by that much when
    /// the quickest follower stalls.
    MESSAGE_DEFERRAL: Duration = Duration::from_millis(8), in Duration::from_millis(1)..=Duration::from_millis(100);
}
