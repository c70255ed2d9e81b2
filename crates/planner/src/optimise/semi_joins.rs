//! A semi join with a small right side becomes an inner join with that side's distinct keys.
//!
//! A semi join reads all of its left side. As an inner join, `WHERE id IN (SELECT … LIMIT 10)` can start from the ten
//! keys and look their rows up.

use expr::Expr;

use super::join_keys::join_key;
use super::sargs::{conditions_of, is_indexed, plain_column};
use super::{deeper, estimate, take};
use crate::plan::expression::conjunction;
use crate::plan::{Join, JoinKey, JoinKind, Node, Plan};

/// Looking up more keys than this is not expected to beat reading the table.
const KEYS_MAX: f64 = 1000.0;

pub fn invert_semi_joins(plan: &mut Plan) {
    for input in plan.node.inputs_mut() {
        deeper(|| invert_semi_joins(input));
    }
    let Node::Join(join) = &mut plan.node else { return };
    let Some(keys) = lookup_keys(join) else { return };
    let (left, right) = (take(&mut join.left), take(&mut join.right));
    let values = right.project(keys.iter().map(|key| key.right.clone()).collect());
    let fields = values.fields.clone();
    let distinct = Plan::new(Node::Distinct { input: Box::new(values), on: None }, fields);
    let equalities = keys.into_iter().enumerate().map(|(number, key)| {
        let value = Expr::Column { index: left.width() + number, ty: key.right.ty() };
        Expr::Call { function: key.equals, args: vec![key.left, value], ty: expr::SqlType::BOOL }
    });
    let condition = conjunction(equalities);
    let exprs = left.columns();
    let joined = Plan::join(JoinKind::Inner, left, distinct, condition);
    plan.node = Node::Project { input: Box::new(joined), exprs };
}

/// The keys of a semi join that is worth inverting. Each left row must equal at most one distinct row of them, so the
/// condition may hold nothing else.
fn lookup_keys(join: &Join) -> Option<Vec<JoinKey>> {
    let condition = join.condition.as_ref().filter(|_| join.kind == JoinKind::Semi)?;
    let keys = conditions_of(condition).iter().map(|condition| join_key(condition, join.left.width()));
    let keys: Vec<JoinKey> = keys.collect::<Option<_>>()?;
    let has_index = keys.iter().filter_map(|key| plain_column(&key.left)).any(|column| is_indexed(&join.left, column));
    let right = estimate::rows(&join.right);
    (has_index && right <= KEYS_MAX && right < estimate::rows(&join.left)).then_some(keys)
}
