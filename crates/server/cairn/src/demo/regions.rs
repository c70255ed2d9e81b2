//! The regions of `cairn demo --regions`, and the distances between them.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, Error};

/// The nodes that the demo starts with: two in the primary region, two in the nearest, and one in a third.
pub const NODES: u32 = 5;

const PRIMARY: &str = "eu";

/// The region of each node. Added nodes go on in this cycle.
const REGIONS: [&str; 6] = [PRIMARY, PRIMARY, "us", "us", "ap", "ap"];

pub fn region_of(node: u32) -> &'static str {
    REGIONS[(node as usize - 1) % REGIONS.len()]
}

/// Half of the round trip between two nodes.
pub fn delay(from: u32, to: u32) -> Duration {
    let mut pair = [region_of(from), region_of(to)];
    pair.sort_unstable();
    let round_trip_ms = match pair {
        ["eu", "us"] => 80,
        ["ap", "us"] => 120,
        ["ap", "eu"] => 180,
        _ => 0,
    };
    Duration::from_millis(round_trip_ms / 2)
}

/// Makes the cluster survive the loss of a region, and waits until it would.
pub async fn configure(client: &Client) -> Result<(), Error> {
    const TIMEOUT: Duration = Duration::from_secs(60);
    const MISPLACED: &str = "SELECT count(*) FROM cairn.ranges WHERE cardinality(voters) < 5 OR leader > 2";
    client.batch_execute("ALTER SYSTEM SET cairn.survive = 'region'").await?;
    client.batch_execute(&format!("ALTER SYSTEM SET cairn.primary_region = '{PRIMARY}'")).await?;
    let deadline = Instant::now() + TIMEOUT;
    while Instant::now() < deadline && client.query_one(MISPLACED, &[]).await?.get::<_, i64>(0) > 0 {
        sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

pub const SUGGESTIONS: &str = r"The round trips are 80 ms between eu and us, 120 ms between us and ap, and 180 ms between eu and ap.
Things to try:
  SELECT node_id, locality, leaders, lag_ms FROM cairn.nodes;
  ALTER TABLE customers SET (locality = 'global');     every node then reads it without a round trip
  \demo kill 1, and \demo kill 2                       us takes over from eu, and nothing is lost
  \demo restart                                        the leaders return to eu
";
