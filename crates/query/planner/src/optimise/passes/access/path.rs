//! The cheapest access path for one scan.
//!
//! The paths are each index with the ranges that the conditions give it, the same for each OR among the conditions, for
//! an OR the union of the best index of each alternative, the intersection of two indexes, and a search of the inverted
//! indexes. An index that provides the required order saves a sort. If its entries lack a column, each row is also fetched by
//! its primary key.

use catalog::{ColumnId, IndexDescriptor, SystemColumn};
use functions::Expr;
use keyspace::IndexId;
use types::KeyFidelity;

use super::Required;
use crate::optimise::analysis::cost::{LOOKUP_COST, RangeSize, row_cost, sort_cost};
use crate::optimise::analysis::fit::{Disjunction, Fit};
use crate::optimise::analysis::implication::implies;
use crate::optimise::analysis::indexes::{Candidate, TableScan, is_unique};
use crate::optimise::analysis::inverted;
use crate::optimise::analysis::sargs::{Sarg, SargKind, without_widening};
use crate::optimise::analysis::selectivity::table_rows;
use crate::optimise::logical::{PassContext, refers_to};
use crate::plan::expression::{conjunction, conjuncts};
use crate::plan::index::{covers, key_columns};
use crate::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Node, Plan, Scan};

/// A filtered scan that stops at a limit is charged for at least this fraction of its range, because the rows that pass
/// may all be at the far end.
const EARLY_STOP_FRACTION_MIN: f64 = 0.01;

/// A partial index is assumed to hold at most this fraction of the rows. Otherwise it would hardly have been created.
const PARTIAL_FRACTION_MAX: f64 = 0.1;

/// Added for reading a whole index in no particular order under `enable_seqscan = off`.
const AVOIDED_COST: f64 = 1e10;

/// An intersection must save at least this much, because the estimate assumes that the columns are independent.
const INTERSECTION_COST_MIN: f64 = 200.0;

pub(super) struct Path {
    index: IndexId,
    ranges: KeyRanges,
    /// The conditions that need no filter.
    consumed: Vec<usize>,
    /// `Some` if the rows come in the required order: whether the index is read backwards for it.
    pub reverse: Option<bool>,
    pub cost: f64,
}

/// Sets the index and the ranges of a scan. Returns whether its rows come in the required order.
pub(super) fn choose_path(plan: &mut Plan, required: &Required, cx: &PassContext<'_>) -> bool {
    let best = best_path(plan, required, cx);
    let (Some(best), Node::Scan(scan)) = (best, &mut plan.node) else { return required.order.is_empty() };
    let conditions = scan.filter.take().into_iter().flat_map(conjuncts).enumerate();
    scan.filter = conjunction(conditions.filter(|(number, _)| !best.consumed.contains(number)).map(|(_, term)| term));
    scan.index = best.index;
    scan.ranges = best.ranges;
    scan.reverse = best.reverse == Some(true);
    scan.ordered = best.reverse.is_some() && !required.order.is_empty();
    best.reverse.is_some()
}

pub(super) fn best_path(plan: &Plan, required: &Required, cx: &PassContext<'_>) -> Option<Path> {
    let table = TableScan::of(plan).filter(|table| matches!(table.scan.ranges, KeyRanges::All))?;
    Search { table, conditions: table.conditions(), required, cx }.best()
}

struct Search<'s> {
    table: TableScan<'s>,
    conditions: &'s [Expr],
    required: &'s Required,
    cx: &'s PassContext<'s>,
}

/// An ordered index with the search arguments on its key.
struct OrderedIndex<'s> {
    candidate: Candidate<'s>,
    sargs: Vec<Sarg>,
}

impl Search<'_> {
    fn best(&self) -> Option<Path> {
        // Any other path would number rows that are not wanted, and keep their keys for the rest of the transaction.
        if let Some(path) = self.by_ctids() {
            return Some(path);
        }
        let (inverted, ordered): (Vec<_>, Vec<_>) = self.table.candidates().partition(|it| !it.classes.is_empty());
        let with_sargs = |candidate| OrderedIndex::new(candidate, self.conditions);
        let indexes: Vec<OrderedIndex<'_>> = ordered.into_iter().map(with_sargs).collect();
        let whole =
            |index: &OrderedIndex<'_>| self.path(index, Fit::of(&index.candidate.index.columns, index.sargs.iter()));
        let mut paths: Vec<Path> = indexes.iter().filter_map(whole).collect();
        for number in (0..self.conditions.len()).filter(|number| matches!(self.conditions[*number], Expr::Or(_))) {
            let or = Disjunction::of(self.conditions, number);
            paths.extend(indexes.iter().filter_map(|index| self.path(index, or.fit(&index.candidate, &index.sargs)?)));
            paths.extend(self.union_of(&or, &indexes));
        }
        paths.extend(self.intersection(&indexes));
        if !inverted.is_empty()
            && let Some(search) = inverted::search_for(&inverted, self.conditions)
        {
            let size = self.cx.estimator().inverted_size(self.table.scan, &search);
            paths.extend(self.by_primary_keys(KeyRanges::Inverted(Box::new(search)), size.seeks, size.rows));
        }
        paths.into_iter().min_by(|a, b| a.cost.total_cmp(&b.cost))
    }

    fn path(&self, ordered: &OrderedIndex<'_>, mut fit: Fit) -> Option<Path> {
        let (scan, index) = (self.table.scan, ordered.candidate.index);
        let mut size = self.size(index, &fit.ranges);
        if let Some(predicate) = &ordered.candidate.predicate {
            size.rows = (size.rows * self.cx.estimator().selectivity(predicate).min(PARTIAL_FRACTION_MAX)).max(1.0);
            fit.consumed.extend(self.guaranteed_by(predicate));
        }
        let passing = self.cx.estimator().of_all(self.remaining(&fit.consumed));
        let covering = covers(&scan.table, index, &self.columns_read(&fit.consumed));
        if !covering && matches!(&fit.ranges[..], [range] if may_be_whole(range)) {
            // A union falls back to reading the table when the pattern turns out to have no prefix.
            return self.union(vec![(index, fit.ranges)]);
        }
        let reverse = self.direction(ordered, &fit);
        // In order, a sharded index is read in all its shards at once. Otherwise the whole of it is one span.
        let is_merged = !fit.is_whole() || reverse.is_some() && !self.required.order.is_empty();
        let (seeks, shards) = if is_merged { (size.seeks, size.shards) } else { (1.0, 1.0) };
        let read = match self.required.limit.or(scan.rows_expected) {
            Some(limit) if reverse.is_some() => {
                let least = if passing < 1.0 { size.rows * EARLY_STOP_FRACTION_MIN } else { 1.0 };
                size.rows.min((limit as f64 / passing.max(0.0001)).max(least) * shards)
            }
            _ => size.rows,
        };
        let mut cost = seeks * LOOKUP_COST + read * row_cost(covering);
        let is_narrower = index.columns.len() + index.include.len() < scan.table.columns.len()
            && scan.table.primary().is_none_or(|primary| primary.id != index.id);
        if covering && is_narrower {
            cost *= 0.9;
        }
        if reverse.is_none() {
            cost += sort_cost(size.rows * passing);
        }
        if !is_merged && self.cx.hints.avoids_seq_scans {
            cost += AVOIDED_COST;
        }
        let ranges = if fit.is_whole() { KeyRanges::All } else { KeyRanges::Some(fit.ranges) };
        Some(Path { index: index.id, ranges, consumed: fit.consumed, reverse, cost })
    }

    /// Looks up the rows whose `ctid`s a condition lists.
    fn by_ctids(&self) -> Option<Path> {
        let ctid = Some(SystemColumn::Ctid.id()).filter(|ctid| self.table.scan.columns.contains(ctid))?;
        let sargs = self.table.keys().sargs(self.conditions, 0);
        let values = sargs.into_iter().filter(|sarg| sarg.column == ctid).find_map(|sarg| match sarg.kind {
            SargKind::Match(KeyMatch::Value(value) | KeyMatch::AnyOf(value)) => Some(vec![value]),
            SargKind::Match(KeyMatch::OneOf(values)) => Some(values),
            SargKind::Match(KeyMatch::Null) | SargKind::Bound(_) => None,
        })?;
        let rows = values.len() as f64;
        self.by_primary_keys(KeyRanges::Ctids(values), 0.0, rows)
    }

    fn size(&self, index: &IndexDescriptor, ranges: &[KeyRange]) -> RangeSize {
        self.cx.estimator().size_for_costing(self.table.scan, index, ranges)
    }

    /// The conditions that hold for every entry of a partial index.
    fn guaranteed_by(&self, predicate: &Expr) -> impl Iterator<Item = usize> {
        (0..self.conditions.len()).filter(|number| implies(std::slice::from_ref(predicate), &self.conditions[*number]))
    }

    /// The table columns that the consumer or the remaining filter reads.
    fn columns_read(&self, consumed: &[usize]) -> Vec<ColumnId> {
        let is_read = |id: usize| {
            self.cx.needed.contains(id)
                || self.remaining(consumed).any(|condition| refers_to(condition, |read| read == id))
        };
        let columns = self.table.scan.columns.iter().zip(self.table.ids);
        columns.filter(|(_, id)| is_read(**id)).map(|(column, _)| *column).collect()
    }

    /// Each alternative through its best index.
    fn union_of(&self, or: &Disjunction<'_>, indexes: &[OrderedIndex<'_>]) -> Option<Path> {
        let mut branches: Vec<(&IndexDescriptor, Vec<KeyRange>)> = Vec::new();
        for number in 0..or.len() {
            let fits = indexes.iter().filter_map(|OrderedIndex { candidate, sargs }| {
                let fit = or.fit_one(number, candidate, sargs)?;
                Some((self.size(candidate.index, &fit.ranges).rows, candidate.index, fit.ranges))
            });
            let (_, index, ranges) = fits.min_by(|a, b| a.0.total_cmp(&b.0))?;
            match branches.iter_mut().find(|(known, _)| known.id == index.id) {
                Some((_, known)) => known.extend(ranges),
                None => branches.push((index, ranges)),
            }
        }
        self.union(branches)
    }

    fn union(&self, branches: Vec<(&IndexDescriptor, Vec<KeyRange>)>) -> Option<Path> {
        let sizes = branches.iter().map(|(index, ranges)| self.size(index, ranges));
        let (seeks, rows) = sizes.fold((0.0, 0.0), |(seeks, rows), size| (seeks + size.seeks, rows + size.rows));
        let scans = branches.into_iter().map(|(index, ranges)| self.key_scan(index, ranges)).collect::<Option<_>>()?;
        self.by_primary_keys(KeyRanges::Union(scans), seeks, rows)
    }

    /// The most selective secondary index, and the most selective one that serves other conditions.
    fn intersection(&self, indexes: &[OrderedIndex<'_>]) -> Option<Path> {
        let scan = self.table.scan;
        if scan.statistics.is_none() || self.conditions.len() < 2 {
            return None;
        }
        let primary = scan.table.primary()?.id;
        let mut fits: Vec<(RangeSize, &IndexDescriptor, Fit)> = Vec::new();
        for OrderedIndex { candidate: Candidate { index, .. }, sargs } in indexes {
            let fit = Fit::of(&index.columns, sargs.iter());
            if index.id != primary && !fit.is_whole() && !fit.consumed.is_empty() {
                fits.push((self.size(index, &fit.ranges), index, fit));
            }
        }
        fits.sort_by(|a, b| a.0.rows.total_cmp(&b.0.rows));
        let mut fits = fits.into_iter();
        let first = fits.next()?;
        let second = fits.find(|(_, _, fit)| fit.consumed.iter().all(|number| !first.2.consumed.contains(number)))?;
        let (seeks, entries) = (first.0.seeks + second.0.seeks, first.0.rows + second.0.rows);
        let rows = (first.0.rows * second.0.rows / table_rows(scan)).max(1.0);
        let scans = vec![self.key_scan(first.1, first.2.ranges)?, self.key_scan(second.1, second.2.ranges)?];
        let path = self.by_primary_keys(KeyRanges::Intersection(scans), seeks, rows)?;
        Some(Path { cost: path.cost + entries * 1.1 + INTERSECTION_COST_MIN, ..path })
    }

    /// A scan of an index that returns primary keys.
    fn key_scan(&self, index: &IndexDescriptor, ranges: Vec<KeyRange>) -> Option<Scan> {
        let Scan { table, statistics, .. } = self.table.scan;
        let primary_key = table.primary()?.columns.iter().map(|part| part.column).collect();
        let (ranges, statistics) = (KeyRanges::Some(ranges), statistics.clone());
        Some(Scan { index: index.id, ranges, statistics, ..Scan::new(table.clone(), primary_key) })
    }

    /// A path that collects primary keys from other indexes first, and checks all conditions on the rows.
    fn by_primary_keys(&self, ranges: KeyRanges, seeks: f64, rows: f64) -> Option<Path> {
        let rows = rows.min(table_rows(self.table.scan));
        let reverse = self.required.order.is_empty().then_some(false);
        let sorting = if reverse.is_none() { sort_cost(rows) } else { 0.0 };
        let cost = seeks * LOOKUP_COST + rows * (1.1 + LOOKUP_COST) + sorting;
        Some(Path { index: self.table.scan.table.primary()?.id, ranges, consumed: Vec::new(), reverse, cost })
    }

    fn remaining<'c>(&'c self, consumed: &'c [usize]) -> impl Iterator<Item = &'c Expr> {
        self.conditions
            .iter()
            .enumerate()
            .filter(|(number, _)| !consumed.contains(number))
            .map(|(_, condition)| condition)
    }

    /// Whether the index is read backwards to provide the required order; `None` if it cannot provide it.
    fn direction(&self, ordered: &OrderedIndex<'_>, fit: &Fit) -> Option<bool> {
        let Candidate { index, keys, .. } = &ordered.candidate;
        let is_one_row = is_unique(index)
            && matches!(&fit.ranges[..], [range] if range.equal.len() == index.columns.len()
                && range.equal.iter().all(|part| matches!(part, KeyMatch::Value(_))));
        if is_one_row || self.required.order.is_empty() {
            return Some(false);
        }
        let mut parts =
            key_columns(&self.table.scan.table, index).into_iter().filter(|part| !ordered.is_constant(part.column));
        let mut reverse = None;
        for key in &self.required.order {
            let column = keys.key_part(&key.expr)?;
            if ordered.is_constant(column) {
                continue;
            }
            // The key parts identify a row, so nothing is left to order after them.
            let Some(part) = parts.next() else { break };
            let is_reversed = part.descending != key.descending;
            let is_never_null = || {
                let not_null = Expr::IsNull { arg: Box::new(without_widening(&key.expr).clone()), negated: true };
                keys.is_declared_not_null(column) || implies(self.conditions, &not_null)
            };
            let nulls_agree = (part.nulls_first != key.nulls_first) == is_reversed || is_never_null();
            let is_ordered = part.column == column && keys.preserves(column, KeyFidelity::Order);
            if !is_ordered || !nulls_agree || *reverse.get_or_insert(is_reversed) != is_reversed {
                return None;
            }
        }
        Some(reverse.unwrap_or(false))
    }
}

impl<'s> OrderedIndex<'s> {
    fn new(candidate: Candidate<'s>, conditions: &[Expr]) -> OrderedIndex<'s> {
        OrderedIndex { sargs: candidate.keys.sargs(conditions, 0), candidate }
    }

    /// Whether all rows that pass have the same value in this key part.
    fn is_constant(&self, column: ColumnId) -> bool {
        let fixes = |sarg: &Sarg| matches!(sarg.kind, SargKind::Match(KeyMatch::Value(_) | KeyMatch::Null));
        self.sargs.iter().any(|sarg| sarg.column == column && fixes(sarg))
    }
}

/// Whether the range is bounded only by a LIKE pattern that is not known yet.
fn may_be_whole(range: &KeyRange) -> bool {
    range.equal.is_empty()
        && matches!(&range.bounds[..], [KeyBound::Like(pattern)] if !matches!(pattern, Expr::Const { .. }))
}
