//! UPDATE and DELETE. Their input is the target's rows, joined with FROM or USING and filtered.

use catalog::{PolicyCommand, TriggerEvent};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, TableRef};

use super::target::{Target, WrittenTarget};
use crate::bind::columns::Positions;
use crate::bind::from::Item;
use crate::bind::phase::{Applied, any_column, apply_subqueries};
use crate::bind::scope::{Clause, Scope};
use crate::bind::{Binder, placeholder};
use crate::plan::Plan;
use crate::plan::write::Operation;

impl Binder<'_> {
    pub(in crate::bind) fn update(&mut self, update: &ast::Update) -> SqlResult<Plan> {
        self.in_statement(update.with.as_ref(), |binder| {
            let named = binder.named_target(&update.table, TriggerEvent::Update)?;
            let is_catalog = binder.is_catalog_update(update, &named);
            let mut target = if is_catalog { named } else { binder.writable_target(named)? };
            let written = WrittenTarget { name: &update.table, alias: update.alias.as_ref(), only: update.only };
            let rows = binder.target_rows(&mut target, written, Some(PolicyCommand::Update))?;
            let plan = binder.qualifying_rows(&target, rows, &update.from, update.filter.as_ref())?;
            binder.level().clause = Clause::Update;
            let mut assignments = binder.set_list(&target, &update.assignments)?;
            let subqueries = std::mem::take(&mut binder.level().pending.subqueries);
            let values = assignments.iter_mut().map(|assignment| &mut assignment.value);
            let plan = apply_subqueries(plan, values, &subqueries, &mut Applied::new(&binder.ids));
            if assignments.iter().any(|it| any_column(&it.value, &mut |index| index >= placeholder::FIRST)) {
                let message = "set-returning functions are not allowed in UPDATE";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            if is_catalog {
                return binder.catalog_changes(&target, plan, assignments);
            }
            binder.change_rows(&target, plan, Operation::Update(assignments), &update.returning)
        })
    }

    pub(in crate::bind) fn delete(&mut self, delete: &ast::Delete) -> SqlResult<Plan> {
        self.in_statement(delete.with.as_ref(), |binder| {
            let mut target = binder.write_target(&delete.table, TriggerEvent::Delete)?;
            let written = WrittenTarget { name: &delete.table, alias: delete.alias.as_ref(), only: delete.only };
            let rows = binder.target_rows(&mut target, written, Some(PolicyCommand::Delete))?;
            let plan = binder.qualifying_rows(&target, rows, &delete.using, delete.filter.as_ref())?;
            binder.change_rows(&target, plan, Operation::Delete, &delete.returning)
        })
    }

    /// Runs `bind` with the statement's CTEs in scope, in a level of its own.
    pub(super) fn in_statement(
        &mut self,
        with: Option<&ast::With>,
        bind: impl FnOnce(&mut Self) -> SqlResult<Plan>,
    ) -> SqlResult<Plan> {
        self.in_with(with, |binder| Ok(binder.in_level(Scope::default(), Clause::default(), bind)?.0))
    }

    fn qualifying_rows(
        &mut self,
        target: &Target,
        rows: Item,
        others: &[TableRef],
        filter: Option<&ast::Expr>,
    ) -> SqlResult<Plan> {
        let plan = self.from(Some(rows), others)?;
        match filter {
            Some(ast::Expr { kind: ExprKind::CurrentOf(cursor), .. }) => {
                self.current_of(plan, target.relation(), cursor)
            }
            Some(filter) => self.filtered(plan, filter, Clause::Where),
            None => Ok(plan),
        }
    }

    fn change_rows(
        &mut self,
        target: &Target,
        mut input: Plan,
        mut operation: Operation,
        returning: &ast::Returning,
    ) -> SqlResult<Plan> {
        self.late.supply(&mut input);
        let returning = self.returning_of_change(returning, target, &mut input, 0)?;
        if let Operation::Update(assignments) = &mut operation {
            Positions::in_output_of(&input).resolve(assignments.iter_mut().map(|it| &mut it.value));
        }
        let node = self.modify(target, input, operation, returning.is_present())?;
        Ok(self.with_returning(node, returning))
    }
}
