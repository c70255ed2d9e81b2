//! What a consumer asks of its input, and how orders are compared and translated.

use functions::{Expr, SortKey};

use crate::optimise::logical::{ColumnSet, Definitions, refers_to};
use crate::plan::expression::{ascending, is_row_free, is_volatile, node_count};

/// A larger expression is not passed down. Substitution could otherwise double its size with each level of a query.
const NODES_MAX: usize = 200;

#[derive(Clone, Default)]
pub struct Goal {
    /// If it is not empty, only paths that have at least its first key are wanted, and there may be none. The consumer
    /// sorts by the remaining keys.
    pub order: Vec<SortKey>,
    /// Conditions that all rows must meet. They compare the rows with [parameters](super::parameters) from an outer row.
    pub conditions: Vec<Expr>,
    /// The consumer may read only the first rows, so start-up costs matter.
    pub may_stop: bool,
}

impl Goal {
    /// All rows that meet the conditions, in any order.
    pub fn all_rows(conditions: Vec<Expr>) -> Goal {
        Goal { conditions, ..Goal::default() }
    }

    pub fn is_ordered(&self) -> bool {
        !self.order.is_empty()
    }

    pub fn same_as(&self, other: &Goal) -> bool {
        self.may_stop == other.may_stop
            && self.order.len() == other.order.len()
            && self.conditions.len() == other.conditions.len()
            && common_prefix(&self.order, &other.order) == self.order.len()
            && self.conditions.iter().zip(&other.conditions).all(|(a, b)| a.same_as(b))
    }

    /// The conditions that `translate` expresses over an input, and the others.
    pub fn split_conditions(&self, translate: impl Fn(&Expr) -> Option<Expr>) -> (Vec<Expr>, Vec<Expr>) {
        let (mut passed, mut kept) = (Vec::new(), Vec::new());
        for condition in &self.conditions {
            match translate(condition).filter(|_| !is_row_free(condition)) {
                Some(translated) => passed.push(translated),
                None => kept.push(condition.clone()),
            }
        }
        (passed, kept)
    }
}

/// The leading keys of an order that `translate` expresses over an input.
pub fn translate_order(order: &[SortKey], translate: impl Fn(&Expr) -> Option<Expr>) -> Vec<SortKey> {
    let key = |key: &SortKey| Some(SortKey { expr: translate(&key.expr).filter(|expr| !is_volatile(expr))?, ..*key });
    order.iter().map_while(key).collect()
}

/// An expression with the definitions of its columns in their place.
pub fn substituted(expr: &Expr, definitions: &Definitions<'_>) -> Option<Expr> {
    let mut expr = expr.clone();
    definitions.substitute(&mut expr);
    Some(expr).filter(|expr| node_count(expr) <= NODES_MAX)
}

/// The expression itself, if it reads only these columns.
pub fn within(expr: &Expr, columns: &ColumnSet) -> Option<Expr> {
    (!refers_to(expr, |id| !columns.contains(id))).then(|| expr.clone())
}

/// The number of leading keys in which two orders agree.
pub fn common_prefix(a: &[SortKey], b: &[SortKey]) -> usize {
    let agree = |(a, b): &(&SortKey, &SortKey)| {
        (a.descending, a.nulls_first) == (b.descending, b.nulls_first)
            && a.expr.same_as(&b.expr)
            && !is_volatile(&a.expr)
    };
    a.iter().zip(b).take_while(agree).count()
}

/// An order in which rows with equal `keys` are adjacent. It follows `preferred` as far as it can.
pub fn grouping_order(keys: &[Expr], preferred: &[SortKey]) -> Vec<SortKey> {
    let is_key = |wanted: &&SortKey| keys.iter().any(|key| key.same_as(&wanted.expr));
    let mut order: Vec<SortKey> = preferred.iter().take_while(is_key).cloned().collect();
    let rest = keys.iter().filter(|key| !order.iter().any(|known| known.expr.same_as(key)));
    let rest: Vec<SortKey> = rest.cloned().map(ascending).collect();
    order.extend(rest);
    order
}
