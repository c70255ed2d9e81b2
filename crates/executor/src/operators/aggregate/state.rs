//! The state of one aggregate call for one group: FILTER, DISTINCT and ORDER BY around the function's state.

use catalog::SqlResult;
use env::Reservation;
use expr::{Accumulator, Aggregate, Datum, Expr, Row};

use super::Transition;
use crate::expressions::Evaluator;
use crate::hash_key::KeySet;
use crate::ordering::RowOrder;
use crate::{Context, row_bytes};

pub struct AggregateState {
    transition: Transition,
    /// For DISTINCT: the arguments seen so far.
    seen: Option<Box<KeySet>>,
    /// For ORDER BY: the sort key and the arguments of each row, which are accumulated at the end.
    unsorted: Vec<(Row, Row)>,
}

impl AggregateState {
    pub fn new(ctx: &Context, call: &Aggregate, transition: Transition) -> AggregateState {
        let seen = call.distinct.then(|| Box::new(KeySet::new(ctx, call.args.iter().map(Expr::ty))));
        AggregateState { transition, seen, unsorted: Vec::new() }
    }

    /// The state of a built-in aggregate.
    pub fn accumulator(&mut self) -> &mut Accumulator {
        match &mut self.transition {
            Transition::Builtin(accumulator) => accumulator,
            Transition::User { .. } => unreachable!("a user-defined aggregate has no accumulator"),
        }
    }

    pub async fn add(
        &mut self,
        ctx: &Context,
        evaluator: Evaluator,
        call: &Aggregate,
        row: &[Datum],
        held: &mut Reservation,
    ) -> SqlResult<()> {
        if let Some(filter) = &call.filter
            && !evaluator.holds(ctx, filter, row).await?
        {
            return Ok(());
        }
        let args = evaluator.row(ctx, &call.args, row).await?;
        if let Some(seen) = &mut self.seen
            && !seen.insert(&args)?
        {
            return Ok(());
        }
        if call.order_by.is_empty() {
            let before = self.transition.bytes();
            self.transition.update(ctx, &args).await?;
            held.grow(self.transition.bytes().saturating_sub(before))?;
        } else {
            let key = evaluator.row(ctx, &call.order_by, row).await?;
            held.grow(row_bytes(&key) + row_bytes(&args))?;
            self.unsorted.push((key, args));
        }
        Ok(())
    }

    pub async fn finish(mut self, ctx: &Context, call: &Aggregate) -> SqlResult<Datum> {
        if !self.unsorted.is_empty() {
            for (_, args) in RowOrder::new(&call.order_by).sort(ctx, self.unsorted).await? {
                ctx.step().await?;
                self.transition.update(ctx, &args).await?;
            }
        }
        self.transition.finish(ctx).await
    }
}
