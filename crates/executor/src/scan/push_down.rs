//! The program with which ranges filter a scan's rows before they send them.

use bytes::Bytes;
use expr::program::{Program, can_push_down};
use expr::rows::Layout;
use expr::{Datum, Expr};

use crate::Context;
use planner::plan::expression::columns;

/// A range scans a list for each row, and gets it again with each request. The gateway searches longer ones.
const LIST_MAX: usize = 64;

/// `None` if ranges cannot, or should not, evaluate the filter over entries of this layout.
pub(super) fn program(filter: &Expr, layout: &Layout, ctx: &Context) -> Option<Bytes> {
    let mut is_readable = true;
    columns(filter, &mut |column| is_readable &= column < layout.width);
    if !is_readable || !can_push_down(filter) {
        return None;
    }
    // The statement may have thousands of parameters that this filter does not use.
    let mut filter = filter.clone();
    inline_params(&mut filter, &ctx.params);
    if filter.any(&mut is_long_list) {
        return None;
    }
    let shared = &ctx.shared;
    let program = Program {
        layout: layout.clone(),
        filter: Some(filter),
        output: (0..layout.width).collect(),
        params: Vec::new(),
        statement_time: shared.statement_time,
        transaction_time: shared.transaction_time,
        settings: shared.host.settings().clone(),
    };
    Some(program.encode().into())
}

fn inline_params(expr: &mut Expr, params: &[Datum]) {
    match expr {
        Expr::Param { index, ty } => *expr = Expr::Const { value: params[*index].clone(), ty: *ty },
        other => other.for_each_child_mut(&mut |part| inline_params(part, params)),
    }
}

fn is_long_list(expr: &Expr) -> bool {
    match expr {
        Expr::InList { list, .. } => list.len() > LIST_MAX,
        Expr::Const { value: Datum::Array(array), .. } => array.elements.len() > LIST_MAX,
        _ => false,
    }
}
