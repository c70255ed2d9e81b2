//! The state that a LIMIT shares with the vector searches below it.
//!
//! A search whose rows are discarded above it, as by a join, runs in rounds. It can find a row after it has returned a farther one,
//! and must then omit the row to keep the order. While other rows take its place, that only lowers the recall. If the search runs
//! out of rows, the result may be too short, so the LIMIT runs its input again with exact searches.

use std::sync::atomic::{AtomicBool, Ordering};

/// The permission for searches to omit rows.
pub struct Approximation {
    /// No operator between the searches and the LIMIT depends on the order of its input.
    pub tolerates_disorder: bool,
    is_incomplete: AtomicBool,
}

impl Approximation {
    pub fn new(tolerates_disorder: bool) -> Approximation {
        Approximation { tolerates_disorder, is_incomplete: AtomicBool::new(false) }
    }

    /// Records that a search has reached its end without having returned all rows.
    pub fn mark_incomplete(&self) {
        self.is_incomplete.store(true, Ordering::Relaxed);
    }

    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete.load(Ordering::Relaxed)
    }
}
