//! Finds the indexes with which a plan's scans would read fewer rows: for a filter, for the keys of a join, or for the
//! order of a top-N sort.
//!
//! Whether a candidate pays is judged later, with the statistics of that time, since a table may outgrow its first plan.

use std::collections::BTreeSet;

use catalog::{ColumnId, IndexDescriptor, TableDescriptor};
use functions::{Expr, SortKey};
use types::Oid;

use super::analysis::sargs::{Keys, Sarg, SargKind, conditions_of};
use super::analysis::selectivity::EQUALITY;
use crate::plan::{KeyBound, KeyMatch, KeyRanges, Node, Plan, Scan};
use crate::statistics::TableStatistics;

/// The assumed fraction of rows within bounds.
const BOUNDED: f64 = 0.05;
/// The estimates for a smaller scan say little about the table once it has grown.
const REPRESENTATIVE_ROWS_MIN: f64 = 100.0;

#[derive(Clone, Debug)]
pub struct IndexCandidate {
    pub table: Oid,
    /// The columns that must equal a value.
    matched: Vec<ColumnId>,
    /// How many of those the scan searches for already.
    searched: usize,
    /// The column after those, which has bounds or gives the order.
    last: Option<ColumnId>,
    purpose: Purpose,
}

#[derive(Clone, Copy, Debug)]
enum Purpose {
    /// `passing` is the planner's estimate of the fraction of rows that pass the filter. `is_whole` is true if the index
    /// serves every condition.
    Filter {
        passing: Option<f64>,
        is_whole: bool,
    },
    Join {
        lookups: f64,
    },
    Order,
}

impl IndexCandidate {
    /// `plan` has been optimised.
    pub fn of_plan(plan: &Plan) -> Vec<IndexCandidate> {
        let (mut pending, mut found) = (vec![plan], Vec::<IndexCandidate>::new());
        while let Some(plan) = pending.pop() {
            match &plan.node {
                Node::Scan(scan) => {
                    let passing = is_representative(scan).then(|| plan.rows / scan.rows_read);
                    found.extend(IndexCandidate::of_filter(scan, passing));
                }
                Node::LookupJoin { scan, .. } => found.extend(IndexCandidate::of_filter(scan, None)),
                Node::Join(join) => {
                    if join.kind.drops_unmatched_left() {
                        let keys: Vec<&Expr> = join.equal.iter().map(|key| &key.left).collect();
                        found.extend(IndexCandidate::of_join(&join.left, &keys, join.right.rows));
                    }
                    if join.kind.drops_unmatched_right() {
                        let keys: Vec<&Expr> = join.equal.iter().map(|key| &key.right).collect();
                        found.extend(IndexCandidate::of_join(&join.right, &keys, join.left.rows));
                    }
                }
                Node::Sort { input, keys, limit: Some(_), presorted: 0 } => {
                    if let Some(candidate) = IndexCandidate::of_order(input, keys) {
                        // This candidate covers the scan's filter too, so the scan needs no candidate of its own.
                        found.push(candidate);
                        continue;
                    }
                }
                _ => {}
            }
            pending.extend(plan.node.input_list());
        }
        found.retain(|candidate| candidate.columns().count() > candidate.searched);
        found
    }

    fn of_filter(scan: &Scan, passing: Option<f64>) -> Option<IndexCandidate> {
        let (conditions, mut matched) =
            (scan.filter.as_ref().map(conditions_of).unwrap_or_default(), searched_columns(scan)?);
        let positions: Vec<usize> = (0..scan.columns.len()).collect();
        let mut sargs = Keys::new(&scan.table, &scan.columns, &positions).sargs(conditions, 0);
        sargs.retain(|sarg| match &sarg.kind {
            // The number of distinct values does not tell how rare NULL is.
            SargKind::Match(values) => passing.is_some() || !matches!(values, KeyMatch::Null),
            SargKind::Bound(bound) => matches!(bound, KeyBound::Lower { .. } | KeyBound::Upper { .. }),
        });
        let equal = sargs.iter().filter(|sarg| matches!(sarg.kind, SargKind::Match(_)));
        let searched = matched.len();
        append_new(&mut matched, equal.map(|sarg| sarg.column).collect());
        let last = sargs.iter().map(|sarg| sarg.column).find(|column| !matched.contains(column));
        let is_served = |sarg: &&Sarg| matched.contains(&sarg.column) || last == Some(sarg.column);
        let served: BTreeSet<usize> = sargs.iter().filter(is_served).map(|sarg| sarg.condition).collect();
        let is_whole = (0..conditions.len()).all(|at| served.contains(&at));
        let purpose = Purpose::Filter { passing, is_whole };
        Some(IndexCandidate { table: scan.table.oid, matched, searched, last, purpose })
    }

    fn of_join(side: &Plan, keys: &[&Expr], lookups: f64) -> Option<IndexCandidate> {
        let sources: Vec<(&Scan, ColumnId)> = keys.iter().filter_map(|key| source_of(side, key)).collect();
        let (scan, _) = *sources.first()?;
        let mut matched = searched_columns(scan).filter(|_| is_representative(scan))?;
        let searched = matched.len();
        append_new(&mut matched, sources.iter().map(|(_, column)| *column).collect());
        Some(IndexCandidate {
            table: scan.table.oid,
            matched,
            searched,
            last: None,
            purpose: Purpose::Join { lookups },
        })
    }

    fn of_order(input: &Plan, keys: &[SortKey]) -> Option<IndexCandidate> {
        let key = keys.first().filter(|key| key.descending == key.nulls_first)?;
        let (scan, column) = source_of(input, &key.expr)?;
        let filter = IndexCandidate::of_filter(scan, None)?;
        let fits = filter.last.is_none_or(|last| last == column) && !filter.matched.contains(&column);
        fits.then_some(IndexCandidate { last: Some(column), purpose: Purpose::Order, ..filter })
    }

    pub fn columns(&self) -> impl Iterator<Item = ColumnId> {
        self.matched.iter().copied().chain(self.last)
    }

    pub fn is_same_index(&self, other: &IndexCandidate) -> bool {
        self.table == other.table && self.columns().eq(other.columns())
    }

    /// True if `table` has an index that serves as well.
    pub fn exists_in(&self, table: &TableDescriptor) -> bool {
        let serves = |index: &IndexDescriptor| {
            let Some((leading, rest)) = index.columns.split_at_checked(self.matched.len()) else { return false };
            leading.iter().all(|part| self.matched.contains(&part.column))
                && self.last.is_none_or(|last| rest.first().is_some_and(|part| part.column == last))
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
        let (read, matching) = (rows(&self.matched[..self.searched]), rows(&self.matched));
        let needed = match self.purpose {
            Purpose::Filter { passing: Some(passing), is_whole: true } => read * passing,
            Purpose::Filter { passing, .. } => {
                f64::max(matching * self.last.map_or(1.0, |_| BOUNDED), read * passing.unwrap_or(0.0))
            }
            Purpose::Join { lookups } => matching.max(1.0) * lookups,
            // The rows that tie with the first one are still sorted by the further keys.
            Purpose::Order => matching * self.last.as_ref().map_or(1.0, fraction),
        };
        (read, needed)
    }
}

fn is_representative(scan: &Scan) -> bool {
    scan.statistics.is_some() && scan.rows_read >= REPRESENTATIVE_ROWS_MIN
}

/// They are appended in the order of their ids, so that statements with the same conditions get the same index.
fn append_new(key: &mut Vec<ColumnId>, mut columns: Vec<ColumnId>) {
    columns.sort_unstable();
    columns.dedup();
    columns.retain(|column| !key.contains(column));
    key.extend(columns);
}

/// The column that `expr` is, if `plan` is a scan below nothing but projections.
fn source_of<'p>(plan: &'p Plan, expr: &Expr) -> Option<(&'p Scan, ColumnId)> {
    match (&plan.node, expr) {
        (Node::Scan(scan), Expr::Column { index, .. }) => Some((scan, *scan.columns.get(*index)?)),
        (Node::Project { input, exprs }, Expr::Column { index, .. }) => source_of(input, exprs.get(*index)?),
        _ => None,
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
