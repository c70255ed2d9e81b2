//! The in-memory index of the segmented log: where each live entry of each range is.
//!
//! Recovery feeds it the same records as a running log does, but starts in the middle of their history. Entries from purged
//! segments are holes until their moved copies arrive.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::record::{ENTRY_OVERHEAD, Location, Record};
use crate::encryption::SEAL_LEN;
use crate::log_store::{ReadBudget, missing_entry};
use crate::{LogChange, LogState, Result};

pub struct Index {
    /// The bytes of an entry's record besides its data.
    overhead: usize,
    ranges: BTreeMap<u64, RangeLog>,
}

#[derive(Default)]
struct RangeLog {
    /// The hard state and the truncation point each have the segment of their record.
    hard_state: Option<(Bytes, u32)>,
    begin: Option<((u64, u64), u32)>,
    /// The index of the first of `entries`.
    first: u64,
    entries: VecDeque<Location>,
}

/// An entry whose record is not known.
const HOLE: Location = Location { segment: 0, len: 0, offset: 0 };

/// An entry that is still needed.
#[derive(Clone, Copy, Debug)]
pub struct LiveEntry {
    pub range: u64,
    pub index: u64,
    pub location: Location,
}

impl Index {
    pub fn new(is_sealed: bool) -> Index {
        Index { overhead: ENTRY_OVERHEAD + if is_sealed { SEAL_LEN } else { 0 }, ranges: BTreeMap::new() }
    }

    pub fn apply(&mut self, record: Record, at: Location) {
        match record {
            Record::Change(range, LogChange::Erase) => drop(self.ranges.remove(&range)),
            Record::Change(range, change) => self.ranges.entry(range).or_default().change(change, at),
            Record::Moved(range, entry) => self.ranges.entry(range).or_default().set(entry.index, at),
            Record::State(_) | Record::Purged(_) | Record::End => {}
        }
    }

    pub fn ranges(&self) -> Vec<u64> {
        self.ranges.keys().copied().collect()
    }

    pub fn state(&self, range: u64) -> Result<LogState> {
        let Some(log) = self.ranges.get(&range) else { return Ok(LogState::default()) };
        let begin = log.begin.map_or((0, 0), |(begin, _)| begin);
        let last = if log.entries.is_empty() { begin.0 } else { log.first + log.entries.len() as u64 - 1 };
        match (begin.0 + 1..=last).find(|index| log.get(*index).is_none()) {
            Some(index) => Err(missing_entry(range, index)),
            None => Ok(LogState { hard_state: log.hard_state.clone().map(|(state, _)| state), begin, last }),
        }
    }

    pub fn location(&self, range: u64, index: u64) -> Option<Location> {
        self.ranges.get(&range)?.get(index)
    }

    /// See [`LogStore::entries`](crate::LogStore::entries).
    pub fn locate(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LiveEntry>> {
        let (mut found, mut budget) = (Vec::new(), ReadBudget::new(bytes_max));
        for index in indexes {
            let location = self.location(range, index).ok_or_else(|| missing_entry(range, index))?;
            if !budget.admits((location.len as usize).saturating_sub(self.overhead)) {
                break;
            }
            found.push(LiveEntry { range, index, location });
        }
        Ok(found)
    }

    /// See [`LogStore::bytes_through`](crate::LogStore::bytes_through).
    pub fn bytes_through(&self, range: u64, index: u64) -> u64 {
        let entries = self.ranges.get(&range).into_iter().flat_map(|log| (log.first..=index).zip(&log.entries));
        entries.map(|(_, at)| u64::from(at.len).saturating_sub(self.overhead as u64)).sum()
    }

    /// The entries from this range and index on.
    pub fn live_entries(&self, from: (u64, u64)) -> impl Iterator<Item = LiveEntry> {
        let all = self.ranges.range(from.0..).flat_map(move |(range, log)| {
            let skipped = if *range == from.0 { from.1.saturating_sub(log.first) } else { 0 };
            let entries = (log.first + skipped..).zip(log.entries.iter().skip(skipped as usize));
            entries.map(|(index, at)| LiveEntry { range: *range, index, location: *at })
        });
        all.filter(|entry| entry.location != HOLE)
    }

    /// Records that repeat the hard states and the truncation points that are stored below `segment`.
    pub fn states_below(&self, segment: u32) -> Vec<Record> {
        let mut records = Vec::new();
        for (range, log) in &self.ranges {
            if let Some((state, _)) = log.hard_state.as_ref().filter(|(_, at)| *at < segment) {
                records.push(Record::Change(*range, LogChange::HardState(state.clone())));
            }
            if let Some(((index, term), _)) = log.begin.filter(|(_, at)| *at < segment) {
                records.push(Record::Change(*range, LogChange::Truncate { index, term }));
            }
        }
        records
    }
}

impl RangeLog {
    fn get(&self, index: u64) -> Option<Location> {
        let position = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.entries.get(position).copied().filter(|location| *location != HOLE)
    }

    fn change(&mut self, change: LogChange, at: Location) {
        match change {
            LogChange::Append(entry) => {
                self.entries.truncate(entry.index.saturating_sub(self.first) as usize);
                self.set(entry.index, at);
            }
            LogChange::HardState(state) => self.hard_state = Some((state, at.segment)),
            LogChange::Truncate { index, term } => {
                let count = self.entries.len().min((index + 1).saturating_sub(self.first) as usize);
                self.entries.drain(..count);
                self.entries.shrink_to(2 * self.entries.len());
                self.first += count as u64;
                self.begin = Some(((index, term), at.segment));
            }
            LogChange::Reset { index, term } => {
                self.entries = VecDeque::new();
                self.begin = Some(((index, term), at.segment));
            }
            LogChange::Erase => *self = RangeLog::default(),
        }
    }

    fn set(&mut self, index: u64, at: Location) {
        if self.entries.is_empty() {
            self.first = index;
        }
        while index < self.first {
            self.entries.push_front(HOLE);
            self.first -= 1;
        }
        let position = (index - self.first) as usize;
        if self.entries.len() <= position {
            self.entries.resize(position + 1, HOLE);
        }
        self.entries[position] = at;
    }
}
