//! Adapts an operator's expressions to the values of its parameters, which a cached plan does not know.

use std::iter::once;
use std::ops::Deref;

use env::FastPath;
use functions::{Aggregate, Expr, SortKey, Volatility};
use planner::plan::expression::may_run_statements;
use planner::plan::write::Assignment;
use planner::plan::{WindowCall, WindowFunction};

use super::folding::{fold_invariants, invariance};
use super::sorted_lists::{list_reads_settings, may_be_long, sort_lists};
use crate::{Context, PlanRef, SettingsMark};

/// Sorting a list costs about as much as scanning it this often, and a subquery pays for it in each run.
const ROWS_MIN: usize = 16;

/// Parts of a plan node that are evaluated for many rows, always with the same parameters.
pub struct Specialised<T: 'static> {
    planned: PlanRef<[T]>,
    /// Replaces `planned` once it is made.
    adapted: Option<Vec<T>>,
    /// The rows so far. `None` once the parts are specialised.
    rows: Option<usize>,
    rows_min: usize,
    /// The parts have nothing to adapt, whatever the parameters are.
    is_fixed: bool,
    /// See [`Specialised::watching_settings`].
    watches_settings: bool,
    /// The settings whose values `adapted` may contain.
    mark: Option<Box<dyn SettingsMark>>,
    /// Settings have changed in this run, so they are no longer watched.
    has_met_change: bool,
    /// The size of the values that have replaced whole expressions.
    folded_bytes: usize,
}

impl<T: HasExprs> Specialised<T> {
    pub fn new(planned: PlanRef<[T]>) -> Specialised<T> {
        Specialised {
            planned,
            adapted: None,
            rows: Some(0),
            rows_min: ROWS_MIN,
            is_fixed: false,
            watches_settings: false,
            mark: None,
            has_met_change: false,
            folded_bytes: 0,
        }
    }

    /// Also computes and sorts what reads settings, and uses it until a setting changes. The caller must run nothing but the
    /// parts for the rows of one [`Specialised::prepare`].
    pub fn watching_settings(self) -> Specialised<T> {
        Specialised { watches_settings: true, ..self }
    }

    /// Specialises the parts from the second row on. One row would not repay copying them.
    pub fn early(self) -> Specialised<T> {
        Specialised { rows_min: 2, ..self }
    }

    /// Makes the parts ready for the next `rows` rows.
    #[inline]
    pub fn prepare(&mut self, ctx: &Context, rows: usize) {
        if self.mark.as_mut().is_some_and(|mark| !mark.is_current()) {
            self.reset();
            self.has_met_change = true;
        }
        if let Some(count) = &mut self.rows {
            *count = count.saturating_add(rows);
            let rows_min = if self.has_met_change { ROWS_MIN } else { self.rows_min };
            if *count >= rows_min || ctx.fast_paths().are_eager() {
                self.rows = None;
                self.specialise(ctx);
            }
        }
    }

    /// Returns to the planned parts, for a run with other parameters.
    pub fn reset(&mut self) {
        if !self.is_fixed {
            (self.adapted, self.mark, self.has_met_change, self.folded_bytes) = Default::default();
            self.rows = Some(0);
        }
    }

    pub fn folded_bytes(&self) -> usize {
        self.folded_bytes
    }

    fn specialise(&mut self, ctx: &Context) {
        let exprs = || self.planned.iter().flat_map(T::exprs);
        let has_node = |test: &dyn Fn(&Expr) -> bool| exprs().any(|expr| expr.any(&mut |node| test(node)));
        if !ctx.fast_paths().is_enabled(FastPath::SpecialisedExpression) {
            return;
        }
        let may_read_settings = self.watches_settings
            && !self.has_met_change
            && has_node(&|node| invariance(node) == Some(Volatility::Stable) || list_reads_settings(node))
            && !exprs().any(may_run_statements);
        if may_read_settings || has_node(&|node| invariance(node) == Some(Volatility::Immutable)) {
            ctx.fast_paths().count(FastPath::SpecialisedExpression);
        } else if !has_node(&|node| may_be_long(node, ctx)) {
            self.is_fixed = !self.has_met_change;
            return;
        }
        let mut parts = self.planned.to_vec();
        for expr in parts.iter_mut().flat_map(T::exprs_mut) {
            let was_constant = matches!(expr, Expr::Const { .. });
            fold_invariants(expr, may_read_settings, ctx);
            if !was_constant && let Expr::Const { value, .. } = &*expr {
                self.folded_bytes += value.heap_bytes();
            }
            sort_lists(expr, may_read_settings, ctx);
        }
        self.adapted = Some(parts);
        if may_read_settings {
            self.mark = ctx.mark_settings();
        }
    }
}

impl<T> Deref for Specialised<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        self.adapted.as_deref().unwrap_or(&self.planned)
    }
}

/// A part of a plan node that contains expressions.
pub trait HasExprs: Clone + Send + Sync {
    fn exprs(&self) -> impl Iterator<Item = &Expr>;
    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr>;
}

impl HasExprs for Expr {
    fn exprs(&self) -> impl Iterator<Item = &Expr> {
        once(self)
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        once(self)
    }
}

impl HasExprs for SortKey {
    fn exprs(&self) -> impl Iterator<Item = &Expr> {
        once(&self.expr)
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        once(&mut self.expr)
    }
}

impl HasExprs for Assignment {
    fn exprs(&self) -> impl Iterator<Item = &Expr> {
        once(&self.value)
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        once(&mut self.value)
    }
}

/// Leaves out the keys of the window, which the operator below computes.
impl HasExprs for WindowCall {
    fn exprs(&self) -> impl Iterator<Item = &Expr> {
        let aggregate = if let WindowFunction::Aggregate(call) = &self.function { Some(call.exprs()) } else { None };
        self.args.iter().chain(aggregate.into_iter().flatten())
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let aggregate =
            if let WindowFunction::Aggregate(call) = &mut self.function { Some(call.exprs_mut()) } else { None };
        self.args.iter_mut().chain(aggregate.into_iter().flatten())
    }
}

impl HasExprs for Aggregate {
    fn exprs(&self) -> impl Iterator<Item = &Expr> {
        self.args.iter().chain(&self.filter).chain(self.order_by.iter().map(|key| &key.expr))
    }

    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.args.iter_mut().chain(&mut self.filter).chain(self.order_by.iter_mut().map(|key| &mut key.expr))
    }
}
