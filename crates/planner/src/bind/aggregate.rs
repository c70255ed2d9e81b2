//! Aggregate calls, and the query that each belongs to.
//!
//! An aggregate belongs to the innermost query level whose columns it uses, wherever it is written: in `SELECT (SELECT
//! max(t.a)) FROM t` it aggregates the rows of `t`. The subquery then receives its value through a parameter slot, like
//! an outer column.

use expr::functions::{self, FunctionKind};
use expr::resolve::{self, CallShape};
use expr::{Aggregate, AggregateKind, Expr, SortKey};

use super::call::result_type;
use super::marks::Mark;
use super::pending::{aggregate_exprs, same_value};
use super::scope::Clause;
use super::stage::{any_column, children};
use super::subquery::PendingSubquery;
use super::{Binder, type_of};
use crate::plan::expression::walk;
use catalog::SqlResult;
use syntax::ast;

impl Binder<'_> {
    pub(super) fn aggregate(&mut self, call: &ast::Call, name: &str, at: ast::At) -> SqlResult<Expr> {
        let known_slots = self.known_slots();
        let mut aggregate = self.aggregate_call(call, name, Clause::AggregateArguments, at)?;
        let depth = self.move_to_own_level(aggregate_exprs(&mut aggregate), &known_slots, at)?;
        self.check_clause(self.levels[depth].clause, at)?;
        let ty = aggregate.ty;
        let level = &mut self.levels[depth];
        let number = level.pending.add_aggregate(aggregate, level.clause);
        let value = self.marked(Mark::Aggregate(number), ty);
        Ok(self.reach(depth, value, at))
    }

    /// The call itself, its arguments as the innermost level sees them. `clause` says what they may hold.
    pub(super) fn aggregate_call(
        &mut self,
        call: &ast::Call,
        name: &str,
        clause: Clause,
        at: ast::At,
    ) -> SqlResult<Aggregate> {
        if call.within_group {
            return Err(self.error_at(
                at,
                sqlstate::FEATURE_NOT_SUPPORTED,
                "ordered-set aggregates (WITHIN GROUP) are not supported",
            ));
        }
        let args = self.in_clause(clause, |binder| binder.exprs(&call.args))?;
        let oids: Vec<_> = args.iter().map(|arg| type_of(arg).oid).collect();
        let shape = CallShape { types: &oids, names: &[], variadic: call.variadic };
        let found = resolve::function(name, functions::by_name(name), shape).map_err(self.placed(at))?;
        if found.function.kind != FunctionKind::Aggregate {
            return Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, format!("{name} is not an aggregate function")));
        }
        if args.is_empty() && !call.star {
            let message = format!("{name}(*) must be used to call a parameterless aggregate function");
            return Err(self.error_at(at, sqlstate::WRONG_OBJECT_TYPE, message));
        }
        if !call.arg_names.is_empty() {
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, "aggregates cannot use named arguments"));
        }
        let mut order_by = self.in_clause(clause, |binder| binder.sort_keys(&call.order_by))?;
        let subqueries = &self.level().pending.subqueries;
        let position = |key: &SortKey| args.iter().position(|arg| same_value(arg, &key.expr, subqueries));
        let sorted_args: Option<Vec<usize>> = order_by.iter().map(position).collect();
        let args = self.call_args(&found, args, at)?;
        if call.distinct {
            let Some(sorted_args) = sorted_args else {
                let message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
                return Err(self.error_at(at, sqlstate::INVALID_COLUMN_REFERENCE, message));
            };
            for (position, arg) in args.iter().enumerate() {
                self.require_equality(type_of(arg), at)?;
                // PostgreSQL removes duplicates by sorting, which shows in the aggregates that collect their input.
                if name.ends_with("_agg") && !sorted_args.contains(&position) {
                    order_by.push(SortKey { expr: arg.clone(), descending: false, nulls_first: false });
                }
            }
        }
        let filter = match &call.filter {
            Some(written) => {
                let bound = self.in_clause(Clause::AggregateFilter, |binder| binder.expr(written))?;
                Some(self.condition(bound, "FILTER", written.at)?)
            }
            None => None,
        };
        let function = AggregateKind(found.function.id.0);
        Ok(Aggregate { function, ty: result_type(&found, &args), args, distinct: call.distinct, filter, order_by })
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
        let own = self.levels.len() - 1;
        let mut depth: Option<usize> = None;
        walk(expr, &mut |part| {
            let here = match part {
                Expr::Column { index, .. } => match Mark::of(*index) {
                    Some(Mark::Subquery(number)) => {
                        self.depth_of_subquery(&self.levels[own].pending.subqueries[number])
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
            return Some(self.levels.len() - 1);
        }
        let mut depth = subquery.operands().iter().filter_map(|operand| self.depth_of(operand)).max();
        subquery.inner.all_exprs(&mut |expr| {
            walk(expr, &mut |part| {
                if let Expr::Param { index, .. } = part {
                    depth = depth.max(self.depth_of_slot(*index));
                }
            });
        });
        depth
    }

    /// The level that fills a slot; `None` for the statement's own parameters, and for slots within a subquery.
    fn depth_of_slot(&self, slot: usize) -> Option<usize> {
        self.levels.iter().position(|level| level.bindings.iter().any(|(known, _)| *known == slot))
    }

    /// The number of correlated columns of each level.
    pub(super) fn known_slots(&self) -> Vec<usize> {
        self.levels.iter().map(|level| level.bindings.len()).collect()
    }

    /// Finds the level that a call with these arguments belongs to, and rewrites them over that level's columns.
    /// `known_slots` must have been taken before they were bound.
    pub(super) fn move_to_own_level(
        &mut self,
        mut args: Vec<&mut Expr>,
        known_slots: &[usize],
        at: ast::At,
    ) -> SqlResult<usize> {
        let innermost = self.levels.len() - 1;
        let depth = args.iter().filter_map(|arg| self.depth_of(arg)).max().unwrap_or(innermost);
        if depth == innermost {
            return Ok(depth);
        }
        if any_mark(&args, |mark| matches!(mark, Mark::Subquery(_))) {
            let message = "a subquery in the arguments of an outer query's aggregate is not supported";
            return Err(self.error_at(at, sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        let bindings = &mut self.levels[depth].bindings;
        args.iter_mut().for_each(|arg| fill_slots(arg, bindings));
        // The remaining slots served only the arguments.
        bindings.truncate(known_slots[depth]);
        if any_mark(&args, |mark| matches!(mark, Mark::Aggregate(_) | Mark::Grouping(_))) {
            return Err(self.error_at(at, sqlstate::GROUPING_ERROR, "aggregate function calls cannot be nested"));
        }
        Ok(depth)
    }

    /// Whether an expression of the innermost level uses that level's aggregates, directly or in a subquery.
    pub(super) fn holds_aggregate(&self, expr: &Expr) -> bool {
        let own = self.levels.len() - 1;
        any_column(expr, &mut |index| match Mark::of(index) {
            Some(Mark::Aggregate(_) | Mark::Grouping(_)) => true,
            Some(Mark::Subquery(number)) => {
                let subquery = &self.levels[own].pending.subqueries[number];
                let bound = subquery.bindings.iter().map(|(_, expr)| expr);
                bound.chain(subquery.operands()).any(|expr| self.holds_aggregate(expr))
            }
            Some(Mark::Set(number)) => {
                self.levels[own].pending.sets[number].args.iter().any(|arg| self.holds_aggregate(arg))
            }
            _ => false,
        })
    }
}

fn any_mark(exprs: &[&mut Expr], wanted: fn(Mark) -> bool) -> bool {
    exprs.iter().any(|expr| any_column(expr, &mut |index| Mark::of(index).is_some_and(wanted)))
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
