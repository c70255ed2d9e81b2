//! Gives all expressions their canonical form, and turns a call in FROM that folds to a constant into that constant.
//!
//! A subquery that gets a parameter of the query around it reads that parameter itself, and so may cease to be correlated.

use functions::Expr;
use sqlstate::SqlResult;

use super::decorrelate::may_run_once;
use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::analysis::slots::fill_all_slots;
use crate::optimise::logical::PassContext;
use crate::plan::{Callee, Node, Plan, SetCall};

pub fn simplify(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    plan.node.exprs_mut(&mut simplify_expr);
    if let Node::FunctionScan { calls, ordinality: false } = &plan.node
        && let Some(row) = calls.iter().map(constant_result).collect::<Option<Vec<Expr>>>()
    {
        plan.node = Node::Values { rows: vec![row] };
    }
    if let Node::Apply(apply) = &mut plan.node
        && apply.bindings.iter().any(is_parameter)
        && apply.inner.is_repeatable()
        && may_run_once(apply, cx)
    {
        let parameters: Vec<(usize, Expr)> = apply.bindings.extract_if(.., |binding| is_parameter(binding)).collect();
        fill_all_slots(&mut apply.inner, &parameters);
    }
    cx.each_input(plan, simplify)
}

fn is_parameter((_, value): &(usize, Expr)) -> bool {
    matches!(value, Expr::Param { .. })
}

fn constant_result(call: &SetCall) -> Option<Expr> {
    let (Callee::Builtin(function), [ty]) = (&call.function, &call.columns[..]) else { return None };
    if functions::by_id(*function)?.returns_set {
        return None;
    }
    let mut value = Expr::Call { function: *function, args: call.args.clone(), ty: *ty };
    simplify_expr(&mut value);
    matches!(value, Expr::Const { .. }).then_some(value)
}
