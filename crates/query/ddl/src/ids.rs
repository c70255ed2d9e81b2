//! OIDs and storage ids: they are unique in the cluster, and each node allocates them in blocks outside transactions.

use std::ops::Range;

use catalog::builtin::ROOT;
use catalog::{Catalog, DescriptorKind};
use env::sync::Mutex;
use keyspace::{TableId, Timestamp};
use txn::{IdKind, TxnClient, TxnResult};
use types::Oid;

/// The number of ids fetched at once. Unused ones are lost when the node stops.
const BLOCK: u32 = 64;

/// A node's current blocks of ids.
pub struct IdPool {
    client: TxnClient,
    oids: Mutex<Range<u64>>,
    storages: Mutex<Range<u64>>,
    /// When the bootstrap superuser was last written, as of the latest allocation of an OID.
    root_written: Mutex<Option<Timestamp>>,
}

impl IdPool {
    pub fn new(client: TxnClient) -> IdPool {
        IdPool { client, oids: Mutex::new(0..0), storages: Mutex::new(0..0), root_written: Mutex::default() }
    }

    /// An OID that `catalog` does not use. The restore of a whole cluster brings OIDs that may be in this node's block.
    /// It also rewrites the bootstrap superuser, so the block is discarded whenever that role has changed.
    pub async fn oid_for(&self, catalog: &Catalog) -> TxnResult<Oid> {
        let written = catalog.get(DescriptorKind::Role, ROOT).map(|(committed, _)| committed);
        if std::mem::replace(&mut *self.root_written.lock(), written) != written {
            *self.oids.lock() = 0..0;
        }
        let number = self.next(IdKind::Oid, &self.oids).await?;
        Ok(Oid(u32::try_from(number).expect("the oracle gives OIDs that fit into 32 bits")))
    }

    pub async fn storage(&self) -> TxnResult<TableId> {
        self.next(IdKind::Storage, &self.storages).await.map(TableId)
    }

    async fn next(&self, kind: IdKind, block: &Mutex<Range<u64>>) -> TxnResult<u64> {
        if let Some(number) = block.lock().next() {
            return Ok(number);
        }
        let first = self.client.oracle().allocate_ids(kind, BLOCK).await?;
        // Another session may have fetched a block meanwhile. The larger remainder is kept.
        let mut fresh = first..first + u64::from(BLOCK);
        let number = fresh.next().expect("a block is not empty");
        let mut block = block.lock();
        if block.end - block.start < fresh.end - fresh.start {
            *block = fresh;
        }
        Ok(number)
    }
}
