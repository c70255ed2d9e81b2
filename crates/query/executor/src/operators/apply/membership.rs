//! `IN` and `NOT IN` against the rows of an uncorrelated subquery, by hashing.

use types::{Datum, FunctionId, Row, SqlType, operators, same_group};

use crate::hash_key::{KeySet, has_null};
use crate::{Context, HeldRows, Operator};
use planner::plan::JoinKey;
use sqlstate::SqlResult;

pub(super) struct Membership {
    types: Vec<SqlType>,
    /// The rows without a NULL.
    complete: KeySet,
    /// Distinct rows with a NULL.
    partial: HeldRows,
    /// The distinct rows of `complete`, for operands with a NULL. With a single column, one row is enough.
    rows: HeldRows,
}

impl Membership {
    /// Is `operators ANY` (or `ALL`) a test for membership (or its negation) that a hash table can answer?
    pub fn serves(operators: &[FunctionId], all: bool) -> bool {
        let equality = |operator: &FunctionId| if all { operators::negator(*operator) } else { Some(*operator) };
        operators.iter().all(|operator| equality(operator).is_some_and(JoinKey::hashes))
    }

    pub async fn read(input: &mut dyn Operator, types: Vec<SqlType>, ctx: &Context) -> SqlResult<Membership> {
        let (mut complete, mut seen) = (KeySet::new(ctx, types.clone()), KeySet::new(ctx, types.clone()));
        let (mut partial, mut rows) = (HeldRows::new(ctx), HeldRows::new(ctx));
        while let Some(batch) = input.next(ctx).await? {
            ctx.yield_if_due().await?;
            for row in batch {
                if has_null(&row) {
                    if seen.insert(&row)? {
                        partial.push(row)?;
                    }
                } else if complete.insert(&row)? && (types.len() > 1 || rows.is_empty()) {
                    rows.push(row)?;
                }
            }
        }
        Ok(Membership { types, complete, partial, rows })
    }

    /// `operand IN (…)`: unknown if no row equals it, but one differs from it only where one of the two has a NULL.
    pub fn contains(&mut self, operand: &[Datum]) -> Option<bool> {
        let is_complete = !has_null(operand);
        if is_complete && self.complete.contains(operand) {
            return Some(true);
        }
        let agree = |((a, b), ty): ((&Datum, &Datum), &SqlType)| a.is_null() || b.is_null() || same_group(a, b, *ty);
        let may_equal = |row: &Row| operand.iter().zip(row).zip(&self.types).all(agree);
        let is_unknown =
            self.partial.rows().iter().any(may_equal) || !is_complete && self.rows.rows().iter().any(may_equal);
        (!is_unknown).then_some(false)
    }
}
