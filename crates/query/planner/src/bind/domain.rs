//! Recovers the declared types of values.
//!
//! Plans and expressions know only the base type of a domain. The domain still matters to overload resolution, to
//! `pg_typeof` and to the columns of a new view or table, so it is traced back to the column, cast or variable that
//! declared it.

use catalog::Catalog;
use functions::Expr;
use types::{Oid, SqlType};

use super::Binder;
use super::placeholder::Placeholder;
use super::scope::Level;
use crate::plan::{ApplyKind, Node, Plan};

/// The most plan nodes that are visited for one value. Nested expressions that repeat a column multiply the paths.
const STEPS_MAX: usize = 256;

/// The declared type of an output column of a plan that the binder has made.
pub fn declared_output_type(catalog: &Catalog, plan: &Plan, column: usize) -> SqlType {
    let ty = plan.result_fields()[column].ty;
    Tracer { catalog, ctes: Vec::new(), steps_left: STEPS_MAX }.result(plan, column).unwrap_or(ty)
}

impl Binder<'_> {
    /// The type of an expression of the current level before domains were erased.
    pub(super) fn declared_type(&self, expr: &Expr) -> SqlType {
        domain_of(self.catalog(), expr, &mut |input| self.input_domain(input)).unwrap_or_else(|| expr.ty())
    }

    pub(super) fn output_domain(&self, plan: &Plan, id: usize) -> Option<SqlType> {
        Tracer { catalog: self.catalog(), ctes: self.bound_ctes().collect(), steps_left: STEPS_MAX }.column(plan, id)
    }

    fn input_domain(&self, input: &Expr) -> Option<SqlType> {
        let level = self.scopes.levels.last()?;
        match input {
            Expr::Column { index, .. } => match Placeholder::of(*index) {
                None => self.domain_in(level, *index),
                Some(Placeholder::Subquery(number)) => {
                    let subquery = level.pending.subqueries.get(number)?;
                    matches!(subquery.kind, ApplyKind::Scalar)
                        .then(|| self.output_domain(&subquery.inner, subquery.inner.result_node().ids[0]))?
                }
                Some(_) => None,
            },
            Expr::Param { index, .. } => {
                self.findings.variables_read.get(index).copied().or_else(|| self.outer_domain(*index))
            }
            _ => None,
        }
    }

    fn domain_in(&self, level: &Level, id: usize) -> Option<SqlType> {
        let column = level.scope.column_by_id(id)?;
        column.domain.or_else(|| column_domain(self.catalog(), column.origin?))
    }

    /// The domain of the outer query's column that fills a slot. Earlier releases chose overloads without it.
    fn outer_domain(&self, slot: usize) -> Option<SqlType> {
        let of_level = |level: &Level| match level.bindings.iter().find(|(known, _)| *known == slot)? {
            (_, Expr::Column { index, .. }) if Placeholder::of(*index).is_none() => self.domain_in(level, *index),
            _ => None,
        };
        self.scopes.levels.iter().find_map(of_level).filter(|_| !self.is_of_earlier_release())
    }
}

/// The domain, or array of a domain, that an expression has. `input` tells that of a column or a parameter.
fn domain_of(catalog: &Catalog, expr: &Expr, input: &mut dyn FnMut(&Expr) -> Option<SqlType>) -> Option<SqlType> {
    let declared = match expr {
        Expr::Column { .. } | Expr::Param { .. } => input(expr)?,
        Expr::CheckDomain { domain, each_element: true, .. } => SqlType::from(domain.oid).array()?,
        Expr::CheckDomain { domain, .. } => domain.oid.into(),
        Expr::Routine { routine, args, .. } => {
            let routine = catalog.routine(routine.oid)?;
            let alike = routine.inputs().zip(args).filter(|(parameter, _)| parameter.ty == routine.result);
            match functions::resolve::is_polymorphic(routine.result) {
                true => shared(alike.map(|(_, arg)| Some(arg.argument_type())))?,
                false => routine.result.into(),
            }
        }
        Expr::Collate { arg, .. } => domain_of(catalog, arg, input)?,
        Expr::Subscript { array, .. } => domain_of(catalog, array, input)?.element()?,
        Expr::Field { arg, index, .. } => {
            catalog.relation_of_type(arg.ty().oid)?.visible_columns().nth(*index)?.domain?.into()
        }
        Expr::Coalesce { args, .. } | Expr::Extreme { args, .. } => {
            shared(args.iter().map(|arg| domain_of(catalog, arg, input)))?
        }
        Expr::Case { whens, otherwise: Some(otherwise), .. } => {
            let results = whens.iter().map(|(_, result)| result).chain([&**otherwise]);
            shared(results.map(|result| domain_of(catalog, result, input)))?
        }
        _ => return None,
    };
    declared.element().unwrap_or(declared).is_domain().then_some(declared)
}

/// Values that are combined keep a domain only if all of them have it.
fn shared(domains: impl IntoIterator<Item = Option<SqlType>>) -> Option<SqlType> {
    let mut domains = domains.into_iter();
    let first = domains.next()??;
    domains.all(|other| other.is_some_and(|other| other.oid == first.oid)).then_some(first)
}

fn column_domain(catalog: &Catalog, (table, attnum): (Oid, i16)) -> Option<SqlType> {
    catalog.table(table)?.visible_columns().find(|column| column.attnum == attnum)?.domain.map(SqlType::from)
}

/// Follows a column down a plan.
struct Tracer<'a> {
    catalog: &'a Catalog,
    /// The CTEs in scope, by id.
    ctes: Vec<(usize, &'a Plan)>,
    steps_left: usize,
}

impl<'a> Tracer<'a> {
    /// The result column of a query at this position.
    fn result(&mut self, query: &'a Plan, position: usize) -> Option<SqlType> {
        self.column(query, *query.result_node().ids.get(position)?)
    }

    fn column(&mut self, plan: &'a Plan, id: usize) -> Option<SqlType> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        let (plan, column) = self.definition(plan, id)?;
        if let Some(origin) = plan.fields[column].origin {
            return column_domain(self.catalog, origin);
        }
        match &plan.node {
            Node::Project { input, exprs } | Node::Aggregate { input, keys: exprs, .. } => {
                self.expr(exprs.get(column)?, input)
            }
            Node::Values { rows } => {
                shared(rows.iter().map(|row| domain_of(self.catalog, &row[column], &mut |_| None)))
            }
            Node::Recursive { base, .. } => self.result(base, column),
            Node::Apply(apply) if matches!(apply.kind, ApplyKind::Scalar) => self.result(&apply.inner, 0),
            Node::SetOperation { left, right, .. } => {
                shared([left, right].into_iter().map(|it| self.result(it, column)))
            }
            Node::Append(append) => shared(append.inputs.iter().map(|input| self.result(input, column))),
            Node::CteScan { id } => {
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
            if let Some(position) = plan.own_position(id) {
                return Some((plan, position));
            }
            if let Node::With { ctes, .. } = &plan.node {
                self.ctes.extend(ctes.iter().map(|cte| (cte.id, &cte.plan)));
            }
            pending.extend(plan.node.passed_through());
        }
        None
    }

    fn expr(&mut self, expr: &Expr, input: &'a Plan) -> Option<SqlType> {
        domain_of(self.catalog, expr, &mut |leaf| match leaf {
            Expr::Column { index, .. } => self.column(input, *index),
            _ => None,
        })
    }
}
