//! Equalities between the two sides of a join become keys to hash by.
//!
//! Equal values of a key's two sides must hash alike. That holds within a type, and among the integer, the floating-point
//! and the text types; a date or timestamp is converted to the type of the other side.

use expr::{CastMethod, Expr, FunctionId, SqlType, operators};

use super::deeper;
use super::push_filters::{Side, side_of};
use super::sargs::is_later_datetime;
use crate::plan::expression::{conjunction, conjuncts, is_volatile, map_columns};
use crate::plan::{JoinKey, Node, Plan};

pub fn find_join_keys(plan: &mut Plan) {
    for input in plan.node.inputs_mut() {
        deeper(|| find_join_keys(input));
    }
    let Node::Join(join) = &mut plan.node else { return };
    let left = join.left.fields.len();
    let mut rest = Vec::new();
    for condition in join.condition.take().into_iter().flat_map(conjuncts) {
        match join_key(&condition, left) {
            Some(key) => join.equal.push(key),
            None => rest.push(condition),
        }
    }
    join.condition = conjunction(rest);
}

/// The key that a condition over left row ++ right row is, if it is one.
pub fn join_key(condition: &Expr, left: usize) -> Option<JoinKey> {
    let Expr::Call { function, args, .. } = condition else { return None };
    let operator = operators::by_function(*function).filter(|operator| operator.name == "=")?;
    let [first, second] = &args[..] else { return None };
    if is_volatile(condition) {
        return None;
    }
    let (on_left, on_right, function) = match (side_of(first, left), side_of(second, left)) {
        (Side::Left, Side::Right) => (first, second, operator.function),
        (Side::Right, Side::Left) => (second, first, operators::commutator(operator.function)?),
        _ => return None,
    };
    let mut on_right = on_right.clone();
    map_columns(&mut on_right, &mut |index| index - left);
    of_one_type(on_left.clone(), on_right, function)
}

fn of_one_type(left: Expr, right: Expr, equals: FunctionId) -> Option<JoinKey> {
    let (a, b) = (left.ty().base(), right.ty().base());
    if is_later_datetime(a, b) {
        return Some(JoinKey { left: cast(left, b), right, equals: equality_of(b)? });
    }
    if is_later_datetime(b, a) {
        return Some(JoinKey { left, right: cast(right, a), equals: equality_of(a)? });
    }
    JoinKey::hashes(equals).then_some(JoinKey { left, right, equals })
}

fn cast(expr: Expr, ty: SqlType) -> Expr {
    Expr::Cast { arg: Box::new(expr), method: CastMethod::Function, ty, explicit: false }
}

fn equality_of(ty: SqlType) -> Option<FunctionId> {
    let same =
        operators::by_name("=").iter().find(|operator| operator.left == Some(ty.oid) && operator.right == ty.oid);
    same.map(|operator| operator.function)
}
