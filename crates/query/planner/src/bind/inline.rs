//! Inlining of SQL functions whose body is `SELECT expression`.
//!
//! The conditions are those of PostgreSQL's `inline_function`. A call that does not meet them stays a call, and any error
//! in the body is reported when it runs.

use std::sync::Arc;

use catalog::{Language, RoutineDescriptor, StoredQuery, Table};
use functions::{Expr, Function};
use sqlstate::SqlResult;
use syntax::ast::{self, Distinctness, QueryBody, Statement};
use types::casts::CastContext;
use types::{CastMethod, Oid, SqlType, Volatility};

use super::call::FunctionCall;
use super::domain::has_domain;
use super::row::holds_records;
use super::scope::{Clause, Scope};
use super::sets::needs_sets;
use super::variables::{Variable, VariableConflict, Variables};
use super::{Binder, Environment};

/// How deeply inlined bodies may be nested. This also stops recursion.
const DEPTH_MAX: usize = 4;

/// An argument with more nodes than this is not duplicated.
const CHEAP_NODES_MAX: usize = 10;

/// The key under which the catalog keeps whether an index of a partition calls this routine.
#[derive(PartialEq)]
struct IndexCalls(Oid);

/// The arguments of the function being inlined. They have consecutive slots until they are filled in.
pub(super) struct Arguments<'a> {
    pub routine: &'a RoutineDescriptor,
    pub values: &'a [Expr],
    pub first_slot: usize,
}

impl Arguments<'_> {
    fn variable(&self, position: usize) -> Option<Variable> {
        let erased = self.values.get(position)?.ty();
        let erased = if self.routine.standard_body.is_some() {
            erased.with_collation(types::Collation::DEFAULT)
        } else {
            erased
        };
        // The type of a value has no domain, but the body chooses overloads by the parameter's.
        let declared = self.routine.inputs().nth(position).map(|parameter| SqlType::from(parameter.ty));
        let declared = declared.map(|ty| {
            if functions::resolve::is_polymorphic(ty.oid) { self.values[position].argument_type() } else { ty }
        });
        let domain = declared.filter(|ty| ty.element().unwrap_or(*ty).is_domain());
        let ty = domain.map_or(erased, |domain| domain.with_collation(erased.collation));
        Some(Variable { slot: self.first_slot + position, ty })
    }

    /// Replaces the slots of the arguments by their values.
    pub fn fill(&self, expr: &mut Expr) {
        expr.walk_mut(&mut |node| {
            if let Expr::Param { index, ty } = node
                && let Some(value) = index.checked_sub(self.first_slot).and_then(|position| self.values.get(position))
            {
                // The domain of a parameter can have a collation that its value lacks.
                *node = super::collation::under_collation(value.clone(), ty.collation);
            }
        });
    }
}

/// The body of a function that consists of one statement.
pub(super) struct Body<'r> {
    pub statement: Statement,
    text: &'r str,
    stored: Option<&'r Arc<StoredQuery>>,
}

pub(super) fn only_statement(routine: &RoutineDescriptor) -> Option<Body<'_>> {
    let stored = match routine.standard_body.as_ref().map(|body| &body.statements[..]) {
        Some([statement]) => Some(statement),
        Some(_) => return None,
        None => None,
    };
    let text = stored.map_or(&routine.source, |stored| &stored.text);
    let [parsed] = <[_; 1]>::try_from(syntax::parse(text).ok()?).ok()?;
    Some(Body { statement: parsed.statement, text, stored })
}

impl Variables for Arguments<'_> {
    fn slots(&self) -> usize {
        self.first_slot + self.values.len()
    }

    fn named(&self, parts: &[&str]) -> SqlResult<Option<(Variable, usize)>> {
        let find = |name: &str| self.routine.inputs().position(|parameter| parameter.name.as_deref() == Some(name));
        let qualified = match parts {
            [routine, name, ..] if *routine == self.routine.name => find(name).map(|position| (position, 2)),
            _ => None,
        };
        let found = qualified.or_else(|| Some((find(parts.first()?)?, 1)));
        Ok(found.and_then(|(position, used)| Some((self.variable(position)?, used))))
    }

    fn numbered(&self, number: u32) -> SqlResult<Option<Variable>> {
        Ok(self.variable(number as usize - 1))
    }

    fn conflict(&self) -> VariableConflict {
        VariableConflict::UseColumn
    }
}

impl<'a> Binder<'a> {
    pub(super) fn may_inline(&self, routine: &RoutineDescriptor) -> bool {
        let is_plain = routine.language == Language::Sql && !routine.security_definer && routine.settings.is_empty();
        is_plain && self.environment.inlines_functions && !self.is_definition && self.expansion.inline_depth < DEPTH_MAX
    }

    pub(super) fn body_environment<'b>(&self, body: &Body<'b>, arguments: &'b Arguments<'b>) -> Environment<'b>
    where
        'a: 'b,
    {
        let environment = Environment::new(self.catalog(), self.environment.path, body.text)
            .with_variables(arguments)
            .with_cancellation(self.environment.cancellation)
            .with_row_security(self.environment.row_security);
        body.stored.map_or(environment, |stored| environment.with_bindings(stored))
    }

    /// The body of the called function with the arguments substituted, if that has the same effect as the call.
    pub(super) fn inline(&mut self, call: &FunctionCall) -> Option<Expr> {
        let Function::User(function) = &call.found.function else { return None };
        let routine = self.catalog().routine(function.oid)?;
        let returns_scalar = !call.ty.is_row() && call.ty != SqlType::VOID;
        if !self.may_inline(routine) || !returns_scalar {
            return None;
        }
        if self.is_indexed(routine) {
            let mut kept = call.found.function.call(call.args.clone(), call.ty);
            self.take_volatility_of_body(&mut kept);
            return Some(kept);
        }
        let arguments = Arguments { routine, values: &call.args, first_slot: 0 };
        let mut body = self.bind_body(&arguments, call.found.result.into())?;
        if body.volatility() > routine.volatility || body.any(&mut |node| matches!(node, Expr::Let { .. })) {
            return None;
        }
        for (slot, arg) in call.args.iter().enumerate() {
            let uses = count_nodes(&body, |node| matches!(node, Expr::Param { index, .. } if *index == slot));
            if routine.strict && uses == 0 || uses > 1 && !is_cheap(arg) || uses > 0 && self.returns_set(arg) {
                return None;
            }
        }
        if routine.strict && body.any(&mut |node| !is_strict(node)) {
            return None;
        }
        // The result has the collation of the arguments, whatever the body states.
        if !self.will_sort_alike(body.ty(), call.ty) {
            return None;
        }
        arguments.fill(&mut body);
        self.findings.inlined_calls += 1;
        // Neither the modifier nor the domain of an argument is part of the declared result.
        let ty = body.ty();
        if call.found.result == ty.oid
            && (ty.typmod >= 0 && !holds_records(ty) || self.declared_type(&body).oid != ty.oid)
        {
            let ty = ty.with_typmod(-1);
            body = Expr::Cast { arg: Box::new(body), method: CastMethod::Relabel, ty, explicit: false };
        }
        Some(body)
    }

    /// Gives a call that could be inlined the volatility of the function's body, if that is lower than the declared one.
    fn take_volatility_of_body(&mut self, call: &mut Expr) {
        if let Expr::Routine { routine: called, args, ty } = call
            && called.volatility != Volatility::Immutable
            && let Some(routine) = self.catalog().routine(called.oid)
            && self.may_inline(routine)
            && let Some(body) = self.bind_body(&Arguments { routine, values: args, first_slot: 0 }, *ty)
            && !(routine.strict && body.any(&mut |node| !is_strict(node)))
        {
            Arc::make_mut(called).volatility = body.volatility().min(routine.volatility);
        }
    }

    fn bind_body(&mut self, arguments: &Arguments<'_>, result: SqlType) -> Option<Expr> {
        let body = only_statement(arguments.routine)?;
        let written = only_expression(&body.statement)?;
        let environment = self.body_environment(&body, arguments);
        let mut binder = Binder::new(environment);
        binder.expansion.inline_depth = self.expansion.inline_depth + 1;
        let bound = binder.in_level(Scope::default(), Clause::SelectList, |binder| {
            let value = binder.expr(written)?;
            let value = binder.settle(value, written.at)?;
            // The conversion of the result is not part of the stored body, and uses the current casts.
            binder.expansion.stored = None;
            if has_domain(result) && binder.declared_type(&value).oid == result.oid {
                return Ok(binder.known_as(value, result));
            }
            binder.coerce(value, result, CastContext::Assignment, written.at)
        });
        self.findings.needs.routines.append(&mut binder.findings.needs.routines);
        bound.ok().filter(|(_, level)| level.pending.is_empty()).map(|(body, _)| body)
    }

    /// Index definitions keep their calls, and the optimiser can match only an equal expression.
    fn is_indexed(&self, routine: &RoutineDescriptor) -> bool {
        let calls = |table: &Table| {
            let mut exprs = table.indexes.iter().flat_map(|index| index.expressions.iter().chain(&index.predicate));
            exprs.any(|expr| expr.objects().contains(&catalog::ObjectId::Routine(routine.oid)))
        };
        self.findings
            .tables
            .own()
            .iter()
            .any(|(table, _)| self.catalog().any_partition(table, IndexCalls(routine.oid), calls))
    }

    fn returns_set(&self, expr: &Expr) -> bool {
        self.scopes.levels.last().is_some_and(|level| needs_sets(expr, &level.pending.sets, &level.pending.subqueries))
    }
}

/// Whether the expression of a definition would be immutable with its SQL functions inlined.
pub fn is_immutable_when_inlined(mut expr: Expr, environment: Environment<'_>) -> bool {
    let mut binder = Binder::new(environment);
    expr.walk_mut(&mut |node| binder.take_volatility_of_body(node));
    expr.volatility() == Volatility::Immutable
}

/// The expression of `SELECT expression` without any other clause.
fn only_expression(statement: &Statement) -> Option<&ast::Expr> {
    let Statement::Query(query) = statement else { return None };
    let QueryBody::Select(select) = &query.body else { return None };
    let [target] = &select.targets[..] else { return None };
    let is_bare = query.with.is_none()
        && query.order_by.is_empty()
        && query.limit.is_none()
        && query.offset.is_none()
        && select.from.is_empty()
        && select.into.is_none()
        && select.filter.is_none()
        && select.group_by.is_empty()
        && select.having.is_none()
        && matches!(select.distinct, Distinctness::All);
    is_bare.then_some(&target.expr)
}

fn count_nodes(expr: &Expr, counts: impl Fn(&Expr) -> bool) -> usize {
    let mut count = 0;
    expr.walk(&mut |node| count += usize::from(counts(node)));
    count
}

/// Whether an argument may be evaluated any number of times.
fn is_cheap(arg: &Expr) -> bool {
    arg.volatility() != Volatility::Volatile && !arg.names_routine() && count_nodes(arg, |_| true) <= CHEAP_NODES_MAX
}

/// Whether a node is NULL whenever one of its operands is.
fn is_strict(node: &Expr) -> bool {
    match node {
        Expr::Const { .. } | Expr::Param { .. } | Expr::Cast { .. } | Expr::Not(_) | Expr::Field { .. } => true,
        Expr::Call { function, .. } => functions::by_id(*function).is_some_and(|entry| entry.strict),
        Expr::Routine { routine, .. } => routine.strict,
        _ => false,
    }
}
