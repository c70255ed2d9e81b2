//! A process that writes to a store is killed (`SIGKILL`), which loses its memtables and its log buffer. A new process
//! must find a state that the contract allows: a prefix of all batches, and a prefix of the logged ones on top of it.
//! Each includes everything that was flushed or synced.
//!
//! The child is this test binary again ([`the_child`]); both sides derive the operations from a seed.

use std::fs;
use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustix::process::{Resource, Rlimit, Signal, getpid, kill_process, setrlimit};
use storage::{Batch, Durability, Engine, Family, RocksEngine, RocksOptions, StoreDirectory};

use crate::engines::{all_entries, state_at};

const CHILD: &str = "CAIRN_KILL_TEST";

enum Op {
    Write(Batch, Durability),
    Sync,
    Flush,
}

/// Few keys, so that writes meet; large values in some seeds, so that small memtables fill and RocksDB flushes
/// by itself.
fn operations(seed: u64) -> Vec<Op> {
    let mut rng = StdRng::seed_from_u64(seed);
    let len_max = if seed.is_multiple_of(2) { 40_000 } else { 100 };
    (0..rng.random_range(1..60)).map(|_| operation(&mut rng, len_max)).collect()
}

fn operation(rng: &mut StdRng, len_max: usize) -> Op {
    match rng.random_range(0..10) {
        0 => return Op::Sync,
        1 => return Op::Flush,
        _ => {}
    }
    let mut batch = Batch::new();
    for _ in 0..rng.random_range(1..4) {
        let family = [Family::Data, Family::Local, Family::Txns][rng.random_range(0..3)];
        match rng.random_range(0..8) {
            0 => batch.delete(family, key(rng)),
            1 => batch.delete_range(family, key(rng), key(rng)),
            _ => batch.put(family, key(rng), vec![rng.random::<u8>(); rng.random_range(0..len_max)]),
        }
    }
    Op::Write(batch, if rng.random() { Durability::Logged } else { Durability::Unlogged })
}

fn key(rng: &mut StdRng) -> Bytes {
    Bytes::copy_from_slice(&[b"key-", &rng.random_range(0..6_u64).to_be_bytes()[..]].concat())
}

fn open(path: &Path) -> RocksEngine {
    let options = RocksOptions { cache_bytes: 1 << 20, memtable_bytes: 256 << 10, background_jobs: 1 };
    let mut directory = StoreDirectory::open(path).unwrap();
    directory.set_identity(storage::Identity { token: 1, member: None }).unwrap();
    RocksEngine::open(directory, &options).unwrap()
}

/// The body of the child process. It records its syncs, and dies.
fn write_until_killed(arguments: &str) {
    let (path, seed) = arguments.split_once(' ').unwrap();
    let path = Path::new(path);
    let engine = open(&path.join("store"));
    let mut progress = Progress::default();
    for op in operations(seed.parse().unwrap()) {
        match op {
            Op::Write(batch, durability) => {
                engine.write(&batch, durability).unwrap();
                progress.written += 1;
                continue;
            }
            Op::Sync => engine.sync().unwrap(),
            Op::Flush => {
                engine.flush().unwrap();
                progress.flushed = progress.written;
            }
        }
        progress.synced = progress.written;
    }
    let Progress { written, flushed, synced } = progress;
    fs::write(path.join("progress"), format!("{written} {flushed} {synced}")).unwrap();
    kill_process(getpid(), Signal::KILL).unwrap();
}

/// Counts of batches.
#[derive(Default)]
struct Progress {
    written: usize,
    flushed: usize,
    synced: usize,
}

#[test]
fn a_killed_process_leaves_an_allowed_state() {
    if let Ok(arguments) = std::env::var(CHILD) {
        return write_until_killed(&arguments);
    }
    // Seed 0 ends with a flush during another one, which RocksDB usually does not wait for.
    for seed in (0..40).chain(std::iter::repeat_n(0, 10)) {
        let dir = tempfile::tempdir().unwrap();
        let status = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "kill::a_killed_process_leaves_an_allowed_state"])
            .env(CHILD, format!("{} {seed}", dir.path().display()))
            .output()
            .unwrap();
        assert!(status.status.code().is_none(), "seed {seed}: the child was not killed: {status:?}");
        let progress = read_progress(dir.path());
        let found = all_entries(&open(&dir.path().join("store")));
        check(seed, &progress, &found);
    }
}

fn check(seed: u64, progress: &Progress, found: &[(Family, Bytes, Bytes)]) {
    let writes: Vec<_> = operations(seed)
        .into_iter()
        .filter_map(|op| if let Op::Write(batch, durability) = op { Some((batch, durability)) } else { None })
        .collect();
    assert_eq!(writes.len(), progress.written);
    let allowed = (progress.flushed..=writes.len()).any(|flush_cut| {
        (progress.synced.max(flush_cut)..=writes.len()).any(|log_cut| found == state_at(&writes, flush_cut, log_cut))
    });
    let Progress { written, flushed, synced } = progress;
    let outline = |entries: &[(Family, Bytes, Bytes)]| {
        let entry = |(family, key, value): &(Family, Bytes, Bytes)| {
            format!("{family:?} {:?}: {} of {:?}", key.last(), value.len(), value.first())
        };
        entries.iter().map(entry).collect::<Vec<_>>()
    };
    assert!(
        allowed,
        "seed {seed}: {written} batches, {flushed} flushed, {synced} synced, and this is no state between: \
         {:#?}\nall of it would be {:#?}",
        outline(found),
        outline(&state_at(&writes, writes.len(), writes.len())),
    );
}

fn read_progress(path: &Path) -> Progress {
    let text = fs::read_to_string(path.join("progress")).unwrap();
    let mut words = text.split(' ');
    let mut number = || words.next().unwrap().parse::<usize>().unwrap();
    Progress { written: number(), flushed: number(), synced: number() }
}

/// The child's files are limited to 1 MiB. The write that exceeds the limit fails, and so do all later ones, even small
/// ones that would fit.
#[test]
fn the_first_failed_write_is_the_last() {
    if let Ok(path) = std::env::var(CHILD) {
        return write_without_space(Path::new(&path));
    }
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "kill::the_first_failed_write_is_the_last", "--nocapture"])
        .env(CHILD, dir.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    // The next process has the writes that were synced before.
    let engine = open(dir.path());
    assert_eq!(engine.get(Family::Local, b"synced").unwrap().unwrap(), "yes");
}

/// The body of the child process.
fn write_without_space(path: &Path) {
    let engine = open(path);
    let mut small = Batch::new();
    small.put(Family::Local, &b"synced"[..], &b"yes"[..]);
    engine.write(&small, Durability::Logged).unwrap();
    engine.sync().unwrap();
    limit_file_size(1 << 20);
    let mut large = Batch::new();
    large.put(Family::Local, &b"large"[..], vec![7; 4 << 20]);
    let failed = engine.write(&large, Durability::Logged).and_then(|()| engine.sync()).unwrap_err();
    assert!(failed.is_fatal(), "{failed}");
    assert_eq!(engine.write(&small, Durability::Logged), Err(failed.clone()));
    assert_eq!(engine.sync(), Err(failed.clone()));
    assert_eq!(engine.flush(), Err(failed.clone()));
    assert_eq!(engine.get(Family::Local, b"synced"), Err(failed.clone()));
    assert_eq!(engine.snapshot().get(Family::Local, b"synced"), Err(failed));
}

fn limit_file_size(bytes: u64) {
    // SAFETY: an ignored signal runs no handler.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
    setrlimit(Resource::Fsize, Rlimit { current: Some(bytes), maximum: Some(bytes) }).unwrap();
}
