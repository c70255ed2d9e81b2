//! Joins in FROM: ON, USING and NATURAL, and the nullable sides of outer joins.

use functions::Expr;
use types::CastMethod;
use types::casts::CastContext;

use super::Binder;
use super::coerce::cast;
use super::collation::under_collation;
use super::domain::has_domain;
use super::from::Item;
use super::join_subquery::Condition;
use super::scope::{Clause, Column, Relation, Scope};
use crate::plan::expression::conjunction;
use crate::plan::{Apply, ApplyKind, JoinKind, Node, Plan};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, JoinConstraint, JoinType, TableRef};

/// PostgreSQL's limit.
const COLUMNS_MAX: usize = 32_767;

impl Binder<'_> {
    pub(super) fn join(&mut self, join: &ast::JoinRef, outer: &Scope) -> SqlResult<Item> {
        let left = stacker::maybe_grow(128 << 10, 2 << 20, || self.table_ref(&join.left, outer))?;
        let beside = may_be_lateral(&join.right).then(|| outer.clone().joined(left.scope.clone()));
        let right = self.table_ref(&join.right, &beside.unwrap_or_default())?;
        self.refuse_same_names(&left.scope, &right.scope)?;
        let kind = match join.join {
            JoinType::Inner | JoinType::Cross => JoinKind::Inner,
            JoinType::Left => JoinKind::Left,
            JoinType::Right => JoinKind::Right,
            JoinType::Full => JoinKind::Full,
        };
        // The right side may also refer to the FROM items before the join.
        let of_left = if right.bindings.is_empty() { Default::default() } else { left.plan.output_set() };
        let (own, further): (Vec<_>, Vec<_>) =
            right.bindings.into_iter().partition(|(_, expr)| self.reads_any(expr, &of_left));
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
        if item.scope.visible.len() > COLUMNS_MAX {
            let message = format!("joins can have at most {COLUMNS_MAX} columns");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        if let Some(alias) = &join.alias {
            let mut columns = item.scope.visible.clone();
            self.rename_columns(&mut columns, alias)?;
            // The aliases of a stored query would move to other columns if one of these were dropped.
            for column in columns.iter().filter(|column| !column.hidden).take(alias.columns.len()) {
                self.depend_on_column(column);
            }
            item.scope = Scope::of(Relation::derived(alias.name.as_str(), columns));
        }
        item.bindings.extend(bindings);
        Ok(item)
    }

    /// Notes that the join may fill the item with NULLs, and offers a witness column where one is missing.
    pub(super) fn nullable_side(&mut self, mut item: Item) -> Item {
        let mut offered = None;
        for relation in &mut item.scope.relations {
            relation.nullable = true;
            if relation.witness.is_none() {
                offered = offered.or_else(|| Some(self.late.offer_witness(&mut item.plan, &self.ids)));
                relation.witness = offered;
            }
        }
        item
    }

    /// Joins two items. A right side with lateral references makes the join an `Apply`.
    pub(super) fn joined(
        &mut self,
        left: Item,
        mut right: Item,
        kind: JoinKind,
        on: Option<&ast::Expr>,
    ) -> SqlResult<Item> {
        (self.environment.cancellation)()?;
        let mut scope = left.scope.joined(std::mem::take(&mut right.scope));
        let plan = match on.map(|written| self.on_condition(written, &mut scope)).transpose()? {
            Some(on) if !on.subqueries.is_empty() => self.join_with_subqueries(left.plan, right, kind, on)?,
            on => self.join_plans(left.plan, right, kind, on.map(|on| on.expr))?,
        };
        Ok(Item { plan, scope, bindings: left.bindings })
    }

    /// `scope` is lent to the level, because a copy for each join would be quadratic.
    fn on_condition(&mut self, written: &ast::Expr, scope: &mut Scope) -> SqlResult<Condition> {
        let (condition, _) = self.beside(std::mem::take(scope), |binder| {
            let outside = std::mem::take(&mut binder.level().pending.subqueries);
            let bound = binder.in_clause(Clause::JoinCondition, |binder| binder.expr(written));
            let subqueries = std::mem::replace(&mut binder.level().pending.subqueries, outside);
            *scope = std::mem::take(&mut binder.level().scope);
            Ok(Condition { expr: binder.condition(bound?, "JOIN/ON", written.at)?, subqueries, at: written.at })
        })?;
        Ok(condition)
    }

    pub(super) fn join_plans(
        &mut self,
        left: Plan,
        right: Item,
        kind: JoinKind,
        condition: Option<Expr>,
    ) -> SqlResult<Plan> {
        if right.bindings.is_empty() {
            return Ok(left.joined(kind, right.plan, condition));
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
        Ok(Plan::passing(node))
    }

    /// USING and NATURAL: each join column appears once, before the other columns.
    fn merged(
        &mut self,
        left: Item,
        mut right: Item,
        kind: JoinKind,
        names: &[(String, ast::At)],
        join: &ast::JoinRef,
    ) -> SqlResult<Item> {
        let left_count = left.scope.visible.len();
        let mut scope = left.scope.joined(std::mem::take(&mut right.scope));
        let (left_visible, right_visible) = scope.visible.split_at(left_count);
        let mut conditions = Vec::with_capacity(names.len());
        let mut visible: Vec<Column> = Vec::with_capacity(scope.visible.len());
        for (name, at) in names {
            if visible.iter().any(|column| column.name == *name) {
                let message = format!("column name \"{name}\" appears more than once in USING clause");
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            let a = self.one_named(left_visible, name, "left", *at)?;
            let b = self.one_named(right_visible, name, "right", *at)?;
            for column in [&a, &b] {
                self.reads_column(column);
                self.depend_on_column(column);
            }
            let stand_ins = [&a, &b].map(|column| self.declared_columns(&column.expr(), &scope)).concat();
            let column = self.with_stand_ins(stand_ins.clone(), |binder| binder.merged_column(&a, &b, kind, *at))?;
            visible.push(Column { merged_at: column.computed.is_some().then_some(join.at), ..column });
            conditions.push(self.with_stand_ins(stand_ins, |binder| binder.binary("=", a.expr(), b.expr(), join.at))?);
        }
        if matches!(join.constraint, JoinConstraint::Natural) {
            self.record_common_columns(&visible, join.at);
        }
        if let JoinConstraint::Using { alias: Some(alias), .. } = &join.constraint {
            let named = Scope::of(Relation::derived(alias.as_str(), visible.clone()));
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
        let declared = |column: &Column| self.declared_type(&column.expr());
        let loses_domain = |column: &Column| has_domain(declared(column)) && declared(left).oid != declared(right).oid;
        let is_converted =
            |column: &Column| (column.ty.oid, column.ty.typmod) != (ty.oid, ty.typmod) || loses_domain(column);
        let takes_right =
            kind == JoinKind::Right || kind == JoinKind::Inner && is_converted(left) && !is_converted(right);
        let source = if takes_right { right } else { left };
        // Only a full join combines the two values, and thereby their collations.
        let ty = if kind == JoinKind::Full { ty } else { ty.with_collation(source.ty.collation) };
        let needs_cast = loses_domain(source);
        if kind == JoinKind::Inner && takes_right && left.ty.oid == right.ty.oid {
            self.findings.equal_values.add_joined(&left.expr(), &right.expr());
        }
        let value = match kind {
            JoinKind::Full => Expr::Coalesce { args: values, ty },
            _ if source.ty.oid == ty.oid && needs_cast => {
                cast(source.expr(), CastMethod::Relabel, ty, CastContext::Explicit)
            }
            _ if source.ty.oid == ty.oid => {
                return Ok(Column { ty, ..source.clone() });
            }
            _ => under_collation(values.swap_remove(usize::from(takes_right)), ty.collation),
        };
        Ok(Column { ty, origin: None, domain: None, computed: Some(value), ..source.clone() })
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

/// The product of `plans`. The tree is balanced to keep it shallow.
pub(super) fn cross_join(mut plans: Vec<Plan>) -> Plan {
    if plans.len() < 2 {
        return plans.pop().unwrap_or_else(Plan::one_row);
    }
    let right = plans.split_off(plans.len().div_ceil(2));
    cross_join(plans).joined(JoinKind::Inner, cross_join(right), None)
}

/// Whether the item can refer to the items before it.
fn may_be_lateral(item: &TableRef) -> bool {
    match item {
        TableRef::Relation { .. } => false,
        TableRef::Query { lateral, .. } => *lateral,
        TableRef::Functions(_) => true,
        TableRef::Join(join) => may_be_lateral(&join.right) || may_be_lateral(&join.left),
    }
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
