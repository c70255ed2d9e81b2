//! The log's files after a power failure or disk damage, and the conversion of a store of format 1 that has them. The
//! unacknowledged tail may be torn in any way, and the loss of synced writes must be detected.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::{DB, DBCompressionType, WriteBatch};
use storage::{Batch, Durability, Engine, Error, Family, LogEntry, RaftLog, RocksEngine, RocksOptions, StoreDirectory};
use tempfile::TempDir;

const OPTIONS: RocksOptions = RocksOptions { cache_bytes: 1 << 20, memtable_bytes: 4 << 20, background_jobs: 1 };
const FORMATS: [u32; 2] = [1, 2];
const RANGE: u64 = 7;

struct Store(TempDir);

impl Store {
    fn new(format: u32) -> Store {
        let store = Store(tempfile::tempdir().unwrap());
        store.set_format(format);
        store
    }

    /// 20 synced entries. Also returns the newest file of the log, and its synced bytes.
    fn filled(format: u32) -> (Store, PathBuf, Vec<u8>) {
        let store = Store::new(format);
        let writer = store.writer();
        writer.append_synced(1..21);
        let file = store.newest_file();
        drop(writer);
        let mut synced = fs::read(&file).unwrap();
        synced.truncate(synced.iter().rposition(|byte| *byte != 0).unwrap() + 1);
        (store, file, synced)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn set_format(&self, format: u32) {
        let text = format!("cairn store\nformat {format}\ntoken 0000000000000001\n");
        fs::write(self.path("STORE"), format!("{text}checksum {:08x}\n", crc32fast::hash(text.as_bytes()))).unwrap();
    }

    fn has_format(&self, format: u32) -> bool {
        fs::read_to_string(self.path("STORE")).unwrap().contains(&format!("format {format}"))
    }

    /// The folder of the log's files and of its `SYNCED` file.
    fn log_folder(&self) -> PathBuf {
        self.path(if self.has_format(1) { "data" } else { "data/log" })
    }

    fn newest_file(&self) -> PathBuf {
        files(&self.log_folder(), "log").max().unwrap()
    }

    fn open(&self) -> Result<RocksEngine, Error> {
        RocksEngine::open(StoreDirectory::open(self.0.path())?, &OPTIONS)
    }

    fn writer(&self) -> Box<dyn Writer> {
        if self.has_format(1) { Box::new(Format1::open(self)) } else { Box::new(self.open().unwrap()) }
    }

    /// The store opens and has this many entries, and what is synced from then on survives.
    fn check_continues_after(&self, count: Range<u64>, case: &str) {
        let engine = self.open().unwrap_or_else(|error| panic!("{case}: {error}"));
        let left = found(&engine);
        assert!(count.contains(&left), "{case}: {left}");
        append(&engine, left + 1..41);
        engine.sync().unwrap();
        drop(engine);
        assert_eq!(found(&self.open().unwrap()), 40, "{case}");
    }
}

trait Writer {
    fn append_synced(&self, indexes: Range<u64>);
}

impl Writer for RocksEngine {
    fn append_synced(&self, indexes: Range<u64>) {
        append(self, indexes);
        self.sync().unwrap();
    }
}

/// Writes a store as the releases of format 1 did.
struct Format1(DB);

impl Format1 {
    const FAMILIES: [&str; 3] = ["default", "local", "log"];

    fn open(store: &Store) -> Format1 {
        let mut options = rocksdb::Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_track_and_verify_wals_in_manifest(true);
        options.set_compression_type(DBCompressionType::None);
        options.set_enable_blob_files(true);
        options.set_min_blob_size(32 << 10);
        let families = Format1::FAMILIES.map(|name| (name, options.clone()));
        Format1(DB::open_cf_with_opts(&options, store.path("data"), families).unwrap())
    }

    /// Writes the batch `number`, with one value of the range's log.
    fn put(&self, number: u64, suffix: &[u8], body: &[u8]) {
        let (key, mut batch) = ([&RANGE.to_be_bytes()[..], suffix].concat(), WriteBatch::default());
        let checksum = crc32fast::hash(&[&key[..], body].concat()).to_be_bytes();
        batch.put_cf(self.0.cf_handle("log").unwrap(), key, [&checksum[..], body].concat());
        batch.put("n", number.to_be_bytes());
        self.0.write(batch).unwrap();
    }

    fn append(&self, indexes: Range<u64>) {
        for LogEntry { index, term, kind, data } in indexes.map(entry) {
            let body = [&[1][..], &term.to_be_bytes(), &[kind], &data].concat();
            self.put(index, &[&[0x10][..], &index.to_be_bytes()].concat(), &body);
        }
    }

    fn flush(&self) {
        Format1::FAMILIES.iter().for_each(|name| self.0.flush_cf(self.0.cf_handle(name).unwrap()).unwrap());
    }
}

impl Writer for Format1 {
    fn append_synced(&self, indexes: Range<u64>) {
        let number = (indexes.end - 1).to_be_bytes();
        self.append(indexes);
        self.0.flush_wal(true).unwrap();
        let mark = [&number[..], &crc32fast::hash(&number).to_be_bytes()].concat();
        fs::write(self.0.path().join("SYNCED"), mark).unwrap();
    }
}

fn files(folder: &Path, extension: &'static str) -> impl Iterator<Item = PathBuf> + use<> {
    let paths = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    paths.filter(move |path| path.extension().is_some_and(|found| found == extension))
}

fn log(engine: &RocksEngine) -> RaftLog {
    RaftLog::open(Arc::new(engine.clone()), RANGE).unwrap()
}

/// Some are larger than a block of RocksDB's log.
fn entry(index: u64) -> LogEntry {
    LogEntry { index, term: 1, kind: 0, data: vec![7; if index % 10 == 4 { 40_000 } else { 100 }].into() }
}

/// One batch for each entry.
fn append(engine: &RocksEngine, indexes: Range<u64>) {
    let mut log = log(engine);
    for index in indexes {
        let mut batch = Batch::new();
        log.append(&[entry(index)], &mut batch);
        engine.write(&batch, Durability::Logged).unwrap();
    }
}

/// Checks the entries, and returns the last index.
fn found(engine: &RocksEngine) -> u64 {
    let log = log(engine);
    let indexes = log.first_index()..log.last_index() + 1;
    assert!(log.entries(indexes.clone(), u64::MAX).unwrap() == indexes.map(entry).collect::<Vec<_>>());
    log.last_index()
}

#[test]
fn an_unsynced_tail_may_be_torn() {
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
        for (format, is_newest) in [(1, true), (1, false), (2, true)] {
            let store = Store::new(format);
            let writer = store.writer();
            writer.append_synced(1..21);
            let (file, mark) = (store.newest_file(), store.log_folder().join("SYNCED"));
            let synced = fs::read(&file).unwrap().iter().rposition(|byte| *byte != 0).unwrap() + 1;
            let earlier_mark = fs::read(&mark).unwrap();
            // The power fails during the next sync.
            writer.append_synced(21..31);
            drop(writer);
            fs::write(&mark, earlier_mark).unwrap();
            let mut bytes = fs::read(&file).unwrap();
            tear(&mut bytes, synced);
            fs::write(&file, bytes).unwrap();
            if !is_newest {
                // RocksDB starts its next log without syncing this one.
                fs::write(file.with_file_name("000999.log"), b"").unwrap();
            }
            store.check_continues_after(20..30, &format!("format {format}, tear {number}, newest {is_newest}"));
        }
    }
}

#[test]
fn a_wal_that_is_torn_from_its_beginning_lacks_nothing() {
    let tears: [fn(&mut Vec<u8>); 4] =
        [|log| log.truncate(5), |log| log.truncate(50), |log| log.fill(0), |log| log[6] ^= 4];
    for (number, tear) in tears.into_iter().enumerate() {
        let store = Store::new(1);
        let old = Format1::open(&store);
        old.append_synced(1..21);
        // The synced writes are now in SST files, and a new log begins.
        old.flush();
        old.append(21..31);
        drop(old);
        let mut bytes = fs::read(store.newest_file()).unwrap();
        tear(&mut bytes);
        fs::write(store.newest_file(), bytes).unwrap();
        store.check_continues_after(20..21, &format!("tear {number}"));
    }
}

#[test]
fn damage_to_synced_writes_is_detected() {
    for format in FORMATS {
        let (store, file, whole) = Store::filled(format);
        let refused = |bytes: &[u8], what: &str| {
            fs::write(&file, bytes).unwrap();
            let Err(error) = store.open() else {
                panic!("format {format}, {what}: it opens as if nothing were missing")
            };
            assert!(matches!(&error, Error::Corrupt(_)), "format {format}, {what}: {error}");
            let (text, name) = (error.to_string(), file.file_name().unwrap().to_str().unwrap());
            assert!(text.contains(name) && text.contains("\"Disks\" in the manual"), "{what}: {text}");
            assert!(fs::read(&file).unwrap() == bytes, "format {format}, {what}: the file is left as it is");
        };
        // The segmented log's own tests flip every byte. In RocksDB's, one bit of a record's type makes it loop endlessly.
        let (every, stride) = if format == 1 { (300, 509) } else { (2, 20_000) };
        for at in (0..every).chain((every..whole.len()).step_by(stride)) {
            let mut flipped = whole.clone();
            flipped[at] ^= 4;
            refused(&flipped, &format!("a bit in byte {at}"));
        }
        for length in [whole.len() / 2 + 1, whole.len() - 1] {
            refused(&whole[..length], &format!("{length} bytes"));
        }
        // RocksDB takes zeros for the unused end of a block, and goes on in the next one.
        refused(&[&[0; 32 << 10], &whole[32 << 10..]].concat(), "a block of zeros");
        fs::write(&file, &whole).unwrap();
        assert_eq!(found(&store.open().unwrap()), 20);
    }
}

/// A damaged `SYNCED` file is ignored and replaced.
#[test]
fn the_file_beside_the_log_may_be_damaged() {
    for format in FORMATS {
        for damaged in ["", "nonsense, and a lot of it"] {
            let (store, ..) = Store::filled(format);
            fs::write(store.log_folder().join("SYNCED"), damaged).unwrap();
            let engine = store.open().unwrap();
            assert_eq!(found(&engine), 20);
            append(&engine, 21..31);
            engine.sync().unwrap();
            drop(engine);
            fs::write(store.newest_file(), b"").unwrap();
            assert!(matches!(store.open(), Err(Error::Corrupt(_))), "format {format}");
        }
    }
}

#[test]
fn a_missing_log_is_detected() {
    let (emptied, removed) = (FORMATS.map(Store::filled), Store::filled(2));
    emptied.iter().for_each(|(_, file, _)| fs::write(file, b"").unwrap());
    fs::remove_dir_all(removed.0.log_folder()).unwrap();
    for (store, ..) in emptied.iter().chain([&removed]) {
        for _again in 0..2 {
            assert!(matches!(store.open(), Err(Error::Corrupt(_))));
        }
    }
}

#[test]
fn a_loss_can_be_accepted() {
    for format in FORMATS {
        let (store, file, mut bytes) = Store::filled(format);
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(&file, bytes).unwrap();
        let accept = |outcome: Result<(), Error>| {
            RocksEngine::accept_loss(StoreDirectory::open(store.0.path())?, &OPTIONS, |engine| {
                let mut note = Batch::new();
                note.put(Family::Local, "left", found(engine).to_be_bytes().to_vec());
                outcome.map(|()| note)
            })
        };
        if format == 1 {
            let refusal = accept(Ok(())).unwrap_err().to_string();
            assert!(refusal.contains("repair it with release 0173976") && store.has_format(1), "{refusal}");
            continue;
        }
        assert!(accept(Err(Error::Unusable("interrupted".to_owned()))).is_err());
        assert!(matches!(store.open(), Err(Error::Corrupt(_))), "format {format}: it is not accepted yet");
        assert_eq!(accept(Ok(())), Ok(true));
        assert_eq!(accept(Ok(())), Ok(false), "nothing is missing any more");
        let engine = store.open().unwrap();
        assert_eq!(engine.get(Family::Local, b"left").unwrap().unwrap()[..], found(&engine).to_be_bytes());
        drop(engine);
        store.check_continues_after(4..15, &format!("format {format}"));
    }
}

/// Once they are flushed, large entries of a store of format 1 are in blob files.
#[test]
fn a_damaged_blob_file_gives_no_wrong_entry() {
    let store = Store::new(1);
    let old = Format1::open(&store);
    old.append_synced(1..5);
    old.flush();
    drop(old);
    let blob = files(&store.path("data"), "blob").next().unwrap();
    let whole = fs::read(&blob).unwrap();
    let is_noticed = |bytes: &[u8]| {
        fs::write(&blob, bytes).unwrap();
        let read = store.open().and_then(|engine| engine.logs().entries(RANGE, 4..5, 0));
        assert!(read.iter().all(|entries| *entries == [entry(4)]), "a wrong entry");
        assert_eq!(store.has_format(2), read.is_ok(), "only an intact store is converted");
        matches!(read, Err(Error::Corrupt(_)))
    };
    for at in [0, 35, 63, 100, whole.len() / 2, whole.len() - 40, whole.len() - 1] {
        let mut flipped = whole.clone();
        flipped[at] ^= 4;
        assert!(is_noticed(&flipped), "a bit in byte {at}");
        assert!(is_noticed(&whole[..at]), "only {at} bytes");
    }
    assert!(!is_noticed(&whole));
}

#[test]
fn a_conversion_keeps_the_log_and_survives_a_crash_on_either_side_of_the_switch() {
    let store = Store::new(1);
    let old = Format1::open(&store);
    old.0.put_cf(old.0.cf_handle("local").unwrap(), "key", "value").unwrap();
    old.put(1, &[0x01], b"vote");
    old.put(2, &[0x02], &[3_u64.to_be_bytes(), 1_u64.to_be_bytes()].concat());
    old.append_synced(4..17);
    drop(old);
    let state = storage::LogState { hard_state: Some("vote".into()), begin: (3, 1), last: 16 };

    // A directory in the place of the new STORE file fails the switch, after the logs were copied.
    fs::create_dir(store.path("STORE.new")).unwrap();
    assert!(store.open().is_err() && store.has_format(1));
    fs::remove_dir(store.path("STORE.new")).unwrap();
    let switched = Store::new(2);
    for folder in ["data", "data/log"] {
        fs::create_dir(switched.path(folder)).unwrap();
        for file in fs::read_dir(store.path(folder)).unwrap().map(Result::unwrap).filter(|file| file.path().is_file()) {
            fs::copy(file.path(), switched.path(folder).join(file.file_name())).unwrap();
        }
    }
    fs::write(store.path("data/log/0000000001.log"), "a copy that a crash has torn").unwrap();

    for store in [store, switched] {
        let engine = store.open().unwrap();
        assert!(store.has_format(2) && !store.path("data/SYNCED").exists());
        assert_eq!(engine.logs().state(RANGE).unwrap(), state);
        assert_eq!(engine.get(Family::Local, b"key").unwrap().unwrap(), "value");
        drop(engine);
        store.check_continues_after(16..17, "converted");
    }
}
