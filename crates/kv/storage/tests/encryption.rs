//! Encrypted stores: what their files reveal, their keys, and the conversion of an unencrypted one.

use std::fs;
use std::path::{Path, PathBuf};

use storage::{
    Batch, Durability, Engine, Error, Family, Identity, LogChange, LogEntry, Result, RocksEngine, RocksOptions,
    SortedBatch, StoreDirectory, StoreKeys,
};

/// It has no repetition, so compression leaves its first occurrence as it is.
const MARKER: &[u8] = b"qzj7Kx2VbN9w";

/// One key for each digit.
fn keys(digits: &str) -> StoreKeys {
    digits.chars().map(|digit| digit.to_string().repeat(64) + "\n").collect::<String>().parse().unwrap()
}

fn open(path: &Path, digits: &str) -> Result<RocksEngine> {
    let mut directory = StoreDirectory::open(path)?;
    directory.set_identity(Identity { token: 1, member: None })?;
    if !digits.is_empty() {
        directory.unlock(&keys(digits))?;
    }
    RocksEngine::open(directory, &RocksOptions::default())
}

fn key(round: u8) -> Vec<u8> {
    [&[round][..], MARKER, &[0; 8]].concat()
}

/// Writes the marker to an ingested file, a flushed file, a blob, a raft log and an unflushed logged batch.
fn write(engine: &dyn Engine, round: u8) {
    let [mut sorted, mut flushed, mut logged] = [(); 3].map(|()| Batch::new());
    sorted.put(Family::Data, key(round), MARKER.repeat(100_000));
    engine.ingest(&SortedBatch::from(sorted)).unwrap();
    flushed.put(Family::Intents, key(round), MARKER.repeat(10_000));
    engine.write(&flushed, Durability::Unlogged).unwrap();
    engine.flush().unwrap();
    logged.put(Family::Local, key(round), MARKER.to_vec());
    logged.change_log(1, LogChange::Append(LogEntry { index: round.into(), term: 1, kind: 0, data: MARKER.into() }));
    logged.change_log(1, LogChange::HardState(MARKER.into()));
    engine.write(&logged, Durability::Logged).unwrap();
}

fn check(engine: &dyn Engine, rounds: u8) {
    for round in 1..=rounds {
        for (family, count) in [(Family::Data, 100_000), (Family::Intents, 10_000), (Family::Local, 1)] {
            assert!(engine.get(family, &key(round)).unwrap().unwrap() == MARKER.repeat(count));
        }
    }
    let (logs, last) = (engine.logs(), u64::from(rounds));
    let entries = logs.entries(1, 1..last + 1, u64::MAX).unwrap();
    assert_eq!(entries.iter().filter(|entry| entry.data == MARKER).count() as u64, last);
    assert_eq!(logs.bytes_through(1, last), last * MARKER.len() as u64);
    assert_eq!(logs.state(1).unwrap().hard_state.as_deref(), Some(MARKER));
}

fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    entries.flat_map(|entry| files(&entry.unwrap().path())).collect()
}

fn revealing(path: &Path) -> usize {
    let reveals = |file: &PathBuf| fs::read(file).unwrap().windows(MARKER.len()).any(|bytes| bytes == MARKER);
    files(path).into_iter().filter(reveals).count()
}

#[test]
fn an_existing_store_is_encrypted_even_after_an_interruption() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    write(&open(path, "").unwrap(), 1);
    assert!(revealing(path) >= 4);

    // The first attempt fails after RocksDB's files, one of which then returns to its old state.
    let current = path.join("data/CURRENT");
    let plain = fs::read(&current).unwrap();
    fs::remove_file(path.join("data/LOCK")).unwrap();
    fs::create_dir(path.join("data/LOCK")).unwrap();
    assert!(open(path, "a").is_err());
    assert_ne!(fs::read(&current).unwrap(), plain);
    fs::remove_dir(path.join("data/LOCK")).unwrap();
    fs::write(&current, plain).unwrap();
    fs::write(path.join("data/encrypting.tmp"), "torn").unwrap();

    write(&open(path, "a").unwrap(), 2);
    assert_eq!(revealing(path), 0);
    check(&open(path, "a").unwrap(), 2);
}

#[test]
fn keys_rotate_while_the_store_is_open_and_at_a_start() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let is_refused =
        |digits: &str, part: &str| matches!(open(path, digits), Err(Error::Unusable(why)) if why.contains(part));
    let engine = open(path, "a").unwrap();
    write(&engine, 1);
    engine.with_directory(|directory| directory.rotate_key(&keys("b"))).unwrap();
    write(&engine, 2);
    drop(engine);
    assert!(is_refused("a", "wrong encryption key") && is_refused("", "is encrypted"));
    write(&open(path, "cb").unwrap(), 3);
    assert!(is_refused("b", "wrong encryption key"));
    check(&open(path, "c").unwrap(), 3);
    assert_eq!(revealing(path), 0);
    fs::remove_file(path.join("KEYS")).unwrap();
    assert!(matches!(open(path, "c"), Err(Error::Corrupt(_))));
}

#[test]
fn only_the_header_of_the_unused_wal_may_be_torn() {
    let folder = tempfile::tempdir().unwrap();
    let (path, data) = (folder.path(), folder.path().join("data"));
    write(&open(path, "a").unwrap(), 1);
    let is_wal = |file: &PathBuf| file.parent() == Some(&*data) && file.extension().is_some_and(|it| it == "log");
    fs::write(files(path).into_iter().filter(is_wal).max().unwrap(), [0_u8; 64]).unwrap();
    check(&open(path, "a").unwrap(), 1);
    fs::write(data.join("CURRENT"), [0_u8; 80]).unwrap();
    assert!(matches!(open(path, "a"), Err(Error::Corrupt(_))));
}
