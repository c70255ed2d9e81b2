//! The constants of batching on a connection that `cairn start --knob` can set.

use std::time::Duration;

env::static_knobs! {
    /// How long a message that no commit waits for is held, so that it can share a write. A commit is delayed by that much when
    /// the quickest follower stalls.
    MESSAGE_DEFERRAL: Duration = Duration::from_millis(8), in Duration::from_millis(1)..=Duration::from_millis(100);
}
