//! Timestamps, which the oracle issues.

use std::fmt;

/// 46 bits of Unix milliseconds and 18 bits of counter. Timestamps are unique and strictly increasing across the
/// cluster. A commit timestamp always comes from the oracle, never from arithmetic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    pub const COUNTER_BITS: u32 = 18;
    /// The least distance between the timestamps of transactions. Logical replication numbers their changes in between.
    pub const SPACING: u32 = 128;
    /// The least distance between two timestamps if the oracle was idle for about 70 microseconds between them.
    pub const IDLE_SPACING: u32 = 8192;
    /// Below every timestamp that the oracle issues.
    pub const ZERO: Timestamp = Timestamp(0);
    /// Above every timestamp that the oracle issues. It serves as a bound, never as a transaction's timestamp.
    pub const MAX: Timestamp = Timestamp(u64::MAX);

    pub fn new(unix_ms: u64, counter: u32) -> Timestamp {
        assert!(unix_ms < 1 << (64 - Self::COUNTER_BITS), "milliseconds fit into 46 bits until the year 4199");
        assert!(counter < 1 << Self::COUNTER_BITS);
        Timestamp(unix_ms << Self::COUNTER_BITS | u64::from(counter))
    }

    /// The first timestamp of a microsecond. The counter divides a millisecond evenly.
    pub fn from_unix_micros(micros: u64) -> Timestamp {
        Timestamp::new(micros / 1000, (((micros % 1000) << Self::COUNTER_BITS) / 1000) as u32)
    }

    pub fn unix_ms(self) -> u64 {
        self.0 >> Self::COUNTER_BITS
    }

    pub fn counter(self) -> u32 {
        (self.0 & ((1 << Self::COUNTER_BITS) - 1)) as u32
    }

    /// The previous timestamp, for use as an inclusive upper bound.
    pub fn before(self) -> Timestamp {
        Timestamp(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "@{}", self.0)
    }
}

/// A transaction's id, which is its start timestamp. A retry is a new transaction with a new id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxnId(pub u64);

impl TxnId {
    pub fn start(self) -> Timestamp {
        Timestamp(self.0)
    }
}

impl From<Timestamp> for TxnId {
    fn from(start: Timestamp) -> TxnId {
        TxnId(start.0)
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "txn{}", self.0)
    }
}
