//! UNION, INTERSECT and EXCEPT, with and without ALL.

use planner::plan::SetKind;
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, SqlType};

use super::append::Append;
use super::distinct::Distinct;
use crate::ordering::{RowOrder, Sorted, Sorter};
use crate::scope::Opener;
use crate::spill::{Meter, WorkMemory};
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub fn open(
    plan: &PlanRef,
    kind: SetKind,
    all: bool,
    scope: &Scope,
    opener: Opener,
    demand: &Demand,
) -> SqlResult<BoxOperator> {
    Ok(match (kind, all) {
        (SetKind::Union, true) => Box::new(Append::new(plan, scope, opener, demand)),
        (SetKind::Union, false) => Box::new(Distinct::new(
            Box::new(Append::new(plan, scope, opener, &Demand::default())),
            plan,
            None,
            scope.meter(plan),
        )),
        _ => {
            let whole = |input| opener(&plan.input(input), scope, &Demand::default());
            let (left, right) = (whole(0)?, whole(1)?);
            Box::new(HashSetOperation {
                rule: Rule { kind, all },
                left,
                right: Some(right),
                keys: KeyIndex::new(plan.types()),
                counts: Vec::new(),
                memory: None,
                meter: scope.meter(plan),
                overflow: None,
                rest: None,
            })
        }
    })
}

/// INTERSECT and EXCEPT. The right rows are counted in a hash table, and the left rows are streamed past it. Once the table
/// fills the memory, the rows of both inputs that are not in it are sorted by key, and counted one key at a time.
struct HashSetOperation {
    rule: Rule,
    left: BoxOperator,
    /// Until it has been read.
    right: Option<BoxOperator>,
    keys: KeyIndex,
    counts: Vec<Count>,
    memory: Option<WorkMemory>,
    meter: Meter,
    /// Rows followed by their encoded key, and by whether they are of the left input. The sort keeps the right ones first.
    overflow: Option<Box<Sorter>>,
    /// The sorted overflow, with the last key and its count.
    rest: Option<(Sorted, Datum, Count)>,
}

#[derive(Clone, Copy)]
struct Rule {
    kind: SetKind,
    all: bool,
}

#[derive(Clone, Default)]
struct Count {
    /// Equal right rows that no left row has been paired with yet.
    unpaired: u64,
    was_returned: bool,
}

impl Rule {
    /// Counts a row, and says whether it is returned.
    fn returns(self, count: &mut Count, is_left: bool) -> bool {
        if !is_left {
            count.unpaired += 1;
            return false;
        }
        let qualifies = (count.unpaired > 0) == (self.kind == SetKind::Intersect);
        if self.all {
            count.unpaired = count.unpaired.saturating_sub(1);
            return qualifies;
        }
        qualifies && !std::mem::replace(&mut count.was_returned, true)
    }
}

impl HashSetOperation {
    /// The rows of the batch that can be returned now.
    async fn add(&mut self, ctx: &Context, batch: Batch, is_left: bool) -> SqlResult<Batch> {
        ctx.yield_if_due().await?;
        let (rule, mut unknown) = (self.rule, Batch::default());
        // Only EXCEPT without ALL must remember a left row that has no partner.
        let inserts = self.overflow.is_none() && (!is_left || rule.kind == SetKind::Except && !rule.all);
        let returned = batch.try_filter(|row| {
            let number = if inserts { Some(self.keys.insert(row).0) } else { self.keys.find(row) };
            self.counts.resize(self.keys.count(), Count::default());
            SqlResult::Ok(match number {
                Some(number) => rule.returns(&mut self.counts[number], is_left),
                None if self.overflow.is_none() => rule.returns(&mut Count::default(), is_left),
                None => {
                    unknown.push_parts(&[row, &[self.keys.last_key(), Datum::Bool(is_left)]]);
                    false
                }
            })
        })?;
        let memory = self.memory.get_or_insert_with(|| WorkMemory::new(ctx, &self.meter));
        if let Some(overflow) = &mut self.overflow {
            Box::pin(overflow.push(ctx, unknown)).await?;
        } else if inserts && !memory.fits(self.keys.bytes() + size_of_val(&self.counts[..])) {
            let order = RowOrder::by_column(self.keys.width(), SqlType::BYTEA);
            self.overflow = Some(Box::new(Sorter::new(ctx, order, &self.meter)));
        }
        Ok(returned)
    }

    async fn next_of_overflow(&mut self, ctx: &Context) -> SqlResult<Option<Batch>> {
        let (rule, width) = (self.rule, self.keys.width());
        if let Some(overflow) = self.overflow.take() {
            self.keys.clear();
            (self.counts, self.memory) = (Vec::new(), None);
            self.rest = Some((Box::pin(overflow.finish(ctx, width + 2)).await?, Datum::Null, Count::default()));
        }
        while let Some((sorted, key, count)) = &mut self.rest
            && let Some(batch) = sorted.next(ctx).await?
        {
            let returned = batch.try_filter(|row| {
                if !types::same_group(key, &row[width], SqlType::BYTEA) {
                    (*key, *count) = (row[width].clone(), Count::default());
                }
                SqlResult::Ok(rule.returns(count, matches!(row[width + 1], Datum::Bool(true))))
            })?;
            if !returned.is_empty() {
                return Ok(Some(returned.columns(0..width)));
            }
        }
        Ok(None)
    }
}

impl Operator for HashSetOperation {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if let Some(mut right) = self.right.take() {
                while let Some(batch) = right.next(ctx).await? {
                    self.add(ctx, batch, false).await?;
                }
            }
            while let Some(batch) = self.left.next(ctx).await? {
                if let Some(batch) = self.add(ctx, batch, true).await?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            self.next_of_overflow(ctx).await
        })
    }
}
