//! What is stored of temporary objects.
//!
//! Their descriptors exist only in a session, but their rows are stored like any others. A marker row for each storage id
//! lets the rows be cleared even if the node crashes. Writing a marker is not a catalog change.
//!
//! A descriptor that depends on permanent objects also has a stored copy, by which the DDL of other sessions finds it.

use catalog::{Catalog, Descriptor, DescriptorId};
use keyspace::{Key, NodeId, Span, TableId};
use txn::{KeyValue, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

use crate::rows::{
    dropped_key, dropped_value, parse_temporary_dependent_key, parse_temporary_key, temporary_dependent_key,
    temporary_key, temporary_span,
};

/// A temporary object that depends on permanent ones. Its session may have ended.
pub struct Dependent {
    pub node: NodeId,
    pub session: u32,
    pub descriptor: Descriptor,
}

/// The key of the row that holds the encoded descriptor of a [`Dependent`].
pub fn dependent_key(node: NodeId, session: u32, (kind, oid): DescriptorId) -> Key {
    temporary_dependent_key(&[node.0, session.into(), kind as u64, oid.0.into()])
}

/// The dependents that are committed at this moment.
pub async fn dependents(client: &TxnClient) -> TxnResult<Vec<Dependent>> {
    let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    let rows = txn.reads().scan_span(Span::prefix(temporary_dependent_key(&[]))).await?;
    txn.commit().await?;
    let decode = |KeyValue { key, value, .. }| match parse_temporary_dependent_key(&key).zip(Descriptor::decode(&value))
    {
        Some(((node, session), descriptor)) => Ok(Dependent { node, session, descriptor }),
        None => Err(TxnError::Corrupt { what: format!("catalog row {key} cannot be decoded") }),
    };
    rows.into_iter().map(decode).collect()
}

/// Records that a session on `node` has created temporary storage.
pub fn claim(txn: &Transaction, node: NodeId, storage: TableId) -> TxnResult<()> {
    txn.writes().put(temporary_key(node, storage), Some(dropped_value()), false)
}

/// Hands temporary storage to garbage collection.
pub fn release(txn: &Transaction, node: NodeId, storage: TableId) -> TxnResult<()> {
    txn.writes().put(temporary_key(node, storage), None, true)?;
    txn.writes().put(dropped_key(storage, None), Some(dropped_value()), false)
}

/// Releases the storage of a session that has ended. `catalog` is the one that it held last.
pub async fn release_session(client: &TxnClient, node: NodeId, session: u32, catalog: &Catalog) -> TxnResult<()> {
    let txn = client.begin(TxnOptions::default()).await?;
    delete_dependents(&txn, &[node.0, session.into()]).await?;
    catalog
        .temporary_relations()
        .filter_map(|table| table.storage())
        .try_for_each(|storage| release(&txn, node, storage))?;
    txn.commit().await.map(drop)
}

/// Releases what the sessions of a node have left behind. The node must not have any session.
pub async fn release_node(client: &TxnClient, node: NodeId) -> TxnResult<()> {
    let txn = client.begin(TxnOptions::default()).await?;
    delete_dependents(&txn, &[node.0]).await?;
    txn.reads()
        .scan_span(temporary_span(node))
        .await?
        .iter()
        .filter_map(|row| parse_temporary_key(node, &row.key))
        .try_for_each(|storage| release(&txn, node, storage))?;
    txn.commit().await.map(drop)
}

async fn delete_dependents(txn: &Transaction, prefix: &[u64]) -> TxnResult<()> {
    let rows = txn.reads().scan_span(Span::prefix(temporary_dependent_key(prefix))).await?;
    rows.into_iter().try_for_each(|row| txn.writes().put(row.key, None, true))
}
