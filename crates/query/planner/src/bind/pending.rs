//! Aggregates, window calls, subqueries and set-returning calls that wait for their phase of a SELECT.
//!
//! A call that is written twice gets one placeholder, so that ORDER BY, DISTINCT ON and GROUP BY can match it with the
//! select list. Equal subqueries get separate placeholders, because they may run at different phases; [`same_value`]
//! matches them.

use std::collections::BTreeMap;
use std::fmt::Debug;

use functions::{Aggregate, Expr};

use super::phase::any_column;
use super::placeholder::Placeholder;
use super::scope::Clause;
use super::subquery::PendingSubquery;
use crate::plan::expression::{is_volatile, map_columns};
use crate::plan::{FrameBound, SetCall, WindowCall, WindowFunction};
use syntax::ast;

#[derive(Default)]
pub(super) struct Pending {
    pub aggregates: Vec<Aggregate>,
    pub windows: Vec<WindowCall>,
    pub subqueries: Vec<PendingSubquery>,
    pub sets: Vec<SetCall>,
    /// Where the latest set-returning call is written.
    pub last_set: Option<ast::At>,
    /// The arguments of each `GROUPING(…)`.
    pub groupings: Vec<(Vec<Expr>, ast::At)>,
    /// The direct arguments of ordered-set aggregates, which may use only grouped columns.
    pub direct_arguments: Vec<Expr>,
    pub named_windows: Vec<(ast::Name, ast::WindowSpec)>,
    /// The number of each aggregate, window and set-returning call, by its structure.
    numbers: BTreeMap<String, usize>,
}

impl Pending {
    pub fn is_empty(&self) -> bool {
        self.subqueries.is_empty() && !self.is_more_than_subqueries()
    }

    pub fn is_more_than_subqueries(&self) -> bool {
        let others = [self.aggregates.len(), self.windows.len(), self.sets.len(), self.groupings.len()];
        others.iter().any(|count| *count > 0)
    }

    /// Adds a call that is written in `clause`, and returns its index.
    pub fn add_aggregate(&mut self, call: Aggregate, clause: Clause) -> usize {
        self.add(call, clause, aggregate_exprs, |pending| &mut pending.aggregates)
    }

    pub fn add_window(&mut self, call: WindowCall, clause: Clause) -> usize {
        self.add(call, clause, window_exprs, |pending| &mut pending.windows)
    }

    pub fn add_set(&mut self, call: SetCall, clause: Clause, at: ast::At) -> usize {
        self.last_set = Some(at);
        self.add(call, clause, |call| call.args.iter_mut().collect(), |pending| &mut pending.sets)
    }

    /// Calls with volatile arguments are computed separately, except in clauses that refer to the select list.
    fn add<T: Clone + Debug>(
        &mut self,
        call: T,
        clause: Clause,
        exprs: fn(&mut T) -> Vec<&mut Expr>,
        list: fn(&mut Pending) -> &mut Vec<T>,
    ) -> usize {
        let mut structure = call.clone();
        let mut volatile = false;
        for expr in exprs(&mut structure) {
            volatile |= is_volatile(expr);
            canonicalize(expr, &self.subqueries);
        }
        let next = list(self).len();
        let first = *self.numbers.entry(format!("{structure:?}")).or_insert(next);
        if first < next && (!volatile || matches!(clause, Clause::OrderBy | Clause::DistinctOn | Clause::GroupBy)) {
            return first;
        }
        list(self).push(call);
        next
    }
}

/// Whether two expressions are the same, also if each has its own copy of a subquery.
pub(super) fn same_value(a: &Expr, b: &Expr, subqueries: &[PendingSubquery]) -> bool {
    let canonical = |expr: &Expr| {
        let mut expr = expr.clone();
        canonicalize(&mut expr, subqueries);
        expr
    };
    let has_subquery = || any_column(a, &mut |index| matches!(Placeholder::of(index), Some(Placeholder::Subquery(_))));
    a.same_as(b) || !subqueries.is_empty() && has_subquery() && canonical(a).same_as(&canonical(b))
}

/// Replaces the placeholder of each subquery by that of the first equal one.
fn canonicalize(expr: &mut Expr, subqueries: &[PendingSubquery]) {
    map_columns(expr, &mut |index| match Placeholder::of(index) {
        Some(Placeholder::Subquery(number)) => Placeholder::Subquery(subqueries[number].first_alike).column(),
        _ => index,
    });
}

pub(super) fn aggregate_exprs(call: &mut Aggregate) -> Vec<&mut Expr> {
    call.args.iter_mut().chain(&mut call.filter).chain(call.order_by.iter_mut().map(|key| &mut key.expr)).collect()
}

pub(super) fn window_exprs(call: &mut WindowCall) -> Vec<&mut Expr> {
    let mut out: Vec<&mut Expr> = call.args.iter_mut().chain(&mut call.filter).chain(&mut call.partition_by).collect();
    out.extend(call.order_by.iter_mut().map(|key| &mut key.expr));
    for bound in [&mut call.frame.start, &mut call.frame.end] {
        if let FrameBound::Preceding(offset) | FrameBound::Following(offset) = bound {
            out.push(offset);
        }
    }
    if let WindowFunction::Aggregate(aggregate) = &mut call.function {
        out.extend(aggregate_exprs(aggregate));
    }
    out
}
