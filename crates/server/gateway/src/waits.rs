//! Which sessions of the cluster block which others.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::TxnId;
use peers::{OwnerRow, WaitRow};
use sqlstate::SqlResult;

use crate::providers::Views;

/// The lock waits of all nodes that respond.
pub async fn all(views: &Views) -> SqlResult<Vec<WaitRow>> {
    match &views.cluster {
        Some(cluster) => cluster.waits().await,
        None => Ok(Vec::new()),
    }
}

/// Lock waits, in terms of sessions.
pub struct WaitGraph<'w> {
    by_waiter: BTreeMap<TxnId, Vec<&'w WaitRow>>,
    sessions: BTreeMap<TxnId, u32>,
}

impl<'w> WaitGraph<'w> {
    pub fn new(waits: &'w [WaitRow], owners: impl IntoIterator<Item = OwnerRow>) -> WaitGraph<'w> {
        let mut by_waiter: BTreeMap<TxnId, Vec<&WaitRow>> = BTreeMap::new();
        waits.iter().for_each(|wait| by_waiter.entry(wait.waiter).or_default().push(wait));
        let sessions =
            owners.into_iter().flat_map(|owner| [(owner.txn, owner.session), (owner.advisory, owner.session)]);
        WaitGraph { by_waiter, sessions: sessions.filter(|(txn, _)| *txn != TxnId(0)).collect() }
    }

    /// The waits of a session's transaction, and those for advisory locks.
    pub fn waits_of(&self, owner: OwnerRow) -> impl Iterator<Item = &'w WaitRow> {
        [owner.txn, owner.advisory].into_iter().flat_map(|txn| self.waits_of_transaction(txn))
    }

    fn waits_of_transaction(&self, txn: TxnId) -> impl Iterator<Item = &'w WaitRow> {
        self.by_waiter.get(&txn).into_iter().flatten().copied()
    }

    /// `pg_blocking_pids`. A wait names only its predecessor, but all transactions ahead in the key's queue block it.
    pub fn blockers(&self, owner: OwnerRow) -> Vec<u32> {
        let mut pending: Vec<&WaitRow> = self.waits_of(owner).collect();
        let mut holders = BTreeSet::new();
        while let Some(wait) = pending.pop() {
            if holders.insert(wait.holder) {
                pending.extend(self.waits_of_transaction(wait.holder).filter(|earlier| earlier.key == wait.key));
            }
        }
        let sessions: BTreeSet<u32> = holders.iter().filter_map(|holder| self.sessions.get(holder).copied()).collect();
        sessions.into_iter().collect()
    }
}
