//! Clients allocate values of one sequence: from its leader, and now and then in a transaction, which writes the
//! sequence as `setval` does.
//!
//! No value is returned twice, and each is above all values that were returned before it was requested.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use futures::future::BoxFuture;
use keyspace::{Key, TableId};
use txn::{Allocation, SequenceOptions, SequenceRequest, SequenceState, TxnOptions};

use super::errors::PermittedErrors;
use super::recorder::Recorded;
use super::rows::{exclusive, get, row_key, rows_span};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways};
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("sequence_errors", &[]);

const TABLE: TableId = TableId(1046);

const OPTIONS: SequenceOptions = SequenceOptions { start: 1, increment: 1, min: 1, max: i64::MAX, cycle: false };

/// Requests in a burst at most. Bursts make the leader reserve values ahead; the pauses make it write them back.
const BURST_MAX: u64 = 60;

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Sequence {
    world: World,
    values: Arc<Mutex<BTreeSet<i64>>>,
}

fn key() -> Key {
    row_key(TABLE, &[0])
}

impl Sequence {
    pub fn boxed(world: &World) -> Box<dyn Recorded> {
        Box::new(Sequence { world: world.clone(), values: Arc::default() })
    }

    async fn request(&self, gateway: &Gateway, count: u64) -> Option<Allocation> {
        let client = gateway.txn.clone();
        let request = SequenceRequest { key: key(), options: OPTIONS, count };
        let result = gateway.run(async move { client.allocate(request).await }).await?;
        result.inspect_err(|error| ERRORS.check(&self.world, error)).ok()
    }

    async fn allocate_in_transaction(&self, gateway: &Gateway) -> Option<Allocation> {
        let outcome = gateway.transact(TxnOptions::default(), |txn| async move {
            let stored = get(&txn, &key(), Some(exclusive())).await?;
            let allocation = SequenceState::load(stored.as_deref(), &OPTIONS)?.allocate(&OPTIONS, 1);
            txn.writes().put(key(), Some(allocation.state.encode()), false)?;
            Ok(allocation)
        });
        ERRORS.committed(&self.world, outcome.await)
    }

    /// Runs one allocation and checks its values. Returns false if it failed.
    async fn check(&self, allocate: impl Future<Output = Option<Allocation>>) -> bool {
        let before = self.values.lock().last().copied().unwrap_or(0);
        let Some(mut allocation) = allocate.await else { return false };
        if allocation.state.last_value < before {
            self.world.violation("sequence", format!("{allocation:?} is behind {before}, which was returned earlier"));
        }
        while let Some(value) = allocation.pop_first(OPTIONS.increment) {
            if value <= before || !self.values.lock().insert(value) {
                self.world.violation("sequence", format!("{value} was returned twice, or after {before}"));
            }
        }
        true
    }

    async fn work(&self, gateways: &Gateways, shift: &Shift, mut random: Random) {
        while !shift.is_over() {
            let Some(gateway) = gateways.get(random.below(gateways.len() as u64) as usize) else {
                self.world.sleep(RETRY).await;
                continue;
            };
            if random.chance(0.1) {
                self.check(self.allocate_in_transaction(&gateway)).await;
            }
            for _ in 0..random.below(BURST_MAX) {
                if shift.is_over() || !self.check(self.request(&gateway, random.below(4))).await {
                    break;
                }
                shift.turn().await;
            }
            self.world.sleep(Duration::from_millis(random.between(1, 3_000))).await;
        }
    }
}

impl Recorded for Sequence {
    fn name(&self) -> &'static str {
        "sequence"
    }

    fn more_split_keys(&self) -> Vec<Key> {
        vec![row_key(TABLE, &[]), key(), rows_span(TABLE, &[]).end]
    }

    fn start_client(&self, gateways: &Gateways, shift: &Shift) {
        let (sequence, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
        let random = self.world.split_random();
        shift.clock_in().spawn(async move { sequence.work(&gateways, &shift, random).await });
    }

    fn read_all<'a>(&'a self, gateway: &'a Gateway) -> BoxFuture<'a, bool> {
        Box::pin(self.check(self.request(gateway, 1)))
    }

    fn acknowledged(&self) -> u64 {
        self.values.lock().len() as u64
    }
}
