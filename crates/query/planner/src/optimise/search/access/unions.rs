//! Reads each alternative of an OR through its best index, and fetches the rows that any of them finds.
//!
//! An alternative can use an ordered index, the inverted indexes, or a partial index whose predicate only it implies.

use functions::Expr;
use types::SqlType;

use super::{Access, COLLECT, Generator, OrderedIndex};
use crate::optimise::analysis::fit::{Disjunction, Fit};
use crate::optimise::analysis::implication::implies;
use crate::optimise::analysis::indexes::Candidate;
use crate::optimise::analysis::inverted::search_for;
use crate::optimise::analysis::range_size::RangeSize;
use crate::optimise::analysis::sargs::{Sarg, conditions_of};
use crate::optimise::analysis::selectivity::table_rows;
use crate::optimise::search::cost::SEEK;
use crate::plan::{InvertedSearch, KeyRange, KeyRanges};

/// A longer list is not expected to have a partial index for each value.
const LISTED_VALUES_MAX: usize = 8;

/// A partial index that lacks some of the rows that the scan must return.
struct PartialIndex<'g> {
    candidate: Candidate<'g>,
    /// From the conditions of the scan.
    sargs: Vec<Sarg>,
    /// The terms of its predicate that an alternative must imply.
    unproved: Vec<Expr>,
}

impl<'g> Generator<'g> {
    /// A union for each OR and each short list that has one. `ordered` and `inverted` are the indexes that have all rows of the scan.
    pub(super) fn unions(
        &self,
        ors: &[Disjunction<'_>],
        ordered: &[OrderedIndex<'g>],
        inverted: &[Candidate<'g>],
    ) -> Vec<Access> {
        if ors.is_empty() && !self.conditions.iter().any(|condition| matches!(condition, Expr::InList { .. })) {
            return Vec::new();
        }
        let partial = self.partial_indexes();
        let mut unions: Vec<Access> =
            ors.iter().filter_map(|or| self.union_of(or, ordered, inverted, &partial)).collect();
        unions.extend(self.conditions.iter().filter_map(|condition| self.union_of_list(condition, &partial)));
        unions
    }

    fn union_of(
        &self,
        or: &Disjunction<'_>,
        ordered: &[OrderedIndex<'g>],
        inverted: &[Candidate<'g>],
        partial: &[PartialIndex<'g>],
    ) -> Option<Access> {
        let mut branches: Vec<(&Candidate<'g>, Vec<KeyRange>)> = Vec::new();
        let mut searches: Vec<InvertedSearch> = Vec::new();
        for number in 0..or.len() {
            let terms = or.terms(number);
            let mut fits: Vec<(&Candidate<'g>, Fit)> = Vec::new();
            for OrderedIndex { candidate, sargs } in ordered {
                fits.extend(or.fit_one(number, candidate, sargs).map(|fit| (candidate, fit)));
            }
            let mut found: Vec<InvertedSearch> = search_for(inverted, terms.iter().copied()).into_iter().collect();
            for PartialIndex { candidate, sargs, unproved } in partial {
                if !unproved.iter().all(|term| implies(terms.iter().copied(), term)) {
                    continue;
                }
                if candidate.classes.is_empty() {
                    let own = candidate.keys.sargs(terms.iter().copied(), self.conditions.len());
                    fits.push((candidate, Fit::of_alternative(candidate, &own, sargs)));
                } else {
                    found.extend(search_for(std::slice::from_ref(candidate), terms.iter().copied()));
                }
            }
            let fit = smallest(fits, |(candidate, fit)| self.branch_size(candidate, &fit.ranges).rows);
            let search = smallest(found, |search| self.cx.estimator().inverted_size(self.table.scan, search).rows);
            match fit.filter(|(rows, _)| search.as_ref().is_none_or(|(other, _)| rows <= other)) {
                Some((_, (candidate, fit))) => {
                    match branches.iter_mut().find(|(known, _)| known.index.id == candidate.index.id) {
                        Some((_, known)) => known.extend(fit.ranges),
                        None => branches.push((candidate, fit.ranges)),
                    }
                }
                None => searches.push(search?.1),
            }
        }
        // A search of inverted indexes alone is an access of its own, which also uses the other conditions.
        if branches.is_empty() && partial.iter().all(|index| index.candidate.classes.is_empty()) {
            return None;
        }
        self.union(branches, searches)
    }

    /// Reads `state IN ('new', 'running')`, which is also the canonical form of an OR, through a partial index for each value.
    fn union_of_list(&self, condition: &Expr, partial: &[PartialIndex<'g>]) -> Option<Access> {
        let Expr::InList { left, list, equals, negated: false } = condition else { return None };
        if list.len() > LISTED_VALUES_MAX || partial.is_empty() {
            return None;
        }
        let equality = |value: &Expr| Expr::Call {
            function: *equals,
            args: vec![(**left).clone(), value.clone()],
            ty: SqlType::BOOL,
        };
        let or = [Expr::Or(list.iter().map(equality).collect())];
        self.union_of(&Disjunction::of(&or, 0), &[], &[], partial)
    }

    pub(super) fn union(
        &self,
        branches: Vec<(&Candidate<'g>, Vec<KeyRange>)>,
        searches: Vec<InvertedSearch>,
    ) -> Option<Access> {
        let (mut scans, mut work, mut rows, mut trips) = (Vec::new(), 0.0, 0.0, branches.len() as f64);
        for (candidate, ranges) in branches {
            let size = self.branch_size(candidate, &ranges);
            work += size.seeks * SEEK + size.rows * COLLECT;
            rows += size.rows;
            let ranges = if ranges.iter().any(KeyRange::is_whole) { KeyRanges::All } else { KeyRanges::Some(ranges) };
            scans.push(self.key_scan(candidate.index.id, ranges)?);
        }
        if !searches.is_empty() {
            let search = InvertedSearch::Union(searches);
            let size = self.cx.estimator().inverted_size(self.table.scan, &search);
            work += size.seeks * SEEK + size.entries * COLLECT;
            rows += size.rows;
            trips += size.requests;
            scans.push(self.key_scan(self.table.scan.index, KeyRanges::Inverted(Box::new(search)))?);
        }
        Some(self.by_primary_keys(KeyRanges::Union(scans), work, trips, rows))
    }

    fn partial_indexes(&self) -> Vec<PartialIndex<'g>> {
        let mut partial = Vec::new();
        for candidate in self.table.candidates_if(|predicate| predicate.is_some()) {
            let terms = candidate.predicate.iter().flat_map(conditions_of);
            let unproved: Vec<Expr> = terms.filter(|term| !implies(self.conditions, term)).cloned().collect();
            if !unproved.is_empty() {
                partial.push(PartialIndex { sargs: candidate.keys.sargs(self.conditions, 0), candidate, unproved });
            }
        }
        partial
    }

    /// The size of a union also bounds the estimate of the scan, so it does not assume that a partial index is small.
    fn branch_size(&self, candidate: &Candidate<'_>, ranges: &[KeyRange]) -> RangeSize {
        let size = self.size(candidate.index, ranges);
        let indexed =
            table_rows(self.table.scan) * self.cx.estimator().cautious().optional(candidate.predicate.as_ref());
        RangeSize { rows: size.rows.min(indexed.max(1.0)), ..size }
    }
}

/// Returns the lowest row estimate, and the first item that has it.
fn smallest<T>(items: Vec<T>, rows: impl Fn(&T) -> f64) -> Option<(f64, T)> {
    items.into_iter().map(|item| (rows(&item), item)).min_by(|a, b| a.0.total_cmp(&b.0))
}
