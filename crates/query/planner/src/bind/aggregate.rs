//! Aggregate calls, and the query that each belongs to.
//!
//! An aggregate belongs to the innermost query level whose columns it uses, wherever it is written: in `SELECT (SELECT
//! max(t.a)) FROM t` it aggregates the rows of `t`. The subquery then receives its value through a parameter slot, like
//! an outer column.

use functions::resolve::FunctionMatch;
use functions::{Aggregate, Expr, Function, FunctionKind, SortKey};
use sqlstate::SqlResult;
use syntax::ast;
use types::casts::CastContext;
use types::{AggregateKind, CastMethod, SqlType};

use super::Binder;
use super::call::FunctionCall;
use super::coerce::cast;
use super::collation::settles_to;
use super::json_casts::converts_to_json;
use super::lookup::QualifiedName;
use super::ordered_set::is_ordered_set;
use super::ordering::sorted_by_bytes;
use super::pending::{aggregate_exprs, same_value};
use super::phase::{any_column, children, has_subquery};
use super::placeholder::Placeholder;
use super::scope::Clause;
use super::subquery::PendingSubquery;
use crate::plan::expression::is_volatile;

impl Binder<'_> {
    /// Binds a call without OVER whose candidates are aggregates or window functions.
    pub(super) fn aggregate(
        &mut self,
        call: &ast::Call,
        name: QualifiedName<'_>,
        overloads: &[Function],
        at: ast::At,
    ) -> SqlResult<Expr> {
        if call.within_group {
            return self.ordered_set(call, name, overloads, at);
        }
        let known_slots = self.known_slots();
        let args = self.in_clause(Clause::AggregateArguments, |binder| binder.written_arguments(call, overloads))?;
        let found = self.resolve_call(call, name, overloads, &args, at)?;
        if found.function.kind() == FunctionKind::Window {
            let message = format!("window function {} requires an OVER clause", name.name);
            return Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message));
        }
        let aggregate = self.aggregate_call(call, found, args, Clause::AggregateArguments, at)?;
        self.add_aggregate(aggregate, &known_slots, at)
    }

    /// Adds an aggregate to the level that it belongs to, and returns its value. `known_slots` must have been taken
    /// before its arguments were bound.
    pub(super) fn add_aggregate(
        &mut self,
        mut aggregate: Aggregate,
        known_slots: &[usize],
        at: ast::At,
    ) -> SqlResult<Expr> {
        let depth = self.move_to_own_level(aggregate_exprs(&mut aggregate), known_slots, at)?;
        self.check_clause(self.scopes.levels[depth].clause, at)?;
        let ty = aggregate.ty;
        let level = &mut self.scopes.levels[depth];
        let number = level.pending.add_aggregate(aggregate, level.clause);
        let value = Placeholder::Aggregate(number).expr(ty);
        Ok(self.reach(depth, value, at))
    }

    /// Binds the DISTINCT, ORDER BY and FILTER of an aggregate call. `clause` is that of its arguments.
    pub(super) fn aggregate_call(
        &mut self,
        call: &ast::Call,
        found: FunctionMatch,
        args: Vec<Expr>,
        clause: Clause,
        at: ast::At,
    ) -> SqlResult<Aggregate> {
        self.check_aggregate_syntax(call, &found.function, at)?;
        self.record_function(&found.function, at);
        self.record_argument_casts(call, &found, &args);
        let mut order_by = self.in_clause(clause, |binder| binder.sort_keys(&call.order_by))?;
        if call.distinct {
            self.check_grouped_order(&call.order_by, order_by.iter(), args.iter())?;
        }
        let subqueries = &self.level().pending.subqueries;
        let position =
            |value: &Expr| args.iter().position(|arg| same_value(arg, value, subqueries) || settles_to(arg, value));
        let sorted_args: Option<Vec<usize>> = order_by
            .iter()
            .zip(&call.order_by)
            .map(|(key, item)| position(&key.expr).or_else(|| position(sorted_by_bytes(item, &key.expr)?)))
            .collect();
        let sorted_args = sorted_args.or_else(|| {
            let equal = |key: &SortKey| args.iter().position(|arg| self.findings.equal_values.matches(arg, &key.expr));
            order_by.iter().map(equal).collect()
        });
        // PostgreSQL removes duplicates by sorting, which shows in aggregates that depend on the order of their input.
        let shows_order = matches!(found.function, Function::User(_)) || found.function.name().ends_with("_agg");
        if call.distinct && converts_to_json(&found.function) && args.iter().any(|arg| self.needs_json_cast(arg.ty())) {
            let message = "DISTINCT is not supported in a JSON aggregate over values with a user-defined cast to json";
            let error = self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message);
            return Err(error.with_hint("Remove the duplicates in a subquery."));
        }
        let mut bound = self.function_call(found, args, at)?;
        if call.distinct {
            let Some(sorted_args) = sorted_args else {
                let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
                return Err(self.error_at(at, sqlstate::INVALID_COLUMN_REFERENCE, message));
            };
            for (position, arg) in bound.args.iter().enumerate() {
                self.require_equality(arg.ty(), at)?;
                if shows_order && !sorted_args.contains(&position) {
                    order_by.push(SortKey { expr: arg.clone(), descending: false, nulls_first: false });
                }
            }
        }
        let filter = self.aggregate_filter(call)?;
        guard_subqueries(bound.args.iter_mut().chain(order_by.iter_mut().map(|key| &mut key.expr)), filter.as_ref());
        Ok(Aggregate { distinct: call.distinct, filter, order_by, ..self.plain_aggregate(bound, at)? })
    }

    fn check_aggregate_syntax(&self, call: &ast::Call, function: &Function, at: ast::At) -> SqlResult<()> {
        let name = function.name();
        let (state, message) = if is_ordered_set(function) {
            (sqlstate::WRONG_OBJECT_TYPE, format!("WITHIN GROUP is required for ordered-set aggregate {name}"))
        } else if call.args.is_empty() && !call.star {
            (sqlstate::WRONG_OBJECT_TYPE, format!("{name}(*) must be used to call a parameterless aggregate function"))
        } else if !call.arg_names.is_empty() {
            (sqlstate::FEATURE_NOT_SUPPORTED, "aggregates cannot use named arguments".to_owned())
        } else {
            return Ok(());
        };
        Err(self.error_at(at, state, message))
    }

    pub(super) fn aggregate_filter(&mut self, call: &ast::Call) -> SqlResult<Option<Expr>> {
        let Some(written) = &call.filter else { return Ok(None) };
        let bound = self.in_clause(Clause::AggregateFilter, |binder| binder.expr(written))?;
        self.condition(bound, "FILTER", written.at).map(Some)
    }

    /// An aggregate without DISTINCT, ORDER BY and FILTER.
    pub(super) fn plain_aggregate(&mut self, mut call: FunctionCall, at: ast::At) -> SqlResult<Aggregate> {
        // `min` and `max` compare an oidvector like any other array, and not by its length first.
        if call.ty == SqlType::OIDVECTOR
            && matches!(call.found.function, Function::BuiltIn(entry) if matches!(entry.name, "min" | "max"))
        {
            let as_array = |arg| cast(arg, CastMethod::Relabel, SqlType::OID_ARRAY, CastContext::Implicit);
            call.args = call.args.into_iter().map(as_array).collect();
        }
        self.check_operands(call.found.function.id(), &call.args, at)?;
        let user = self.user_aggregate(&call, at)?;
        let function = AggregateKind(call.found.function.id().0);
        Ok(Aggregate {
            function,
            args: call.args,
            distinct: false,
            filter: None,
            order_by: Vec::new(),
            ty: call.ty,
            user,
        })
    }

    /// `clause` is the current clause of the query that the aggregate belongs to.
    fn check_clause(&self, clause: Clause, at: ast::At) -> SqlResult<()> {
        if clause.is_over_groups() {
            return Ok(());
        }
        let message = match clause {
            Clause::AggregateArguments => "aggregate function calls cannot be nested".to_owned(),
            other => format!("aggregate functions are not allowed in {}", other.name()),
        };
        Err(self.error_at(at, sqlstate::GROUPING_ERROR, message))
    }

    /// The deepest level whose columns an expression of the innermost level uses.
    pub(super) fn depth_of(&self, expr: &Expr) -> Option<usize> {
        let own = self.scopes.levels.len() - 1;
        let mut depth: Option<usize> = None;
        expr.walk(&mut |part| {
            let here = match part {
                Expr::Column { index, .. } => match Placeholder::of(*index) {
                    Some(Placeholder::Subquery(number)) => {
                        self.depth_of_subquery(&self.scopes.levels[own].pending.subqueries[number])
                    }
                    _ => Some(own),
                },
                Expr::Param { index, .. } => self.depth_of_slot(*index),
                _ => None,
            };
            depth = depth.max(here);
        });
        depth
    }

    fn depth_of_subquery(&self, subquery: &PendingSubquery) -> Option<usize> {
        if !subquery.bindings.is_empty() {
            return Some(self.scopes.levels.len() - 1);
        }
        let mut depth = subquery.operands().iter().filter_map(|operand| self.depth_of(operand)).max();
        subquery.inner.all_exprs(&mut |expr| {
            expr.walk(&mut |part| {
                if let Expr::Param { index, .. } = part {
                    depth = depth.max(self.depth_of_slot(*index));
                }
            });
        });
        depth
    }

    /// The level that fills a slot; `None` for the statement's own parameters, and for slots within a subquery.
    fn depth_of_slot(&self, slot: usize) -> Option<usize> {
        self.scopes.levels.iter().position(|level| level.bindings.iter().any(|(known, _)| *known == slot))
    }

    /// The number of correlated columns of each level.
    pub(super) fn known_slots(&self) -> Vec<usize> {
        self.scopes.levels.iter().map(|level| level.bindings.len()).collect()
    }

    /// Finds the level that a call with these arguments belongs to, and rewrites them over that level's columns.
    /// `known_slots` must have been taken before they were bound.
    pub(super) fn move_to_own_level(
        &mut self,
        mut args: Vec<&mut Expr>,
        known_slots: &[usize],
        at: ast::At,
    ) -> SqlResult<usize> {
        let innermost = self.scopes.levels.len() - 1;
        let depth = args.iter().filter_map(|arg| self.depth_of(arg)).max().unwrap_or(innermost);
        if depth == innermost {
            return Ok(depth);
        }
        if any_placeholder(&args, |placeholder| matches!(placeholder, Placeholder::Subquery(_))) {
            let message = "a subquery in the arguments of an outer query's aggregate is not supported";
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let bindings = &mut self.scopes.levels[depth].bindings;
        args.iter_mut().for_each(|arg| fill_slots(arg, bindings));
        // The later slots were needed only by the arguments, which have moved to that level.
        bindings.truncate(known_slots[depth]);
        if any_placeholder(&args, |placeholder| {
            matches!(placeholder, Placeholder::Aggregate(_) | Placeholder::Grouping(_))
        }) {
            return Err(self.error_at(at, sqlstate::GROUPING_ERROR, "aggregate function calls cannot be nested"));
        }
        Ok(depth)
    }

    /// Whether an expression of the innermost level uses that level's aggregates, directly or in a subquery.
    pub(super) fn holds_aggregate(&self, expr: &Expr) -> bool {
        let own = self.scopes.levels.len() - 1;
        any_column(expr, &mut |index| match Placeholder::of(index) {
            Some(Placeholder::Aggregate(_) | Placeholder::Grouping(_)) => true,
            Some(Placeholder::Subquery(number)) => {
                let subquery = &self.scopes.levels[own].pending.subqueries[number];
                let bound = subquery.bindings.iter().map(|(_, expr)| expr);
                bound.chain(subquery.operands()).any(|expr| self.holds_aggregate(expr))
            }
            Some(Placeholder::Set(number)) => {
                self.scopes.levels[own].pending.sets[number].args.iter().any(|arg| self.holds_aggregate(arg))
            }
            _ => false,
        })
    }
}

fn any_placeholder(exprs: &[&mut Expr], wanted: fn(Placeholder) -> bool) -> bool {
    exprs.iter().any(|expr| any_column(expr, &mut |index| Placeholder::of(index).is_some_and(wanted)))
}

/// Replaces parameter slots by the columns that fill them.
fn fill_slots(expr: &mut Expr, bindings: &[(usize, Expr)]) {
    if let Expr::Param { index, .. } = expr {
        if let Some((_, column)) = bindings.iter().find(|(slot, _)| slot == index) {
            *expr = column.clone();
        }
        return;
    }
    children(expr).into_iter().for_each(|child| fill_slots(child, bindings));
}

/// Keeps the subqueries in an aggregate's inputs from running for the rows that its FILTER rejects. They are evaluated
/// below the aggregation, where only a CASE can guard them. A volatile filter cannot be copied into one.
pub(super) fn guard_subqueries<'e>(inputs: impl Iterator<Item = &'e mut Expr>, filter: Option<&Expr>) {
    let Some(filter) = filter.filter(|filter| !is_volatile(filter)) else { return };
    for input in inputs.filter(|input| has_subquery(input)) {
        *input = Expr::Case { whens: vec![(filter.clone(), input.clone())], otherwise: None, ty: input.ty() };
    }
}
