//! Keys that are longer than a block, each of which has its own entry in both levels of a file's index.

use std::path::Path;

use storage::{Batch, Durability, Engine, Family, Identity, RocksEngine, RocksOptions, Stats, StoreDirectory};

const CACHE_BYTES: u64 = 8 << 20;
const KEY_BYTES: usize = 100_000;

/// They go to two files, which are too few to start a compaction.
const VERSIONS: u64 = 400;

fn key(version: u64) -> Vec<u8> {
    [&vec![b'k'; KEY_BYTES][..], &version.to_be_bytes()].concat()
}

fn filled(path: &Path) -> RocksEngine {
    let mut directory = StoreDirectory::open(path).unwrap();
    directory.set_identity(Identity { token: 1, member: None }).unwrap();
    let options = RocksOptions { cache_bytes: CACHE_BYTES as usize, ..RocksOptions::default() };
    let engine = RocksEngine::open(directory, &options).unwrap();
    for first in 0..2 {
        let mut batch = Batch::new();
        (first..VERSIONS).step_by(2).for_each(|version| batch.put(Family::Data, key(version), vec![1]));
        engine.write(&batch, Durability::Unlogged).unwrap();
        engine.flush().unwrap();
    }
    engine
}

#[test]
fn the_versions_of_a_long_key_do_not_overfill_the_block_cache() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path());
    for version in 0..VERSIONS {
        assert!(engine.get(Family::Data, &key(version)).unwrap().is_some());
    }
    let bytes = |name: &str| engine.property(Family::Data, name).unwrap();
    let (used, pinned) = (bytes("rocksdb.block-cache-usage"), bytes("rocksdb.block-cache-pinned-usage"));
    // The cache evicts lazily, so it can exceed its capacity by a few blocks.
    assert!(used < 2 * CACHE_BYTES, "{used}");
    assert!(pinned < KEY_BYTES as u64, "{pinned}");
}

#[test]
fn a_compaction_ends_a_file_whose_index_is_large() {
    let folder = tempfile::tempdir().unwrap();
    let engine = filled(folder.path());
    engine.compact(b"k", b"l");
    // The keys compress to less than a megabyte.
    assert!(engine.property(Family::Data, "rocksdb.num-files-at-level6").unwrap() > 1);
    assert!(engine.get(Family::Data, &key(VERSIONS - 1)).unwrap().is_some());
}
