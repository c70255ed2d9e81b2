//! Stores values in variables, and in their fields and elements.

use std::sync::Arc;

use functions::Expr;
use functions::in_place::Part;
use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::ExprKind;
use syntax::plpgsql::ast::{Assignment, FragmentId, PathStep, Subscript, Target, VariableId};
use types::modules::geometry::subscript::{element_type, no_slices};
use types::{Datum, RecordColumns, Row, SqlType};

use super::Runtime;
use super::convert::field_of;
use super::interpreter::Interpreter;
use super::row_shape::RowShape;
use super::value::Value;

/// A [`PathStep`] with its field resolved or its subscripts evaluated.
enum Step {
    Field { index: usize, width: usize },
    Element(Vec<Datum>),
    Slice(Vec<(Option<Datum>, Option<Datum>)>),
}

impl<R: Runtime> Interpreter<'_, R> {
    /// Gives a variable its initial value when its block is entered.
    pub(super) async fn initialize(&mut self, id: VariableId) -> SqlResult<()> {
        let variable = &self.program.function().variables[id];
        let value = match variable.default {
            Some(default) => return self.assign_expression(id, default).await,
            // At version 18, OPEN chooses a name that is not in use.
            None if variable.cursor.is_some() && !self.runtime.evaluator()?.shared.host.settings().is_version_18 => {
                Value { ty: self.frame.declared(id), ..Value::text(variable.name.as_str()) }
            }
            None => Value::NULL,
        };
        self.assign(id, value).await
    }

    async fn assign_expression(&mut self, id: VariableId, expression: FragmentId) -> SqlResult<()> {
        let value = self.evaluate_for(expression, self.frame.declared(id)).await?;
        let declaration = if is_record(self.frame.declared(id)) { self.declaration(expression)? } else { None };
        self.assign_declared(id, value, declaration).await
    }

    pub(super) async fn assign(&mut self, id: VariableId, value: Value) -> SqlResult<()> {
        self.assign_declared(id, value, None).await
    }

    /// A `record` variable takes the domains of its fields from `declaration`.
    async fn assign_declared(
        &mut self,
        id: VariableId,
        mut value: Value,
        declaration: Option<SqlType>,
    ) -> SqlResult<()> {
        // The statement that made the row may have begun before its type was altered.
        if value.ty.is_composite() {
            self.evaluator.context()?.eval().update_fields(&mut value.datum, value.ty)?;
        }
        let declared = self.frame.declared(id);
        if !is_record(declared) {
            let datum = self.evaluator.convert(value, declared).await?;
            return self.store(id, Value { datum, ty: self.frame.base(id) });
        }
        let expected = value.ty;
        let value = self.as_record(value)?;
        let declaration = declaration.filter(|_| expected == value.ty || expected == SqlType::RECORD);
        self.store(id, value)?;
        self.frame.declare_fields(id, declaration);
        Ok(())
    }

    /// Gives each of the first `count` variables that is a `record` the columns of its argument.
    pub(super) fn adopt_arguments(&mut self, count: usize) -> SqlResult<()> {
        for id in 0..count {
            if is_record(self.frame.types()[id]) {
                let value = self.as_record(self.frame.get(id))?;
                self.frame.set(id, value);
            }
        }
        Ok(())
    }

    /// Stores a value that has been converted to the variable's type.
    #[inline]
    pub(super) fn store(&mut self, id: VariableId, value: Value) -> SqlResult<()> {
        let variable = &self.program.function().variables[id];
        if variable.not_null && value.datum.is_null() {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", variable.name);
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
        }
        self.frame.set(id, value);
        Ok(())
    }

    /// The value that a `record` variable holds after the assignment: a row with known columns, or NULL.
    fn as_record(&mut self, value: Value) -> SqlResult<Value> {
        match value.datum {
            Datum::Null if !value.ty.is_row() => Ok(Value { ty: SqlType::RECORD, ..value }),
            Datum::Record(ref row) if value.ty == SqlType::RECORD => {
                let ty = match row.row_type.ty {
                    SqlType::RECORD => SqlType::record_of(self.evaluator.fields(&value)?.0.iter().cloned()),
                    ty => ty,
                };
                Ok(Value { ty, ..value })
            }
            Datum::Record(ref row) if is_record(value.ty) && row.row_type.ty != value.ty => {
                Ok(Value { ty: self.evaluator.context()?.eval().actual_type(&value.datum, value.ty), ..value })
            }
            _ if value.ty.is_row() => Ok(value),
            _ => Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                "cannot assign non-composite value to a record variable",
            )),
        }
    }

    pub(super) async fn assign_target(&mut self, target: &Target, value: Value) -> SqlResult<()> {
        let Some(field) = &target.field else { return self.assign(target.variable, value).await };
        self.assign_part(target.variable, &[PathStep::Field(field.clone())], value, None).await
    }

    /// Assigns a row to one row variable, or its columns to a list of targets. `None` assigns NULLs.
    pub(super) async fn assign_row(&mut self, targets: &[Target], shape: &RowShape, row: Option<Row>) -> SqlResult<()> {
        if row.is_some() {
            self.check_width(targets, shape.columns.len())?;
        }
        let row = row.unwrap_or_else(|| vec![Datum::Null; shape.columns.len()]);
        if self.is_row_variable(targets) {
            return self.assign_declared(targets[0].variable, shape.value(row)?, shape.declaration).await;
        }
        self.assign_columns(targets, &shape.columns, row).await
    }

    pub(super) async fn assign_columns(
        &mut self,
        targets: &[Target],
        columns: &[(Arc<str>, SqlType)],
        row: Row,
    ) -> SqlResult<()> {
        let mut values = row.into_iter().zip(columns).map(|(datum, column)| Value { datum, ty: column.1 });
        for target in targets {
            self.assign_target(target, values.next().unwrap_or(Value::NULL)).await?;
        }
        Ok(())
    }

    pub(super) fn is_row_variable(&self, targets: &[Target]) -> bool {
        matches!(targets, [Target { variable, field: None }] if self.frame.types()[*variable].is_row())
    }

    pub(super) async fn assignment(&mut self, assignment: &Assignment) -> SqlResult<()> {
        if self.assign_directly(assignment)? {
            return Ok(());
        }
        let may_extend = self.iterations > 0
            && assignment.path.is_empty()
            && self.simple_type(assignment.value)?.is_none()
            && self.program.function().fragments[assignment.value].variables.contains(&assignment.variable);
        if may_extend && Box::pin(self.update_by_query(assignment)).await? {
            return Ok(());
        }
        let (id, written) = (assignment.variable, assignment.value);
        if assignment.path.is_empty() && !self.is_interval_literal(written, self.frame.base(id)) {
            return self.assign_expression(id, written).await;
        }
        let value = self.evaluate(written).await?;
        if assignment.path.is_empty() {
            return self.assign(id, Value { ty: SqlType::UNKNOWN, ..value }).await;
        }
        Box::pin(self.assign_part(id, &assignment.path, value, Some(written))).await
    }

    /// Whether an assignment reads a string literal as an interval with a modifier, which gives a bare number its unit. Any other
    /// literal may be evaluated as text and then converted.
    fn is_interval_literal(&self, written: FragmentId, target: SqlType) -> bool {
        target.oid == SqlType::INTERVAL.oid
            && target.typmod >= 0
            && syntax::parse_expression(self.program.function().fragments[written].text())
                .is_ok_and(|expr| matches!(expr.kind, ExprKind::Text(_)))
    }

    /// `written` is the expression of `value`, if the statement is an assignment.
    async fn assign_part(
        &mut self,
        id: VariableId,
        path: &[PathStep],
        mut value: Value,
        written: Option<FragmentId>,
    ) -> SqlResult<()> {
        let name = &self.program.function().variables[id].name;
        let whole = self.frame.types()[id];
        let (mut steps, mut declared, mut ty) = (Vec::with_capacity(path.len()), whole, whole);
        let declaration = self.frame.declaration(id);
        // The length of the path to each enclosing part that has a domain, and that domain.
        let mut domains = Vec::new();
        for step in path {
            if declared.oid != ty.oid {
                domains.push((steps.len(), declared));
            }
            let container = if steps.is_empty() { self.frame.declared(id) } else { declared };
            let resolved;
            (resolved, declared) = match step {
                PathStep::Field(field) => {
                    let row = declaration.filter(|_| steps.is_empty()).unwrap_or(ty);
                    let field = field_of(self.evaluator.definitions()?, row, name, field)?;
                    (Step::Field { index: field.index, width: field.width }, field.ty)
                }
                PathStep::Subscripts(subscripts) => self.subscripts(subscripts, ty).await?,
            };
            if matches!(resolved, Step::Slice(_)) && container.element().is_some_and(SqlType::is_domain) {
                declared = container;
            }
            ty = self.evaluator.definitions()?.erase_domain(declared);
            steps.push((resolved, ty));
        }
        if written.is_some_and(|written| self.is_interval_literal(written, ty)) {
            value.ty = SqlType::UNKNOWN;
        }
        if ty.record_columns().is_some() && value.ty != ty && matches!(value.datum, Datum::Record(_)) {
            if let [(Step::Field { index, .. }, _)] = steps[..] {
                return self.replace_record_field(id, index, value).await;
            }
            value.ty = ty;
        }
        let mut datum = self.evaluator.convert(value, declared).await?;
        if domains.is_empty()
            && let Some(parts) = parts_of(whole, &steps)
            && self.set_part(id, &parts, &datum)?
        {
            return Ok(());
        }
        self.evaluator.context()?.eval().update_fields(self.frame.datum_mut(id), whole)?;
        let container = constant(self.frame.get(id));
        let replaced = replace(container, &steps, constant(Value { datum, ty }));
        datum = replaced.eval(&[], &self.evaluator.context()?.eval())?;
        for (length, domain) in domains {
            let part = steps[..length].iter().fold(constant(Value { datum: datum.clone(), ty: whole }), select);
            let part = Value { datum: part.eval(&[], &self.evaluator.context()?.eval())?, ty: part.ty() };
            self.evaluator.convert(part, domain).await?;
        }
        match self.frame.former_row(id).map(|former| former.ty) {
            Some(composite) => self.replace_former_row(id, datum, composite).await,
            None => self.assign_declared(id, Value { datum, ty: whole }, declaration).await,
        }
    }

    /// Stores a row in a field that is itself a `record`. The field takes the row's columns, so the variable changes its type.
    async fn replace_record_field(&mut self, id: VariableId, index: usize, row: Value) -> SqlResult<()> {
        let (columns, fields) = self.evaluator.fields(&row)?;
        let field_ty = SqlType::try_record_of(columns.iter().cloned())?;
        let with_field = |columns: RecordColumns| {
            let mut columns = columns.to_vec();
            columns[index].1 = field_ty;
            SqlType::try_record_of(columns)
        };
        let declaration = self.frame.declaration(id).and_then(SqlType::record_columns).map(with_field).transpose()?;
        let (columns, mut whole) = self.evaluator.fields(&self.frame.get(id))?;
        let ty = with_field(columns)?;
        whole[index] = Datum::record(self.evaluator.row_type(field_ty)?, fields);
        let datum = Datum::record(self.evaluator.row_type(ty)?, whole).within_limits()?;
        self.assign_declared(id, Value { datum, ty }, declaration).await
    }

    /// Stores a changed copy of a row that was made before the type `composite` was altered. It keeps its attributes.
    async fn replace_former_row(&mut self, id: VariableId, mut row: Datum, composite: SqlType) -> SqlResult<()> {
        if let (Datum::Record(new), Datum::Record(old)) = (&mut row, self.frame.datum(id)) {
            Arc::make_mut(new).row_type = old.row_type.clone();
        }
        let declared = self.frame.declared(id);
        if declared.is_domain() {
            let mut datum = row.clone();
            self.evaluator.context()?.eval().update_fields(&mut datum, composite)?;
            self.evaluator.convert(Value { datum, ty: composite }, declared).await?;
        }
        *self.frame.datum_mut(id) = row;
        Ok(())
    }

    /// Evaluates subscripts of a value of type `ty`. Returns them with the type of the part that they select.
    async fn subscripts(&mut self, subscripts: &[Subscript], ty: SqlType) -> SqlResult<(Step, SqlType)> {
        let (index_type, part) = match ty.element().or(element_type(ty)) {
            Some(element) => (SqlType::INT4, element),
            None if ty.base() == SqlType::JSONB => (SqlType::TEXT, ty),
            None if ty.base() == SqlType::HSTORE => {
                let [Subscript::Index(key)] = *subscripts else {
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "hstore allows only one subscript"));
                };
                return Ok((Step::Element(vec![self.evaluate_as(key, SqlType::TEXT).await?]), SqlType::TEXT));
            }
            None => {
                let name = self.evaluator.definitions()?.describe_type(ty.oid);
                let message = format!("cannot subscript type {name} because it does not support subscripting");
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
        };
        let mut bounds = Vec::with_capacity(subscripts.len());
        for subscript in subscripts {
            bounds.push(match *subscript {
                Subscript::Index(index) => (Some(Datum::Int4(1)), self.bound(Some(index), index_type).await?),
                Subscript::Slice(lower, upper) => {
                    (self.bound(lower, index_type).await?, self.bound(upper, index_type).await?)
                }
            });
        }
        if subscripts.iter().all(|subscript| matches!(subscript, Subscript::Index(_))) {
            return Ok((Step::Element(bounds.into_iter().filter_map(|(_, index)| index).collect()), part));
        }
        if element_type(ty).is_some() {
            return Err(no_slices());
        }
        if ty.element().is_none() {
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, "jsonb subscript does not support slices"));
        }
        Ok((Step::Slice(bounds), ty))
    }

    async fn bound(&mut self, bound: Option<FragmentId>, ty: SqlType) -> SqlResult<Option<Datum>> {
        let Some(id) = bound else { return Ok(None) };
        let value = self.evaluate(id).await?;
        // An integer subscript of jsonb selects an array element.
        let ty = if value.ty == SqlType::INT4 { value.ty } else { ty };
        self.evaluator.convert(value, ty).await.map(Some)
    }

    pub(super) fn set_found(&mut self, found: bool) {
        *self.frame.datum_mut(self.program.function().found) = Datum::Bool(found);
    }
}

/// Whether a variable of this type takes the columns of each row that it is assigned. A parameter begins with those of its argument.
fn is_record(declared: SqlType) -> bool {
    declared.oid == SqlType::RECORD.oid
}

/// The path of `steps` within a value of type `whole`. `None` if it has a slice.
fn parts_of(mut whole: SqlType, steps: &[(Step, SqlType)]) -> Option<SmallVec<[Part<'_>; 2]>> {
    let mut parts = SmallVec::new();
    for (step, ty) in steps {
        parts.push(match step {
            Step::Field { index, .. } => Part::Field(whole, *index),
            Step::Element(indexes) => Part::Element(whole, indexes),
            Step::Slice(_) => return None,
        });
        whole = *ty;
    }
    Some(parts)
}

fn subscript(value: &Datum) -> Expr {
    Expr::Const { value: value.clone(), ty: value.natural_type() }
}

fn constant(value: Value) -> Expr {
    Expr::Const { value: value.datum, ty: value.ty }
}

fn slice_bounds(bounds: &[(Option<Datum>, Option<Datum>)]) -> Vec<(Option<Expr>, Option<Expr>)> {
    bounds.iter().map(|(lower, upper)| (lower.as_ref().map(subscript), upper.as_ref().map(subscript))).collect()
}

/// An expression for the part of `container` that a step leads to.
fn select(container: Expr, (step, ty): &(Step, SqlType)) -> Expr {
    let (array, ty) = (Box::new(container), *ty);
    match step {
        &Step::Field { index, .. } => Expr::Field { arg: array, index, ty },
        Step::Element(indexes) => Expr::Subscript { array, indexes: indexes.iter().map(subscript).collect(), ty },
        Step::Slice(bounds) => Expr::Slice { array, bounds: slice_bounds(bounds), ty },
    }
}

/// An expression for `container` with the part that `steps` lead to replaced by `value`.
fn replace(container: Expr, steps: &[(Step, SqlType)], value: Expr) -> Expr {
    let Some((first, rest)) = steps.split_first() else { return value };
    let value = Box::new(replace(select(container.clone(), first), rest, value));
    let container = Box::new(container);
    match &first.0 {
        &Step::Field { index, width } => Expr::SetField { row: container, index, width, value },
        Step::Element(indexes) => {
            Expr::SetElement { container, indexes: indexes.iter().map(subscript).collect(), value }
        }
        Step::Slice(bounds) => Expr::SetSlice { array: container, bounds: slice_bounds(bounds), value },
    }
}
