//! DISTINCT and ORDER BY of one aggregate call for one group.
//!
//! Arguments that need an order are kept until the group has ended. After a spill the set of distinct arguments stops growing, and
//! those that it lacks are kept too: the sort makes their duplicates adjacent.

use functions::{Aggregate, Expr};
use sqlstate::SqlResult;
use types::key_index::KeyIndex;
use types::{Datum, Row, SqlType, same_group};

use super::Transition;
use crate::ordering::{Entry, RowOrder, Sorter};
use crate::spill::Meter;
use crate::{Batch, Context, Operator, datum_bytes};

pub struct Arguments {
    /// For DISTINCT.
    seen: Option<KeyIndex>,
    /// The arguments of each row, and its sort keys. With DISTINCT the encoded arguments follow, or NULL if they are in `seen`.
    kept: Batch,
    kept_bytes: usize,
    /// The number of rows that were kept and whose last argument is not NULL.
    values: usize,
    sorter: Option<Box<Sorter>>,
}

impl Arguments {
    /// `None` for a call without DISTINCT and ORDER BY.
    pub fn of(call: &Aggregate) -> Option<Box<Arguments>> {
        let seen = call.distinct.then(|| KeyIndex::new(call.args.iter().map(Expr::ty).collect()));
        (call.distinct || !call.order_by.is_empty())
            .then(|| Box::new(Arguments { seen, kept: Batch::default(), kept_bytes: 0, values: 0, sorter: None }))
    }

    pub fn bytes(&self) -> usize {
        self.seen.as_ref().map_or(0, KeyIndex::bytes) + self.kept_bytes
    }

    /// False for arguments that are known to be duplicates.
    pub fn admits(&mut self, args: &[Datum]) -> bool {
        match &mut self.seen {
            None => true,
            Some(seen) if self.sorter.is_some() => seen.find(args).is_none(),
            Some(seen) => seen.insert(args).1,
        }
    }

    /// True if admitted arguments must be kept, and cannot be accumulated at once.
    pub fn are_postponed(&self, call: &Aggregate) -> bool {
        !call.order_by.is_empty() || self.sorter.is_some()
    }

    /// Keeps the arguments that were admitted last. It takes them and their sort keys out of `values`.
    pub fn keep(&mut self, call: &Aggregate, values: &mut Row) {
        let encoded = self.seen.as_ref().map(|seen| if self.sorter.is_some() { seen.last_key() } else { Datum::Null });
        self.values += usize::from(values[..call.args.len()].last().is_some_and(|last| !last.is_null()));
        self.kept_bytes += size_of::<Entry>();
        self.kept.push(values.drain(..).chain(encoded).inspect(|it| self.kept_bytes += datum_bytes(it)));
    }

    /// Writes the kept rows as a sorted run.
    pub async fn spill(&mut self, ctx: &Context, call: &Aggregate, meter: &Meter) -> SqlResult<()> {
        self.kept_bytes = 0;
        let sorter = self.sorter.get_or_insert_with(|| Box::new(Sorter::new(ctx, order_of(call), meter)));
        sorter.push(ctx, std::mem::take(&mut self.kept)).await?;
        sorter.spill(ctx).await
    }

    /// Accumulates the kept arguments in their order.
    pub async fn finish(mut self, ctx: &Context, call: &Aggregate, transition: &mut Transition) -> SqlResult<()> {
        drop(self.seen);
        if let Transition::Builtin(accumulator) = transition {
            accumulator.expect_values(self.values);
        }
        if let Some(sorter) = self.sorter {
            return Box::pin(accumulate_spilled(ctx, call, sorter, self.kept, transition)).await;
        }
        if !self.kept.is_empty() {
            for (_, row) in order_of(call).sort(ctx, &mut self.kept).await? {
                ctx.step().await?;
                transition.update(ctx, &self.kept.row(row)[..call.args.len()]).await?;
            }
        }
        Ok(())
    }
}

async fn accumulate_spilled(
    ctx: &Context,
    call: &Aggregate,
    mut sorter: Box<Sorter>,
    rest: Batch,
    transition: &mut Transition,
) -> SqlResult<()> {
    sorter.push(ctx, rest).await?;
    let mut sorted = sorter.finish(ctx, encoded_at(call) + usize::from(call.distinct)).await?;
    let (mut previous, mut held) = (Datum::Null, ctx.reservation());
    while let Some(batch) = sorted.next(ctx).await? {
        for row in batch.iter() {
            ctx.step().await?;
            if let Some(encoded) = row.get(encoded_at(call)).filter(|encoded| !encoded.is_null())
                && same_group(&std::mem::replace(&mut previous, encoded.clone()), encoded, SqlType::BYTEA)
            {
                continue;
            }
            transition.update(ctx, &row[..call.args.len()]).await?;
        }
        held.grow(transition.bytes().saturating_sub(held.bytes()))?;
    }
    Ok(())
}

fn encoded_at(call: &Aggregate) -> usize {
    call.args.len() + call.order_by.len()
}

/// With DISTINCT each sort key is an argument, so duplicates tie.
fn order_of(call: &Aggregate) -> RowOrder {
    let order = RowOrder::at(call.order_by.iter().zip(call.args.len()..));
    if call.distinct { order.then(RowOrder::by_column(encoded_at(call), SqlType::BYTEA)) } else { order }
}
