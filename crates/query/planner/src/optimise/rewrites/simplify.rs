//! Gives all expressions their canonical form, and turns a call in FROM that folds to a constant into that constant.

use functions::Expr;
use sqlstate::SqlResult;

use crate::optimise::analysis::simplify::simplify_expr;
use crate::optimise::logical::PassContext;
use crate::plan::{Callee, Node, Plan, SetCall};

pub fn simplify(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    plan.node.exprs_mut(&mut simplify_expr);
    if let Node::FunctionScan { calls, ordinality: false } = &plan.node
        && let Some(row) = calls.iter().map(constant_result).collect::<Option<Vec<Expr>>>()
    {
        plan.node = Node::Values { rows: vec![row] };
    }
    cx.each_input(plan, simplify)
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
