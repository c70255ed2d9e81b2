//! The cost of a transaction's reads, for EXPLAIN ANALYZE.

use rpc::range::ReadReply;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadCounts {
    pub requests: u64,
    /// The size of the keys and values in the responses.
    pub bytes: u64,
    /// The entries that the ranges have read, whether or not they returned them.
    pub entries: u64,
}

impl ReadCounts {
    /// The increase since the `earlier` counts.
    #[must_use]
    pub fn since(self, earlier: ReadCounts) -> ReadCounts {
        ReadCounts {
            requests: self.requests.saturating_sub(earlier.requests),
            bytes: self.bytes.saturating_sub(earlier.bytes),
            entries: self.entries.saturating_sub(earlier.entries),
        }
    }

    pub(crate) fn add_row(&mut self, key: &[u8], value: &[u8]) {
        self.entries = self.entries.saturating_add(1);
        self.bytes += (key.len() + value.len()) as u64;
    }

    pub(crate) fn add(&mut self, other: ReadCounts) {
        self.requests += other.requests;
        self.entries = self.entries.saturating_add(other.entries);
        self.bytes += other.bytes;
    }

    pub(crate) fn add_reply(&mut self, reply: &ReadReply, requests: u64) {
        self.requests += requests;
        for result in &reply.results {
            self.entries = self.entries.saturating_add(result.filtered).saturating_add(result.rows.len() as u64);
            self.bytes += result.rows.iter().map(|row| (row.key.len() + row.value.len()) as u64).sum::<u64>();
        }
    }
}
