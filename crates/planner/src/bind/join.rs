//! Joins in FROM: ON, USING and NATURAL, and the nullable sides of outer joins.

use expr::Expr;

use super::from::Item;
use super::marks::Mark;
use super::scope::{Clause, Column, Relation, Scope};
use super::stage::{Applied, any_column, apply_subqueries};
use super::subquery::PendingSubquery;
use super::{Binder, literal, marks};
use crate::plan::expression::conjunction;
use crate::plan::{Apply, ApplyKind, Join, JoinKind, Node, Plan};
use catalog::SqlError;
use catalog::SqlResult;
use syntax::ast::{self, JoinConstraint, JoinType};

impl Binder<'_> {
    pub(super) fn join(&mut self, join: &ast::JoinRef, outer: &Scope) -> SqlResult<Item> {
        let left = stacker::maybe_grow(128 << 10, 2 << 20, || self.table_ref(&join.left, outer))?;
        let beside = outer.clone().joined(left.scope.clone());
        let right = self.table_ref(&join.right, &beside)?;
        self.refuse_same_names(&left.scope, &right.scope)?;
        let kind = match join.join {
            JoinType::Inner | JoinType::Cross => JoinKind::Inner,
            JoinType::Left => JoinKind::Left,
            JoinType::Right => JoinKind::Right,
            JoinType::Full => JoinKind::Full,
        };
        // In the right side's scope, the left side's columns follow those of the FROM items before the join.
        let (own, further): (Vec<_>, Vec<_>) = right
            .bindings
            .into_iter()
            .partition(|(_, expr)| matches!(expr, Expr::Column { index, .. } if *index >= outer.width));
        let own = own.into_iter().map(|(slot, expr)| (slot, shifted(expr, outer.width))).collect();
        let mut bindings = left.bindings;
        bindings.extend(further);
        let mut left = Item { plan: left.plan, scope: left.scope, bindings: Vec::new() };
        let mut right = Item { plan: right.plan, scope: right.scope, bindings: own };
        if matches!(kind, JoinKind::Right | JoinKind::Full) {
            left = self.nullable_side(left);
        }
        if matches!(kind, JoinKind::Left | JoinKind::Full) {
            right = self.nullable_side(right);
        }
        let names = match &join.constraint {
            JoinConstraint::None | JoinConstraint::On(_) => Vec::new(),
            JoinConstraint::Using { columns, .. } => columns.iter().map(|name| (name.text.clone(), name.at)).collect(),
            JoinConstraint::Natural => common_names(&left.scope, &right.scope, join.at),
        };
        let is_merge = matches!(join.constraint, JoinConstraint::Using { .. } | JoinConstraint::Natural);
        let mut item = match &join.constraint {
            JoinConstraint::On(written) => self.joined(left, right, kind, Some(written))?,
            _ if is_merge => self.merged(left, right, kind, &names, join)?,
            _ => self.joined(left, right, kind, None)?,
        };
        if let Some(alias) = &join.alias {
            let mut columns = item.scope.visible.clone();
            self.rename_columns(&mut columns, alias)?;
            item.scope = Scope::of(Relation::derived(alias.name.as_str(), columns), item.scope.width);
        }
        item.bindings.extend(bindings);
        Ok(item)
    }

    /// Notes that the join may fill the item with NULLs, and adds a witness column where one is wanted and missing.
    fn nullable_side(&self, mut item: Item) -> Item {
        item.scope.relations.iter_mut().for_each(|relation| relation.nullable = true);
        if !self.adds_witnesses || item.scope.relations.iter().all(|relation| relation.witness.is_some()) {
            return item;
        }
        for relation in &mut item.scope.relations {
            relation.witness.get_or_insert(item.scope.width);
        }
        item.scope.width += 1;
        let mut exprs = item.plan.columns();
        exprs.push(literal::boolean(true));
        Item { plan: item.plan.project(exprs), ..item }
    }

    /// Joins two items. A right side with lateral references makes the join an `Apply`.
    pub(super) fn joined(
        &mut self,
        left: Item,
        right: Item,
        kind: JoinKind,
        on: Option<&ast::Expr>,
    ) -> SqlResult<Item> {
        let scope = left.scope.clone().joined(right.scope.clone());
        let (condition, subqueries) = match on {
            Some(written) => {
                let (condition, subqueries) = self.on_condition(written, &scope)?;
                (Some(condition), subqueries)
            }
            None => (None, Vec::new()),
        };
        let plan = match condition {
            Some(condition) if !subqueries.is_empty() => {
                let at = on.map_or(0, |written| written.at);
                self.join_with_subqueries(left.plan, right, kind, condition, subqueries, at)?
            }
            condition => self.join_plans(left.plan, right, kind, condition)?,
        };
        Ok(Item { plan, scope, bindings: left.bindings })
    }

    fn on_condition(&mut self, written: &ast::Expr, scope: &Scope) -> SqlResult<(Expr, Vec<PendingSubquery>)> {
        let ((bound, subqueries), bindings) = self.beside(scope.clone(), |binder| {
            let outside = std::mem::take(&mut binder.level().pending.subqueries);
            let bound = binder.in_clause(Clause::JoinCondition, |binder| binder.expr(written));
            let subqueries = std::mem::replace(&mut binder.level().pending.subqueries, outside);
            Ok((binder.condition(bound?, "JOIN/ON", written.at)?, subqueries))
        })?;
        if !bindings.is_empty()
            || any_column(&bound, &mut |index| {
                index >= marks::FIRST && !matches!(Mark::of(index), Some(Mark::Subquery(_)))
            })
        {
            return Err(self.error_at(
                written.at,
                sqlstate::FEATURE_NOT_SUPPORTED,
                "this is not supported in a join condition",
            ));
        }
        Ok((bound, subqueries))
    }

    /// A join whose condition contains subqueries. An inner join is filtered afterwards. An outer join scans and
    /// filters its nullable side for each row of the preserved side.
    fn join_with_subqueries(
        &mut self,
        left: Plan,
        right: Item,
        kind: JoinKind,
        mut condition: Expr,
        mut subqueries: Vec<PendingSubquery>,
        at: ast::At,
    ) -> SqlResult<Plan> {
        let (left_width, right_width) = (left.width(), right.plan.width());
        if kind == JoinKind::Inner {
            let plan = self.join_plans(left, right, kind, None)?;
            let plan = apply_subqueries(plan, [&mut condition], &subqueries, &mut Applied::default());
            return Ok(plan.filter(condition).keep(left_width + right_width));
        }
        let (kept, other) = match kind {
            JoinKind::Left => (left, right.plan),
            JoinKind::Right if right.bindings.is_empty() => (right.plan, left),
            _ => {
                return Err(self.error_at(
                    at,
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "a subquery in the condition of this join is not supported",
                ));
            }
        };
        // The positions of the preserved side's columns in the joined row, and where the other side's columns start.
        let (kept_range, other_start) = if kind == JoinKind::Left {
            (0..left_width, left_width)
        } else {
            (left_width..left_width + right_width, 0)
        };
        let mut bindings = right.bindings;
        let mut adapt = |binder: &mut Self, expr: &mut Expr| {
            super::stage::substitute_typed(expr, &mut |index, ty| {
                if index >= marks::FIRST {
                    return None;
                }
                if !kept_range.contains(&index) {
                    return Some(Expr::Column { index: index - other_start, ty });
                }
                let slot = binder.new_slot();
                bindings.push((slot, Expr::Column { index: index - kept_range.start, ty }));
                Some(Expr::Param { index: slot, ty })
            });
        };
        adapt(self, &mut condition);
        subqueries.iter_mut().flat_map(PendingSubquery::outer_exprs).for_each(|expr| adapt(self, expr));
        let other_width = other.width();
        let inner = apply_subqueries(other, [&mut condition], &subqueries, &mut Applied::default());
        let inner = inner.filter(condition).keep(other_width);
        let mut fields = kept.fields.clone();
        fields.extend(inner.fields.iter().cloned());
        let lateral = ApplyKind::Lateral { left_join: true, condition: None };
        let apply = Apply { outer: Box::new(kept), inner: Box::new(inner), bindings, kind: lateral, guard: None };
        let plan = Plan::new(Node::Apply(apply), fields);
        if kind == JoinKind::Left {
            return Ok(plan);
        }
        let order = (right_width..right_width + left_width).chain(0..right_width);
        let columns = order.map(|index| Expr::Column { index, ty: plan.fields[index].ty }).collect();
        Ok(plan.project(columns))
    }

    fn join_plans(&mut self, left: Plan, right: Item, kind: JoinKind, condition: Option<Expr>) -> SqlResult<Plan> {
        let mut fields = left.fields.clone();
        fields.extend(right.plan.fields.iter().cloned());
        if right.bindings.is_empty() {
            let node = Node::Join(Join {
                kind,
                left: Box::new(left),
                right: Box::new(right.plan),
                equal: Vec::new(),
                condition,
            });
            return Ok(Plan::new(node, fields));
        }
        if !matches!(kind, JoinKind::Inner | JoinKind::Left) {
            let error =
                SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, "invalid reference to FROM-clause entry in LATERAL");
            return Err(error.with_detail("The combining JOIN type must be INNER or LEFT for a LATERAL reference."));
        }
        let kind = ApplyKind::Lateral { left_join: kind == JoinKind::Left, condition };
        let node = Node::Apply(Apply {
            outer: Box::new(left),
            inner: Box::new(right.plan),
            bindings: right.bindings,
            kind,
            guard: None,
        });
        Ok(Plan::new(node, fields))
    }

    /// USING and NATURAL: each join column appears once, before the other columns.
    fn merged(
        &mut self,
        left: Item,
        right: Item,
        kind: JoinKind,
        names: &[(String, ast::At)],
        join: &ast::JoinRef,
    ) -> SqlResult<Item> {
        let mut scope = left.scope.clone().joined(right.scope.clone());
        let (left_visible, right_visible) = scope.visible.split_at(left.scope.visible.len());
        let mut conditions = Vec::with_capacity(names.len());
        let mut visible: Vec<Column> = Vec::with_capacity(scope.visible.len());
        for (name, at) in names {
            if visible.iter().any(|column| column.name == *name) {
                let message = format!("column name \"{name}\" appears more than once in USING clause");
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            let a = self.one_named(left_visible, name, "left", *at)?;
            let b = self.one_named(right_visible, name, "right", *at)?;
            self.depend_on_column(&a);
            self.depend_on_column(&b);
            visible.push(self.merged_column(&a, &b, kind, *at)?);
            conditions.push(self.binary("=", a.expr(), b.expr(), join.at)?);
        }
        if let JoinConstraint::Using { alias: Some(alias), .. } = &join.constraint {
            let named = Scope::of(Relation::derived(alias.as_str(), visible.clone()), 0);
            self.refuse_same_names(&scope, &named)?;
            scope.relations.extend(named.relations);
        }
        visible.extend(scope.visible.into_iter().filter(|column| !names.iter().any(|(name, _)| *name == column.name)));
        scope.visible = visible;
        let plan = self.join_plans(left.plan, right, kind, conjunction(conditions))?;
        Ok(Item { plan, scope, bindings: left.bindings })
    }

    /// The column that merges `left` and `right`, in their common type. It remains an expression over them, so that
    /// grouping by them also groups by it.
    fn merged_column(&mut self, left: &Column, right: &Column, kind: JoinKind, at: ast::At) -> SqlResult<Column> {
        let (mut values, ty) = self.unify(vec![(left.expr(), at), (right.expr(), at)], "JOIN/USING")?;
        let takes_right = kind == JoinKind::Right || kind == JoinKind::Inner && left.ty != ty && right.ty == ty;
        let source = if takes_right { right } else { left };
        let value = match kind {
            JoinKind::Full => Expr::Coalesce { args: values, ty },
            _ if source.ty.oid == ty.oid => return Ok(Column { ty, ..source.clone() }),
            _ => values.swap_remove(usize::from(takes_right)),
        };
        Ok(Column { ty, origin: None, computed: Some(value), ..source.clone() })
    }

    fn one_named(&self, columns: &[Column], name: &str, side: &str, at: ast::At) -> SqlResult<Column> {
        let mut found = columns.iter().filter(|column| !column.hidden && column.name == name);
        match (found.next(), found.next()) {
            (Some(column), None) => Ok(column.clone()),
            (Some(_), Some(_)) => Err(self.error_at(
                at,
                sqlstate::AMBIGUOUS_COLUMN,
                format!("common column name \"{name}\" appears more than once in {side} table"),
            )),
            (None, _) => Err(self.error_at(
                at,
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{name}\" specified in USING clause does not exist in {side} table"),
            )),
        }
    }
}

fn shifted(mut expr: Expr, by: usize) -> Expr {
    if let Expr::Column { index, .. } = &mut expr {
        *index -= by;
    }
    expr
}

fn common_names(left: &Scope, right: &Scope, at: ast::At) -> Vec<(String, ast::At)> {
    let mut out: Vec<(String, ast::At)> = Vec::new();
    for column in left.visible.iter().filter(|column| !column.hidden) {
        let common = right.visible.iter().any(|other| !other.hidden && other.name == column.name);
        if common && !out.iter().any(|(name, _)| *name == column.name) {
            out.push((column.name.clone(), at));
        }
    }
    out
}
