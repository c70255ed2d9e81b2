//! Loads against writes on real threads, which the simulator cannot interleave.
//!
//! Each writer owns some rows, and must read back exactly what it has written. Readers keep loading the same rows. The engine
//! yields its thread where a race can happen, so that few cores suffice.

use std::sync::Arc;
use std::thread::{self, yield_now};

use bytes::Bytes;
use keyspace::Span;

use super::{SIZES, key, put, scan, seek, version, write};
use crate::cache::{CachedEngine, Found};
use crate::{
    Batch, Durability, Effort, Engine, Family, LogStore, MemoryDisk, MemoryEngine, Pressure, Result, SUFFIX_LEN,
    Snapshot, Stats,
};

const WRITES: u64 = 120;
/// Two share an index.
const ROWS: [u16; 3] = [1, 2, 101];

struct Yielding(MemoryEngine);

impl Engine for Yielding {
    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Found> {
        self.0.seek_suffix(prefix, suffix).inspect(|_| yield_now())
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        let snapshot = self.0.snapshot();
        yield_now();
        snapshot
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        yield_now();
        self.0.write(batch, durability)
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(family, key)
    }

    fn logs(&self) -> &dyn LogStore {
        self.0.logs()
    }

    fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    fn flush(&self) -> Result<()> {
        self.0.flush()
    }

    fn reclaim(&self, effort: Effort) -> Result<()> {
        self.0.reclaim(effort)
    }

    fn health(&self) -> Result<()> {
        self.0.health()
    }
}

impl Pressure for Yielding {}

impl Stats for Yielding {
    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64> {
        self.0.approximate_bytes(family, start, end)
    }
}

/// Writes in every way that the caches know. The deletions evict the row, so that it is loaded again.
fn write_and_read_back(cache: &CachedEngine, row: u16) {
    let mut suffixes = Vec::new();
    for number in 0..WRITES {
        let (suffix, mut deletion) = (u64::MAX - number, Batch::new());
        match number % 5 {
            0 | 3 => {
                write(cache, &put([row], suffix, 5));
                suffixes.push(suffix);
            }
            1 => {
                cache.ingest(&put([row], suffix, 9).into()).unwrap();
                suffixes.push(suffix);
            }
            2 => {
                deletion.delete(Family::Data, version(row, suffixes.pop().unwrap()));
                write(cache, &deletion);
            }
            _ => {
                deletion.delete_range(Family::Data, key(row), key(row + 1));
                write(cache, &deletion);
                cache.release_stale();
                suffixes.clear();
            }
        }
        yield_now();
        let found = seek(cache, row, 0).map(|(suffix, _)| u64::from_be_bytes(suffix));
        assert_eq!(found.as_ref(), suffixes.last(), "row {row} after write {number}");
    }
}

#[test]
fn a_load_never_hides_a_write() {
    for (span_bytes, row_bytes) in SIZES {
        let engine = Arc::new(Yielding(MemoryEngine::open(&MemoryDisk::new())));
        let cache = &CachedEngine::new(engine, span_bytes, row_bytes).with_checks(true);
        thread::scope(|scope| {
            for row in ROWS {
                let writer = scope.spawn(move || write_and_read_back(cache, row));
                scope.spawn(move || {
                    for round in (0_u64..).take_while(|_| !writer.is_finished()) {
                        match round % 8 {
                            turn @ (0 | 4) => drop(scan(cache, &Span::new(key(row - 1), key(row + 2)), turn == 0)),
                            _ => drop(seek(cache, row, 0)),
                        }
                        yield_now();
                    }
                });
            }
        });
    }
}
