//! Keeps relations from allocating the ids of columns and indexes that the catalog has lost.
//!
//! Surviving ranges may hold values and index entries under those ids. Each relation counts them in its own descriptor, so
//! the counters are advanced there, and backups, branches and templates carry them along with the rows.
//!
//! The descriptors are replaced at their own timestamps. That is safe because this replica becomes the only one and no node
//! has the catalog in memory. A transaction at the next start could instead wait forever for a prepared one.

use catalog::Descriptor;
use catalog_store::rows::descriptor_span;
use keyspace::Timestamp;
use mvcc::{Direction, Intent, Intents, Limits, Visit};
use storage::{Batch, Snapshot};

/// Advances the counters in the latest version of each relation, and in the versions that may still commit.
pub fn advance(snapshot: &dyn Snapshot, batch: &mut Batch) -> storage::Result<()> {
    let span = descriptor_span();
    mvcc::scan(snapshot, &span, Timestamp::MAX, Direction::Forward, Limits::default(), |row| {
        if let Some(value) = Descriptor::skip_ids(row.value) {
            let changes_key = mvcc::newest(snapshot, row.key)?.is_some_and(|head| head.changes_key);
            mvcc::put_version(batch, row.key, row.at, row.writer, Some(&value[..]), changes_key);
        }
        Ok::<_, storage::Error>(Visit::Take { bytes: 0 })
    })?;
    let mut intents = Intents::new(snapshot, &span)?;
    while let Some((key, intent)) = intents.next()? {
        if intent.run_last.is_none()
            && let Some(value) = intent.value.as_deref().and_then(Descriptor::skip_ids)
        {
            mvcc::put_intent(batch, &key, &Intent { value: Some(value.into()), ..intent });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catalog::{ColumnId, DescriptorKind, RelationKind, TableDescriptor};
    use catalog_store::rows::descriptor_key;
    use keyspace::{FIRST_USER_TABLE, IndexId, TxnId};
    use storage::{Durability, Engine, MemoryDisk, MemoryEngine};
    use types::{Oid, SqlType};

    use super::*;

    #[test]
    fn committed_and_pending_relations_skip_the_ids_that_may_be_lost() {
        let kind = RelationKind::Table { storage: FIRST_USER_TABLE };
        let mut table = TableDescriptor::empty(Oid(16_400), Oid(16_384), Oid(2200), "t", kind);
        table.add_column("a", SqlType::INT4);
        let key = descriptor_key(DescriptorKind::Relation, table.oid);
        let encode = |table: TableDescriptor| Descriptor::Relation(Arc::new(table)).encode();
        let before = encode(table.clone());
        let (next_column, next_index) = (ColumnId(2050), IndexId(FIRST_USER_TABLE.0));
        let after = encode(TableDescriptor { next_column, next_index, ..table });

        let (engine, mut batch) = (MemoryEngine::open(&MemoryDisk::new()), Batch::new());
        mvcc::put_version(&mut batch, &key, Timestamp(3), TxnId(2), Some(&before[..]), false);
        let pending = Intent {
            txn: TxnId(4),
            at: Timestamp(5),
            anchor: key.clone(),
            attempt: 0,
            sequence: 0,
            value: Some(before.into()),
            changes_key: false,
            run_last: None,
            lock: None,
        };
        mvcc::put_intent(&mut batch, &key, &pending);
        engine.write(&batch, Durability::Unlogged).unwrap();

        let mut batch = Batch::new();
        advance(&*engine.snapshot(), &mut batch).unwrap();
        engine.write(&batch, Durability::Unlogged).unwrap();
        let snapshot = engine.snapshot();
        let committed = mvcc::get(&*snapshot, &key, Timestamp::MAX).unwrap().unwrap();
        assert_eq!((committed.at, &committed.value[..]), (Timestamp(3), &after[..]));
        let expected = Intent { value: Some(after.into()), ..pending };
        assert_eq!(mvcc::get_intent(&*snapshot, &key).unwrap(), Some(expected));
    }
}
