//! Adapts statistics to the changes that their table has had since ANALYZE.

use std::ops::{Add, Sub};

use super::TableStatistics;

/// Other nodes are assumed to have changed this fraction of the rows. A node counts only its own changes.
const UNCOUNTED_FRACTION: f64 = 0.01;

/// If there are more distinct values than this fraction of the rows, their number grows with the table, as in PostgreSQL.
const GROWING_DISTINCT_FRACTION: f64 = 0.1;

/// An extrapolation lasts for at least this many changes, so that the plans of a tiny table stay cached too.
const CHANGES_MIN: f64 = 100.0;

/// A count of the writes to a table, whether or not their transactions commit.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowChanges {
    /// The rows that were inserted, updated or deleted.
    pub changed: i64,
    /// The inserted rows minus the deleted ones.
    pub added: i64,
}

impl RowChanges {
    /// Whether both counts are below those of `limit`.
    pub fn is_below(self, limit: RowChanges) -> bool {
        self.changed < limit.changed && self.added < limit.added
    }
}

impl Add for RowChanges {
    type Output = RowChanges;

    fn add(self, other: RowChanges) -> RowChanges {
        RowChanges {
            changed: self.changed.saturating_add(other.changed),
            added: self.added.saturating_add(other.added),
        }
    }
}

impl Sub for RowChanges {
    type Output = RowChanges;

    fn sub(self, other: RowChanges) -> RowChanges {
        RowChanges { changed: self.changed - other.changed, added: self.added - other.added }
    }
}

impl TableStatistics {
    /// The statistics for planning after so many changes.
    ///
    /// The table never counts as smaller than ANALYZE found it. Deletions may be rolled back, and a plan for too few rows
    /// can be quadratic.
    pub fn extrapolated(&self, changes: RowChanges) -> TableStatistics {
        let mut statistics = self.clone();
        if self.rows <= 0.0 {
            return statistics;
        }
        let rows = self.rows + changes.added.max(0) as f64;
        let growth = rows / self.rows;
        (statistics.rows, statistics.bytes) = (rows, self.bytes * growth);
        // A value that ANALYZE has not seen may be in one of the unseen rows, or in all. The geometric mean of the two is
        // wrong by the smallest factor.
        let floor = self.unseen_rows(changes).min(rows).sqrt() / rows;
        statistics.columns.iter_mut().for_each(|column| column.floor = floor);
        let of_columns = statistics.columns.iter_mut().map(|column| &mut column.distinct);
        let of_groups = statistics.groups.iter_mut().flat_map(|group| &mut group.distinct).map(|(_, count)| count);
        for distinct in of_columns.chain(of_groups).filter(|it| **it > self.rows * GROWING_DISTINCT_FRACTION) {
            *distinct *= growth;
        }
        statistics
    }

    /// The count at which the extrapolation for `changes` is outdated, because the table's size or the floor has doubled.
    pub fn expiry(&self, changes: RowChanges) -> RowChanges {
        let added = changes.added.max(0);
        let steps = [3.0 * self.unseen_rows(changes), self.rows + added as f64].map(|it| it.max(CHANGES_MIN) as i64);
        RowChanges { added, ..changes } + RowChanges { changed: steps[0], added: steps[1] }
    }

    fn unseen_rows(&self, changes: RowChanges) -> f64 {
        changes.changed.max(0) as f64 + self.rows * UNCOUNTED_FRACTION
    }
}
