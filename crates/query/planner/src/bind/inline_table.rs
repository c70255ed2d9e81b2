//! Inlining of set-returning SQL functions in FROM, so that conditions and joins can use the indexes of their tables.
//!
//! The conditions are those of PostgreSQL's `inline_set_returning_function`. A call that does not meet them stays a call,
//! and any error in the body is reported when it runs.

use catalog::{RoutineDescriptor, TableUse};
use functions::Expr;
use syntax::ast::Statement;
use types::{Definitions, SqlType, Volatility};

use super::Binder;
use super::inline::{Arguments, only_statement};
use super::row::field_of;
use crate::plan::expression::is_volatile;
use crate::plan::{Callee, Plan, SetCall, deeper};

impl Binder<'_> {
    /// The function's query, and its result as an expression over that query. The arguments must not refer to columns.
    pub(super) fn inline_table_function(&mut self, call: &SetCall) -> Option<(Plan, Expr)> {
        let (Callee::Routine(callee), &[ty]) = (&call.function, &call.columns[..]) else { return None };
        let routine = self.catalog().routine(callee.oid)?;
        let is_repeatable = |arg: &Expr| !is_volatile(arg) && !arg.names_routine();
        if !self.may_inline(routine)
            || routine.strict
            || routine.volatility == Volatility::Volatile
            || !call.args.iter().all(is_repeatable)
            // Only a call checks the domains that polymorphic outputs take from the arguments.
            || self.set_declaration(call).is_some()
        {
            return None;
        }
        let body = only_statement(routine)?;
        let Statement::Query(query) = &body.statement else { return None };
        let arguments = Arguments { routine, values: &call.args, first_slot: self.slots.count() };
        let environment = self.body_environment(&body, &arguments);
        let mut inner = Binder { ids: self.ids.clone(), next_cte: self.next_cte, ..Binder::new(environment) };
        inner.expansion.inline_depth = self.expansion.inline_depth + 1;
        let mut plan = inner.run(|inner| inner.query(query)).ok()?;
        if inner.findings.tables.iter().any(|(_, how)| *how != TableUse::Read) {
            return None;
        }
        let value = self.result_over(&plan, routine, ty)?;
        fill_arguments(&mut plan, &arguments);
        inner.findings.tables.iter().for_each(|(table, how)| self.uses(table, *how));
        self.slots.skip_to(inner.slots.count());
        self.next_cte = inner.next_cte;
        self.findings.calls_volatile_routine |= inner.findings.calls_volatile_routine;
        self.findings.needs.append(inner.findings.needs);
        Some((plan, value))
    }

    /// A value of the result type `ty` from the columns of `plan`; `None` if that needs a conversion or a domain's check.
    fn result_over(&self, plan: &Plan, routine: &RoutineDescriptor, ty: SqlType) -> Option<Expr> {
        let mut declared = routine.outputs().map(|output| output.ty).chain([routine.result]).map(SqlType::from);
        if declared.any(|ty| self.erase_domain(ty).oid != ty.oid) {
            return None;
        }
        let fits = |value: &Expr, to: &SqlType| value.ty() == *to || value.ty().with_typmod(-1) == *to;
        let mut fields = plan.row_exprs();
        if matches!(&fields[..], [only] if fits(only, &ty)) {
            return fields.pop();
        }
        let wanted: Vec<SqlType> = match ty.record_columns() {
            Some(columns) => columns.iter().map(|(_, ty)| *ty).collect(),
            None => {
                let composite = self.definitions().user_type(ty.oid)?;
                composite.attributes().iter().map(|attribute| self.stored_type(attribute.ty)).collect()
            }
        };
        let matches = fields.len() == wanted.len() && fields.iter().zip(&wanted).all(|(value, to)| fits(value, to));
        (ty.is_row() && matches).then_some(Expr::Row { fields, ty })
    }
}

fn fill_arguments(plan: &mut Plan, arguments: &Arguments<'_>) {
    plan.node.exprs_mut(&mut |expr| {
        arguments.fill(expr);
        fold_fields(expr);
    });
    for input in plan.node.inputs_mut() {
        deeper(|| fill_arguments(input, arguments));
    }
}

/// Replaces `(ROW(a, b)).f1` by `a`.
pub(super) fn fold_fields(expr: &mut Expr) {
    expr.walk_mut(&mut |node| {
        if let Expr::Field { arg, index, ty } = node
            && matches!(**arg, Expr::Row { .. })
        {
            *node = field_of(arg, *index, *ty);
        }
    });
}
