//! Which input of a join an expression reads, and which conditions can be hash keys.
//!
//! Equal values of a key's two sides must hash alike. That holds within a type, and among the integer, the floating-point
//! and the text types. A date or timestamp is converted to the type of the other side.

use functions::Expr;
use types::{FunctionId, operators};

use super::datetimes::{comparison_of, widened_key};
use super::sargs::is_later_datetime;
use crate::optimise::logical::ColumnSet;
use crate::plan::JoinKey;
use crate::plan::expression::{columns, is_volatile};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Neither,
    Left,
    Right,
    Both,
}

/// `right` has the columns of the right input.
pub fn side_of(expr: &Expr, right: &ColumnSet) -> Side {
    let (mut on_left, mut on_right) = (false, false);
    columns(expr, &mut |id| if right.contains(id) { on_right = true } else { on_left = true });
    match (on_left, on_right) {
        (false, false) => Side::Neither,
        (true, false) => Side::Left,
        (false, true) => Side::Right,
        (true, true) => Side::Both,
    }
}

/// The hash key that a join condition is equivalent to, if any.
pub fn join_key(condition: &Expr, right: &ColumnSet) -> Option<JoinKey> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let operator = operators::conventional(*function).filter(|operator| operator.name == "=")?;
    let [first, second] = &args[..] else { return None };
    let (on_left, on_right, function) = match (side_of(first, right), side_of(second, right)) {
        _ if is_volatile(condition) => return None,
        (Side::Left, Side::Right) => (first, second, operator.function),
        (Side::Right, Side::Left) => (second, first, operators::commutator(operator.function)?),
        _ => return None,
    };
    of_one_type(on_left.clone(), on_right.clone(), function)
}

fn of_one_type(left: Expr, right: Expr, equals: FunctionId) -> Option<JoinKey> {
    let (a, b) = (left.ty().base(), right.ty().base());
    if is_later_datetime(a, b) {
        return Some(JoinKey { left: widened_key(left, b)?, right, equals: comparison_of("=", b)?, is_sorted: false });
    }
    if is_later_datetime(b, a) {
        return Some(JoinKey { left, right: widened_key(right, a)?, equals: comparison_of("=", a)?, is_sorted: false });
    }
    JoinKey::hashes(equals).then_some(JoinKey { left, right, equals, is_sorted: false })
}
