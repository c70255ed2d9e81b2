//! Turns a semi join with a small right side into an inner join with that side's distinct keys.
//!
//! A semi join reads all of its left side. As an inner join, `WHERE id IN (SELECT … LIMIT 10)` can start from the ten
//! keys and look their rows up. It also takes part in the ordering of the inner joins below it.

use sqlstate::SqlResult;

use crate::optimise::analysis::indexes::is_indexed;
use crate::optimise::analysis::sargs::{conditions_of, plain_column};
use crate::optimise::analysis::selectivity::Estimator;
use crate::optimise::analysis::sides::{join_key, key_condition};
use crate::optimise::logical::{PassContext, column};
use crate::plan::{Join, JoinKey, JoinKind, Node, Plan};

/// Without statistics, looking up more keys than this is not expected to beat reading the table.
const KEYS_MAX: f64 = 1000.0;

pub fn invert_semi_joins(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    cx.each_input(plan, invert_semi_joins)?;
    let Node::Join(join) = &mut plan.node else { return Ok(()) };
    let Some(mut keys) = lookup_keys(join, cx.estimator()) else { return Ok(()) };
    let mut values = join.right.take().forwarding(|_| false);
    for key in &mut keys {
        let (id, ty) = (cx.new_column(), key.right.ty());
        cx.sources.define(id, &key.right);
        values = values.with_column(id, std::mem::replace(&mut key.right, column(id, ty)));
    }
    let distinct = Plan::passing(Node::Distinct { input: Box::new(values), on: None, ordered: false });
    *plan = join.left.take().joined(JoinKind::Inner, distinct, keys.into_iter().map(key_condition));
    Ok(())
}

/// The keys of a semi join that is worth inverting. Each left row must equal at most one distinct row of them, so the
/// condition may hold nothing else.
fn lookup_keys(join: &Join, estimator: Estimator<'_>) -> Option<Vec<JoinKey>> {
    let condition = join.condition.as_ref().filter(|_| join.kind == JoinKind::Semi)?;
    let right = join.right.output_set();
    let keys: Vec<JoinKey> =
        conditions_of(condition).iter().map(|term| join_key(term, &right)).collect::<Option<_>>()?;
    let has_index = keys.iter().filter_map(|key| plain_column(&key.left)).any(|id| is_indexed(&join.left, id));
    let right_rows = estimator.rows(&join.right);
    let is_promising = match estimator.has_statistics() {
        true => has_index || matches!(&join.left.node, Node::Join(left) if left.kind == JoinKind::Inner),
        false => has_index && right_rows <= KEYS_MAX,
    };
    (is_promising && right_rows < estimator.rows(&join.left)).then_some(keys)
}
