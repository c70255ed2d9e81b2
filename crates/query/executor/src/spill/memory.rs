//! The share of a statement's memory that one operator may use before it spills.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use env::{Budget, Reservation};
use sqlstate::SqlResult;

use super::SpillResources;

/// Records an operator's use of memory and disk for EXPLAIN ANALYZE. The default records nothing.
#[derive(Clone, Debug, Default)]
pub struct Meter(Option<Arc<[AtomicUsize; 2]>>);

const MEMORY: usize = 0;
const DISK: usize = 1;

impl Meter {
    pub fn recording() -> Meter {
        Meter(Some(Arc::default()))
    }

    /// The most memory at one time, and all bytes written to disk.
    pub fn read(&self) -> (usize, usize) {
        self.0.as_ref().map_or((0, 0), |bytes| (bytes[MEMORY].load(Relaxed), bytes[DISK].load(Relaxed)))
    }

    fn note_memory(&self, held: usize) {
        self.0.iter().for_each(|bytes| _ = bytes[MEMORY].fetch_max(held, Relaxed));
    }

    pub(super) fn note_written(&self, written: usize) {
        self.0.iter().for_each(|bytes| _ = bytes[DISK].fetch_add(written, Relaxed));
    }
}

pub struct WorkMemory {
    budget: Budget,
    held: Reservation,
    meter: Meter,
}

impl WorkMemory {
    pub fn new(resources: &dyn SpillResources, meter: &Meter) -> WorkMemory {
        WorkMemory { budget: resources.memory().clone(), held: resources.memory().reservation(), meter: meter.clone() }
    }

    /// The memory that the operator may use: half of what other operators have left of the statement's and the node's budgets, so
    /// that those which start later still get some.
    pub fn share(&self) -> usize {
        (self.budget.available_bytes() + self.held.bytes()) / 2
    }

    /// Charges the operator for `bytes` in all, or returns false if it should spill.
    pub fn fits(&mut self, bytes: usize) -> bool {
        self.fits_beside(bytes, 0)
    }

    /// Like [`WorkMemory::fits`], for an operator that has also `reserved` some bytes by itself.
    pub fn fits_beside(&mut self, bytes: usize, reserved: usize) -> bool {
        self.meter.note_memory(bytes + reserved);
        // The reservation has already reduced `share` by half of `reserved`, so only the other half is added.
        bytes + reserved / 2 <= self.share() && self.require(bytes).is_ok()
    }

    /// Charges the operator for `bytes` in all, for rows that it cannot spill.
    pub fn require(&mut self, bytes: usize) -> SqlResult<()> {
        self.meter.note_memory(bytes);
        self.held.shrink(self.held.bytes().saturating_sub(bytes));
        Ok(self.held.grow(bytes - self.held.bytes())?)
    }

    /// Reduces the charge to the share of `left` rows among `rows`.
    pub fn scale(&mut self, left: usize, rows: usize) {
        self.held.shrink(self.held.bytes() - self.held.bytes() / rows.max(1) * left);
    }

    pub fn release(&mut self) {
        self.held.clear();
    }
}
