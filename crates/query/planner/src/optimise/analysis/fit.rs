//! The key ranges that conditions give an index.

use catalog::IndexColumn;
use functions::Expr;
use types::{SqlType, operators};

use super::indexes::Candidate;
use super::sargs::{Keys, Sarg, SargKind};
use crate::plan::failure::sort_alike;
use crate::plan::{Conversion, KeyBound, KeyMatch, KeyRange};

/// The most combinations of values that lists on several columns may make.
const COMBINATIONS_MAX: usize = 10_000;

/// The most alternatives of two ORs together.
const PRODUCT_MAX: usize = 36;

/// Ranges that contain every row that meets the conditions.
pub struct Fit {
    pub ranges: Vec<KeyRange>,
    /// The conditions that every row in the ranges meets.
    pub consumed: Vec<usize>,
}

impl Fit {
    /// Equalities on the leading columns, then bounds on the next one.
    pub fn of<'s>(key: &[IndexColumn], sargs: impl Iterator<Item = &'s Sarg> + Clone) -> Fit {
        let mut range = KeyRange::default();
        let mut consumed = Vec::new();
        let mut combinations = 1_usize;
        for part in key {
            let on_column = sargs.clone().filter(|sarg| sarg.column == part.column);
            let matches = on_column.clone().filter_map(|sarg| match &sarg.kind {
                SargKind::Match(values) => Some((sarg, values)),
                SargKind::Bound(_) => None,
            });
            let shortest = matches.min_by_key(|(_, values)| most_values(values)).filter(|(_, values)| {
                let count = most_values(values);
                combinations == 1 || count == 1 || combinations.saturating_mul(count) <= COMBINATIONS_MAX
            });
            if let Some((sarg, values)) = shortest {
                combinations = combinations.saturating_mul(most_values(values));
                range.equal.push(values.clone());
                consumed.extend(sarg.exact.then_some(sarg.condition));
                continue;
            }
            for sarg in on_column {
                if let SargKind::Bound(bound) = &sarg.kind {
                    range.bounds.push(bound.clone());
                    consumed.extend(sarg.exact.then_some(sarg.condition));
                }
            }
            break;
        }
        Fit { ranges: vec![range], consumed }
    }

    /// For the search arguments of one alternative of an OR, and those that are `common` to all.
    pub fn of_alternative(candidate: &Candidate<'_>, own: &[Sarg], common: &[Sarg]) -> Fit {
        // A list would be copied into each alternative.
        let common = common.iter().filter(|sarg| !matches!(&sarg.kind, SargKind::Match(list) if most_values(list) > 1));
        Fit::of(&candidate.index.columns, own.iter().chain(common))
    }

    pub fn is_whole(&self) -> bool {
        self.ranges.iter().any(KeyRange::is_whole)
    }
}

fn most_values(values: &KeyMatch) -> usize {
    match values {
        KeyMatch::Value(_) | KeyMatch::Null => 1,
        KeyMatch::OneOf(list) | KeyMatch::AnyOf(Expr::Array { elements: list, .. }) => list.len(),
        KeyMatch::AnyOf(Expr::Const { value: types::Datum::Array(array), .. }) => array.elements.len(),
        KeyMatch::AnyOf(_) | KeyMatch::Any => usize::MAX,
    }
}

/// A condition of a scan that is an OR. Row comparisons are such: `(a, b) > (1, 2)` is `a > 1 OR (a = 1 AND b > 2)`.
pub struct Disjunction<'e> {
    condition: usize,
    /// The number of the first term of each alternative. The scan's own conditions come before.
    first_term: usize,
    /// The terms of each alternative.
    alternatives: Vec<Vec<&'e Expr>>,
}

impl<'e> Disjunction<'e> {
    pub fn of(conditions: &'e [Expr], number: usize) -> Disjunction<'e> {
        Disjunction { condition: number, first_term: conditions.len(), alternatives: alternatives(&conditions[number]) }
    }

    /// This condition narrowed by another, as a lower bound on a row is by an upper one. `None` if that is too large.
    pub fn narrowed_by(&self, other: &Disjunction<'e>) -> Option<Disjunction<'e>> {
        if self.len().saturating_mul(other.len()) > PRODUCT_MAX {
            return None;
        }
        let mut alternatives: Vec<Vec<&'e Expr>> = Vec::new();
        for own in &self.alternatives {
            alternatives.extend(other.alternatives.iter().map(|terms| [&own[..], &terms[..]].concat()));
        }
        Some(Disjunction { alternatives, ..*self })
    }

    /// The ranges of all alternatives in one index; `None` if it does not serve one of them.
    pub fn fit(&self, candidate: &Candidate<'_>, common: &[Sarg]) -> Option<Fit> {
        let mut ranges = Vec::with_capacity(self.alternatives.len());
        let mut consumed: Vec<usize> = (0..self.first_term).collect();
        for number in 0..self.len() {
            let fit = self.fit_one(number, candidate, common)?;
            let mut terms = self.first_term..self.first_term + self.alternatives[number].len();
            let is_exact = terms.all(|term| fit.consumed.contains(&term));
            consumed.retain(|known| if *known == self.condition { is_exact } else { fit.consumed.contains(known) });
            ranges.extend(fit.ranges);
        }
        Some(Fit { ranges, consumed })
    }

    pub fn len(&self) -> usize {
        self.alternatives.len()
    }

    pub fn terms(&self, number: usize) -> &[&'e Expr] {
        &self.alternatives[number]
    }

    /// The range of one alternative, together with the scan's other conditions; `None` if that is the whole index.
    pub fn fit_one(&self, number: usize, candidate: &Candidate<'_>, common: &[Sarg]) -> Option<Fit> {
        let mut own = candidate.keys.sargs(self.alternatives[number].iter().copied(), self.first_term);
        apply_bounds_to_values(&mut own, &candidate.keys);
        Some(Fit::of_alternative(candidate, &own, common)).filter(|fit| !own.is_empty() && !fit.is_whole())
    }
}

/// Makes the value of `a = x AND a > y` NULL unless `x > y`. Its range would otherwise ignore the bound.
fn apply_bounds_to_values(sargs: &mut [Sarg], keys: &Keys<'_>) {
    let bounds: Vec<Sarg> = sargs.iter().filter(|sarg| matches!(sarg.kind, SargKind::Bound(_))).cloned().collect();
    for sarg in sargs {
        let column = sarg.column;
        let SargKind::Match(KeyMatch::Value(value)) = &mut sarg.kind else { continue };
        let mut own = bounds.iter().filter(|bound| bound.column == column);
        let test = own.find_map(|bound| bound_test(value, &bound.kind, keys.type_of(column)?));
        if let Some(test) = test {
            *value = Expr::Case { whens: vec![(test, value.clone())], otherwise: None, ty: value.ty() };
        }
    }
}

/// The condition that a value is within a bound, if the two compare as they would with a column of the type `column`.
fn bound_test(value: &Expr, bound: &SargKind, column: SqlType) -> Option<Expr> {
    let (name, limit) = match bound {
        SargKind::Bound(KeyBound::Lower { value, inclusive }) => (if *inclusive { ">=" } else { ">" }, value),
        SargKind::Bound(KeyBound::Upper { value, inclusive }) => (if *inclusive { "<=" } else { "<" }, value),
        SargKind::Bound(_) | SargKind::Match(_) => return None,
    };
    let is_alike = |ty: SqlType| {
        Conversion::between(column, ty) == Some(Conversion::None)
            && sort_alike(column.collation, ty.collation)
            && !ty.collation.is_named_linguistic()
    };
    if ![column, value.ty(), limit.ty()].into_iter().all(is_alike) {
        return None;
    }
    let oid = |ty: SqlType| if ty.base() == SqlType::VARCHAR { SqlType::TEXT.oid } else { ty.oid };
    let operator =
        operators::by_name(name).iter().find(|it| it.left == Some(oid(value.ty())) && it.right == oid(limit.ty()))?;
    Some(Expr::Call { function: operator.function, args: vec![value.clone(), limit.clone()], ty: SqlType::BOOL })
}

/// A condition as an OR of ANDs. Only the first OR within an AND is multiplied out, which keeps the size polynomial.
fn alternatives(condition: &Expr) -> Vec<Vec<&Expr>> {
    match condition {
        Expr::Or(list) => list.iter().flat_map(alternatives).collect(),
        Expr::And(list) => {
            let Some(at) = list.iter().position(|term| matches!(term, Expr::Or(_))) else {
                return vec![list.iter().collect()];
            };
            let mut all = alternatives(&list[at]);
            all.iter_mut().for_each(|terms| terms.extend(list[..at].iter().chain(&list[at + 1..])));
            all
        }
        other => vec![vec![other]],
    }
}
