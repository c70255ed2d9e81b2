//! The raft logs of a node's replicas, as an [`Engine`](crate::Engine) stores them. They are changed through a
//! [`Batch`](crate::Batch), and read through [`LogStore`].

use std::ops::Range;

use bytes::Bytes;

use crate::Result;

/// One entry. The consensus code interprets `kind` and `data`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub index: u64,
    pub term: u64,
    pub kind: u8,
    pub data: Bytes,
}

/// A change of one range's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChange {
    /// Replaces the entries from this one's index on.
    Append(LogEntry),
    /// Bytes that only the consensus code can read.
    HardState(Bytes),
    /// Removes the entries up to `index`, whose term is `term`.
    Truncate { index: u64, term: u64 },
    /// Removes all entries. The next one follows `index`.
    Reset { index: u64, term: u64 },
    /// Removes the log and its hard state.
    Erase,
}

/// The bounds and the hard state of one log. The default is that of an unknown range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    pub hard_state: Option<Bytes>,
    /// The index and the term of the entry before the first.
    pub begin: (u64, u64),
    /// The last index, which is `begin.0` if the log is empty.
    pub last: u64,
}

/// Reads logs, including the changes that are not synced yet.
pub trait LogStore {
    /// # Errors
    /// [`Error::Corrupt`](crate::Error::Corrupt) if the log has a hole.
    fn state(&self, range: u64) -> Result<LogState>;

    /// The first of these entries, and those that follow it while all their data fits into `bytes_max`.
    ///
    /// # Errors
    /// [`Error::Corrupt`](crate::Error::Corrupt) if one is missing or damaged.
    fn entries(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>>;

    /// The size of the data of the entries up to `index`. Zero if it is not known without reading them.
    fn bytes_through(&self, _range: u64, _index: u64) -> u64 {
        0
    }
}

/// The bytes of entries that [`copy_log`] reads at a time.
const COPY_BYTES: u64 = 4 << 20;

/// Passes the changes that recreate a log to `write`, some at a time.
pub(crate) fn copy_log(
    from: &dyn LogStore,
    range: u64,
    mut write: impl FnMut(Vec<LogChange>) -> Result<()>,
) -> Result<()> {
    let LogState { hard_state, begin: (index, term), last } = from.state(range)?;
    write([LogChange::Reset { index, term }].into_iter().chain(hard_state.map(LogChange::HardState)).collect())?;
    let mut next = index + 1;
    while next <= last {
        let entries = from.entries(range, next..last + 1, COPY_BYTES)?;
        next += entries.len() as u64;
        write(entries.into_iter().map(LogChange::Append).collect())?;
    }
    Ok(())
}

/// The bytes of entries that a reader may still take. The first entry is always admitted.
pub(crate) struct ReadBudget {
    left: u64,
    is_first: bool,
}

impl ReadBudget {
    pub fn new(bytes_max: u64) -> ReadBudget {
        ReadBudget { left: bytes_max, is_first: true }
    }

    pub fn admits(&mut self, bytes: usize) -> bool {
        let is_admitted = std::mem::take(&mut self.is_first) || bytes as u64 <= self.left;
        self.left = self.left.saturating_sub(bytes as u64);
        is_admitted
    }
}

pub(crate) fn missing_entry(range: u64, index: u64) -> crate::Error {
    crate::Error::Corrupt(format!("the log of range {range} has a hole: entry {index} is missing"))
}
