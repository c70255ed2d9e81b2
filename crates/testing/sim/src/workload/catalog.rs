//! Checks the catalog version that comes with each timestamp (rules 31 and 32). Some clients change the catalog. Others
//! begin transactions, and compare the version from the oracle with the version key at that timestamp.
//!
//! Schema changes must not starve under constant timestamp requests, so one must succeed after the faults have ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use keyspace::{TableId, Timestamp, catalog_version_key};
use txn::{TxnError, TxnOptions};

use super::errors::PermittedErrors;
use super::rows::{get, row_key};
use super::{RETRY, Shift};
use crate::gateway::{Gateway, Gateways, Outcome};
use crate::{Random, World};

const ERRORS: PermittedErrors = PermittedErrors::new("catalog_errors", &[]);

/// The location of this workload's descriptors, which are never read.
const DESCRIPTORS: TableId = TableId(1003);

/// Cheap to clone.
#[derive(Clone)]
pub struct Catalog {
    world: World,
    changes: Arc<AtomicU64>,
    are_changes_rare: Arc<AtomicBool>,
}

impl Catalog {
    pub fn new(world: &World) -> Catalog {
        Catalog { world: world.clone(), changes: Arc::default(), are_changes_rare: Arc::default() }
    }

    /// Leaves time for SQL workloads. Each of their statements waits for a pending change, and then loads the whole catalog.
    /// Between distant nodes a change is nearly always pending otherwise.
    pub fn make_changes_rare(&self) {
        self.are_changes_rare.store(true, Ordering::SeqCst);
    }

    /// Changes that were acknowledged.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// Starts one client that changes the catalog periodically, and one that checks the catalog version.
    pub fn start_clients(&self, node: usize, gateways: &Gateways, shift: &Shift) {
        for changes in [true, false] {
            let (catalog, gateways, shift) = (self.clone(), gateways.clone(), shift.clone());
            let mut random = self.world.split_random();
            shift.clock_in().spawn(async move {
                while !shift.is_over() {
                    let pause = match gateways.get(node) {
                        None => RETRY,
                        Some(_) if changes && catalog.skips_a_change(&mut random) => Duration::from_secs(1),
                        Some(gateway) if changes => {
                            catalog.change(&gateway, random.below(10) as i64).await;
                            Duration::from_millis(random.below(3_000))
                        }
                        Some(gateway) => {
                            catalog.look(&gateway).await;
                            Duration::from_millis(random.below(60))
                        }
                    };
                    catalog.world.sleep(pause).await;
                    shift.turn().await;
                }
            });
        }
    }

    fn skips_a_change(&self, random: &mut Random) -> bool {
        self.are_changes_rare.load(Ordering::SeqCst) && random.chance(0.95)
    }

    /// Changes a descriptor, which is in another range than the version key.
    async fn change(&self, gateway: &Gateway, descriptor: i64) -> bool {
        let outcome = gateway.transact(TxnOptions::default(), move |txn| async move {
            txn.writes().put(row_key(DESCRIPTORS, &[descriptor]), Some(Bytes::from_static(b"columns")), false)?;
            txn.mark_catalog_change(catalog_version_key());
            Ok(())
        });
        match outcome.await {
            Outcome::Committed(()) => {
                env::probe!("catalog_change_committed");
                self.changes.fetch_add(1, Ordering::SeqCst);
                true
            }
            Outcome::Failed(error) => {
                self.world.note(format!("a catalog change failed: {error:?}"));
                ERRORS.check(&self.world, &error);
                false
            }
            Outcome::Unknown => false,
        }
    }

    async fn look(&self, gateway: &Gateway) {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let outcome = gateway.transact(options, |txn| async move {
            let timestamp = txn.timestamp();
            Ok((timestamp, version(get(&txn, &catalog_version_key(), None).await?)?))
        });
        if let Some((timestamp, found)) = ERRORS.committed(&self.world, outcome.await)
            && !timestamp.unsettled
            && timestamp.catalog != found
        {
            let what =
                format!("{} came with the catalog of {}, and it is that of {found}", timestamp.at, timestamp.catalog);
            self.world.violation("catalog_at_timestamp", what);
        }
    }

    /// Only other clients can still block a change.
    pub async fn can_change(&self, gateways: &Gateways) -> bool {
        for node in (0..gateways.len()).cycle().take(TRIES) {
            if let Some(gateway) = gateways.get(node)
                && self.change(&gateway, 0).await
            {
                return true;
            }
            self.world.sleep(RETRY).await;
        }
        false
    }
}

/// The attempts take more than ten seconds, because a record's new leader waits a whole expiry period before it aborts
/// the transaction.
const TRIES: usize = 120;

fn version(value: Option<Bytes>) -> Result<Timestamp, TxnError> {
    let Some(value) = value else { return Ok(Timestamp::ZERO) };
    let number = value[..].try_into().map_err(|_| TxnError::Corrupt { what: format!("a version is {value:?}") })?;
    Ok(Timestamp(u64::from_be_bytes(number)))
}
