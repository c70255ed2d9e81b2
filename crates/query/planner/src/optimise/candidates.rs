//! Finds the indexes that would turn the filters of a plan's scans into key ranges.
//!
//! A candidate follows from the shape of the plan alone. Whether it pays is judged later, with the statistics of that time.

use catalog::{ColumnId, IndexDescriptor, TableDescriptor};
use types::Oid;

use super::analysis::sargs::{Keys, SargKind, conditions_of};
use super::analysis::selectivity::EQUALITY;
use crate::plan::{KeyBound, KeyMatch, KeyRanges, Plan, Scan};
use crate::statistics::TableStatistics;

/// The assumed fraction of rows within bounds, whose values differ from call to call.
const BOUNDED: f64 = 0.05;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexCandidate {
    pub table: Oid,
    /// The columns that must equal a value.
    matched: Vec<ColumnId>,
    /// How many of those the scan searches for already.
    searched: usize,
    bounded: Option<ColumnId>,
}

impl IndexCandidate {
    /// `plan` has been optimised.
    pub fn of_plan(plan: &Plan) -> Vec<IndexCandidate> {
        plan.nodes().filter_map(|node| IndexCandidate::of_scan(node.scan()?)).collect()
    }

    fn of_scan(scan: &Scan) -> Option<IndexCandidate> {
        let (filter, mut matched) = (scan.filter.as_ref()?, searched_columns(scan)?);
        let (searched, mut bounds) = (matched.len(), Vec::new());
        let positions: Vec<usize> = (0..scan.columns.len()).collect();
        for sarg in Keys::new(&scan.table, &scan.columns, &positions).sargs(conditions_of(filter), 0) {
            match sarg.kind {
                SargKind::Match(KeyMatch::Value(_) | KeyMatch::OneOf(_) | KeyMatch::AnyOf(_))
                    if !matched.contains(&sarg.column) =>
                {
                    matched.push(sarg.column);
                }
                SargKind::Bound(KeyBound::Lower { .. } | KeyBound::Upper { .. }) => bounds.push(sarg.column),
                _ => {}
            }
        }
        matched[searched..].sort_unstable();
        let bounded = bounds.into_iter().find(|column| !matched.contains(column));
        let is_narrower = matched.len() > searched || bounded.is_some();
        is_narrower.then_some(IndexCandidate { table: scan.table.oid, matched, searched, bounded })
    }

    pub fn columns(&self) -> impl Iterator<Item = ColumnId> {
        self.matched.iter().copied().chain(self.bounded)
    }

    /// True if `table` has an index that serves as well.
    pub fn exists_in(&self, table: &TableDescriptor) -> bool {
        let serves = |index: &IndexDescriptor| {
            let Some((leading, rest)) = index.columns.split_at_checked(self.matched.len()) else { return false };
            leading.iter().all(|part| self.matched.contains(&part.column))
                && self.bounded.is_none_or(|bounded| rest.first().is_some_and(|part| part.column == bounded))
        };
        table.indexes.iter().any(|index| index.is_plain() && serves(index))
    }

    /// The rows that the scan reads now, and those that it would read from this index.
    pub fn estimate(&self, statistics: &TableStatistics) -> (f64, f64) {
        let fraction = |column: &ColumnId| {
            let known = statistics.columns.iter().find(|it| it.column == *column && it.distinct >= 1.0);
            known.map_or(EQUALITY, |it| (1.0 - it.null_fraction) / it.distinct)
        };
        let rows = |columns: &[ColumnId]| statistics.rows * columns.iter().map(fraction).product::<f64>();
        (rows(&self.matched[..self.searched]), rows(&self.matched) * self.bounded.map_or(1.0, |_| BOUNDED))
    }
}

/// `None` if the scan is narrowed in a way that further key columns would not continue.
fn searched_columns(scan: &Scan) -> Option<Vec<ColumnId>> {
    match &scan.ranges {
        KeyRanges::All => Some(Vec::new()),
        KeyRanges::Some(ranges) => {
            let ([range], Some(index)) = (&ranges[..], scan.table.index(scan.index)) else { return None };
            let is_prefix = range.bounds.is_empty() && !range.equal.iter().any(|it| matches!(it, KeyMatch::Any));
            let parts = index.columns.get(..range.equal.len()).filter(|_| is_prefix && index.is_plain())?;
            Some(parts.iter().map(|part| part.column).collect())
        }
        _ => None,
    }
}
