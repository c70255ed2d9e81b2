//! Long IN lists and `= ANY` arrays are evaluated and sorted once, when an operator starts, and then searched for each row.

use std::borrow::Cow;
use std::sync::Arc;

use expr::functions::{self, Volatility};
use expr::{ArrayValue, Datum, Expr, FunctionId, Quantifier, SqlType, compare, operators};

use super::Context;
use planner::plan::JoinKey;
use planner::plan::expression::{boolean, contains, parts_mut};

/// Shorter lists are walked.
const WALKED_MAX: usize = 8;

/// An expression of the plan in the form in which one run of an operator evaluates it.
pub struct Specialised<'p> {
    expr: Cow<'p, Expr>,
    is_ready: bool,
}

impl<'p> Specialised<'p> {
    pub fn new(expr: &'p Expr) -> Specialised<'p> {
        Specialised { expr: Cow::Borrowed(expr), is_ready: false }
    }

    /// The parameters of `ctx` must be the same in every call.
    pub fn get(&mut self, ctx: &Context) -> &Expr {
        if !std::mem::replace(&mut self.is_ready, true) && contains(&self.expr, &mut may_be_long) {
            sort_lists(self.expr.to_mut(), ctx);
        }
        &self.expr
    }
}

fn may_be_long(expr: &Expr) -> bool {
    match expr {
        Expr::InList { list, .. } => list.len() > WALKED_MAX,
        Expr::AnyAll { quantifier, .. } => *quantifier != Quantifier::AnyOfSorted,
        _ => false,
    }
}

fn sort_lists(expr: &mut Expr, ctx: &Context) {
    parts_mut(expr, &mut |part| sort_lists(part, ctx));
    if !may_be_long(expr) {
        return;
    }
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
    if values.len() > WALKED_MAX
        && let Some(search) = search(left, element, values, equals)
    {
        *expr = if negated { Expr::Not(Box::new(search)) } else { search };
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

/// `None` if it depends on the row or the session, or fails: the error is raised if a row gets that far.
fn constant_value(expr: &Expr, ctx: &Context) -> Option<Datum> {
    let varies = contains(expr, &mut |part| match part {
        Expr::Column { .. } => true,
        Expr::Call { function, .. } => {
            functions::by_id(*function).is_none_or(|entry| entry.volatility != Volatility::Immutable)
        }
        _ => false,
    });
    if varies { None } else { expr.eval(&[], &ctx.eval()).ok() }
}
