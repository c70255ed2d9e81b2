//! Files get smaller when what they hold is deleted, without another write.
#![expect(clippy::disallowed_methods, reason = "a test is its own host")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use storage::{Batch, Durability, Effort, Engine, Family, Identity, RocksEngine, RocksOptions, Stats, StoreDirectory};

const ENTRIES: u64 = 50_000;

fn key(number: u64) -> Vec<u8> {
    [&b"t"[..], &number.to_be_bytes(), &[0; 8]].concat()
}

fn write_all(engine: &dyn Engine, change: impl Fn(&mut Batch, u64)) {
    for begin in (0..ENTRIES).step_by(1000) {
        let mut batch = Batch::new();
        (begin..begin + 1000).for_each(|number| change(&mut batch, number));
        engine.write(&batch, Durability::Unlogged).unwrap();
    }
    engine.flush().unwrap();
}

fn filled(path: &Path) -> RocksEngine {
    let mut directory = StoreDirectory::open(path).unwrap();
    directory.set_identity(Identity { token: 1, member: None }).unwrap();
    let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
    let value = |number: u64| (0..25).flat_map(|part| (number * 31 + part).pow(3).to_be_bytes()).collect::<Vec<u8>>();
    write_all(&engine, |batch, number| batch.put(Family::Data, key(number), value(number)));
    engine
}

/// RocksDB adds a level above the last one when that has outgrown the size of the base level.
#[test]
fn with_small_memtables_the_base_level_has_the_size_of_one_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut directory = StoreDirectory::open(folder.path()).unwrap();
    directory.set_identity(Identity { token: 1, member: None }).unwrap();
    let options = RocksOptions { memtable_bytes: 8 << 20, ..RocksOptions::default() };
    let engine = RocksEngine::open(directory, &options).unwrap();
    let scatter = |number: u64| number.wrapping_pow(3).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    let value = |number: u64| (0..100).flat_map(|part| scatter(number * 100 + part)).collect::<Vec<u8>>();
    let base_level_after_40_megabytes_from = |first: u64| {
        write_all(&engine, |batch, number| batch.put(Family::Data, key(first + number), value(first + number)));
        engine.compact(b"t", b"u");
        engine.property(Family::Data, "rocksdb.base-level").unwrap()
    };
    assert_eq!(base_level_after_40_megabytes_from(0), 6, "more than four memtables, but less than a file");
    assert_eq!(base_level_after_40_megabytes_from(ENTRIES), 5, "more than a file, but less than RocksDB's default");
}

#[test]
fn a_deleted_span_is_reclaimed_after_a_flush() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path());
    let full = engine.disk_usage().unwrap().used_bytes;
    let mut batch = Batch::new();
    batch.delete_range(Family::Data, key(1), key(ENTRIES));
    engine.write(&batch, Durability::Unlogged).unwrap();
    engine.flush().unwrap();
    engine.reclaim(Effort::Proportionate).unwrap();
    assert!(engine.approximate_bytes(Family::Data, b"t", b"u").unwrap() < full / 50);
    assert!(engine.get(Family::Data, &key(0)).unwrap().is_some());
}

#[test]
fn small_deleted_spans_are_collected_until_a_compaction_is_worth_it() {
    for (fifths, effort, is_freed) in
        [(1, Effort::Proportionate, false), (2, Effort::Proportionate, true), (1, Effort::Full, true)]
    {
        let folder = tempfile::tempdir().unwrap();
        let engine = filled(folder.path());
        let size = || engine.approximate_bytes(Family::Data, b"t", b"u").unwrap();
        let full = size();
        for fifth in 0..fifths {
            let mut batch = Batch::new();
            batch.delete_range(Family::Data, key(2 * fifth * ENTRIES / 5), key((2 * fifth + 1) * ENTRIES / 5));
            engine.write(&batch, Durability::Unlogged).unwrap();
            engine.flush().unwrap();
            engine.reclaim(effort).unwrap();
        }
        let kept = if is_freed { 5 - fifths } else { 5 };
        assert_eq!((5 * size() + full / 2) / full, kept, "{fifths} with {effort:?}");
    }
}

#[test]
fn a_deleted_span_is_reclaimed_after_the_snapshot_that_kept_it() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path());
    let (snapshot, mut batch) = (engine.snapshot(), Batch::new());
    batch.delete_range(Family::Data, key(1), key(ENTRIES));
    engine.write(&batch, Durability::Unlogged).unwrap();
    engine.flush().unwrap();
    engine.reclaim(Effort::Proportionate).unwrap();
    drop(snapshot);
    engine.reclaim(Effort::Proportionate).unwrap();
    assert!(engine.approximate_bytes(Family::Data, b"t", b"u").unwrap() < 100_000);
}

#[test]
fn space_is_reclaimed_automatically() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path());
    let size = || engine.approximate_bytes(Family::Data, b"t", b"u").unwrap();
    let full = size();
    assert!(full > 4 << 20, "{full}");
    write_all(&engine, |batch, number| batch.delete(Family::Data, key(number)));
    for _ in 0..300 {
        if size() < full / 50 {
            return;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("of {full} bytes there are still {}", size());
}

#[test]
fn a_few_large_intents_are_reclaimed_automatically() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path());
    let properties = ["rocksdb.live-sst-files-size", "rocksdb.live-blob-file-size"];
    let megabytes = || properties.iter().map(|name| engine.property(Family::Intents, name).unwrap()).sum::<u64>() >> 20;
    let store = |batch: Batch| engine.write(&batch, Durability::Unlogged).and_then(|()| engine.flush()).unwrap();
    let (mut put, mut delete) = (Batch::new(), Batch::new());
    let run: Vec<u8> = (0..1 << 19).flat_map(|part: u64| part.pow(3).to_be_bytes()).collect();
    put.put(Family::Intents, key(0), run);
    delete.delete(Family::Intents, key(0));
    // A replica writes its applied index last. RocksDB would not drop the very last write.
    delete.put(Family::Local, key(0), vec![1]);
    store(put);
    assert!(megabytes() >= 2);
    // It keeps the run alive during the first compaction.
    let snapshot = engine.snapshot();
    store(delete);
    std::thread::sleep(Duration::from_millis(200));
    drop(snapshot);
    assert!((0..300).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        // RocksDB looks for such files whenever a snapshot is released.
        drop(engine.snapshot());
        megabytes() == 0
    }));
}

/// Runs in a process of its own, because other tests start RocksDB's shared pool without an engine.
#[test]
fn only_compactions_run_at_a_lower_priority() {
    const CHILD: &str = "CAIRN_TEST_IS_ALONE";
    if std::env::var_os(CHILD).is_none() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "space::only_compactions_run_at_a_lower_priority"])
            .env(CHILD, "1")
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains("ok. 1 passed"), "{report}");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    // The second engine needs a larger pool than the first.
    let mut directory = StoreDirectory::open(folder.path()).unwrap();
    directory.set_identity(Identity { token: 1, member: None }).unwrap();
    drop(RocksEngine::open(directory, &RocksOptions { background_jobs: 1, ..RocksOptions::default() }).unwrap());
    let _engine = filled(folder.path());
    // The name is in parentheses, and the niceness is the 17th field after it.
    let niceness_of = |name: &str| -> Vec<i32> {
        let threads = std::fs::read_dir("/proc/self/task").unwrap();
        let stats = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("stat")).ok());
        stats.filter_map(|stat| stat.split_once(&format!("({name}) "))?.1.split(' ').nth(16)?.parse().ok()).collect()
    };
    let flushes = niceness_of("rocksdb:high")[0];
    assert_eq!(niceness_of("rocksdb:low"), [(flushes + 5).min(19); 2]);
}
