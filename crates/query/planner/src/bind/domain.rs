//! Recovers the declared types of values.
//!
//! Plans and expressions know only the base type of a domain. The domain still matters to overload resolution, to
//! `pg_typeof` and to the columns of a new view or table, so it is traced back to the column, cast or variable that
//! declared it.
//!
//! A *declaration* is a domain, an array of a domain, or a `record` with columns of such types. A value without one has
//! the type that the plan gives it.

use std::sync::Arc;

use catalog::{Catalog, SearchPath, TableDescriptor};
use functions::resolve::{Resolver, is_polymorphic};
use functions::{Aggregate, Expr};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::At;
use types::casts::CastContext;
use types::{CastMethod, Definitions, FunctionId, Oid, SqlType};

use super::Binder;
use super::coerce::cast;
use super::placeholder::Placeholder;
use super::scope::{Level, Scope};
use crate::plan::expression::remove_own_domain_casts;
use crate::plan::{ApplyKind, Callee, Node, Plan, SetCall, SetExpr, WindowCall, WindowFunction, deeper};

/// The most plan nodes that are visited for one value. Nested expressions that repeat a column multiply the paths.
const STEPS_MAX: usize = 256;

/// A function that returns the declaration of a column or a parameter.
type Inputs<'i> = &'i mut dyn FnMut(&Expr) -> Option<SqlType>;

/// The declared type of an output column of a plan that the binder has made.
pub fn declared_output_type(catalog: &Catalog, plan: &Plan, column: usize) -> SqlType {
    let ty = plan.result_fields()[column].ty;
    Tracer::new(catalog, Vec::new(), &|_| None).result(plan, column).filter(|it| has_domain(*it)).unwrap_or(ty)
}

/// The declared type of an expression over a row of `table`.
pub fn declared_type_over(catalog: &Catalog, table: &TableDescriptor, expr: &Expr) -> SqlType {
    let mut of_column = |input: &Expr| match input {
        Expr::Column { index, .. } => table.row_columns().nth(*index)?.domain.map(SqlType::from),
        _ => None,
    };
    of_expr(catalog, expr, &mut of_column).filter(|it| has_domain(*it)).unwrap_or_else(|| expr.ty())
}

/// Removes the casts of values to their own domains from an expression over a row of `table`.
pub fn remove_own_casts_over(catalog: &Catalog, table: &TableDescriptor, expr: &mut Expr) {
    remove_own_domain_casts(expr, &|value: &Expr| Some(declared_type_over(catalog, table, value)));
}

/// A `record` of these columns with their declarations. `None` if none of them has a domain.
pub fn declared_record(columns: &[(Arc<str>, SqlType)], declarations: &[Option<SqlType>]) -> Option<SqlType> {
    let domain = |position: usize| declarations.get(position).copied().flatten().filter(|it| has_domain(*it));
    (0..columns.len()).find_map(domain)?;
    let column = |(position, (name, ty)): (usize, &(Arc<str>, SqlType))| {
        (name.clone(), domain(position).map_or(*ty, |domain| domain.with_collation(ty.collation)))
    };
    SqlType::try_record_of(columns.iter().enumerate().map(column)).ok()
}

/// Whether the type is a domain or an array of one.
pub(super) fn has_domain(ty: SqlType) -> bool {
    ty.element().unwrap_or(ty).is_domain()
}

pub(super) fn is_declaration(ty: SqlType) -> bool {
    has_domain(ty) || ty.record_columns().is_some_and(|columns| columns.iter().any(|(_, ty)| has_domain(*ty)))
}

impl Binder<'_> {
    /// The type of an expression of the current level before domains were erased.
    pub(super) fn declared_type(&self, expr: &Expr) -> SqlType {
        self.declaration(expr).filter(|it| has_domain(*it)).unwrap_or_else(|| expr.ty())
    }

    pub(super) fn declaration(&self, expr: &Expr) -> Option<SqlType> {
        of_expr(self.catalog(), expr, &mut |input| self.input_declaration(input))
    }

    /// The declaration of each row of a set.
    pub(super) fn set_declaration(&self, call: &SetCall) -> Option<SqlType> {
        of_set(self.catalog(), call, &mut |input| self.input_declaration(input))
    }

    pub(super) fn output_domain(&self, plan: &Plan, id: usize) -> Option<SqlType> {
        Tracer::new(self.catalog(), self.bound_ctes().collect(), &|slot| self.slot_declaration(slot)).column(plan, id)
    }

    /// The declaration of the value of a subquery, which has the type `ty` in the plan.
    pub(super) fn subquery_declaration(
        &self,
        kind: &ApplyKind,
        inner: &Plan,
        bindings: &[(usize, Expr)],
        ty: SqlType,
    ) -> Option<SqlType> {
        let slots = |slot| self.bound_slot_declaration(slot, bindings);
        Tracer::new(self.catalog(), self.bound_ctes().collect(), &slots).subquery(kind, inner, ty)
    }

    /// The declaration of each result column of a subquery.
    pub(super) fn result_declarations(&self, inner: &Plan, bindings: &[(usize, Expr)]) -> Vec<Option<SqlType>> {
        let slots = |slot| self.bound_slot_declaration(slot, bindings);
        let of_column = |column| Tracer::new(self.catalog(), self.bound_ctes().collect(), &slots).result(inner, column);
        (0..inner.result_fields().len()).map(of_column).collect()
    }

    /// Whether `step` lacks a declaration that a result column of `base` has.
    pub(super) fn leaves_domain(&self, base: &Plan, step: &Plan) -> bool {
        let declared = self.result_declarations(base, &[]);
        let is_lost = |(wanted, given): (&Option<SqlType>, Option<SqlType>)| {
            wanted.is_some() && shared([*wanted, given]).is_none()
        };
        declared.iter().any(Option::is_some) && declared.iter().zip(self.result_declarations(step, &[])).any(is_lost)
    }

    /// Converts the result columns of a query to their base types.
    pub(super) fn without_domains(&self, query: Plan) -> Plan {
        let erased = |(column, declaration): (Expr, Option<SqlType>)| match (declaration, column.ty()) {
            (Some(_), ty) => cast(column, CastMethod::Relabel, ty, CastContext::Explicit),
            (None, _) => column,
        };
        let columns = query.row_exprs().into_iter().zip(self.result_declarations(&query, &[])).map(erased).collect();
        self.ids.project(query, columns)
    }

    /// The declaration of a slot within a subquery that has these bindings.
    fn bound_slot_declaration(&self, slot: usize, bindings: &[(usize, Expr)]) -> Option<SqlType> {
        match bindings.iter().find(|(known, _)| *known == slot) {
            Some((_, value)) => self.declaration(value),
            None => self.slot_declaration(slot),
        }
    }

    /// The domain that arrays with these declarations share. Each is then one element of an array that collects them.
    pub(super) fn element_domain(&self, declarations: impl IntoIterator<Item = Option<SqlType>>) -> Option<SqlType> {
        shared(declarations).filter(|it| it.is_domain())
    }

    /// An array of a domain over an array has no type at run time, so it is refused. If it is built only to be converted
    /// to JSON, its elements are converted first.
    pub(super) fn domain_element(&mut self, value: Expr, domain: SqlType, for_json: bool, at: At) -> SqlResult<Expr> {
        if for_json {
            return self.json_value_of(value, at);
        }
        Err(self.array_of_array_domain(domain, at))
    }

    pub(super) fn array_of_array_domain(&self, domain: SqlType, at: At) -> SqlError {
        let message = format!("arrays of domain {} are not supported, because it is an array", self.type_text(domain));
        let hint = "Cast the values to the domain's base type to build a multidimensional array.";
        self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint(hint)
    }

    /// Runs `bind` while slots or columns that no scope knows have the declarations of the operands for which they stand.
    pub(super) fn with_stand_ins<T>(
        &mut self,
        stand_ins: impl IntoIterator<Item = (Expr, Option<SqlType>)>,
        bind: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outside = self.scopes.stand_ins.len();
        self.scopes.stand_ins.extend(stand_ins);
        let result = bind(self);
        self.scopes.stand_ins.truncate(outside);
        result
    }

    /// The columns of `scope` that an expression reads, as [stand-ins](Self::with_stand_ins).
    pub(super) fn declared_columns(&self, expr: &Expr, scope: &Scope) -> Vec<(Expr, Option<SqlType>)> {
        let mut columns = Vec::new();
        expr.walk(&mut |part| {
            if let Expr::Column { index, .. } = part {
                columns.push((part.clone(), self.declaration_in(scope, *index)));
            }
        });
        columns
    }

    fn input_declaration(&self, input: &Expr) -> Option<SqlType> {
        if let Some((_, declaration)) = self.scopes.stand_ins.iter().rfind(|(stand_in, _)| stand_in.same_as(input)) {
            return *declaration;
        }
        let (catalog, level) = (self.catalog(), self.scopes.levels.last()?);
        let (pending, inputs) = (&level.pending, &mut |input: &Expr| self.input_declaration(input));
        match input {
            Expr::Column { index, ty } => match Placeholder::of(*index) {
                None => self.declaration_in(&level.scope, *index),
                Some(Placeholder::Aggregate(number)) => of_aggregate(catalog, pending.aggregates.get(number)?, inputs),
                Some(Placeholder::Window(number)) => of_window(catalog, pending.windows.get(number)?, inputs),
                Some(Placeholder::Set(number)) => of_set(catalog, pending.sets.get(number)?, inputs),
                Some(Placeholder::Subquery(number)) => {
                    let subquery = pending.subqueries.get(number)?;
                    self.subquery_declaration(&subquery.kind, &subquery.inner, &subquery.bindings, *ty)
                }
                Some(Placeholder::Grouping(_)) => None,
            },
            Expr::Param { index, .. } => self.slot_declaration(*index),
            _ => None,
        }
    }

    fn declaration_in(&self, scope: &Scope, id: usize) -> Option<SqlType> {
        let column = scope.column_by_id(id)?;
        column.domain.or_else(|| column_domain(self.catalog(), column.origin?))
    }

    /// The declaration of a variable, or of the outer query's column that fills a slot.
    fn slot_declaration(&self, slot: usize) -> Option<SqlType> {
        let of_level = |level: &Level| match level.bindings.iter().find(|(known, _)| *known == slot)? {
            (_, Expr::Column { index, .. }) if Placeholder::of(*index).is_none() => {
                self.declaration_in(&level.scope, *index)
            }
            _ => None,
        };
        let of_column = || self.scopes.levels.iter().find_map(of_level);
        self.findings.variables_read.get(&slot).copied().or_else(of_column)
    }
}

fn of_expr(catalog: &Catalog, expr: &Expr, inputs: Inputs<'_>) -> Option<SqlType> {
    let mut of = |operand: &Expr| deeper(|| of_expr(catalog, operand, inputs));
    let declared = match expr {
        Expr::Column { .. } | Expr::Param { .. } => inputs(expr)?,
        Expr::CheckDomain { .. } => expr.argument_type().base(),
        Expr::Call { function, args, ty } => of_builtin(catalog, *function, args, *ty, inputs)?,
        Expr::Routine { routine, args, ty } => of_routine(catalog, routine.oid, args, *ty)?,
        Expr::Collate { arg, .. } | Expr::Let { body: arg, each_element: false, .. } => of(arg)?,
        Expr::Array { elements, ty } => array_of(catalog, shared(elements.iter().map(of))?, *ty)?,
        Expr::Subscript { array, .. } => of(array)?.element()?,
        Expr::Slice { array, .. } | Expr::NullIf { left: array, .. } => {
            of(array).filter(|declared| declared.element().is_some())?
        }
        Expr::Row { fields, ty } => declared_record(&ty.record_columns()?, &fields.iter().map(of).collect::<Vec<_>>())?,
        Expr::Field { arg, index, .. } if arg.ty().is_composite() => {
            catalog.relation_of_type(arg.ty().oid)?.visible_columns().nth(*index)?.domain?.into()
        }
        Expr::Field { arg, index, .. } => of(arg)?.record_columns()?.get(*index)?.1.base(),
        Expr::Coalesce { args, .. } | Expr::Extreme { args, .. } => shared(args.iter().map(of))?,
        Expr::Case { whens, otherwise: Some(otherwise), .. } => {
            shared(whens.iter().map(|(_, result)| result).chain([&**otherwise]).map(of))?
        }
        Expr::Case { whens, otherwise: None, .. } => {
            shared(whens.iter().map(|(_, result)| of(result))).filter(|declared| declared.element().is_some())?
        }
        _ => return None,
    };
    Some(declared).filter(|declared| is_declaration(*declared))
}

fn of_aggregate(catalog: &Catalog, call: &Aggregate, inputs: Inputs<'_>) -> Option<SqlType> {
    match call.user {
        Some(_) => of_routine(catalog, Oid(call.function.0), &call.args, call.ty),
        None => of_builtin(catalog, FunctionId(call.function.0), &call.args, call.ty, inputs),
    }
}

fn of_window(catalog: &Catalog, call: &WindowCall, inputs: Inputs<'_>) -> Option<SqlType> {
    match &call.function {
        WindowFunction::Aggregate(aggregate) => of_aggregate(catalog, aggregate, inputs),
        WindowFunction::Builtin(function) => of_builtin(catalog, *function, &call.args, call.ty, inputs),
    }
}

fn of_set(catalog: &Catalog, call: &SetCall, inputs: Inputs<'_>) -> Option<SqlType> {
    let &[ty] = &call.columns[..] else { return None };
    match &call.function {
        Callee::Builtin(function) => of_builtin(catalog, *function, &call.args, ty, inputs),
        Callee::Routine(routine) => of_routine(catalog, routine.oid, &call.args, ty),
    }
}

/// For a polymorphic type that keeps a domain, whether it is an array of it. Those of ranges and enums take the base type.
pub(super) fn holds_elements(polymorphic: Oid) -> Option<bool> {
    match SqlType::from(polymorphic) {
        SqlType::ANYELEMENT | SqlType::ANYNONARRAY | SqlType::ANYCOMPATIBLE => Some(false),
        SqlType::ANYARRAY | SqlType::ANYCOMPATIBLEARRAY => Some(true),
        _ => None,
    }
}

/// The arguments have passed the checks of their domain.
fn of_builtin(
    catalog: &Catalog,
    function: FunctionId,
    args: &[Expr],
    ty: SqlType,
    inputs: Inputs<'_>,
) -> Option<SqlType> {
    let entry = functions::by_id(function).filter(|entry| is_polymorphic(entry.result))?;
    if functions::populates_row(function) {
        return Some(args.first()?.argument_type()).filter(|declared| declared.is_domain());
    }
    let element = |(arg, parameter): (&Expr, &Oid)| {
        let declared = deeper(|| of_expr(catalog, arg, inputs))?;
        if holds_elements(*parameter)? { declared.element() } else { Some(declared) }
    };
    let polymorphic = args.iter().zip(entry.args.iter()).filter(|(_, parameter)| is_polymorphic(**parameter));
    let element = shared(polymorphic.map(element))?;
    match holds_elements(entry.result) {
        Some(true) => array_of(catalog, element, ty),
        _ => Some(element).filter(|declared| is_domain_over(catalog, *declared, ty)),
    }
}

/// A routine sees the domains to which the binder has converted its arguments, and checks its result against them.
fn of_routine(catalog: &Catalog, routine: Oid, args: &[Expr], ty: SqlType) -> Option<SqlType> {
    let routine = catalog.routine(routine)?;
    let declaration = |declared: Oid, ty: SqlType| {
        if !is_polymorphic(declared) {
            return Some(SqlType::from(declared)).filter(|declared| has_domain(*declared));
        }
        let actual: Vec<Oid> = args.iter().map(|arg| arg.argument_type().oid).collect();
        instantiated(catalog, &actual, &routine.signature(), declared, ty)
    };
    match ty.record_columns().filter(|_| !is_polymorphic(routine.result)) {
        Some(columns) => {
            let outputs = routine.outputs().zip(columns.iter()).map(|(output, (_, ty))| declaration(output.ty, *ty));
            declared_record(&columns, &outputs.collect::<Vec<_>>())
        }
        None => declaration(routine.result, ty),
    }
}

/// The domain that a polymorphic `result` has for these arguments. `ty` is the type that it has in the plan.
pub(super) fn instantiated(
    catalog: &Catalog,
    actual: &[Oid],
    parameters: &[Oid],
    result: Oid,
    ty: SqlType,
) -> Option<SqlType> {
    actual.iter().find(|oid| has_domain(SqlType::from(**oid)))?;
    let path = SearchPath::default();
    let declared = Resolver::new(&catalog.definitions(&path)).instantiate(actual, parameters, result).ok()?;
    Some(SqlType::from(declared)).filter(|declared| is_domain_over(catalog, *declared, ty))
}

/// The declaration of an array of type `ty` that is made of elements, or of smaller arrays, with this declaration.
fn array_of(catalog: &Catalog, part: SqlType, ty: SqlType) -> Option<SqlType> {
    Some(part.array().unwrap_or(part)).filter(|array| is_domain_over(catalog, *array, ty))
}

/// False for an array of a domain over an array, which has no type at run time.
fn is_domain_over(catalog: &Catalog, declared: SqlType, ty: SqlType) -> bool {
    has_domain(declared) && catalog.definitions(&SearchPath::default()).erase_domain(declared).oid == ty.oid
}

/// Values that are combined keep a declaration only if all of them have it.
pub(super) fn shared(declarations: impl IntoIterator<Item = Option<SqlType>>) -> Option<SqlType> {
    let mut declarations = declarations.into_iter();
    let first = declarations.next()??;
    let is_same = |other: SqlType| (other.oid, other.typmod) == (first.oid, first.typmod);
    declarations.all(|other| other.is_some_and(is_same)).then_some(first)
}

fn column_domain(catalog: &Catalog, (table, attnum): (Oid, i16)) -> Option<SqlType> {
    catalog.table(table)?.visible_columns().find(|column| column.attnum == attnum)?.domain.map(SqlType::from)
}

/// Follows a column down a plan.
struct Tracer<'a> {
    catalog: &'a Catalog,
    /// The CTEs in scope, by id.
    ctes: Vec<(usize, &'a Plan)>,
    /// The slots that the plan fills, each with its value and the input of that expression.
    bindings: Vec<(usize, &'a Expr, &'a Plan)>,
    /// The declaration of any other slot.
    outer_slots: &'a dyn Fn(usize) -> Option<SqlType>,
    steps_left: usize,
}

impl<'a> Tracer<'a> {
    fn new(
        catalog: &'a Catalog,
        ctes: Vec<(usize, &'a Plan)>,
        outer_slots: &'a dyn Fn(usize) -> Option<SqlType>,
    ) -> Tracer<'a> {
        Tracer { catalog, ctes, bindings: Vec::new(), outer_slots, steps_left: STEPS_MAX }
    }

    /// The result column of a query at this position.
    fn result(&mut self, query: &'a Plan, position: usize) -> Option<SqlType> {
        self.column(query, *query.result_node().ids.get(position)?)
    }

    fn subquery(&mut self, kind: &ApplyKind, inner: &'a Plan, ty: SqlType) -> Option<SqlType> {
        match kind {
            ApplyKind::Scalar => self.result(inner, 0),
            ApplyKind::Array => array_of(self.catalog, self.result(inner, 0)?, ty),
            _ => None,
        }
    }

    fn column(&mut self, plan: &'a Plan, id: usize) -> Option<SqlType> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        let (catalog, (plan, column)) = (self.catalog, self.definition(plan, id)?);
        if let Some(origin) = plan.fields[column].origin {
            return column_domain(catalog, origin);
        }
        match &plan.node {
            Node::Project { input, exprs } => self.expr(exprs.get(column)?, input),
            Node::Aggregate { input, keys, aggregates, .. } => match column.checked_sub(keys.len()) {
                None => self.expr(&keys[column], input),
                Some(number) => {
                    of_aggregate(catalog, aggregates.get(number)?, &mut |it| self.input(it, Some(&**input)))
                }
            },
            Node::Window { input, calls, .. } => {
                of_window(catalog, calls.get(column)?, &mut |it| self.input(it, Some(&**input)))
            }
            Node::ProjectSet { input, exprs } => match exprs.get(column)? {
                SetExpr::Scalar(value) => self.expr(value, input),
                SetExpr::Set(call) => of_set(catalog, call, &mut |it| self.input(it, Some(&**input))),
            },
            Node::Values { rows } => {
                shared(rows.iter().map(|row| of_expr(catalog, &row[column], &mut |it| self.input(it, None))))
            }
            Node::Recursive { base, .. } => self.result(base, column),
            Node::Apply(apply) => self.subquery(&apply.kind, &apply.inner, plan.fields[column].ty),
            Node::SetOperation { left, right, .. } => {
                shared([left, right].into_iter().map(|it| self.result(it, column)))
            }
            Node::Append(append) => shared(append.inputs.iter().map(|input| self.result(input, column))),
            Node::CteScan { id } | Node::WorkingTable { id } => {
                let (_, cte) = *self.ctes.iter().find(|(known, _)| known == id)?;
                self.result(cte, column)
            }
            _ => None,
        }
    }

    /// The node that defines an output column of `plan`, and the column's position in it.
    fn definition(&mut self, plan: &'a Plan, id: usize) -> Option<(&'a Plan, usize)> {
        let mut pending = vec![plan];
        while let Some(plan) = pending.pop() {
            match &plan.node {
                Node::With { ctes, .. } => self.ctes.extend(ctes.iter().map(|cte| (cte.id, &cte.plan))),
                Node::Apply(apply) => {
                    self.bindings.extend(apply.bindings.iter().map(|(slot, value)| (*slot, value, &*apply.outer)));
                }
                _ => {}
            }
            if let Some(position) = plan.own_position(id) {
                return Some((plan, position));
            }
            pending.extend(plan.node.passed_through());
        }
        None
    }

    fn expr(&mut self, expr: &Expr, input: &'a Plan) -> Option<SqlType> {
        of_expr(self.catalog, expr, &mut |it| self.input(it, Some(input)))
    }

    /// A parameter, or a column of `plan`.
    fn input(&mut self, input: &Expr, plan: Option<&'a Plan>) -> Option<SqlType> {
        match input {
            Expr::Column { index, .. } => self.column(plan?, *index),
            Expr::Param { index, .. } => match self.bindings.iter().rfind(|(slot, ..)| slot == index).copied() {
                Some((_, value, outer)) => {
                    self.steps_left = self.steps_left.checked_sub(1)?;
                    self.expr(value, outer)
                }
                None => (self.outer_slots)(*index),
            },
            _ => None,
        }
    }
}
