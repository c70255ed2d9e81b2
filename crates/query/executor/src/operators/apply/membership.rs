//! `IN` and `NOT IN` against the rows of an uncorrelated subquery, by hashing.

use planner::plan::JoinKey;
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, FunctionId, SqlType, operators, same_group};

use super::spilled_keys::{SpilledKeys, SpilledKeysBuilder};
use crate::hash_key::has_null;
use crate::spill::{LastBlock, Meter, Spool, WorkMemory};
use crate::{Context, Operator};

pub(super) struct Membership {
    types: Vec<SqlType>,
    /// The rows that came before the memory was full, and the others.
    keys: KeyIndex,
    spilled: Option<SpilledKeys>,
    /// The rows with a NULL and those without, for comparisons that are unknown. With a single column, one of each is enough.
    partial: Spool,
    complete: Spool,
    _memory: WorkMemory,
}

impl Membership {
    /// Is `operators ANY` (or `ALL`) a test for membership (or its negation) that a hash table can answer?
    pub fn serves(operators: &[FunctionId], all: bool) -> bool {
        let equality = |operator: &FunctionId| if all { operators::negator(*operator) } else { Some(*operator) };
        operators.iter().all(|operator| equality(operator).is_some_and(JoinKey::hashes))
    }

    pub async fn read(
        input: &mut dyn Operator,
        types: Vec<SqlType>,
        ctx: &Context,
        meter: &Meter,
    ) -> SqlResult<Membership> {
        let (mut keys, mut memory) = (KeyIndex::new(types.clone()), WorkMemory::new(ctx, meter));
        let (mut partial, mut complete) = (Spool::new(meter), Spool::new(meter));
        let mut overflow: Option<SpilledKeysBuilder> = None;
        while let Some(batch) = input.next(ctx).await? {
            ctx.yield_if_due().await?;
            for row in batch.iter() {
                let is_new = if overflow.is_some() { keys.find(row).is_none() } else { keys.insert(row).1 };
                if !is_new {
                    continue;
                }
                if let Some(overflow) = &mut overflow {
                    overflow.add(keys.last_encoded());
                }
                let rows = if has_null(row) { &mut partial } else { &mut complete };
                if types.len() > 1 || rows.is_empty() {
                    rows.push(ctx, row.iter().cloned())?;
                }
            }
            if let Some(overflow) = &mut overflow {
                overflow.end_batch(ctx).await?;
            } else if !memory.fits(keys.bytes()) {
                overflow = Some(SpilledKeysBuilder::new(ctx, meter));
            }
        }
        let spilled = match overflow {
            Some(overflow) => Some(overflow.finish(ctx, meter).await?),
            None => None,
        };
        Ok(Membership { types, keys, spilled, partial, complete, _memory: memory })
    }

    /// `operand IN (…)`: unknown if no row equals it, but one differs from it only where one of the two has a NULL.
    pub async fn contains(&mut self, ctx: &Context, operand: &[Datum]) -> SqlResult<Option<bool>> {
        let is_complete = !has_null(operand);
        if is_complete && self.has_key(operand)? {
            return Ok(Some(true));
        }
        let is_unknown = may_contain(ctx, &self.partial, operand, &self.types).await?
            || !is_complete && may_contain(ctx, &self.complete, operand, &self.types).await?;
        Ok((!is_unknown).then_some(false))
    }

    /// [`Membership::contains`] for a subquery with one column.
    pub fn contains_value(&mut self, operand: &Datum) -> SqlResult<Option<bool>> {
        debug_assert_eq!(self.types.len(), 1);
        if !operand.is_null() && self.has_key(std::slice::from_ref(operand))? {
            return Ok(Some(true));
        }
        let is_unknown = !self.partial.is_empty() || operand.is_null() && !self.complete.is_empty();
        Ok((!is_unknown).then_some(false))
    }

    fn has_key(&mut self, key: &[Datum]) -> SqlResult<bool> {
        match (self.keys.find(key), &mut self.spilled) {
            (None, Some(spilled)) => spilled.contains(self.keys.last_encoded()),
            (found, _) => Ok(found.is_some()),
        }
    }
}

/// Whether a row equals the operand wherever neither has a NULL.
async fn may_contain(ctx: &Context, rows: &Spool, operand: &[Datum], types: &[SqlType]) -> SqlResult<bool> {
    let mut last_block = LastBlock::default();
    for position in 0..rows.len() {
        ctx.step().await?;
        let row = rows.row_near(position, &mut last_block)?;
        if operand.iter().zip(row).zip(types).all(|((a, b), ty)| a.is_null() || b.is_null() || same_group(a, b, *ty)) {
            return Ok(true);
        }
    }
    Ok(false)
}
