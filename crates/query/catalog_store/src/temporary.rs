//! The storage of temporary relations.
//!
//! Their descriptors exist only in a session, but their rows are stored like any others. A marker row for each storage id
//! lets the rows be cleared even if the node crashes. Writing a marker is not a catalog change.

use catalog::Catalog;
use keyspace::{NodeId, TableId};
use txn::{ScanSpec, Transaction, TxnClient, TxnOptions, TxnResult};

use crate::rows::{dropped_key, dropped_value, parse_temporary_key, temporary_key, temporary_span};

/// Records that a session on `node` has created temporary storage.
pub fn claim(txn: &Transaction, node: NodeId, storage: TableId) -> TxnResult<()> {
    txn.put(temporary_key(node, storage), Some(dropped_value()), false)
}

/// Hands temporary storage to garbage collection.
pub fn release(txn: &Transaction, node: NodeId, storage: TableId) -> TxnResult<()> {
    txn.put(temporary_key(node, storage), None, true)?;
    txn.put(dropped_key(storage, None), Some(dropped_value()), false)
}

/// Releases the storage of a session that has ended. `catalog` is the one that it held last.
pub async fn release_session(client: &TxnClient, node: NodeId, catalog: &Catalog) -> TxnResult<()> {
    let txn = client.begin(TxnOptions::default()).await?;
    catalog
        .temporary_relations()
        .filter_map(|table| table.storage())
        .try_for_each(|storage| release(&txn, node, storage))?;
    txn.commit().await.map(drop)
}

/// Releases what the sessions of a node have left behind. The node must not have any session.
pub async fn release_node(client: &TxnClient, node: NodeId) -> TxnResult<()> {
    let txn = client.begin(TxnOptions::default()).await?;
    let mut scan = txn.scan(ScanSpec::new(txn.snapshot(), temporary_span(node)));
    loop {
        let page = scan.next_page().await?;
        if page.is_empty() {
            break;
        }
        page.iter()
            .filter_map(|row| parse_temporary_key(node, &row.key))
            .try_for_each(|storage| release(&txn, node, storage))?;
    }
    drop(scan);
    txn.commit().await.map(drop)
}
