//! UNION, INTERSECT and EXCEPT, with and without ALL.

use catalog::SqlResult;
use expr::{Datum, SqlType};
use planner::plan::SetKind;

use super::append::Append;
use super::distinct::Distinct;
use crate::hash_key::KeyMap;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub fn open(plan: &PlanRef, kind: SetKind, all: bool, scope: &Scope, demand: &Demand) -> SqlResult<BoxOperator> {
    Ok(match (kind, all) {
        (SetKind::Union, true) => Box::new(Append::new(plan, scope, demand)),
        (SetKind::Union, false) => Box::new(Distinct::new(
            Box::new(Append::new(plan, scope, &Demand::default())),
            plan,
            None,
            scope.meter(plan),
        )),
        _ => {
            let (left, right) = (super::open(&plan.input(0), scope)?, super::open(&plan.input(1), scope)?);
            Box::new(HashSetOperation { kind, all, types: plan.types(), left, right, counts: None })
        }
    })
}

/// INTERSECT and EXCEPT. The right rows are counted in a hash table, and the left rows are streamed past it.
struct HashSetOperation {
    kind: SetKind,
    all: bool,
    types: Vec<SqlType>,
    left: BoxOperator,
    right: BoxOperator,
    counts: Option<KeyMap<Count>>,
}

#[derive(Default)]
struct Count {
    /// Equal right rows that no left row has been paired with yet.
    unpaired: u64,
    was_returned: bool,
}

impl Count {
    fn pair(&mut self) -> bool {
        let has_partner = self.unpaired > 0;
        self.unpaired = self.unpaired.saturating_sub(1);
        has_partner
    }

    fn return_once(&mut self) -> bool {
        !std::mem::replace(&mut self.was_returned, true)
    }
}

impl HashSetOperation {
    async fn count_right(&mut self, ctx: &Context) -> SqlResult<KeyMap<Count>> {
        let mut counts: KeyMap<Count> = KeyMap::new(ctx, self.types.iter().copied());
        while let Some(batch) = self.right.next(ctx).await? {
            ctx.yield_if_due().await?;
            for row in batch.iter() {
                counts.entry(row, || Ok(Count::default()))?.0.unpaired += 1;
            }
        }
        Ok(counts)
    }

    fn returns(&mut self, row: &[Datum]) -> SqlResult<bool> {
        let counts = self.counts.as_mut().expect("the right side is read first");
        Ok(match (self.kind, self.all) {
            (SetKind::Intersect, true) => counts.get(row).is_some_and(Count::pair),
            (SetKind::Intersect, false) => counts.get(row).is_some_and(Count::return_once),
            (_, true) => !counts.get(row).is_some_and(Count::pair),
            (_, false) => {
                let (count, _) = counts.entry(row, || Ok(Count::default()))?;
                count.unpaired == 0 && count.return_once()
            }
        })
    }
}

impl Operator for HashSetOperation {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.counts.is_none() {
                self.counts = Some(self.count_right(ctx).await?);
            }
            while let Some(batch) = self.left.next(ctx).await? {
                ctx.yield_if_due().await?;
                if let Some(batch) = batch.try_filter(|row| self.returns(row))?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
