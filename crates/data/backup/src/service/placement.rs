//! Places the storage of constrained tables before a restore loads it (protocol.md, rule 76).

use catalog::Table;
use catalog_store::unlisted_rules::{self, Reason};
use keyspace::TableId;
use keyspace::cluster_version::V10;
use sqlstate::{SqlError, SqlResult};
use txn::{Transaction, TxnClient};

use crate::protocol::Relocation;
use crate::relocation::relocation_of;
use crate::selection::Restored;

/// Passes the rules to placement, once `txn` commits.
pub(super) fn announce(txn: &Transaction, restored: &Restored, relocations: &[Relocation]) -> SqlResult<()> {
    for (storage, table) in constrained(restored, relocations) {
        if txn.cluster_version() < V10 {
            return Err(SqlError::needs_cluster_version("restoring a table with constraints", V10));
        }
        unlisted_rules::add_new(txn, storage, &table.placement_rules())?;
    }
    Ok(())
}

/// Waits until the announced storage is in place.
pub(super) async fn wait(client: &TxnClient, restored: &Restored, relocations: &[Relocation]) -> SqlResult<()> {
    for (storage, table) in constrained(restored, relocations) {
        client.await_placement(storage, &table.name, &table.placement_rules()).await?;
    }
    Ok(())
}

/// Leaves the rules to the descriptors that `txn` writes.
pub(super) async fn withdraw(txn: &Transaction, restored: &Restored, relocations: &[Relocation]) -> SqlResult<()> {
    let storages = constrained(restored, relocations).into_iter();
    let keys: Vec<_> = storages.map(|(storage, _)| unlisted_rules::key(storage, Reason::New)).collect();
    if keys.is_empty() { Ok(()) } else { Ok(unlisted_rules::remove(txn, keys).await?) }
}

/// The constrained relations with their new storage ids. Their descriptors must still have the old ones.
fn constrained<'r>(restored: &'r Restored, relocations: &[Relocation]) -> Vec<(TableId, &'r Table)> {
    let tables = restored.stored_relations().into_iter().filter(|(_, table)| table.is_constrained());
    tables.filter_map(|(old, table)| Some((TableId(relocation_of(relocations, old)?.new_storage), table))).collect()
}
