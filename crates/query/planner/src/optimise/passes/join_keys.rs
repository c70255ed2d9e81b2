//! Turns equalities between the two sides of a join into hash keys.

use sqlstate::SqlResult;

use crate::optimise::analysis::sides::join_key;
use crate::optimise::logical::PassContext;
use crate::plan::expression::{conjunction, conjuncts};
use crate::plan::{Node, Plan};

pub fn find_join_keys(plan: &mut Plan, cx: &mut PassContext<'_>) -> SqlResult<()> {
    if let Node::Join(join) = &mut plan.node {
        let right = join.right.output_set();
        let mut rest = Vec::new();
        for condition in join.condition.take().into_iter().flat_map(conjuncts) {
            match join_key(&condition, &right) {
                Some(key) => join.equal.push(key),
                None => rest.push(condition),
            }
        }
        join.condition = conjunction(rest);
    }
    cx.each_input(plan, find_join_keys)
}
