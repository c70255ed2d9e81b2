//! The check of a sorted run against the stored versions.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use keyspace::{Block, BlockBuilder, PackedWrite, Timestamp, TxnId};
use proptest::prelude::*;
use storage::{Batch, Durability, Engine, Family, Iter, MemoryDisk, MemoryEngine, Result, SUFFIX_LEN, Snapshot};

const SINCE: u64 = 10;

/// Each version has its key, its timestamp and whether it is a deletion.
fn engine_of(versions: impl Iterator<Item = (u16, u64, bool)>) -> MemoryEngine {
    let (engine, mut batch) = (MemoryEngine::open(&MemoryDisk::new()), Batch::new());
    for (key, at, is_deletion) in versions {
        let value = (!is_deletion).then_some(&b"row"[..]);
        mvcc::put_version(&mut batch, &key.to_be_bytes(), Timestamp(at), TxnId(at), value, false);
    }
    engine.write(&batch, Durability::Unlogged).unwrap();
    engine
}

/// Each write has its key and whether that must be absent.
fn run_of(writes: impl Iterator<Item = (u16, bool)>) -> Block {
    let mut run = BlockBuilder::default();
    for (key, must_be_absent) in writes {
        let write = PackedWrite { value: Some(&b"new"[..]), must_be_absent, ..PackedWrite::default() };
        run.push(&key.to_be_bytes(), |out| write.encode(out));
    }
    run.finish().unwrap()
}

proptest! {
    /// All stored rows are deleted, except for one further version.
    #[test]
    fn one_conflict_is_found_in_a_run_of_any_density(
        writes in prop::collection::btree_map(0..1000_u16, any::<bool>(), 1..300),
        stored_step in 1..6_usize,
        (position, at, is_deletion) in (any::<prop::sample::Index>(), SINCE - 1..SINCE + 2, any::<bool>()),
    ) {
        let (key, must_be_absent) = writes.iter().nth(position.index(writes.len())).unwrap();
        let deleted = (0..1000).step_by(stored_step).flat_map(|key| [(key, 1, false), (key, 2, true)]);
        let engine = engine_of(deleted.chain([(*key, at, is_deletion)]));
        let conflicts = at > SINCE || *must_be_absent && !is_deletion;
        let run = run_of(writes.into_iter());
        prop_assert_eq!(mvcc::admits_run(&*engine.snapshot(), &run, Timestamp(SINCE)).unwrap(), !conflicts);
    }
}

struct CountedLookups(Box<dyn Snapshot>, AtomicUsize);

impl Snapshot for CountedLookups {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.seek_suffix(prefix, suffix)
    }

    fn iter(&self, family: Family, start: &[u8], end: &[u8]) -> Box<dyn Iter + '_> {
        self.0.iter(family, start, end)
    }
}

#[test]
fn scattered_keys_are_looked_up_and_dense_ones_are_merged() {
    let engine = engine_of((0..40_000).step_by(2).map(|key| (key, 1, false)));
    let lookups = |step: usize| {
        let snapshot = CountedLookups(engine.snapshot(), AtomicUsize::new(0));
        let run = run_of((1..40_000).step_by(step).take(1000).map(|key| (key, true)));
        assert!(mvcc::admits_run(&snapshot, &run, Timestamp(SINCE)).unwrap());
        snapshot.1.into_inner()
    };
    assert_eq!(lookups(2), 0);
    assert!(lookups(40) > 980);
}
