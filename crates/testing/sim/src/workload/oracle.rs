//! Checks from all nodes that a timestamp requested after another was received is higher, and that one wrong wall clock does not
//! move the timestamps. While all clocks agree, no timestamp may be ahead of them, or a read at a time of day would lack commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use keyspace::Timestamp;

use super::errors::PermittedErrors;
use super::{RETRY, Shift};
use crate::World;
use crate::gateway::{Gateway, Gateways};

const ERRORS: PermittedErrors = PermittedErrors::new("oracle_errors", &[]);

/// Far more than the steps of a majority of the clocks add up to.
const AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);
/// A new oracle waits for its clock in whole milliseconds.
const AHEAD_OF_EXACT_CLOCKS_MAX: Duration = Duration::from_millis(1);

/// Cheap to clone.
#[derive(Clone)]
pub struct OracleWatch {
    world: World,
    /// The highest timestamp that any client has received.
    highest: Arc<Mutex<Timestamp>>,
    numbers: Arc<AtomicU64>,
    ahead_max: Duration,
}

impl OracleWatch {
    pub fn new(world: &World, has_exact_clocks: bool) -> OracleWatch {
        let ahead_max = if has_exact_clocks { AHEAD_OF_EXACT_CLOCKS_MAX } else { AHEAD_MAX };
        OracleWatch { world: world.clone(), highest: Arc::default(), numbers: Arc::default(), ahead_max }
    }

    pub fn highest(&self) -> Timestamp {
        *self.highest.lock()
    }

    /// The count of timestamps received.
    pub fn numbers(&self) -> u64 {
        self.numbers.load(Ordering::SeqCst)
    }

    /// Starts one client, which fetches timestamps from one node.
    pub fn start_client(&self, node: usize, gateways: &Gateways, shift: &Shift) {
        let (watch, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let mut random = self.world.split_random();
        shift.clock_in().spawn(async move {
            while !shift.is_over() {
                match gateways.get(node) {
                    None => watch.world.sleep(RETRY).await,
                    Some(gateway) => {
                        watch.fetch(node, &gateway).await;
                    }
                }
                shift.turn().await;
                watch.world.sleep(Duration::from_millis(random.below(60))).await;
            }
        });
    }

    /// Fetches and checks one timestamp. Returns false if there was none.
    pub async fn fetch(&self, node: usize, gateway: &Gateway) -> bool {
        let (before, client) = (self.highest(), gateway.txn.clone());
        let Some(fetched) = gateway.run(async move { client.oracle().fresh().await }).await else { return false };
        let Ok(timestamp) = fetched.inspect_err(|error| ERRORS.check(&self.world, error)) else { return false };
        self.check(node, before, timestamp.at);
        true
    }

    fn check(&self, node: usize, before: Timestamp, received: Timestamp) {
        self.numbers.fetch_add(1, Ordering::SeqCst);
        if received <= before {
            let what = format!("node {} was given {received} after {before} had been received", node + 1);
            self.world.violation("oracle_increases", what);
        }
        let ahead = Duration::from_millis(received.unix_ms().saturating_sub(self.world.wall_ms()));
        if ahead > self.ahead_max {
            let what = format!("node {} was given {received}, which is {ahead:?} ahead", node + 1);
            self.world.violation("oracle_keeps_time", what);
        }
        let mut highest = self.highest.lock();
        *highest = (*highest).max(received);
    }
}
