//! INSERT. Its input has a value for every visible column of the table.

use catalog::{ColumnDescriptor, Identity, Privileges, TriggerEvent};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, Overriding, QueryBody};
use types::SqlType;

use super::assign::{Assignments, Destination};
use super::generated_keys;
use super::target::{Target, field_of};
use super::view::UpdatableView;
use crate::bind::Binder;
use crate::bind::literal::{is_read_by_modifier, is_untyped};
use crate::bind::phase::{Applied, apply_subqueries};
use crate::bind::query::concatenated;
use crate::bind::row::is_star;
use crate::bind::scope::{Clause, Scope};
use crate::bind::sets::project_sets;
use crate::plan::write::{ConflictAction, Operation};
use crate::plan::{Field, Node, Plan};

/// The column list of an INSERT, written or implied.
pub(super) struct InsertColumns<'t, 's> {
    target: &'t Target,
    written: &'s [ast::AssignTarget],
    /// Ordinals among the visible columns of the named relation.
    ordinals: Vec<usize>,
    overriding: Option<Overriding>,
}

impl<'t, 's> InsertColumns<'t, 's> {
    fn destination(&self, number: usize) -> SqlResult<Destination<'t, 's>> {
        let column = self.target.column(self.ordinals[number], TriggerEvent::Insert)?;
        let written = self.written.get(number);
        let indirection = written.map_or(&[][..], |it| &it.indirection);
        Ok(Destination { column, indirection, old_value: None, at: written.map_or(0, |it| it.column.at) })
    }

    fn fields(&self) -> Vec<Field> {
        self.target.table.visible_columns().map(field_of).collect()
    }

    /// Whether a value given for this column is ignored (OVERRIDING USER VALUE). 428C9 if none may be given.
    fn ignores_value(&self, column: &ColumnDescriptor) -> SqlResult<bool> {
        let name = &column.name;
        let refusal = |what: &str| {
            let message = format!("cannot insert a non-DEFAULT value into column \"{name}\"");
            SqlError::new(sqlstate::GENERATED_ALWAYS, message).with_detail(format!("Column \"{name}\" is {what}."))
        };
        match (column.identity, self.overriding) {
            _ if column.generated.is_some() => Err(refusal("a generated column")),
            (Some(_), Some(Overriding::UserValue)) => Ok(true),
            (Some(Identity::Always), None) => Err(refusal("an identity column defined as GENERATED ALWAYS")
                .with_hint("Use OVERRIDING SYSTEM VALUE to override.")),
            _ => Ok(false),
        }
    }
}

impl Binder<'_> {
    pub(in crate::bind) fn insert(&mut self, insert: &ast::Insert) -> SqlResult<Plan> {
        self.in_with(insert.with.as_ref(), |binder| binder.insert_body(insert))
    }

    fn insert_body(&mut self, insert: &ast::Insert) -> SqlResult<Plan> {
        let mut target = self.write_target(&insert.table, TriggerEvent::Insert)?;
        target.views.iter().try_for_each(UpdatableView::check_defaults)?;
        let columns = self.insert_columns(&target, &insert.columns, insert.overriding)?;
        let input = match &insert.source {
            None => {
                let row = self.complete_row(&target, Assignments::default())?;
                self.ids.define(Node::Values { rows: vec![row] }, columns.fields())
            }
            Some(source) => match plain_values(source) {
                Some(rows) => self.insert_values(&columns, rows)?,
                None => self.insert_query(&columns, source)?,
            },
        };
        let alias = insert.alias.as_ref();
        let on_conflict = insert.on_conflict.as_ref().map(|it| self.on_conflict(it, &mut target, alias)).transpose()?;
        let may_update = on_conflict.as_ref().is_some_and(|it| !matches!(it.action, ConflictAction::DoNothing));
        let returning = self.returning_of_insert(insert, &target, may_update)?;
        let node = self.modify(&target, input, Operation::Insert(on_conflict), returning.is_present())?;
        Ok(self.with_returning(node, returning))
    }

    pub(super) fn insert_columns<'t, 's>(
        &self,
        target: &'t Target,
        written: &'s [ast::AssignTarget],
        overriding: Option<Overriding>,
    ) -> SqlResult<InsertColumns<'t, 's>> {
        let mut ordinals = Vec::with_capacity(written.len());
        for column in written {
            let ordinal = self.assigned_ordinal(target, &column.column)?;
            let is_whole = |it: &ast::AssignTarget| it.indirection.is_empty();
            let mut earlier = ordinals.iter().zip(written).filter(|(other, _)| **other == ordinal);
            if earlier.any(|(_, other)| is_whole(other) || is_whole(column)) {
                let message = format!("column \"{}\" specified more than once", column.column);
                return Err(self.error_at(column.column.at, sqlstate::DUPLICATE_COLUMN, message));
            }
            ordinals.push(ordinal);
        }
        if written.is_empty() {
            ordinals.extend(0..target.relation().visible_columns().count());
        }
        Ok(InsertColumns { target, written, ordinals, overriding })
    }

    /// Notes that the statement gives values to the first `count` columns of the list.
    pub(super) fn inserts_columns(&mut self, columns: &InsertColumns<'_, '_>, count: usize) {
        for ordinal in columns.ordinals.iter().take(count) {
            self.assigns_column(columns.target, *ordinal, Privileges::INSERT);
        }
    }

    fn insert_values(&mut self, columns: &InsertColumns<'_, '_>, rows: &[Vec<ast::Expr>]) -> SqlResult<Plan> {
        self.inserts_columns(columns, rows.first().map_or(0, Vec::len));
        let clause = if rows.len() == 1 { Clause::SingleRow } else { Clause::Values };
        let (bound, level) = self.in_level(Scope::default(), clause, |binder| {
            let bind_row = |row: &Vec<ast::Expr>| {
                if row.len() != rows[0].len() {
                    let at = row.first().map_or(0, |expr| expr.at);
                    return Err(binder.error_at(
                        at,
                        sqlstate::SYNTAX_ERROR,
                        "VALUES lists must all be the same length",
                    ));
                }
                binder.values_row(columns, row)
            };
            rows.iter().map(bind_row).collect::<SqlResult<Vec<_>>>()
        })?;
        let (mut pending, fields) = (level.pending, columns.fields());
        if pending.subqueries.is_empty() && pending.sets.is_empty() {
            return Ok(self.ids.define(Node::Values { rows: bound }, fields));
        }
        let rows = bound.into_iter().map(|mut row| {
            let (exprs, mut applied) = (row.iter_mut().collect(), Applied::new(&self.ids));
            let input = project_sets(Plan::one_row(), exprs, &pending.sets, &mut pending.subqueries, &mut applied);
            let input = apply_subqueries(input, &mut row, &pending.subqueries, &mut applied);
            self.ids.project_as(input, row, fields.clone())
        });
        Ok(concatenated(rows.collect(), fields, &self.ids))
    }

    /// Binds one list of VALUES and fills in the defaults.
    pub(super) fn values_row(&mut self, columns: &InsertColumns<'_, '_>, row: &[ast::Expr]) -> SqlResult<Vec<Expr>> {
        let excess = row.get(columns.ordinals.len()).or(row.last()).map_or(0, ast::Expr::start);
        self.check_count(columns, row.len(), excess)?;
        let mut assignments = Assignments::default();
        for (number, written) in row.iter().enumerate() {
            let destination = columns.destination(number)?;
            if matches!(written.kind, ExprKind::Default) {
                let source = columns.target.default_source(self.catalog(), destination.column);
                self.assign_default(destination, source, written.at, &mut assignments)?;
                continue;
            }
            let value = self.expr(written)?;
            if !columns.ignores_value(destination.column.descriptor)? {
                self.assign_value(destination, value, Some(written), written.at, &mut assignments)?;
            }
        }
        self.complete_row(columns.target, assignments)
    }

    fn insert_query(&mut self, columns: &InsertColumns<'_, '_>, source: &ast::Query) -> SqlResult<Plan> {
        let mut plan = self.open_query(source)?;
        let width = plan.result_fields().len();
        self.check_count(columns, width, source.at)?;
        let destinations = (0..width).map(|number| columns.destination(number)).collect::<SqlResult<Vec<_>>>()?;
        // An untyped parameter or literal in the select list takes the type of its column.
        let mut types: Vec<SqlType> = plan.result_fields().iter().map(|field| field.ty).collect();
        for (number, (ty, destination)) in types.iter_mut().zip(destinations).enumerate() {
            if is_untyped(*ty) {
                let declared = self.destination_type(destination)?;
                let erased = self.erase_domain(declared);
                if is_read_by_modifier(erased) {
                    self.type_literals(&mut plan, number, declared, source.at)?;
                }
                *ty = erased.base();
            }
        }
        let plan = self.convert(plan, &types, source.at)?;
        let (mut row, level) = self
            .in_level(Scope::default(), Clause::Values, |it| it.assigned_row(columns, plan.row_exprs(), source.at))?;
        let input = apply_subqueries(plan, &mut row, &level.pending.subqueries, &mut Applied::new(&self.ids));
        Ok(self.ids.project_as(input, row, columns.fields()))
    }

    /// Converts bound values to the types of their columns, and fills in the defaults.
    pub(super) fn assigned_row(
        &mut self,
        columns: &InsertColumns<'_, '_>,
        values: Vec<Expr>,
        at: ast::At,
    ) -> SqlResult<Vec<Expr>> {
        self.check_count(columns, values.len(), at)?;
        self.inserts_columns(columns, values.len());
        let mut assignments = Assignments::default();
        for (number, value) in values.into_iter().enumerate() {
            let destination = columns.destination(number)?;
            if !columns.ignores_value(destination.column.descriptor)? {
                self.assign_value(destination, value, None, at, &mut assignments)?;
            }
        }
        self.complete_row(columns.target, assignments)
    }

    fn check_count(&self, columns: &InsertColumns<'_, '_>, given: usize, at: ast::At) -> SqlResult<()> {
        if given > columns.ordinals.len() {
            return Err(self.error_at(at, sqlstate::SYNTAX_ERROR, "INSERT has more expressions than target columns"));
        }
        let Some(unused) = columns.written.get(given) else { return Ok(()) };
        Err(self.error_at(unused.column.at, sqlstate::SYNTAX_ERROR, "INSERT has more target columns than expressions"))
    }

    /// A value for each visible column of the table: the assigned one, or else the default.
    pub(super) fn complete_row(&mut self, target: &Target, assignments: Assignments<'_>) -> SqlResult<Vec<Expr>> {
        let mut given: Vec<Option<Expr>> = target.columns().map(|_| None).collect();
        for assignment in self.finish_assignments(assignments)? {
            given[assignment.column] = Some(assignment.value);
        }
        let values = target.columns().zip(given);
        let values = values.map(|(column, given)| {
            given.map_or_else(|| self.default_value(target.default_source(self.catalog(), column)), Ok)
        });
        let mut row = values.collect::<SqlResult<Vec<Expr>>>()?;
        generated_keys::name_bucket(self.catalog(), &target.table, &mut row);
        Ok(row)
    }
}

/// The rows of a source that is a bare VALUES list, in which DEFAULT is allowed.
fn plain_values(source: &ast::Query) -> Option<&[Vec<ast::Expr>]> {
    let QueryBody::Values(rows) = &source.body else { return None };
    let has_clauses = source.with.is_some()
        || !source.order_by.is_empty()
        || source.limit.is_some()
        || source.offset.is_some()
        || !source.locking.is_empty();
    (!has_clauses && !rows.iter().flatten().any(is_star)).then_some(rows)
}
