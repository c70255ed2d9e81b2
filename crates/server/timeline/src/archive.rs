//! Keeps a node's timeline in its own store, outside all ranges, so that it survives a restart.
//!
//! A record never changes: a merged sample has another interval, and so another key. A save therefore writes the records whose
//! keys are new, and deletes the keys that are gone.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use storage::{Batch, Durability, Effort, Engine, Family};

const PREFIX: &[u8] = b"n/timeline/";

/// The store flushes by the bytes that ranges apply. On an idle node, these records would pile up in the log and in memory.
const FLUSH_BYTES: usize = 8 << 20;

/// The byte after [`PREFIX`].
#[derive(Clone, Copy)]
pub enum Track {
    Traffic = 1,
    Resources = 2,
    Periods = 3,
    Events = 4,
}

pub struct Archive {
    engine: Arc<dyn Engine>,
    stored: BTreeSet<Vec<u8>>,
    unflushed_bytes: usize,
}

/// The records that the archive is to have from now on.
pub struct Save<'a> {
    archive: &'a mut Archive,
    kept: BTreeSet<Vec<u8>>,
    batch: Batch,
}

impl Archive {
    pub fn new(engine: Arc<dyn Engine>) -> Archive {
        Archive { engine, stored: BTreeSet::new(), unflushed_bytes: 0 }
    }

    /// The records of a track, in the order of their ids. A node starts without those that it cannot read.
    pub fn load<T>(&mut self, track: Track, decode: fn(Bytes) -> Option<T>) -> Vec<T> {
        let records =
            self.read(track).inspect_err(|error| tracing::warn!(%error, "the console's history is unreadable"));
        records.unwrap_or_default().into_iter().filter_map(decode).collect()
    }

    fn read(&mut self, track: Track) -> storage::Result<Vec<Bytes>> {
        let (start, end, snapshot) = (key(track, (0, 0)), key(track, (u64::MAX, u64::MAX)), self.engine.snapshot());
        let (mut iter, mut records) = (snapshot.iter(Family::Local, &start, &end), Vec::new());
        iter.seek(&start)?;
        while iter.valid() {
            self.stored.insert(iter.key().to_vec());
            records.push(Bytes::copy_from_slice(iter.value()));
            iter.next()?;
        }
        Ok(records)
    }

    pub fn begin_save(&mut self) -> Save<'_> {
        Save { archive: self, kept: BTreeSet::new(), batch: Batch::new() }
    }
}

impl Save<'_> {
    pub fn keep(&mut self, track: Track, id: (u64, u64), encode: &dyn Fn() -> Vec<u8>) {
        let key = key(track, id);
        if !self.archive.stored.contains(&key) {
            self.batch.put(Family::Local, key.clone(), encode());
        }
        self.kept.insert(key);
    }

    /// Blocks until the records are durable.
    pub fn commit(self) -> storage::Result<()> {
        let Save { archive, kept, mut batch } = self;
        for gone in archive.stored.difference(&kept) {
            batch.delete(Family::Local, gone.clone());
        }
        if batch.is_empty() {
            return Ok(());
        }
        archive.engine.write(&batch, Durability::Logged)?;
        archive.engine.sync()?;
        archive.stored = kept;
        archive.unflushed_bytes += batch.bytes();
        if archive.unflushed_bytes >= FLUSH_BYTES {
            archive.unflushed_bytes = 0;
            archive.engine.flush()?;
            archive.engine.reclaim(Effort::Proportionate)?;
        }
        Ok(())
    }
}

fn key(track: Track, id: (u64, u64)) -> Vec<u8> {
    [PREFIX, &[track as u8][..], &id.0.to_be_bytes()[..], &id.1.to_be_bytes()[..]].concat()
}

#[cfg(test)]
mod tests {
    use storage::{MemoryDisk, MemoryEngine};

    use super::*;

    #[test]
    fn a_save_writes_only_new_records_and_deletes_the_rest() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::open(&MemoryDisk::new()));
        let reopen_and_save = |ids: &[u64], value: u8| {
            let mut archive = Archive::new(engine.clone());
            let found = archive.load(Track::Events, |record| record.first().copied());
            let mut save = archive.begin_save();
            ids.iter().for_each(|id| save.keep(Track::Events, (*id, 0), &|| vec![value]));
            save.commit().unwrap();
            found
        };
        assert!(reopen_and_save(&[1, 2], 7).is_empty());
        assert_eq!(reopen_and_save(&[2, 3], 8), [7, 7]);
        assert_eq!(reopen_and_save(&[], 9), [7, 8]);
    }
}
