//! Sorted batches that RocksDB takes as files.

use std::path::Path;

use storage::{
    Batch, Durability, Engine, Family, Identity, RocksEngine, RocksOptions, SortedBatch, Stats, StoreDirectory,
};

const ENTRIES: u64 = 10_000;

fn open(path: &Path) -> RocksEngine {
    let mut directory = StoreDirectory::open(path).unwrap();
    directory.set_identity(Identity { token: 1, member: None }).unwrap();
    RocksEngine::open(directory, &RocksOptions::default()).unwrap()
}

fn key(table: u8, number: u64) -> Vec<u8> {
    [&[table][..], &number.to_be_bytes(), &[0; 8]].concat()
}

fn sorted(table: u8) -> SortedBatch {
    let mut batch = Batch::new();
    (0..ENTRIES).for_each(|number| batch.put(Family::Data, key(table, 2 * number), vec![table; 200]));
    batch.into()
}

fn count(engine: &dyn Engine, table: u8) -> u64 {
    (0..2 * ENTRIES).filter(|number| engine.get(Family::Data, &key(table, *number)).unwrap().is_some()).count() as u64
}

fn temporary_files(path: &Path) -> usize {
    let names = std::fs::read_dir(path.join("data")).unwrap().map(|entry| entry.unwrap().path());
    names.filter(|name| name.extension().is_some_and(|extension| extension == "tmp")).count()
}

#[test]
fn a_prepared_batch_has_no_effect_until_it_is_ingested() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path());
    let [ingested, dropped, crashed] = [1, 2, 3].map(|table| engine.prepare(sorted(table)));
    assert_eq!((temporary_files(folder.path()), count(&engine, 1)), (3, 0));
    engine.ingest(&ingested).unwrap();
    engine.ingest(&sorted(4)).unwrap();
    assert_eq!(engine.property(Family::Data, "rocksdb.num-entries-active-mem-table"), Some(0));
    drop((ingested, dropped));
    std::mem::forget(crashed);
    assert_eq!(temporary_files(folder.path()), 1);
    drop(engine);
    let engine = open(folder.path());
    assert_eq!([1, 2, 3, 4].map(|table| count(&engine, table)), [ENTRIES, 0, 0, ENTRIES]);
    assert_eq!(temporary_files(folder.path()), 0);
}

#[test]
fn a_write_between_preparation_and_ingestion_is_kept() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path());
    let (prepared, mut batch) = (engine.prepare(sorted(1)), Batch::new());
    batch.put(Family::Data, key(1, 7), vec![7]);
    engine.write(&batch, Durability::Unlogged).unwrap();
    engine.ingest(&prepared).unwrap();
    drop(prepared);
    assert_eq!((count(&engine, 1), temporary_files(folder.path())), (ENTRIES + 1, 0));
}

#[test]
fn a_long_scan_reads_its_snapshot_without_filling_the_block_cache() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path());
    engine.ingest(&sorted(1)).unwrap();
    let (snapshot, mut later) = (engine.snapshot(), Batch::new());
    later.delete_range(Family::Data, key(1, 0), key(2, 0));
    engine.write(&later, Durability::Unlogged).unwrap();
    let mut iter = snapshot.iter(Family::Data, &key(1, 0), &key(1, 2 * ENTRIES - 2));
    iter.seek(&key(1, 0)).unwrap();
    for number in 0..ENTRIES - 1 {
        assert_eq!(iter.key(), key(1, 2 * number));
        iter.next().unwrap();
    }
    assert!(!iter.valid());
    assert!(engine.property(Family::Data, "rocksdb.block-cache-usage").unwrap() < 256 << 10);
}

#[test]
fn a_file_that_is_ingested_beside_a_snapshot_is_not_rewritten() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path());
    let version = || engine.property(Family::Data, "rocksdb.current-super-version-number");
    let snapshot = engine.snapshot();
    engine.ingest(&sorted(1)).unwrap();
    let ingested = version();
    drop(snapshot);
    let jobs = ["rocksdb.compaction-pending", "rocksdb.num-running-compactions"];
    assert_eq!(jobs.map(|name| engine.property(Family::Data, name)), [Some(0); 2]);
    assert_eq!(version(), ingested);
}

#[test]
fn a_batch_among_stored_rows_adds_no_file_to_level_0() {
    let folder = tempfile::tempdir().unwrap();
    let (engine, mut among) = (open(folder.path()), Batch::new());
    engine.ingest(&sorted(1)).unwrap();
    (0..ENTRIES).for_each(|number| among.put(Family::Data, key(1, 2 * number + 1), vec![7; 200]));
    engine.ingest(&engine.prepare(among.into())).unwrap();
    assert_eq!(
        (engine.property(Family::Data, "rocksdb.num-files-at-level0"), count(&engine, 1)),
        (Some(0), 2 * ENTRIES)
    );
}
