//! UPDATE and DELETE: the target's rows with whatever FROM or USING joins to them.

use expr::Expr;

use super::from::row_columns;
use super::returning::own_xid;
use super::row::is_star;
use super::scope::{Clause, Scope};
use super::stage::{Applied, any_column, apply_subqueries, substitute};
use super::{Binder, marks};
use crate::plan::{Delete, Node, Plan, Update};
use catalog::SqlResult;
use catalog::{ColumnDescriptor, ColumnId, SystemColumn, Table};
use syntax::ast::{self, Assignment, ExprKind, TableRef};

impl Binder<'_> {
    pub(super) fn update(&mut self, update: &ast::Update) -> SqlResult<Plan> {
        self.in_with(update.with.as_ref(), |binder| {
            Ok(binder.in_level(Scope::default(), Clause::default(), |binder| binder.update_in_level(update))?.0)
        })
    }

    fn update_in_level(&mut self, update: &ast::Update) -> SqlResult<Plan> {
        let table = self.target_table(&update.table, "update")?;
        let mut plan = self.target_rows(&update.table, update.alias.as_ref(), &update.from)?;
        if let Some(filter) = &update.filter {
            plan = self.filtered(plan, filter, Clause::Where)?;
        }
        let mut assignments = Vec::new();
        self.level().clause = Clause::Update;
        for assignment in &update.assignments {
            self.assignment(&table, assignment, &mut assignments)?;
        }
        let subqueries = std::mem::take(&mut self.level().pending.subqueries);
        plan =
            apply_subqueries(plan, assignments.iter_mut().map(|(_, expr)| expr), &subqueries, &mut Applied::default());
        if assignments.iter().any(|(_, expr)| any_column(expr, &mut |index| index >= marks::FIRST)) {
            return Err(catalog::SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "set-returning functions are not allowed in UPDATE",
            ));
        }
        self.assign_generated(&table, &mut assignments)?;
        let scope = self.level().scope.clone();
        let mut returning = self.returning(&update.returning, scope.clone(), &plan.fields[..scope.width])?;
        if let Some(at) = self.system_columns.iter().position(|column| *column == SystemColumn::Xmin) {
            // The input has who wrote the old row.
            let xmin = row_columns(&table).count() + at;
            for expr in &mut returning.exprs {
                substitute(expr, &mut |index| (index == xmin).then(own_xid));
            }
        }
        let checks = self.checks(&table)?;
        let node = Update { table, input: plan, assignments, checks, returning: returning.exprs };
        let changed = Plan::new(Node::Update(Box::new(node)), returning.fields);
        Ok(self.with_above(changed, returning.above))
    }

    pub(super) fn delete(&mut self, delete: &ast::Delete) -> SqlResult<Plan> {
        self.in_with(delete.with.as_ref(), |binder| {
            Ok(binder.in_level(Scope::default(), Clause::default(), |binder| binder.delete_in_level(delete))?.0)
        })
    }

    fn delete_in_level(&mut self, delete: &ast::Delete) -> SqlResult<Plan> {
        let table = self.target_table(&delete.table, "delete from")?;
        let mut plan = self.target_rows(&delete.table, delete.alias.as_ref(), &delete.using)?;
        if let Some(filter) = &delete.filter {
            plan = self.filtered(plan, filter, Clause::Where)?;
        }
        let scope = self.level().scope.clone();
        let returning = self.returning(&delete.returning, scope.clone(), &plan.fields[..scope.width])?;
        let node = Delete { table, input: plan, returning: returning.exprs };
        let changed = Plan::new(Node::Delete(Box::new(node)), returning.fields);
        Ok(self.with_above(changed, returning.above))
    }

    /// The target first, so that its columns begin the row.
    fn target_rows(
        &mut self,
        name: &ast::ObjectName,
        alias: Option<&ast::Name>,
        others: &[TableRef],
    ) -> SqlResult<Plan> {
        let alias = alias.map(|name| ast::Alias { name: name.clone(), columns: Vec::new() });
        let target = self.catalog_relation(name, alias.as_ref())?;
        self.from(Some(target), others)
    }

    /// Binds one entry of SET.
    pub(super) fn assignment(
        &mut self,
        table: &Table,
        assignment: &Assignment,
        out: &mut Vec<(ColumnId, Expr)>,
    ) -> SqlResult<()> {
        let (targets, written) = match assignment {
            Assignment::One(target, written) => return self.assign_one(table, target, written, out),
            Assignment::Many(targets, written) => (targets, written),
        };
        let values = match &written.kind {
            ExprKind::Row(values) if values.len() == targets.len() && !values.iter().any(is_star) => {
                return targets
                    .iter()
                    .zip(values)
                    .try_for_each(|(target, value)| self.assign_one(table, target, value, out));
            }
            ExprKind::Row(values) => self.row_fields(values)?,
            ExprKind::Subquery(query) => self.row_query(query)?,
            _ if targets.len() == 1 => return self.assign_one(table, &targets[0], written, out),
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                return Err(self.error_at(written.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        };
        if values.len() != targets.len() {
            return Err(self.error_at(
                written.at,
                sqlstate::SYNTAX_ERROR,
                "number of columns does not match number of values",
            ));
        }
        for (target, value) in targets.iter().zip(values) {
            let column = self.updated_column(table, target, false, out)?;
            out.push((column.id, self.assign(value, column, written.at)?));
        }
        Ok(())
    }

    fn assign_one(
        &mut self,
        table: &Table,
        target: &ast::AssignTarget,
        written: &ast::Expr,
        out: &mut Vec<(ColumnId, Expr)>,
    ) -> SqlResult<()> {
        let is_default = matches!(written.kind, ExprKind::Default);
        let column = self.updated_column(table, target, is_default, out)?;
        let value = if is_default {
            self.default_of(column)?
        } else {
            let bound = self.expr(written)?;
            self.assign(bound, column, written.at)?
        };
        out.push((column.id, value));
        Ok(())
    }

    /// The column that an entry of SET is for, if it may be changed, and is not yet.
    fn updated_column<'t>(
        &self,
        table: &'t Table,
        target: &ast::AssignTarget,
        is_default: bool,
        out: &[(ColumnId, Expr)],
    ) -> SqlResult<&'t ColumnDescriptor> {
        if let Some(column) = SystemColumn::named(target.column.as_str()) {
            let message = format!("cannot assign to system column \"{}\"", column.name());
            return Err(self.error_at(target.column.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let column = self.assigned_column(table, target)?;
        if out.iter().any(|(id, _)| *id == column.id) {
            return Err(self.error_at(
                target.column.at,
                sqlstate::SYNTAX_ERROR,
                format!("multiple assignments to same column \"{}\"", column.name),
            ));
        }
        let always = column.identity == Some(catalog::Identity::Always);
        if !is_default && (column.generated.is_some() || always) {
            let what = if always { "an identity column defined as GENERATED ALWAYS" } else { "a generated column" };
            let error = self.error_at(
                target.column.at,
                sqlstate::GENERATED_ALWAYS,
                format!("column \"{}\" can only be updated to DEFAULT", column.name),
            );
            return Err(error.with_detail(format!("Column \"{}\" is {what}.", column.name)));
        }
        Ok(column)
    }

    /// Generated columns follow the new values of the columns they are computed from.
    pub(super) fn assign_generated(&mut self, table: &Table, assignments: &mut Vec<(ColumnId, Expr)>) -> SqlResult<()> {
        let ids: Vec<ColumnId> = row_columns(table).map(|column| column.id).collect();
        let mut computed = Vec::new();
        for column in row_columns(table) {
            let Some(mut value) = self.generated(table, column)? else { continue };
            substitute(&mut value, &mut |index| {
                let id = ids.get(index)?;
                assignments.iter().find(|(assigned, _)| assigned == id).map(|(_, expr)| expr.clone())
            });
            computed.push((column.id, value));
        }
        assignments.retain(|(id, _)| !computed.iter().any(|(other, _)| other == id));
        assignments.extend(computed);
        Ok(())
    }
}
