//! # The engine of tests and of the simulator
//!
//! [`MemoryDisk`] is what survives a crash. [`MemoryEngine`] is an open handle on it, with the state that a running
//! process sees.
//!
//! ## What a crash leaves
//! The raft logs are the production [segmented log](crate::log) over files in memory. [`MemoryDisk::crash`] tears their
//! unsynced writes at any byte.
//!
//! Of the column families, the disk keeps the state at the last explicit flush and the batches written since. A crash keeps
//! any prefix of those, because RocksDB may have flushed by itself. The logged ones among the rest come back from the log.
//! An ingested batch of any size may have become a file, and survive by itself, unless it overlaps an earlier one that is lost.
//!
//! Every call on a handle from before the crash fails.
//!
//! Tests inject I/O errors through [`Faults`].

mod disk;
mod engine;
pub(crate) mod files;
mod versioned;

pub use disk::{Faults, LogChanges, MemoryDisk};
pub use engine::MemoryEngine;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Durability, Engine, Error, Family, LogChange};

    fn put(engine: &MemoryEngine, key: &'static str, durability: Durability) -> crate::Result<()> {
        let mut batch = Batch::new();
        batch.put(Family::Local, key, "value");
        engine.write(&batch, durability)
    }

    fn vote(engine: &MemoryEngine, range: u64) -> (u64, LogChange) {
        let (mut batch, change) = (Batch::new(), LogChange::HardState("vote".into()));
        batch.change_log(range, change.clone());
        engine.write(&batch, Durability::Logged).unwrap();
        (range, change)
    }

    #[test]
    fn a_crash_loses_only_writes_that_are_not_durable() {
        const LUCKY: u64 = u64::MAX;
        // The random choices decide whether RocksDB has flushed by itself, up to which batch, and where the log is
        // torn.
        for (choices, left) in [
            (&[0][..], [true, false, false]),
            (&[0, LUCKY], [true, false, true]),
            (&[1, LUCKY, 0], [true, true, false]),
            (&[1, LUCKY, LUCKY], [true, true, true]),
        ] {
            let disk = MemoryDisk::new();
            let engine = MemoryEngine::open(&disk);
            put(&engine, "synced", Durability::Logged).unwrap();
            engine.sync().unwrap();
            vote(&engine, 7);
            put(&engine, "memory", Durability::Unlogged).unwrap();
            let mut draws = choices.iter();
            disk.crash(&mut |bound| draws.next().copied().unwrap_or_default().min(bound - 1));
            assert!(matches!(engine.sync(), Err(Error::Disk(_))), "a handle from before the crash is dead");
            let engine = MemoryEngine::open(&disk);
            let has = |key: &str| engine.get(Family::Local, key.as_bytes()).unwrap().is_some();
            let has_vote = engine.logs().state(7).unwrap().hard_state.is_some();
            assert_eq!([has("synced"), has("memory"), has_vote], left, "{choices:?}");
        }
    }

    #[test]
    fn an_ingested_batch_survives_earlier_writes_unless_it_overlaps_them() {
        let batch = |keys: &[&'static str]| {
            let mut batch = Batch::new();
            keys.iter().for_each(|key| batch.put(Family::Data, *key, "value"));
            batch
        };
        let disk = MemoryDisk::new();
        let engine = MemoryEngine::open(&disk);
        engine.write(&batch(&["b"]), Durability::Unlogged).unwrap();
        engine.ingest(&batch(&["a", "c"]).into()).unwrap();
        engine.ingest(&batch(&["d"]).into()).unwrap();
        let mut no_flush = Some(0);
        disk.crash(&mut |bound| no_flush.take().unwrap_or(bound - 1));
        let engine = MemoryEngine::open(&disk);
        let left = [b"a", b"b", b"d"].map(|key| engine.get(Family::Data, key).unwrap().is_some());
        assert_eq!(left, [false, false, true]);
    }

    #[test]
    fn the_engine_stays_failed_after_an_error() {
        for faults in
            [Faults { fail_sync: Some(1), ..Faults::default() }, Faults { full_at_write: Some(2), ..Faults::default() }]
        {
            let disk = MemoryDisk::new();
            let engine = MemoryEngine::open(&disk);
            disk.set_faults(faults);
            let failed = put(&engine, "synced", Durability::Logged)
                .and_then(|()| put(&engine, "tail", Durability::Logged))
                .and_then(|()| engine.sync())
                .unwrap_err();
            assert!(failed.is_fatal());
            assert_eq!(put(&engine, "tail", Durability::Logged), Err(failed.clone()));
            assert_eq!(engine.get(Family::Local, b"synced"), Err(failed));
        }
    }

    #[test]
    fn a_bad_block_fails_its_read_but_not_the_engine() {
        let disk = MemoryDisk::new();
        let engine = MemoryEngine::open(&disk);
        disk.set_faults(Faults { corrupt_read: Some(2), ..Faults::default() });
        assert!(engine.get(Family::Local, b"a").is_ok());
        assert!(matches!(engine.get(Family::Local, b"a"), Err(Error::Corrupt(_))));
        assert!(engine.get(Family::Local, b"a").is_ok());
    }

    #[test]
    fn an_observer_sees_what_was_written_and_everything_after_a_crash() {
        let disk = MemoryDisk::new();
        let engine = MemoryEngine::open(&disk);
        let synced = vec![(7, LogChange::Reset { index: 0, term: 0 }), vote(&engine, 7)];
        engine.sync().unwrap();
        assert_eq!(disk.look(), Ok(LogChanges::Everything(synced.clone())));
        let unsynced = vec![vote(&engine, 8)];
        assert_eq!(disk.look(), Ok(LogChanges::Written(unsynced)));
        assert_eq!(disk.look(), Ok(LogChanges::Written(Vec::new())));
        disk.crash(&mut |_| 0);
        assert_eq!(disk.look(), Ok(LogChanges::Everything(synced)));
    }

    #[test]
    fn a_cursor_that_reads_ahead_shows_its_snapshot() {
        let engine = MemoryEngine::open(&MemoryDisk::new());
        let write = |numbers: std::ops::Range<u8>, value: &'static str| {
            let mut batch = Batch::new();
            numbers.for_each(|number| batch.put(Family::Local, vec![number], value));
            engine.write(&batch, Durability::Logged).unwrap();
        };
        write(0..200, "old");
        let snapshot = engine.snapshot();
        let mut iter = snapshot.iter(Family::Local, &[], &[255]);
        iter.seek(&[]).unwrap();
        for number in 0..200 {
            write(number..number + 1, "new");
            write(200 + number / 4..201 + number / 4, "added");
            assert_eq!((iter.key(), iter.value()), (&[number][..], &b"old"[..]));
            if number == 100 {
                iter.prev().unwrap();
                assert_eq!(iter.key(), [99]);
                iter.next().unwrap();
            }
            iter.next().unwrap();
        }
        assert!(!iter.valid());
        drop(iter);
        drop(snapshot);
        assert_eq!(engine.get(Family::Local, &[7]).unwrap().unwrap(), "new");
    }
}
