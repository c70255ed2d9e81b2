//! The state that a LIMIT shares with the vector searches below it.
//!
//! A search whose rows are discarded, by its filter or above it, runs in rounds. It can find a row after it has returned a farther one,
//! and must then omit the row to keep the order. While other rows take its place, that only lowers the recall. If the search runs
//! out of rows, the result may be too short, so the LIMIT runs its exact plan instead. A search also ends early for that purpose, once
//! so few of its rows are accepted that the exact plan is faster.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::Demand;

/// The permission for searches to omit rows.
pub struct Approximation {
    /// No operator between the searches and the LIMIT depends on the order of its input.
    pub tolerates_disorder: bool,
    /// The rows that a search can fetch in the time of the exact plan.
    pub budget: f64,
    /// The rows that the LIMIT still needs.
    pub lacking: Demand,
    is_incomplete: AtomicBool,
}

impl Approximation {
    pub fn new(tolerates_disorder: bool, budget: f64, lacking: Demand) -> Approximation {
        Approximation { tolerates_disorder, budget, lacking, is_incomplete: AtomicBool::new(false) }
    }

    /// Records that a search has ended without having returned all rows.
    pub fn mark_incomplete(&self) {
        self.is_incomplete.store(true, Ordering::Relaxed);
    }

    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete.load(Ordering::Relaxed)
    }
}
