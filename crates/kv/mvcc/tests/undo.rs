//! The return of a store to a recovery point.

use keyspace::{Key, Span, Timestamp, TxnId};
use mvcc::{Record, get_record, put_record, put_version, undo_commits_above};
use storage::{Batch, Durability, Engine, MemoryDisk, MemoryEngine};

#[test]
fn a_prepared_transaction_is_aborted_unless_it_was_decided_by_then() {
    let (engine, mut batch, txn) = (MemoryEngine::open(&MemoryDisk::new()), Batch::new(), TxnId(2));
    let decisions = [("earlier", Some(Timestamp(9))), ("later", Some(Timestamp(11))), ("never", None)];
    for (anchor, decided_at) in decisions {
        put_record(&mut batch, anchor.as_bytes(), txn, &Record::Prepared);
        if let Some(at) = decided_at {
            put_version(&mut batch, &Key::from(anchor), at, TxnId(3), Some(b"commit".as_slice()), false);
        }
    }
    engine.write(&batch, Durability::Unlogged).unwrap();

    let mut batch = Batch::new();
    undo_commits_above(&*engine.snapshot(), &Span::all(), Timestamp(10), |_| false, &mut batch).unwrap();
    engine.write(&batch, Durability::Unlogged).unwrap();
    let records = decisions.map(|(anchor, _)| get_record(&*engine.snapshot(), anchor.as_bytes(), txn).unwrap());
    assert_eq!(records, [Record::Prepared, Record::Aborted, Record::Aborted].map(Some));
}
