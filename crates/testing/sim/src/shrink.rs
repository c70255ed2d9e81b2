//! Shrinking: a failing seed is rerun with subsets of its faults, until each remaining one is needed.
//!
//! Removing a fault changes everything after it, so any violation counts. The result need not be the smallest set.

use std::collections::BTreeSet;

use crate::faults::FaultNumber;
use crate::{SimOptions, SimReport, simulate};

/// The result of shrinking a failing seed.
pub struct Shrunk {
    /// The failing run from which no fault can be removed.
    pub report: SimReport,
    /// The count of runs that the search took.
    pub runs: u64,
}

/// Returns `None` if the seed has no violation. `told` is called with each failing run that has fewer faults than those
/// before.
pub fn shrink(options: &SimOptions, mut told: impl FnMut(&SimReport)) -> Option<Shrunk> {
    let mut search = Search { best: simulate(options), runs: 1 };
    if search.best.is_clean() {
        return None;
    }
    told(&search.best);
    if search.fails(SimOptions { wild: false, ..search.best.options.clone() }) {
        told(&search.best);
    }
    let mut parts = 2;
    loop {
        let begun = search.begun();
        let size = begun.len().div_ceil(parts).max(1);
        // The last faults are removed first, because the failure often precedes them.
        if begun.chunks(size).rev().any(|part| search.fails_without(part)) {
            told(&search.best);
            parts = parts.saturating_sub(1).max(2);
        } else if size == 1 {
            return Some(Shrunk { report: search.best, runs: search.runs });
        } else {
            parts = begun.len().min(parts * 2);
        }
    }
}

struct Search {
    /// The failing run with the fewest faults so far.
    best: SimReport,
    runs: u64,
}

impl Search {
    /// Faults that had begun when the failure was found. Others are not needed.
    fn begun(&self) -> Vec<FaultNumber> {
        self.best.faults.iter().map(|(number, _)| *number).collect()
    }

    fn fails_without(&mut self, part: &[FaultNumber]) -> bool {
        let only: BTreeSet<FaultNumber> = self.begun().into_iter().filter(|number| !part.contains(number)).collect();
        self.fails(SimOptions { only_faults: Some(only), ..self.best.options.clone() })
    }

    fn fails(&mut self, options: SimOptions) -> bool {
        self.runs += 1;
        let report = simulate(&options);
        let fails = !report.is_clean();
        if fails {
            self.best = report;
        }
        fails
    }
}
