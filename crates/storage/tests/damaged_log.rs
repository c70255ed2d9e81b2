//! The write-ahead log after a power failure or disk damage. The unacknowledged tail may be torn in any way, and the
//! loss of synced writes must be detected.

use std::fs;
use std::path::{Path, PathBuf};

use storage::{Batch, Durability, Engine, Error, Family, RocksEngine, RocksOptions, StoreDirectory};

const OPTIONS: RocksOptions = RocksOptions { cache_bytes: 1 << 20, memtable_bytes: 4 << 20, background_jobs: 1 };

fn directory(path: &Path) -> StoreDirectory {
    let mut directory = StoreDirectory::open(path).unwrap();
    directory.set_identity(storage::Identity { token: 1, member: None }).unwrap();
    directory
}

fn open(path: &Path) -> Result<RocksEngine, Error> {
    RocksEngine::open(directory(path), &OPTIONS)
}

/// One batch for each of these numbers. Some are larger than a block of the log.
fn write(engine: &RocksEngine, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let mut batch = Batch::new();
        let length = if number % 10 == 3 { 40_000 } else { 100 };
        batch.put(Family::Log, number.to_be_bytes().to_vec(), vec![7; length]);
        engine.write(&batch, Durability::Logged).unwrap();
    }
}

/// How many there are, which are the first ones.
fn found(engine: &RocksEngine) -> u32 {
    let is_there = |number: &u32| engine.get(Family::Log, &number.to_be_bytes()).unwrap().is_some();
    let count = (0..1000).take_while(is_there).count() as u32;
    assert!(!(count..1000).any(|number| is_there(&number)), "there is a hole at {count}");
    count
}

fn newest_log(path: &Path) -> PathBuf {
    let files = fs::read_dir(path.join("data")).unwrap().map(|file| file.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|extension| extension == "log")).max().unwrap()
}

/// A store whose first 20 batches are synced, and further ones are not; its log, and how much of that is synced.
fn store(path: &Path) -> (PathBuf, usize) {
    let engine = open(path).unwrap();
    write(&engine, 0..20);
    engine.sync().unwrap();
    let log = newest_log(path);
    let synced = fs::metadata(&log).unwrap().len() as usize;
    write(&engine, 20..30);
    (log, synced)
}

#[test]
fn the_end_that_was_not_synced_may_be_torn() {
    let tears: [fn(&mut Vec<u8>, usize); 6] = [
        |log, synced| log.truncate(synced),
        |log, synced| log.truncate(synced + 5),
        |log, synced| log.truncate(synced + 200),
        |log, synced| log[synced + 3..].fill(0),
        |log, synced| log[synced + 150..].iter_mut().step_by(3).for_each(|byte| *byte ^= 0x55),
        // RocksDB would loop endlessly on this record.
        |log, synced| log[synced + 6] ^= 4,
    ];
    for (number, tear) in tears.into_iter().enumerate() {
        for is_newest in [true, false] {
            let case = format!("tear {number}, newest {is_newest}");
            let folder = tempfile::tempdir().unwrap();
            let (log, synced) = store(folder.path());
            let mut bytes = fs::read(&log).unwrap();
            assert!(bytes.len() > synced + 1000, "it had more");
            tear(&mut bytes, synced);
            fs::write(&log, bytes).unwrap();
            if !is_newest {
                // The power failed when the next log had just begun.
                fs::write(log.with_file_name("000999.log"), b"").unwrap();
            }
            let engine = open(folder.path()).unwrap_or_else(|error| panic!("{case}: {error}"));
            let left = found(&engine);
            assert!((20..30).contains(&left), "{case}: {left}");
            // It goes on from there, and what is synced from now on counts.
            write(&engine, left..40);
            engine.sync().unwrap();
            drop(engine);
            assert_eq!(found(&open(folder.path()).unwrap()), 40, "{case}");
        }
    }
}

#[test]
fn a_log_that_is_torn_from_its_beginning_lacks_nothing() {
    let tears: [fn(&mut Vec<u8>); 4] =
        [|log| log.truncate(5), |log| log.truncate(50), |log| log.fill(0), |log| log[6] ^= 4];
    for (number, tear) in tears.into_iter().enumerate() {
        let folder = tempfile::tempdir().unwrap();
        let engine = open(folder.path()).unwrap();
        write(&engine, 0..20);
        // What was synced is in tables now, and another log begins.
        engine.flush().unwrap();
        write(&engine, 20..30);
        drop(engine);
        let log = newest_log(folder.path());
        let mut bytes = fs::read(&log).unwrap();
        tear(&mut bytes);
        fs::write(&log, bytes).unwrap();
        let engine = open(folder.path()).unwrap_or_else(|error| panic!("tear {number}: {error}"));
        assert_eq!(found(&engine), 20, "tear {number}");
    }
}

#[test]
fn damage_to_what_was_synced_is_not_passed_over() {
    let folder = tempfile::tempdir().unwrap();
    let (log, synced) = store(folder.path());
    let whole = fs::read(&log).unwrap();
    let refused = |bytes: &[u8], what: &str| {
        fs::write(&log, bytes).unwrap();
        let Err(error) = open(folder.path()) else { panic!("{what}: it is opened as if nothing were missing") };
        assert!(matches!(&error, Error::Corrupt(_)), "{what}: {error}");
        let (text, name) = (error.to_string(), log.file_name().unwrap().to_str().unwrap());
        assert!(text.contains(name) && text.contains("docs/operations/operating.md"), "{what}: {text}");
    };
    // All bytes of the first records, including the type bytes, in which one bit makes RocksDB loop endlessly.
    for at in (0..300).chain((300..synced).step_by(509)) {
        let mut flipped = whole.clone();
        flipped[at] ^= 4;
        refused(&flipped, &format!("a bit in byte {at}"));
    }
    // (Where a record ends there is no damage to name.)
    for length in [synced / 2 + 1, synced - 1] {
        refused(&whole[..length], &format!("{length} of {synced} bytes"));
    }
    // Nothing was changed meanwhile.
    fs::write(&log, &whole).unwrap();
    assert_eq!(found(&open(folder.path()).unwrap()), 30);
}

/// RocksDB takes them for the unused end of a block, and goes on in the next one as if nothing had been there.
#[test]
fn zeros_are_no_records() {
    const BLOCK: usize = 32 << 10;
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    let mut batch = Batch::new();
    // With heads and number it fills the first block, but for a few bytes.
    batch.put(Family::Log, 0_u32.to_be_bytes().to_vec(), vec![7; BLOCK - 44]);
    engine.write(&batch, Durability::Logged).unwrap();
    write(&engine, 1..10);
    engine.sync().unwrap();
    drop(engine);
    let log = newest_log(folder.path());
    let whole = fs::read(&log).unwrap();
    let mut zeroed = whole.clone();
    zeroed[..BLOCK].fill(0);
    fs::write(&log, &zeroed).unwrap();
    assert!(matches!(open(folder.path()), Err(Error::Corrupt(_))));
    assert!(fs::read(&log).unwrap() == zeroed, "it is left as it is");
    fs::write(&log, whole).unwrap();
    assert_eq!(found(&open(folder.path()).unwrap()), 10);
}

/// The store is as good as before there was such a file, and gets another one.
#[test]
fn the_file_beside_the_log_may_be_damaged() {
    for damaged in ["", "nonsense, and a lot of it"] {
        let folder = tempfile::tempdir().unwrap();
        store(folder.path());
        fs::write(folder.path().join("data/SYNCED"), damaged).unwrap();
        let engine = open(folder.path()).unwrap();
        assert_eq!(found(&engine), 30);
        write(&engine, 30..40);
        engine.sync().unwrap();
        drop(engine);
        fs::write(newest_log(folder.path()), b"").unwrap();
        assert!(matches!(open(folder.path()), Err(Error::Corrupt(_))));
    }
}

#[test]
fn a_log_that_is_gone_is_missed() {
    let folder = tempfile::tempdir().unwrap();
    let (log, _) = store(folder.path());
    fs::write(&log, b"").unwrap();
    for _again in 0..2 {
        assert!(matches!(open(folder.path()), Err(Error::Corrupt(_))));
    }
}

#[test]
fn a_loss_can_be_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let (log, synced) = store(folder.path());
    let mut bytes = fs::read(&log).unwrap();
    bytes[synced / 2] ^= 1;
    fs::write(&log, bytes).unwrap();
    let accept = || {
        RocksEngine::accept_loss(directory(folder.path()), &OPTIONS, |engine| {
            let mut note = Batch::new();
            note.put(Family::Local, &b"left"[..], found(engine).to_be_bytes().to_vec());
            Ok(note)
        })
    };
    assert_eq!(accept(), Ok(true));
    assert_eq!(accept(), Ok(false), "nothing is missing any more");
    let engine = open(folder.path()).unwrap();
    let left = found(&engine);
    assert!((5..15).contains(&left), "{left}");
    assert_eq!(engine.get(Family::Local, b"left").unwrap().unwrap()[..], left.to_be_bytes());
    write(&engine, left..50);
    engine.sync().unwrap();
    drop(engine);
    assert_eq!(found(&open(folder.path()).unwrap()), 50);
}

/// Once they are flushed, large entries of the raft log are in blob files.
#[test]
fn a_damaged_blob_file_gives_no_wrong_entry() {
    let folder = tempfile::tempdir().unwrap();
    let engine = open(folder.path()).unwrap();
    write(&engine, 3..4);
    engine.flush().unwrap();
    drop(engine);
    let mut files = fs::read_dir(folder.path().join("data")).unwrap().map(|file| file.unwrap().path());
    let blob = files.find(|file| file.extension().is_some_and(|extension| extension == "blob")).unwrap();
    let (whole, key) = (fs::read(&blob).unwrap(), 3_u32.to_be_bytes());
    let is_noticed = |bytes: &[u8]| {
        fs::write(&blob, bytes).unwrap();
        let engine = match open(folder.path()) {
            Ok(engine) => engine,
            Err(error) => return matches!(error, Error::Corrupt(_)),
        };
        let snapshot = engine.snapshot();
        let mut iter = snapshot.iter(Family::Log, &key, &[0xff]);
        let scanned = iter.seek(&key).map(|()| iter.value().to_vec());
        let reads = [engine.get(Family::Log, &key).map(|entry| entry.unwrap().to_vec()), scanned];
        assert!(reads.iter().flatten().all(|entry| *entry == [7; 40_000]), "a wrong entry");
        reads.iter().all(|read| matches!(read, Err(Error::Corrupt(_))))
    };
    for at in [0, 35, 63, 100, whole.len() / 2, whole.len() - 40, whole.len() - 1] {
        let mut flipped = whole.clone();
        flipped[at] ^= 4;
        assert!(is_noticed(&flipped), "a bit in byte {at}");
        assert!(is_noticed(&whole[..at]), "only {at} bytes");
    }
    assert!(!is_noticed(&whole));
}
