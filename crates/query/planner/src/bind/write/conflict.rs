//! ON CONFLICT: the inference of arbiter indexes, and DO UPDATE.

use std::borrow::Cow;

use catalog::{
    Catalog, IndexColumn, IndexDescriptor, IndexMethod, IndexState, OperatorClass, Privileges, StoredExpr, Table,
};
use functions::Expr;
use keyspace::IndexId;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ConflictTarget};
use types::{EvalContext, SqlType};

use super::target::Target;
use crate::bind::Binder;
use crate::bind::columns::Positions;
use crate::bind::domain::remove_own_casts_over;
use crate::bind::phase::{Applied, apply_subqueries};
use crate::bind::scope::{Clause, Scope};
use crate::bind::subquery::PendingSubquery;
use crate::optimise::{implies, simplify_expr, with_values};
use crate::plan::expression::conjuncts;
use crate::plan::write::{Assignment, ConflictAction, OnConflict, RowQuery};
use crate::plan::{Field, Node};

impl Binder<'_> {
    pub(super) fn on_conflict(
        &mut self,
        clause: &ast::OnConflict,
        target: &mut Target,
        alias: Option<&ast::Name>,
    ) -> SqlResult<OnConflict> {
        // The working table has the existing row, the proposed row and an ordinal.
        let (id, row) = (self.new_cte(), target.row_fields());
        let ordinal = Field { name: "ordinal".to_owned(), ty: SqlType::INT8, origin: None };
        let rows = self.ids.define(Node::WorkingTable { id }, [&row[..], &row[..], &[ordinal][..]].concat());
        target.old_row = rows.ids[..row.len()].to_vec();
        let (target, positions) = (&*target, Positions::in_output_of(&rows));
        let scope = self.new_row_scope(target, alias, rows.clone())?;
        let mut conditions = Vec::new();
        let arbiters = match &clause.target {
            None if clause.update.is_some() => {
                let message = "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                let error = self.error_at(clause.at, sqlstate::SYNTAX_ERROR, message);
                return Err(error.with_hint("For example, ON CONFLICT (column_name)."));
            }
            None => Vec::new(),
            Some(ConflictTarget::Constraint(name)) => {
                let arbiter = self.named_arbiter(name, &target.table)?;
                self.reads_key(target, arbiter);
                if let Some(constraint) = arbiter.constraint {
                    self.record_constraint(target.table.oid, constraint, name.at);
                }
                Vec::from_iter((arbiter.state != IndexState::WriteOnly).then_some(arbiter.id))
            }
            Some(ConflictTarget::Columns { items, filter, at }) => {
                let arbiters;
                (arbiters, conditions) =
                    self.inferred_arbiters(items, filter.as_ref(), *at, &target.table, scope.clone(), &positions)?;
                arbiters
            }
        };
        // The indexes matter only when the statement runs. A dump creates them after its routines.
        if !self.is_definition {
            if clause.target.is_some() {
                require_arbiter(&arbiters)?;
            }
            check_arbiters(&target.table, &arbiters, clause.update.is_some())?;
        }
        let action = match &clause.update {
            None => ConflictAction::DoNothing,
            Some(update) => self.conflict_update(update, target, scope, RowQuery { id, plan: Box::new(rows) })?,
        };
        Ok(OnConflict { arbiters, conditions, action })
    }

    fn conflict_update(
        &mut self,
        update: &ast::ConflictUpdate,
        target: &Target,
        scope: Scope,
        rows: RowQuery,
    ) -> SqlResult<ConflictAction> {
        // The column ids of the proposed row directly follow those of the existing one.
        let mut excluded = scope.clone().renumbered(&mut |id| id + target.old_row.len());
        (excluded.relations[0].name, excluded.relations[0].schema) = ("excluded".to_owned(), None);
        let ((mut assignments, mut condition), level) =
            self.in_level(scope.joined(excluded), Clause::Update, |binder| {
                let assignments = binder.set_list(target, &update.assignments)?;
                let Some(written) = &update.filter else { return Ok((assignments, None)) };
                let condition = binder.in_clause(Clause::Where, |binder| binder.expr(written))?;
                Ok((assignments, Some(binder.condition(condition, "WHERE", written.at)?)))
            })?;
        Ok(match &level.pending.subqueries[..] {
            [] => {
                let exprs = assignments.iter_mut().map(|it| &mut it.value).chain(&mut condition);
                Positions::in_output_of(&rows.plan).resolve(exprs);
                ConflictAction::Update { assignments, condition }
            }
            subqueries => self.update_by_query(rows, assignments, condition, subqueries),
        })
    }

    fn update_by_query(
        &self,
        RowQuery { id, plan }: RowQuery,
        assignments: Vec<Assignment>,
        condition: Option<Expr>,
        subqueries: &[PendingSubquery],
    ) -> ConflictAction {
        let ordinal = plan.row_exprs().pop();
        let mut rows = *plan;
        let mut applied = Applied::new(&self.ids);
        if let Some(mut condition) = condition {
            rows = apply_subqueries(rows, [&mut condition], subqueries, &mut applied).filtered([condition]);
        }
        let (columns, mut values): (Vec<usize>, Vec<Expr>) =
            assignments.into_iter().map(|it| (it.column, it.value)).unzip();
        rows = apply_subqueries(rows, &mut values, subqueries, &mut applied);
        let plan = Box::new(self.ids.project(rows, ordinal.into_iter().chain(values).collect()));
        ConflictAction::UpdateByQuery { columns, query: RowQuery { id, plan } }
    }

    /// A conflict reveals that a key exists, so it needs SELECT on the key's columns.
    fn reads_key(&mut self, target: &Target, index: &IndexDescriptor) {
        self.findings.needs.add(target.mentions[0], Privileges::SELECT);
        for column in index.columns.iter().filter_map(|part| target.table.column(part.column)) {
            self.findings.needs.add_column(target.mentions[target.views.len()], Privileges::SELECT, column.attnum);
        }
    }

    fn named_arbiter<'t>(&self, name: &ast::Name, table: &'t Table) -> SqlResult<&'t IndexDescriptor> {
        let bound = self.expansion.stored.as_ref().and_then(|query| query.constraint(name.at));
        let keys = || table.indexes.iter().filter(|index| index.constraint.is_some());
        let named = || keys().find(|index| index.name == name.text);
        if let Some(index) = keys().find(|index| index.constraint == bound).or_else(named) {
            return Ok(index);
        }
        if table.constraints().any(|(_, other)| other == name.text) {
            let message = "constraint in ON CONFLICT clause has no associated index";
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        let message = format!("constraint \"{name}\" for table \"{}\" does not exist", table.name);
        Err(self.error_at(name.at, sqlstate::UNDEFINED_OBJECT, message))
    }

    /// The unique indexes with exactly these key parts, in any order, whose predicate follows from `filter`. Also
    /// returns [`OnConflict::conditions`].
    fn inferred_arbiters(
        &mut self,
        items: &[ast::ConflictKey],
        filter: Option<&ast::Expr>,
        at: ast::At,
        table: &Table,
        scope: Scope,
        positions: &Positions,
    ) -> SqlResult<(Vec<IndexId>, Vec<Expr>)> {
        if items.iter().any(|item| item.has_order) {
            let message = "ASC/DESC and NULLS FIRST/LAST are not allowed in ON CONFLICT clause";
            return Err(self.error_at(at, sqlstate::INVALID_COLUMN_REFERENCE, message));
        }
        let ((mut keys, mut known), _) = self.in_level(scope, Clause::Check, |binder| {
            let keys = items.iter().map(|item| binder.expr(&item.expr)).collect::<SqlResult<Vec<_>>>()?;
            let Some(written) = filter else { return Ok((keys, Vec::new())) };
            let condition = binder.expr(written)?;
            Ok((keys, conjuncts(binder.condition(condition, "WHERE", written.at)?)))
        })?;
        positions.resolve(keys.iter_mut().chain(&mut known));
        let context = self.environment.index_context.unwrap_or(EvalContext::detached());
        for expr in keys.iter_mut().chain(&mut known) {
            expr.walk_mut(&mut crate::plan::failure::remove_neutral_cast);
            remove_own_casts_over(self.catalog(), table, expr);
            self.read_deferred(expr, &context);
            expr.resolve_collations(self.default_collation);
        }
        let classes = items.iter().map(|item| self.operator_class(item)).collect::<SqlResult<Vec<_>>>()?;
        let (mut arbiters, mut has_parameters) = (Vec::new(), false);
        for term in &mut known {
            term.walk_mut(&mut |part| {
                if let Expr::Param { index, .. } = part
                    && let Some(slot) = self.slots.parameter_in(*index)
                {
                    (*index, has_parameters) = (slot, true);
                }
            });
        }
        for index in table.named_indexes().filter(|index| index.unique && index.state != IndexState::WriteOnly) {
            if has_keys(self.catalog(), table, index, &keys, &classes)?
                && (has_parameters || has_implied_predicate(self.catalog(), table, index, &known)?)
            {
                arbiters.push(index.id);
            }
        }
        Ok((arbiters, if has_parameters { known } else { Vec::new() }))
    }

    fn operator_class(&self, key: &ast::ConflictKey) -> SqlResult<Option<&'static OperatorClass>> {
        let Some([.., name]) = key.operator_class.as_deref() else { return Ok(None) };
        let class = OperatorClass::named(IndexMethod::BTree, name.as_str())
            .filter(|class| self.catalog().builtin_schema(self.environment.path.database, class.extension).is_some());
        class.map(Some).ok_or_else(|| {
            let message = format!("operator class \"{name}\" does not exist for access method \"btree\"");
            SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
        })
    }
}

impl OnConflict {
    /// The arbiters of an execution with the parameters in `values`.
    pub fn arbiters_for(
        &self,
        catalog: &Catalog,
        table: &Table,
        values: &EvalContext<'_>,
    ) -> SqlResult<Cow<'_, [IndexId]>> {
        if self.conditions.is_empty() {
            return Ok(Cow::Borrowed(&self.arbiters));
        }
        let known: Vec<Expr> = self.conditions.iter().map(|term| with_values(term, values)).collect();
        let mut arbiters = Vec::new();
        for index in table.indexes.iter().filter(|index| self.arbiters.contains(&index.id)) {
            if has_implied_predicate(catalog, table, index, &known)? {
                arbiters.push(index.id);
            }
        }
        require_arbiter(&arbiters).map(|()| Cow::Owned(arbiters))
    }
}

fn require_arbiter(arbiters: &[IndexId]) -> SqlResult<()> {
    if arbiters.is_empty() {
        let message = "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
    }
    Ok(())
}

/// `classes` has the operator class that each of `keys` names.
fn has_keys(
    catalog: &Catalog,
    table: &Table,
    index: &IndexDescriptor,
    keys: &[Expr],
    classes: &[Option<&OperatorClass>],
) -> SqlResult<bool> {
    let as_expr = |part: &IndexColumn| match part.as_written(index.expression(part)) {
        (_, Some(stored)) => as_in_query(catalog, &stored, table),
        (part, None) => {
            let found = table.row_columns().enumerate().find(|(_, column)| column.id == part.column);
            let (index, column) = found.expect("an index is on columns of its table");
            Ok(Expr::Column { index, ty: column.ty })
        }
    };
    let parts = index.columns.iter().map(as_expr).collect::<SqlResult<Vec<_>>>()?;
    let is_in = |list: &[Expr], expr: &Expr| list.iter().any(|other| canonical(other).same_as(&canonical(expr)));
    let is_part = |(key, class): (&Expr, &Option<&OperatorClass>)| {
        parts.iter().zip(&index.columns).any(|(value, part)| {
            let collation = part.collation.map_or_else(|| value.ty().collation, types::Collation::from_oid).oid();
            let collates_alike = !matches!(key, Expr::Collate { ty, .. } if ty.collation.oid() != collation);
            let has_class = class.is_none_or(|class| {
                let named = part.operator_class.and_then(OperatorClass::by_oid);
                let own = named.or_else(|| OperatorClass::default_for(index.method, value.ty()));
                own.is_some_and(|own| (own.family, own.input) == (class.family, class.input))
            });
            collates_alike && has_class && is_in(std::slice::from_ref(value), key)
        })
    };
    Ok(parts.iter().all(|part| is_in(keys, part)) && keys.iter().zip(classes).all(is_part))
}

/// A key in its simplest form, without its collation.
fn canonical(expr: &Expr) -> Expr {
    let mut expr = Expr::clone(if let Expr::Collate { arg, .. } = expr { arg } else { expr });
    simplify_expr(&mut expr);
    expr
}

fn has_implied_predicate(catalog: &Catalog, table: &Table, index: &IndexDescriptor, known: &[Expr]) -> SqlResult<bool> {
    let Some(predicate) = &index.predicate else { return Ok(true) };
    Ok(implies(known, &as_in_query(catalog, predicate, table)?))
}

/// A key or the predicate of an index over a row of its table.
fn as_in_query(catalog: &Catalog, stored: &StoredExpr, table: &Table) -> SqlResult<Expr> {
    let mut expr = stored.over_row(table)?;
    remove_own_casts_over(catalog, table, &mut expr);
    Ok(expr)
}

/// `arbiters` is empty for all indexes.
fn check_arbiters(table: &Table, arbiters: &[IndexId], updates: bool) -> SqlResult<()> {
    for index in table.indexes.iter().filter(|index| arbiters.is_empty() || arbiters.contains(&index.id)) {
        if updates && !index.exclusion.is_empty() {
            let message = "ON CONFLICT DO UPDATE not supported with exclusion constraints";
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        if index.deferrable {
            let message =
                "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
    }
    Ok(())
}
