//! Joins whose condition contains subqueries.
//!
//! An inner join is filtered afterwards. In an outer join, a part of the condition that needs only a preserved side is
//! computed on that side first. If subqueries remain, the nullable side is scanned and filtered for each preserved row.

use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;

use super::Binder;
use super::columns::ColumnIds;
use super::from::Item;
use super::phase::{Applied, any_column, apply_filter_subqueries, apply_subqueries, has_subquery, substitute_typed};
use super::placeholder::Placeholder;
use super::subquery::PendingSubquery;
use crate::optimise::logical::ColumnSet;
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan};

/// An ON clause.
pub(super) struct Condition {
    pub expr: Expr,
    pub subqueries: Vec<PendingSubquery>,
    pub at: ast::At,
}

impl Condition {
    fn exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs).chain([&mut self.expr])
    }

    /// Computes the parts that contain subqueries and need only one side of the join as further columns of that side. The
    /// condition then refers to those columns.
    fn precompute(&mut self, side: Plan, ids: &ColumnIds) -> Plan {
        let (own, mut parts) = (side.output_set(), Vec::new());
        find_parts(&mut self.expr, &own, &self.subqueries, &mut parts);
        if parts.is_empty() {
            return side;
        }
        let values = parts.iter_mut().map(|part| &mut **part);
        let side = apply_subqueries(side, values, &self.subqueries, &mut Applied::new(ids));
        parts.into_iter().fold(side.forwarding(|id| own.contains(id)), |side, part| {
            let (index, ty) = (ids.allocate(), part.ty());
            side.with_column(index, std::mem::replace(part, Expr::Column { index, ty }))
        })
    }
}

/// Collects the conjuncts, or operands of a conjunct, that contain subqueries and need only the columns `side`.
fn find_parts<'e>(expr: &'e mut Expr, side: &ColumnSet, subqueries: &[PendingSubquery], out: &mut Vec<&'e mut Expr>) {
    if !has_subquery(expr) {
        return;
    }
    if needs_only(expr, side, subqueries) {
        return out.push(expr);
    }
    if let Expr::And(parts) | Expr::Call { args: parts, .. } = expr {
        parts.iter_mut().for_each(|part| find_parts(part, side, subqueries, out));
    }
}

fn needs_only(expr: &Expr, side: &ColumnSet, subqueries: &[PendingSubquery]) -> bool {
    !any_column(expr, &mut |index| match Placeholder::of(index) {
        Some(Placeholder::Subquery(number)) => {
            let subquery = &subqueries[number];
            let mut used = subquery.bindings.iter().map(|(_, column)| column).chain(subquery.operands());
            !used.all(|expr| needs_only(expr, side, subqueries))
        }
        _ => !side.contains(index),
    })
}

impl Binder<'_> {
    pub(super) fn join_with_subqueries(
        &mut self,
        mut left: Plan,
        mut right: Item,
        kind: JoinKind,
        mut on: Condition,
    ) -> SqlResult<Plan> {
        self.late.supply(&mut left);
        self.late.supply(&mut right.plan);
        let row = [left.row_ids(), right.plan.row_ids()].concat();
        if kind == JoinKind::Inner {
            let plan = self.join_plans(left, right, kind, None)?;
            let plan = apply_filter_subqueries(plan, &mut on.expr, &on.subqueries, &mut Applied::new(&self.ids));
            return Ok(plan.filtered([on.expr]).with_row(&row));
        }
        if kind != JoinKind::Right {
            left = on.precompute(left, &self.ids);
        }
        if kind != JoinKind::Left {
            right.plan = on.precompute(right.plan, &self.ids);
        }
        let plan = match has_subquery(&on.expr) {
            true => self.join_row_by_row(left, right, kind, on)?,
            false => self.join_plans(left, right, kind, Some(on.expr))?,
        };
        Ok(plan.with_row(&row))
    }

    fn join_row_by_row(&mut self, left: Plan, right: Item, kind: JoinKind, mut on: Condition) -> SqlResult<Plan> {
        let (preserved, nullable) = match kind {
            JoinKind::Left => (left, right.plan),
            JoinKind::Right if right.bindings.is_empty() => (right.plan, left),
            _ => {
                let message = "a subquery that refers to both sides of a FULL JOIN is not supported";
                return Err(self.error_at(on.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        };
        let (mut bindings, of_preserved) = (right.bindings, preserved.output_set());
        for expr in on.exprs() {
            substitute_typed(expr, &mut |index, ty| {
                let slot = of_preserved.contains(index).then(|| self.new_slot())?;
                bindings.push((slot, Expr::Column { index, ty }));
                Some(Expr::Param { index: slot, ty })
            });
        }
        let row = nullable.row_ids();
        let inner = apply_filter_subqueries(nullable, &mut on.expr, &on.subqueries, &mut Applied::new(&self.ids));
        let inner = Box::new(inner.filtered([on.expr]).with_row(&row));
        let lateral = ApplyKind::Lateral { left_join: true, condition: None };
        let apply = Apply { outer: Box::new(preserved), inner, bindings, kind: lateral, guard: None };
        Ok(Plan::passing(Node::Apply(apply)))
    }
}
