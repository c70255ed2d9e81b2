//! Races between threads, which no request can provoke because the steps have no wait between them.

use std::sync::Arc;

use env::{Env, PinnedMemory};
use keyspace::{Epoch, NodeId, RangeId, ReplicaId, Span};
use rpc::range::RangeDescriptor;
use storage::{MemoryDisk, MemoryEngine};

use super::*;
use crate::format::state::{Identity, Members};
use crate::recovery::NoNetwork;
use crate::shared::{Shared, StoreConfig};

const RANGE: RangeId = RangeId(2);
const LOCKER: TxnId = TxnId(10);
const WRITER: TxnId = TxnId(20);

/// Validates a lock that the table does not have, after a writer has registered its key without a lock.
fn validate_beside_writer(mode: LockMode, changes_key: bool) -> KvResult<()> {
    let (shared, _inputs) = Shared::new(StoreConfig {
        env: Env::os(),
        node: NodeId(1),
        engine: Arc::new(MemoryEngine::open(&MemoryDisk::new())),
        network: Arc::new(NoNetwork),
        cache_bytes: 0,
        pinned_memory: PinnedMemory::default(),
        on_fatal: Box::new(|error| panic!("{error}")),
    })
    .unwrap();
    let replica = shared.add_replica(&Identity {
        replica: ReplicaId(1),
        descriptor: RangeDescriptor { id: RANGE, epoch: Epoch::default(), spans: Span::all().into(), replicas: vec![] },
        members: Members::default(),
        gc_threshold: Timestamp::ZERO,
        merging: None,
    });
    let (key, at) = (Key::from("parent"), Timestamp(30));
    let written = Arc::from([(key.clone(), changes_key)]);
    let _write = replica.in_flight.register_write(WRITER, WRITER.start(), written, usize::MAX).unwrap();
    let locked = vec![LockedKey { key, mode, seen: LOCKER.start(), lock_table: LockTableId::NONE }];
    let writes = Writes { txn: LOCKER, at, snapshot: at, mutations: Vec::new(), locked, attempt: 1 };
    let request = Evaluation::local(&shared, RANGE).unwrap();
    let outcome = request.check_writes(&writes, |_| false, &mut replica.locks.own(LOCKER));
    assert!(replica.locks.is_empty(), "the reacquired lock is released with the request");
    outcome
}

#[tokio::test]
async fn a_reacquired_lock_is_lost_to_a_conflicting_write_in_flight() {
    let lost = Err(KvError::LockLost { key: "parent".into(), by: WRITER });
    assert_eq!(validate_beside_writer(LockMode::Share, false), lost);
    assert_eq!(validate_beside_writer(LockMode::KeyShare, true), lost);
    assert_eq!(validate_beside_writer(LockMode::KeyShare, false), Ok(()));
}
