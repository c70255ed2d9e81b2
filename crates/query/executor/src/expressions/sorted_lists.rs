//! Long IN lists and `= ANY` arrays are evaluated and sorted once, and then searched for each row.

use std::sync::Arc;

use env::FastPath;
use functions::{Expr, Quantifier};
use types::{ArrayValue, Datum, FunctionId, SqlType, compare, operators};

use crate::context::Context;
use crate::eval::immediate_value;
use planner::plan::JoinKey;
use planner::plan::expression::{boolean, is_row_free, reads_settings};

/// Fewer values are compared in the time that a binary search takes.
const VALUES_MIN: usize = 9;

fn is_long(values: usize, ctx: &Context) -> bool {
    values >= if ctx.fast_paths().are_eager() { 1 } else { VALUES_MIN }
}

pub fn may_be_long(expr: &Expr, ctx: &Context) -> bool {
    match expr {
        Expr::InList { list, .. } => is_long(list.len(), ctx),
        Expr::AnyAll { quantifier, .. } => *quantifier != Quantifier::AnyOfSorted,
        _ => false,
    }
}

/// Makes an expression use binary search for its long lists.
pub fn sort_lists(expr: &mut Expr, may_read_settings: bool, ctx: &Context) {
    // The body of a `Let` reads a slot that changes with each row.
    if let Expr::Let { value, .. } = expr {
        return sort_lists(value, may_read_settings, ctx);
    }
    expr.for_each_child_mut(&mut |part| sort_lists(part, may_read_settings, ctx));
    if !may_be_long(expr, ctx) || !may_read_settings && list_reads_settings(expr) {
        return;
    }
    let is_nondeterministic = expr.any(&mut |part| !part.ty().collation.is_deterministic());
    let (left, values, equals, negated) = match expr {
        Expr::InList { left, list, equals, negated } => (left, values_of_list(list, ctx), Some(*equals), *negated),
        Expr::AnyAll { left, array, operator, quantifier: Quantifier::All } => {
            (left, values_of_array(array, ctx), operators::negator(*operator), true)
        }
        Expr::AnyAll { left, array, operator, .. } => (left, values_of_array(array, ctx), Some(*operator), false),
        _ => return,
    };
    let (Some((element, values)), Some(equals)) = (values, equals.filter(|equals| JoinKey::hashes(*equals))) else {
        return;
    };
    if is_long(values.len(), ctx)
        && !is_nondeterministic
        && let Some(search) = search(left, element.for_equality(), values, equals)
    {
        ctx.fast_paths().count(FastPath::SpecialisedExpression);
        *expr = if negated { Expr::Not(Box::new(search)) } else { search };
    }
}

pub fn list_reads_settings(expr: &Expr) -> bool {
    match expr {
        Expr::InList { list, .. } => list.iter().any(reads_settings),
        Expr::AnyAll { array, .. } => reads_settings(array),
        _ => false,
    }
}

fn search(left: &mut Expr, element: SqlType, mut elements: Vec<Datum>, operator: FunctionId) -> Option<Expr> {
    let ty = element.array()?;
    let dimensions = vec![(i32::try_from(elements.len()).ok()?, 1)];
    elements.sort_unstable_by(|a, b| compare(a, b, element));
    let value = Datum::Array(Arc::new(ArrayValue { element, dimensions, elements }));
    let (left, array) = (Box::new(std::mem::replace(left, boolean(false))), Box::new(Expr::Const { value, ty }));
    Some(Expr::AnyAll { left, array, operator, quantifier: Quantifier::AnyOfSorted })
}

fn values_of_list(list: &[Expr], ctx: &Context) -> Option<(SqlType, Vec<Datum>)> {
    let values = list.iter().map(|item| constant_value(item, ctx)).collect::<Option<_>>()?;
    Some((list.first()?.ty().base(), values))
}

fn values_of_array(array: &Expr, ctx: &Context) -> Option<(SqlType, Vec<Datum>)> {
    match constant_value(array, ctx)? {
        Datum::Array(array) => Some((array.element, array.elements.clone())),
        _ => None,
    }
}

/// `None` if it depends on the row, has an effect, or fails: the error is raised if a row gets that far.
fn constant_value(expr: &Expr, ctx: &Context) -> Option<Datum> {
    if is_row_free(expr) { immediate_value(expr, ctx) } else { None }
}
