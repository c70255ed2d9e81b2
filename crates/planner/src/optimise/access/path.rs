//! The cheapest way to read the rows of one scan.
//!
//! Candidates are each index with the ranges that the conditions give it, the same for each OR among the conditions, and
//! for an OR the union of the best index of each alternative. An index that gives the wanted order saves a sort. If its
//! entries lack a column, each row is also fetched by its primary key.

use expr::Expr;
use keyspace::IndexId;

use super::Wanted;
use super::fit::{Disjunction, Fit};
use crate::optimise::estimate::{LOOKUP_COST, RangeSize, selectivity, table_rows};
use crate::optimise::nulls::rejects_nulls;
use crate::optimise::sargs::{Columns, Sarg, SargKind, plain_column, usable};
use crate::plan::expression::{conjunction, conjuncts};
use crate::plan::index::{covers, key_columns};
use crate::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Scan};
use catalog::{ColumnId, IndexDescriptor};

/// A filtered scan that stops at a limit is charged for at least this part of its range: the rows that pass may all lie
/// at the far end.
const UNLUCKY: f64 = 0.01;

struct Path {
    index: IndexId,
    ranges: KeyRanges,
    /// The conditions that need no filter.
    consumed: Vec<usize>,
    /// `Some` if the rows come in the wanted order: whether the index is read backwards for it.
    reverse: Option<bool>,
    cost: f64,
}

/// Sets the scan's index and ranges. Returns whether its rows come in the wanted order.
pub(super) fn choose_path(scan: &mut Scan, wanted: &Wanted) -> bool {
    if !matches!(scan.ranges, KeyRanges::All) {
        return wanted.order.is_empty();
    }
    let conditions: Vec<Expr> = scan.filter.take().into_iter().flat_map(conjuncts).collect();
    let sargs = Columns::of(scan).sargs(&conditions, 0);
    let Some(best) = (Search { scan, conditions: &conditions, sargs: &sargs, wanted }).best() else {
        scan.filter = conjunction(conditions);
        return wanted.order.is_empty();
    };
    let rest = conditions.into_iter().enumerate().filter(|(number, _)| !best.consumed.contains(number));
    scan.filter = conjunction(rest.map(|(_, condition)| condition));
    scan.index = best.index;
    scan.ranges = best.ranges;
    scan.reverse = best.reverse == Some(true);
    scan.ordered = best.reverse.is_some() && !wanted.order.is_empty();
    best.reverse.is_some()
}

struct Search<'s> {
    scan: &'s Scan,
    conditions: &'s [Expr],
    sargs: &'s [Sarg],
    wanted: &'s Wanted,
}

impl Search<'_> {
    fn best(&self) -> Option<Path> {
        let mut paths: Vec<Path> =
            usable(self.scan).filter_map(|index| self.path(index, Fit::of(index, self.sargs.iter()))).collect();
        for number in 0..self.conditions.len() {
            let Some(or) = Disjunction::of(Columns::of(self.scan), self.conditions, number) else { continue };
            paths.extend(usable(self.scan).filter_map(|index| self.path(index, or.fit(index, self.sargs)?)));
            paths.extend(self.union_of(&or));
        }
        paths.into_iter().min_by(|a, b| a.cost.total_cmp(&b.cost))
    }

    fn path(&self, index: &IndexDescriptor, fit: Fit) -> Option<Path> {
        let table = &self.scan.table;
        let covering = covers(table, index, &self.scan.columns);
        if !covering && matches!(&fit.ranges[..], [range] if may_be_whole(range)) {
            // A union falls back to reading the table when the pattern turns out to have no prefix.
            return self.union(vec![(index, fit.ranges)]);
        }
        let size = RangeSize::for_costing(self.scan, index, &fit.ranges);
        let reverse = self.direction(index, &fit);
        let passing = self.selectivity_without(&fit.consumed);
        // In order, a sharded index is read in all its shards at once. Otherwise the whole of it is one span.
        let is_merged = !fit.is_whole() || reverse.is_some() && !self.wanted.order.is_empty();
        let seeks = if is_merged { size.seeks } else { 1.0 };
        let read = match self.wanted.limit {
            Some(limit) if reverse.is_some() => {
                let risk = if passing < 1.0 { size.rows * UNLUCKY } else { 1.0 };
                let shards = if is_merged { size.shards } else { 1.0 };
                size.rows.min((limit as f64 / passing.max(0.0001)).max(risk) * shards)
            }
            _ => size.rows,
        };
        let mut cost = seeks * LOOKUP_COST + read * if covering { 1.0 } else { 1.0 + LOOKUP_COST };
        let is_narrower = index.columns.len() + index.include.len() < table.columns.len()
            && table.primary().is_none_or(|primary| primary.id != index.id);
        if covering && is_narrower {
            cost *= 0.9;
        }
        if reverse.is_none() {
            cost += sort_cost(size.rows * passing);
        }
        let ranges = if fit.is_whole() { KeyRanges::All } else { KeyRanges::Some(fit.ranges) };
        Some(Path { index: index.id, ranges, consumed: fit.consumed, reverse, cost })
    }

    /// Each alternative through its best index.
    fn union_of(&self, or: &Disjunction) -> Option<Path> {
        let mut branches: Vec<(&IndexDescriptor, Vec<KeyRange>)> = Vec::new();
        for number in 0..or.len() {
            let fits = usable(self.scan).filter_map(|index| {
                let fit = or.fit_one(number, index, self.sargs)?;
                Some((RangeSize::for_costing(self.scan, index, &fit.ranges).rows, index, fit.ranges))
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
        let primary = self.scan.table.primary()?;
        let (mut seeks, mut rows) = (0.0, 0.0);
        let mut scans = Vec::with_capacity(branches.len());
        for (index, ranges) in branches {
            let size = RangeSize::for_costing(self.scan, index, &ranges);
            seeks += size.seeks;
            rows += size.rows;
            scans.push(Scan {
                index: index.id,
                columns: primary.columns.iter().map(|part| part.column).collect(),
                ranges: KeyRanges::Some(ranges),
                lock: None,
                ..self.scan.clone()
            });
        }
        let rows = f64::min(rows, table_rows(self.scan));
        let reverse = self.wanted.order.is_empty().then_some(false);
        let sorting = if reverse.is_none() { sort_cost(rows) } else { 0.0 };
        let cost = seeks * LOOKUP_COST + rows * (1.1 + LOOKUP_COST) + sorting;
        Some(Path { index: primary.id, ranges: KeyRanges::Union(scans), consumed: Vec::new(), reverse, cost })
    }

    fn selectivity_without(&self, consumed: &[usize]) -> f64 {
        let rest = self.conditions.iter().enumerate().filter(|(number, _)| !consumed.contains(number));
        rest.map(|(_, condition)| selectivity(condition)).product()
    }

    /// Whether the index is read backwards to give the wanted order; `None` if it does not give that order.
    fn direction(&self, index: &IndexDescriptor, fit: &Fit) -> Option<bool> {
        let is_one_row = index.unique
            && matches!(&fit.ranges[..], [range] if range.equal.len() == index.columns.len()
                && range.equal.iter().all(|part| matches!(part, KeyMatch::Value(_))));
        if is_one_row {
            return Some(false);
        }
        let mut parts = key_columns(&self.scan.table, index).into_iter().filter(|part| !self.is_constant(part.column));
        let mut reverse = None;
        for key in &self.wanted.order {
            let position = plain_column(&key.expr)?;
            let column = self.scan.columns[position];
            if self.is_constant(column) {
                continue;
            }
            // The key's columns identify a row, so nothing is left to order after them.
            let Some(part) = parts.next() else { break };
            let is_reversed = part.descending != key.descending;
            let nulls_agree = (part.nulls_first != key.nulls_first) == is_reversed || self.is_never_null(position);
            if part.column != column || !nulls_agree || *reverse.get_or_insert(is_reversed) != is_reversed {
                return None;
            }
        }
        Some(reverse.unwrap_or(false))
    }

    /// Do all rows that pass have the same value in this column?
    fn is_constant(&self, column: ColumnId) -> bool {
        let fixes = |sarg: &Sarg| matches!(sarg.kind, SargKind::Match(KeyMatch::Value(_) | KeyMatch::Null));
        self.sargs.iter().any(|sarg| sarg.column == column && fixes(sarg))
    }

    fn is_never_null(&self, position: usize) -> bool {
        self.scan.table.column(self.scan.columns[position]).is_some_and(|column| column.not_null)
            || self.conditions.iter().any(|condition| rejects_nulls(condition, &|index| index == position))
    }
}

/// Is the range bounded only by a LIKE pattern that is not known yet?
fn may_be_whole(range: &KeyRange) -> bool {
    range.equal.is_empty()
        && matches!(&range.bounds[..], [KeyBound::Like(pattern)] if !matches!(pattern, Expr::Const { .. }))
}

fn sort_cost(rows: f64) -> f64 {
    rows.max(1.0) * rows.max(2.0).log2() * 0.3
}
