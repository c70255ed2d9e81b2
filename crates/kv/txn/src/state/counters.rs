//! The totals of a transaction. They only grow: neither a restart nor a rollback lowers them.

use rpc::range::Waits;

use crate::route::touched_ranges::Footprint;
use crate::state::read_counts::ReadCounts;

#[derive(Default)]
pub(crate) struct Counters {
    /// See [`Transaction::reserve_positions`](crate::Transaction::reserve_positions).
    pub positions: usize,
    /// The time that statements have spent waiting.
    pub waits: Waits,
    /// See [`Reads::counts`](crate::Reads::counts).
    pub reads_sent: ReadCounts,
    /// The count of statement restarts.
    pub restarts: u64,
    /// What the commit has touched, once it has succeeded.
    pub footprint: Option<Footprint>,
    serial: u64,
}

impl Counters {
    pub fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
}
