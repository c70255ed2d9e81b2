//! Statistics together with the point in a node's count of changes at which they were collected.

use std::sync::Arc;

use env::sync::Mutex;
use planner::statistics::{RowChanges, TableStatistics};

pub struct Baseline {
    pub statistics: Arc<TableStatistics>,
    /// The part of the node's [total](super::StatisticsEntry::total) that the statistics reflect.
    pub seen: RowChanges,
    /// It is a copy of the statistics, so plans share it until it expires.
    extrapolation: Mutex<Option<Extrapolation>>,
}

/// The statistics that the planner uses.
#[derive(Clone)]
pub struct Extrapolation {
    pub statistics: Arc<TableStatistics>,
    /// The node's total at which they and their plans are outdated.
    pub expiry: RowChanges,
}

impl Baseline {
    pub fn new(statistics: Arc<TableStatistics>, seen: RowChanges) -> Arc<Baseline> {
        Arc::new(Baseline { statistics, seen, extrapolation: Mutex::default() })
    }

    pub(super) fn extrapolate(&self, total: RowChanges) -> Extrapolation {
        let (mut kept, changes) = (self.extrapolation.lock(), total - self.seen);
        kept.take_if(|kept| !total.is_below(kept.expiry));
        let make = || Extrapolation {
            statistics: Arc::new(self.statistics.extrapolated(changes)),
            expiry: self.seen + self.statistics.expiry(changes),
        };
        kept.get_or_insert_with(make).clone()
    }
}
