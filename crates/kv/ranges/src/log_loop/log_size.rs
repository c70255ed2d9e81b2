//! Tracks the size of the applied part of one replica's log, with occasional marks. It is exact after a truncation at a
//! mark.

use std::collections::VecDeque;

const MARK_BYTES: u64 = 256 << 10;

pub struct LogSize {
    total: u64,
    /// Indexes, each with `total` as of that entry. The first is at or below the truncated index.
    marks: VecDeque<(u64, u64)>,
}

impl LogSize {
    /// A log that has `bytes` up to the entry `applied`.
    pub fn new(applied: u64, bytes: u64) -> LogSize {
        let mut size = LogSize { total: bytes, marks: VecDeque::from([(0, 0)]) };
        size.mark(applied);
        size
    }

    pub fn add(&mut self, index: u64, bytes: usize) {
        self.total += bytes as u64;
        if self.unmarked_bytes() >= MARK_BYTES {
            self.mark(index);
        }
    }

    /// Adds a mark at `applied`, which must be the last entry that was counted.
    pub fn mark(&mut self, applied: u64) {
        if self.unmarked_bytes() > 0 {
            self.marks.push_back((applied, self.total));
        }
    }

    pub fn bytes(&self) -> u64 {
        self.total - self.marks.front().map_or(0, |(_, marked)| *marked)
    }

    pub fn truncate(&mut self, through: u64) {
        while self.marks.len() > 1 && self.marks[1].0 <= through {
            self.marks.pop_front();
        }
    }

    fn unmarked_bytes(&self) -> u64 {
        self.total - self.marks.back().map_or(0, |(_, marked)| *marked)
    }
}
