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
use crate::plan::{ApplyKind, Node, Plan};

/// The most plan nodes that are visited for one value. Nested expressions that repeat a column multiply the paths.
const STEPS_MAX: usize = 256;

/// The declared type of an output column of a plan that the binder has made.
pub fn declared_output_type(catalog: &Catalog, plan: &Plan, column: usize) -> SqlType {
    let ty = plan.fields[column].ty;
    Tracer { catalog, ctes: Vec::new(), steps_left: STEPS_MAX }.column(plan, column).unwrap_or(ty)
}

impl Binder<'_> {
    /// The type of an expression of the current level before domains were erased.
    pub(super) fn declared_type(&self, expr: &Expr) -> SqlType {
        domain_of(self.catalog(), expr, &mut |input| self.input_domain(input)).unwrap_or_else(|| expr.ty())
    }

    pub(super) fn output_domain(&self, plan: &Plan, column: usize) -> Option<SqlType> {
        Tracer { catalog: self.catalog(), ctes: self.bound_ctes().collect(), steps_left: STEPS_MAX }
            .column(plan, column)
    }

    fn input_domain(&self, input: &Expr) -> Option<SqlType> {
        let level = self.levels.last()?;
        match input {
            Expr::Column { index, .. } => match Placeholder::of(*index) {
                None => {
                    let column = level.scope.column_at(*index)?;
                    column.domain.or_else(|| column_domain(self.catalog(), column.origin?))
                }
                Some(Placeholder::Subquery(number)) => {
                    let subquery = level.pending.subqueries.get(number)?;
                    matches!(subquery.kind, ApplyKind::Scalar).then(|| self.output_domain(&subquery.inner, 0))?
                }
                Some(_) => None,
            },
            Expr::Param { index, .. } => self.variables_read.get(index).copied(),
            _ => None,
        }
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
    fn column(&mut self, plan: &'a Plan, column: usize) -> Option<SqlType> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        if let Some(origin) = plan.fields.get(column)?.origin {
            return column_domain(self.catalog, origin);
        }
        match &plan.node {
            Node::Project { input, exprs } | Node::Aggregate { input, keys: exprs, .. } => {
                self.expr(exprs.get(column)?, input)
            }
            Node::Values { rows } => {
                shared(rows.iter().map(|row| domain_of(self.catalog, &row[column], &mut |_| None)))
            }
            Node::Filter { input, .. }
            | Node::Sort { input, .. }
            | Node::Limit { input, .. }
            | Node::Distinct { input, .. }
            | Node::LockRows { input, .. }
            | Node::Window { input, .. }
            | Node::Recursive { base: input, .. } => self.column(input, column),
            Node::Join(join) => self.either(&join.left, &join.right, column),
            Node::Apply(apply) => match apply.kind {
                ApplyKind::Scalar | ApplyKind::Lateral { .. } => self.either(&apply.outer, &apply.inner, column),
                _ => self.column(&apply.outer, column),
            },
            Node::SetOperation { left, right, .. } => {
                shared([left, right].into_iter().map(|it| self.column(it, column)))
            }
            Node::Append(append) => shared(append.inputs.iter().map(|input| self.column(input, column))),
            Node::With { ctes, body } => {
                self.ctes.extend(ctes.iter().map(|cte| (cte.id, &cte.plan)));
                self.column(body, column)
            }
            Node::CteScan { id } => {
                let (_, cte) = *self.ctes.iter().find(|(known, _)| known == id)?;
                self.column(cte, column)
            }
            _ => None,
        }
    }

    /// A column of two rows side by side.
    fn either(&mut self, left: &'a Plan, right: &'a Plan, column: usize) -> Option<SqlType> {
        match column.checked_sub(left.width()) {
            Some(column) => self.column(right, column),
            None => self.column(left, column),
        }
    }

    fn expr(&mut self, expr: &Expr, input: &'a Plan) -> Option<SqlType> {
        domain_of(self.catalog, expr, &mut |leaf| match leaf {
            Expr::Column { index, .. } => self.column(input, *index),
            _ => None,
        })
    }
}
