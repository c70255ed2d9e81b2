//! Joins whose condition contains subqueries.
//!
//! An inner join is filtered afterwards. In an outer join, a part of the condition that needs only a preserved side is
//! computed on that side first. If subqueries remain, the nullable side is scanned and filtered for each preserved row.

use std::ops::Range;

use functions::Expr;
use sqlstate::SqlResult;
use syntax::ast;

use super::from::Item;
use super::placeholder::Placeholder;
use super::stage::{Applied, any_column, apply_filter_subqueries, apply_subqueries, has_subquery, substitute_typed};
use super::subquery::PendingSubquery;
use super::{Binder, placeholder};
use crate::plan::expression::map_columns;
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan};

/// An ON clause, over the left row followed by the right row.
pub(super) struct Condition {
    pub expr: Expr,
    pub subqueries: Vec<PendingSubquery>,
    pub at: ast::At,
}

impl Condition {
    fn exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs).chain([&mut self.expr])
    }

    /// Computes the parts that contain subqueries and need only the columns `side` as further columns of `plan`, which
    /// produces that side. The condition then refers to those columns.
    fn precompute(&mut self, plan: Plan, side: Range<usize>) -> Plan {
        let mut parts = Vec::new();
        find_parts(&mut self.expr, &side, &self.subqueries, &mut parts);
        if parts.is_empty() {
            return plan;
        }
        let mut values: Vec<Expr> = parts.iter().map(|part| (**part).clone()).collect();
        // Until the real columns have been renumbered, the new ones count down from the first placeholder.
        for (number, part) in parts.into_iter().enumerate() {
            *part = Expr::Column { index: placeholder::FIRST - 1 - number, ty: part.ty() };
        }
        let mut subqueries = self.subqueries.clone();
        for expr in subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs).chain(&mut values) {
            map_columns(expr, &mut |index| if side.contains(&index) { index - side.start } else { index });
        }
        let added = values.len();
        for expr in self.exprs() {
            map_columns(expr, &mut |index| match (placeholder::FIRST - 1).checked_sub(index) {
                Some(number) if number < added => side.end + number,
                Some(_) if index >= side.end => index + added,
                _ => index,
            });
        }
        let own = plan.columns();
        apply_subqueries(plan, &mut values, &subqueries, &mut Applied::default()).project([own, values].concat())
    }
}

/// Collects the conjuncts, or operands of a conjunct, that contain subqueries and need only the columns `side`.
fn find_parts<'e>(
    expr: &'e mut Expr,
    side: &Range<usize>,
    subqueries: &[PendingSubquery],
    out: &mut Vec<&'e mut Expr>,
) {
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

fn needs_only(expr: &Expr, side: &Range<usize>, subqueries: &[PendingSubquery]) -> bool {
    !any_column(expr, &mut |index| match Placeholder::of(index) {
        Some(Placeholder::Subquery(number)) => {
            let subquery = &subqueries[number];
            let mut used = subquery.bindings.iter().map(|(_, column)| column).chain(subquery.operands());
            !used.all(|expr| needs_only(expr, side, subqueries))
        }
        _ => !side.contains(&index),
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
        let (left_width, right_width) = (left.width(), right.plan.width());
        if kind == JoinKind::Inner {
            let plan = self.join_plans(left, right, kind, None)?;
            let plan = apply_filter_subqueries(plan, &mut on.expr, &on.subqueries, &mut Applied::default());
            return Ok(plan.filter(on.expr).keep(left_width + right_width));
        }
        if kind != JoinKind::Right {
            left = on.precompute(left, 0..left_width);
        }
        let right_columns = left.width()..left.width() + right_width;
        if kind != JoinKind::Left {
            right.plan = on.precompute(right.plan, right_columns.clone());
        }
        let plan = match has_subquery(&on.expr) {
            true => self.join_row_by_row(left, right, kind, on)?,
            false => self.join_plans(left, right, kind, Some(on.expr))?,
        };
        Ok(with_columns(plan, (0..left_width).chain(right_columns)))
    }

    fn join_row_by_row(&mut self, left: Plan, right: Item, kind: JoinKind, mut on: Condition) -> SqlResult<Plan> {
        let (left_width, width) = (left.width(), left.width() + right.plan.width());
        let (preserved, nullable, preserved_columns, nullable_start) = match kind {
            JoinKind::Left => (left, right.plan, 0..left_width, left_width),
            JoinKind::Right if right.bindings.is_empty() => (right.plan, left, left_width..width, 0),
            _ => {
                let message = "a subquery that refers to both sides of a FULL JOIN is not supported";
                return Err(self.error_at(on.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        };
        let mut bindings = right.bindings;
        for expr in on.exprs() {
            substitute_typed(expr, &mut |index, ty| {
                if !preserved_columns.contains(&index) {
                    return (index < placeholder::FIRST).then(|| Expr::Column { index: index - nullable_start, ty });
                }
                let slot = self.new_slot();
                bindings.push((slot, Expr::Column { index: index - preserved_columns.start, ty }));
                Some(Expr::Param { index: slot, ty })
            });
        }
        let nullable_width = nullable.width();
        let inner = apply_filter_subqueries(nullable, &mut on.expr, &on.subqueries, &mut Applied::default());
        let inner = Box::new(inner.filter(on.expr).keep(nullable_width));
        let fields = [&preserved.fields[..], &inner.fields].concat();
        let lateral = ApplyKind::Lateral { left_join: true, condition: None };
        let apply = Apply { outer: Box::new(preserved), inner, bindings, kind: lateral, guard: None };
        let plan = Plan::new(Node::Apply(apply), fields);
        let split = if kind == JoinKind::Left { 0 } else { preserved_columns.len() };
        Ok(with_columns(plan, (split..width).chain(0..split)))
    }
}

/// Projects the plan to these columns, unless that changes nothing.
fn with_columns(plan: Plan, columns: impl Iterator<Item = usize> + Clone) -> Plan {
    if columns.clone().eq(0..plan.width()) {
        return plan;
    }
    let exprs = columns.map(|index| Expr::Column { index, ty: plan.fields[index].ty }).collect();
    plan.project(exprs)
}
