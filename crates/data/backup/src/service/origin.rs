//! The row that records which cluster this one was restored from. It lets this cluster continue that one's archives.

use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, TableId, index_span};
use prost::Message;
use sqlstate::SqlResult;
use txn::{Transaction, TxnClient};

use crate::archive::Origin;
use crate::protocol::{self, Selection};

/// One of the catalog's tables (`catalog_store::rows`).
const ORIGIN: TableId = TableId(40);

pub(super) async fn read(client: &TxnClient) -> SqlResult<Option<Origin>> {
    let now = client.timestamp().await?.at;
    client.read_one(now, &key()).await?.map(protocol::decode).transpose()
}

pub(super) fn write(txn: &Transaction, selection: &Selection) -> SqlResult<()> {
    // The other cluster's clock may have been ahead.
    let origin = Origin { cluster: selection.cluster, restored_at: txn.timestamp().at.0.max(selection.at) };
    Ok(txn.put(key(), Some(origin.encode_to_vec().into()), false)?)
}

fn key() -> Key {
    let mut key = index_span(ORIGIN, IndexId::PRIMARY).start.to_vec();
    put_uint(&mut key, 0);
    key.into()
}
