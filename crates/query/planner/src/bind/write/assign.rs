//! Assignments to columns, and to their elements and fields.

use catalog::{ColumnDescriptor, Identity, Privileges, SystemColumn, TriggerEvent};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ExprKind, Indirection};
use types::casts::CastContext;
use types::{Datum, Definitions, SqlType};

use super::target::{Target, TargetColumn};
use crate::bind::Binder;
use crate::bind::literal::is_read_by_modifier;
use crate::bind::row::is_star;
use crate::bind::scope::{Clause, Scope};
use crate::plan::write::Assignment;

/// The values that a statement gives to the columns of one row.
#[derive(Default)]
pub(super) struct Assignments<'t>(Vec<Assigned<'t>>);

struct Assigned<'t> {
    column: TargetColumn<'t>,
    value: Expr,
    /// True if only elements or fields were assigned, so that further assignments to the column are allowed. Its domain is
    /// checked after the last one.
    is_partial: bool,
    at: ast::At,
}

/// The left side of an assignment.
#[derive(Clone, Copy)]
pub(super) struct Destination<'t, 's> {
    pub column: TargetColumn<'t>,
    pub indirection: &'s [Indirection],
    /// The id of the column's old value, if it has one.
    pub old_value: Option<usize>,
    pub at: ast::At,
}

pub(super) fn null_of(ty: SqlType) -> Expr {
    Expr::Const { value: Datum::Null, ty }
}

impl Binder<'_> {
    /// The ordinal of a visible column of the relation that the statement names.
    pub(super) fn assigned_ordinal(&self, target: &Target, name: &ast::Name) -> SqlResult<usize> {
        let relation = target.relation();
        let is_meant = |column: &catalog::ColumnDescriptor| match self.referent(target.at) {
            // A stored statement knows the columns by the names that they had.
            Some(catalog::Referent::Relation(stored)) => {
                stored.columns.iter().any(|(id, then)| *id == column.id && *then == name.text)
            }
            _ => column.name == name.text,
        };
        relation.visible_columns().position(is_meant).ok_or_else(|| {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", relation.name);
            self.error_at(name.at, sqlstate::UNDEFINED_COLUMN, message)
        })
    }

    /// Binds a SET list. The row that is in scope includes [`Target::old_row`].
    pub(super) fn set_list(&mut self, target: &Target, written: &[ast::Assignment]) -> SqlResult<Vec<Assignment>> {
        let mut assignments = Assignments::default();
        for assignment in written {
            match assignment {
                ast::Assignment::One(left, value) => self.set_one(target, left, value, &mut assignments)?,
                ast::Assignment::Many(left, values) => self.set_many(target, left, values, &mut assignments)?,
            }
        }
        // As in PostgreSQL, the values are computed in the order of the columns.
        assignments.0.sort_by_key(|it| it.column.position);
        self.finish_assignments(assignments)
    }

    fn set_many<'t>(
        &mut self,
        target: &'t Target,
        left: &[ast::AssignTarget],
        written: &ast::Expr,
        assignments: &mut Assignments<'t>,
    ) -> SqlResult<()> {
        let values = match &written.kind {
            ExprKind::Row(values) if values.len() == left.len() && !values.iter().any(is_star) => {
                let mut pairs = left.iter().zip(values);
                return pairs.try_for_each(|(left, value)| self.set_one(target, left, value, assignments));
            }
            ExprKind::Row(values) => self.row_fields(values)?,
            ExprKind::Subquery(query) => self.row_query(query)?,
            _ if left.len() == 1 => return self.set_one(target, &left[0], written, assignments),
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                return Err(self.error_at(written.at, sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        };
        if values.len() != left.len() {
            let message = "number of columns does not match number of values";
            return Err(self.error_at(written.at, sqlstate::SYNTAX_ERROR, message));
        }
        for (left, value) in left.iter().zip(values) {
            let destination = self.updated_column(target, left)?;
            self.check_updatable(destination)?;
            self.assign_value(destination, value, None, written.at, assignments)?;
        }
        Ok(())
    }

    fn set_one<'t>(
        &mut self,
        target: &'t Target,
        left: &ast::AssignTarget,
        written: &ast::Expr,
        assignments: &mut Assignments<'t>,
    ) -> SqlResult<()> {
        let destination = self.updated_column(target, left)?;
        if matches!(written.kind, ExprKind::Default) {
            // Unlike INSERT, UPDATE does not fall back from a view's default to the table's.
            let column = match target.views.is_empty() {
                true => destination.column.descriptor,
                false => target.relation().column_named(left.column.as_str()).expect("it was resolved above"),
            };
            return self.assign_default(destination, column, written.at, assignments);
        }
        self.check_updatable(destination)?;
        let value = self.expr(written)?;
        self.assign_value(destination, value, Some(written), written.at, assignments)
    }

    fn updated_column<'t, 's>(
        &mut self,
        target: &'t Target,
        left: &'s ast::AssignTarget,
    ) -> SqlResult<Destination<'t, 's>> {
        let at = left.column.at;
        if let Some(column) =
            SystemColumn::named(left.column.as_str()).filter(|_| target.relation().has_system_columns())
        {
            let message = format!("cannot assign to system column \"{}\"", column.name());
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let ordinal = self.assigned_ordinal(target, &left.column)?;
        self.assigns_column(target, ordinal, Privileges::UPDATE);
        let column = target.column(ordinal, TriggerEvent::Update)?;
        Ok(Destination { column, indirection: &left.indirection, old_value: Some(target.old_row[column.position]), at })
    }

    fn check_updatable(&self, destination: Destination<'_, '_>) -> SqlResult<()> {
        let ColumnDescriptor { name, identity, generated, .. } = destination.column.descriptor;
        let what = match (identity, generated) {
            (Some(Identity::Always), _) => "an identity column defined as GENERATED ALWAYS",
            (_, Some(_)) => "a generated column",
            _ => return Ok(()),
        };
        let message = format!("column \"{name}\" can only be updated to DEFAULT");
        Err(SqlError::new(sqlstate::GENERATED_ALWAYS, message).with_detail(format!("Column \"{name}\" is {what}.")))
    }

    /// Assigns the default of `source`.
    pub(super) fn assign_default<'t>(
        &mut self,
        destination: Destination<'t, '_>,
        source: &ColumnDescriptor,
        at: ast::At,
        assignments: &mut Assignments<'t>,
    ) -> SqlResult<()> {
        if let Some(first) = destination.indirection.first() {
            let part = if matches!(first, Indirection::Field(_)) { "a subfield" } else { "an array element" };
            return Err(self.error_at(
                destination.at,
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("cannot set {part} to DEFAULT"),
            ));
        }
        self.take_earlier(destination, assignments)?;
        let value = self.default_value(source)?;
        assignments.0.push(Assigned { column: destination.column, value, is_partial: false, at });
        Ok(())
    }

    /// The executor computes generated columns, so their value in the plan does not matter.
    pub(super) fn default_value(&mut self, column: &ColumnDescriptor) -> SqlResult<Expr> {
        if column.generated.is_some() { Ok(null_of(column.ty)) } else { self.default_of(column) }
    }

    /// Assigns a bound value. `written` is its syntax, if that may be a literal to lift.
    pub(super) fn assign_value<'t>(
        &mut self,
        destination: Destination<'t, '_>,
        value: Expr,
        written: Option<&ast::Expr>,
        at: ast::At,
        assignments: &mut Assignments<'t>,
    ) -> SqlResult<()> {
        let descriptor = destination.column.descriptor;
        let earlier = self.take_earlier(destination, assignments)?;
        let is_partial = !destination.indirection.is_empty();
        let value = if is_partial {
            let old = destination.old_value.map(|index| Expr::Column { index, ty: descriptor.ty });
            let container = earlier.or(old).unwrap_or_else(|| null_of(descriptor.ty));
            self.assign_part(
                container,
                descriptor.declared_type(),
                &descriptor.name,
                destination.indirection,
                value,
                destination.at,
            )?
        } else {
            let mut value = self.assign(value, descriptor, at)?;
            if let Some(written) = written {
                self.lift(&mut value, written);
            }
            value
        };
        assignments.0.push(Assigned { column: destination.column, value, is_partial, at });
        Ok(())
    }

    /// Removes and returns the column's value so far. Only assignments to its parts may be repeated.
    fn take_earlier(
        &self,
        destination: Destination<'_, '_>,
        assignments: &mut Assignments<'_>,
    ) -> SqlResult<Option<Expr>> {
        let TargetColumn { position, descriptor } = destination.column;
        let Some(at) = assignments.0.iter().position(|it| it.column.position == position) else { return Ok(None) };
        let earlier = assignments.0.remove(at);
        if !earlier.is_partial || destination.indirection.is_empty() {
            let message = format!("multiple assignments to same column \"{}\"", descriptor.name);
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
        Ok(Some(earlier.value))
    }

    pub(super) fn finish_assignments(&mut self, assignments: Assignments<'_>) -> SqlResult<Vec<Assignment>> {
        let finish = |Assigned { column, value, is_partial, at }| {
            let value = if is_partial { self.assign(value, column.descriptor, at)? } else { value };
            Ok(Assignment { column: column.position, value })
        };
        assignments.0.into_iter().map(finish).collect()
    }

    /// The declared type of the column, element or field that is assigned to.
    pub(super) fn destination_type(&mut self, destination: Destination<'_, '_>) -> SqlResult<SqlType> {
        let Destination { column: TargetColumn { descriptor, .. }, indirection, at, .. } = destination;
        if indirection.is_empty() {
            return Ok(descriptor.declared_type());
        }
        let (mut assigned, _) = self.in_level(Scope::default(), Clause::Values, |binder| {
            binder.assign_part(
                null_of(descriptor.ty),
                descriptor.declared_type(),
                &descriptor.name,
                indirection,
                null_of(SqlType::UNKNOWN),
                at,
            )
        })?;
        loop {
            assigned = match assigned {
                Expr::SetElement { value, .. } | Expr::SetSlice { value, .. } | Expr::SetField { value, .. } => *value,
                Expr::CheckDomain { arg, .. } if !matches!(*arg, Expr::Const { .. }) => *arg,
                value => return Ok(value.argument_type()),
            };
        }
    }

    /// Converts a value to the type of a column.
    fn assign(&mut self, value: Expr, column: &ColumnDescriptor, at: ast::At) -> SqlResult<Expr> {
        let subject = || format!("column \"{}\" is of type", column.name);
        self.convert_for_assignment(value, column.declared_type(), subject, at)
    }

    fn convert_for_assignment(
        &mut self,
        value: Expr,
        to: SqlType,
        subject: impl FnOnce() -> String,
        at: ast::At,
    ) -> SqlResult<Expr> {
        self.try_coerce(value, to, CastContext::Assignment, at)?.map_err(|value| {
            let [to, from] = [to, value.ty()].map(|ty| self.definitions().describe_type(ty.oid));
            let message = format!("{} {to} but expression is of type {from}", subject());
            self.error_at(at, sqlstate::DATATYPE_MISMATCH, message)
                .with_hint("You will need to rewrite or cast the expression.")
        })
    }

    /// `container`, which is called `name` and has the type `declared`, after assigning `value` to the part that `path` leads to.
    fn assign_part(
        &mut self,
        container: Expr,
        declared: SqlType,
        name: &str,
        path: &[Indirection],
        value: Expr,
        at: ast::At,
    ) -> SqlResult<Expr> {
        if let [Indirection::Field(field), rest @ ..] = path {
            return self.assign_field(container, name, field, rest, value, at);
        }
        let subscript = |step: &Indirection| match step {
            Indirection::Subscript(subscript) => Some(subscript.clone()),
            Indirection::Field(_) => None,
        };
        let subscripts: Vec<ast::Subscript> = path.iter().map_while(subscript).collect();
        let typmod = container.ty().typmod;
        let part = self.subscript_of(container, &subscripts, at)?;
        let value = match &path[subscripts.len()..] {
            [] => {
                let subject = || format!("subscripted assignment to \"{name}\" requires type");
                let ty = part.ty().with_typmod(typmod);
                let reads_elements =
                    matches!(part, Expr::Slice { .. }) && is_read_by_modifier(ty) && self.has_domain_elements(declared);
                let ty = if reads_elements { self.catalog().base_type(declared) } else { ty };
                self.convert_for_assignment(value, ty, subject, at)?
            }
            rest => self.assign_part(part.clone(), part.ty(), name, rest, value, at)?,
        };
        match part {
            Expr::Subscript { array, indexes, .. } => {
                Ok(Expr::SetElement { container: array, indexes, value: Box::new(value) })
            }
            Expr::Slice { array, bounds, .. } => Ok(Expr::SetSlice { array, bounds, value: Box::new(value) }),
            _ => Err(SqlError::not_supported("assignment to an element of this type")),
        }
    }

    fn assign_field(
        &mut self,
        row: Expr,
        name: &str,
        field: &ast::Name,
        rest: &[Indirection],
        value: Expr,
        at: ast::At,
    ) -> SqlResult<Expr> {
        let cannot = format!("cannot assign to field \"{field}\" of column \"{name}\" because");
        let type_name = self.definitions().describe_type(row.ty().oid);
        let Some(definition) = self.definitions().user_type(row.ty().oid).filter(|_| row.ty().is_composite()) else {
            let message = format!("{cannot} its type {type_name} is not a composite type");
            return Err(self.error_at(at, sqlstate::DATATYPE_MISMATCH, message));
        };
        let (attributes, current) = (definition.attributes(), self.attribute_name(row.ty(), field));
        let Some(index) = attributes.iter().position(|attribute| *attribute.name == current) else {
            let message = format!("{cannot} there is no such column in data type {type_name}");
            return Err(self.error_at(at, sqlstate::UNDEFINED_COLUMN, message));
        };
        let declared = attributes[index].ty;
        let value = if rest.is_empty() {
            value
        } else {
            let old = Expr::Field { arg: Box::new(row.clone()), index, ty: self.definitions().erase_domain(declared) };
            self.assign_part(old, declared, field.as_str(), rest, value, at)?
        };
        let value = self.convert_for_assignment(value, declared, || format!("subfield \"{field}\" is of type"), at)?;
        Ok(Expr::SetField { row: Box::new(row), index, width: attributes.len(), value: Box::new(value) })
    }
}
