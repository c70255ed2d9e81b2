//! Reading the segments at startup, and telling a torn tail from the loss of synced writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::files::{Directory, File, list_segments, segment_name};
use super::index::Index;
use super::record::{Decoded, Location, Position, Record};
use super::writer::{MARK_FILE, SyncedMark};
use crate::encryption::Keyring;
use crate::{Batch, Operation, Result};

/// The log as far as it can be read. Reading changes nothing on disk.
pub struct Recovered {
    pub(super) directory: Box<dyn Directory>,
    pub(super) keyring: Option<Arc<Keyring>>,
    pub(super) index: Index,
    pub(super) segments: BTreeMap<u32, Arc<dyn File>>,
    /// The end of the last complete batch.
    pub(super) end: Position,
    /// The synced position, according to the [`SyncedMark`].
    synced: Option<Position>,
    /// The writes to the column families, each batch with its end.
    pub(super) state_batches: Vec<(Position, Batch)>,
    /// The oldest segment that the log needs.
    first_needed: u32,
    /// The segments after the first damaged record.
    unreachable: Vec<u32>,
}

impl Recovered {
    /// An empty directory is an empty log.
    pub fn read(directory: Box<dyn Directory>) -> Result<Recovered> {
        Recovered::read_with(directory, None)
    }

    /// With a keyring, the log may have sealed records, and seals all new ones. The newest key must not have sealed any yet.
    pub(crate) fn read_with(directory: Box<dyn Directory>, keyring: Option<Arc<Keyring>>) -> Result<Recovered> {
        let numbers = list_segments(&*directory)?;
        let has_mark = directory.list()?.iter().any(|name| name == MARK_FILE);
        let synced = if has_mark { SyncedMark::open(&*directory)?.read()? } else { None };
        let mut log = Recovered {
            directory,
            index: Index::new(keyring.is_some()),
            keyring,
            segments: BTreeMap::new(),
            end: Position::start_of(numbers.first().copied().unwrap_or(1)),
            synced,
            state_batches: Vec::new(),
            first_needed: 1,
            unreachable: Vec::new(),
        };
        for segment in numbers {
            match log.end == Position::start_of(segment) {
                true => log.read_segment(segment)?,
                false => log.unreachable.push(segment),
            }
        }
        Ok(log)
    }

    /// True if the directory has no segment.
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    pub fn has_records(&self) -> bool {
        self.end > Position::start_of(1)
    }

    /// Describes the synced writes that are missing, if there are any. The state of the engine includes the log up to
    /// `applied`.
    pub fn loss(&self, applied: Position) -> Option<String> {
        if self.end < applied.max(self.synced.unwrap_or_default()) || !self.unreachable.is_empty() {
            return Some(format!("{} is damaged or ends at byte {}", segment_name(self.end.segment), self.end.offset));
        }
        let lacks_first = self.segments.first_key_value().is_some_and(|(first, _)| *first > self.first_needed);
        lacks_first.then(|| format!("{} is missing", segment_name(self.first_needed)))
    }

    fn read_segment(&mut self, segment: u32) -> Result<()> {
        let file = self.directory.open(&segment_name(segment))?;
        let bytes = file.read_all()?;
        self.segments.insert(segment, file);
        let (mut at, mut batch) = (self.end, Vec::new());
        while let Some(Decoded { record, location, ends_batch }) =
            Record::decode(at, &bytes[at.offset as usize..], self.keyring.as_deref())
        {
            if record == Record::End {
                self.end = Position::start_of(segment + 1);
                break;
            }
            at = location.end();
            batch.push((record, location));
            if ends_batch {
                self.end = at;
                self.apply(batch.drain(..));
            }
        }
        Ok(())
    }

    fn apply(&mut self, batch: impl Iterator<Item = (Record, Location)>) {
        let mut state = Batch::new();
        for (record, location) in batch {
            match record {
                Record::State(Operation::Put { family, key, value }) => state.put(family, key, value),
                Record::State(Operation::Delete { family, key }) => state.delete(family, key),
                Record::State(Operation::DeleteRange { family, start, end }) => state.delete_range(family, start, end),
                Record::Purged(first) => self.first_needed = first,
                record => self.index.apply(record, location),
            }
        }
        if !state.is_empty() {
            self.state_batches.push((self.end, state));
        }
    }

    /// Removes everything after the last complete batch, and makes the rest durable. Returns the file to continue in.
    pub(super) fn repair(&mut self) -> Result<Arc<dyn File>> {
        for segment in self.unreachable.drain(..).rev() {
            self.directory.remove(&segment_name(segment))?;
        }
        if let Some((segment, file)) = self.segments.last_key_value() {
            if *segment == self.end.segment {
                file.truncate(self.end.offset)?;
            }
            // After a failed sync the page cache has data that the kernel no longer tries to write, so it is written again.
            let from = self.synced.filter(|synced| synced.segment == *segment).map_or(0, |synced| synced.offset);
            let mut unsynced = vec![0; file.size()?.saturating_sub(from) as usize];
            if !unsynced.is_empty() {
                file.read_at(from, &mut unsynced)?;
                file.write_at(from, &unsynced)?;
            }
            file.sync()?;
        }
        let file = self.directory.open(&segment_name(self.end.segment))?;
        self.segments.insert(self.end.segment, file.clone());
        Ok(file)
    }
}
