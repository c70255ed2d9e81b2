//! Releases the locks that no transaction relies on and no request waits for.
//!
//! A delayed lock request can reach a new leader after its transaction has ended. A waiter releases such a lock
//! (`evaluate/lock.rs`, which also explains why that is safe). Without one it would stay, and keep its range awake.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use env::probe;
use keyspace::{NodeId, RangeId, TxnId};

use crate::shared::Shared;

/// A holder's node is asked about a transaction that has had locks in a range at two sweeps in a row.
const SWEEP_INTERVAL: Duration = Duration::from_secs(20);

pub async fn sweep(shared: Weak<Shared>) {
    let mut earlier = BTreeSet::new();
    loop {
        let Some(env) = shared.upgrade().map(|shared| shared.env.clone()) else { return };
        env.sleep(SWEEP_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        let holders = holders(&shared);
        let lasting: Vec<_> = holders.intersection(&earlier).copied().collect();
        earlier = holders;
        let Some(cluster) = shared.cluster.get() else { continue };
        // The locks of a node that is gone end when it is declared dead.
        let mut gone = BTreeSet::new();
        for (range, txn, node) in lasting {
            let is_in_use = if gone.contains(&node) { None } else { cluster.may_hold_locks(node, txn).await };
            match (is_in_use, shared.replica(range)) {
                (Some(false), Some(replica)) => {
                    probe!("orphaned_lock_released");
                    replica.locks.release_all(txn);
                }
                (None, _) => gone.extend([node]),
                _ => {}
            }
        }
    }
}

fn holders(shared: &Shared) -> BTreeSet<(RangeId, TxnId, NodeId)> {
    let mut holders = BTreeSet::new();
    for replica in shared.all_replicas() {
        holders.extend(replica.locks.owners().into_iter().map(|(txn, node)| (replica.range, txn, node)));
    }
    holders
}
