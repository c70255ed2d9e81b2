//! The state of one aggregate call for one group: FILTER, DISTINCT and ORDER BY around the function's state.

use env::Reservation;
use functions::{Accumulator, Aggregate};
use sqlstate::SqlResult;
use types::{Datum, Row};

use super::Transition;
use super::arguments::Arguments;
use crate::Context;
use crate::expressions::Evaluator;
use crate::spill::Meter;

pub struct AggregateState {
    transition: Transition,
    arguments: Option<Box<Arguments>>,
}

impl AggregateState {
    pub fn new(call: &Aggregate, transition: Transition) -> AggregateState {
        AggregateState { transition, arguments: Arguments::of(call) }
    }

    /// The memory of a state without rows.
    pub fn fixed_bytes(&self) -> usize {
        size_of::<AggregateState>() + self.arguments.as_deref().map_or(0, size_of_val)
    }

    /// The memory that its rows have added.
    pub fn bytes(&self) -> usize {
        self.transition.bytes() + self.arguments.as_deref().map_or(0, Arguments::bytes)
    }

    /// The state of a built-in aggregate.
    pub fn accumulator(&mut self) -> &mut Accumulator {
        match &mut self.transition {
            Transition::Builtin(accumulator) => accumulator,
            Transition::User(_) => unreachable!("a user-defined aggregate has no accumulator"),
        }
    }

    /// `args` is a buffer.
    pub async fn add(
        &mut self,
        ctx: &Context,
        evaluator: Evaluator,
        call: &Aggregate,
        row: &[Datum],
        args: &mut Row,
        held: &mut Reservation,
    ) -> SqlResult<()> {
        if let Some(filter) = &call.filter
            && !evaluator.holds(ctx, filter, row).await?
        {
            return Ok(());
        }
        args.clear();
        evaluator.append(ctx, &call.args, row, args).await?;
        let before = self.bytes();
        if self.arguments.as_mut().is_some_and(|arguments| !arguments.admits(args)) {
            return Ok(());
        }
        match self.arguments.as_mut().filter(|arguments| arguments.are_postponed(call)) {
            Some(arguments) => {
                evaluator.append(ctx, &call.order_by, row, args).await?;
                arguments.keep(call, args);
            }
            None => self.transition.update(ctx, args).await?,
        }
        match self.bytes().saturating_sub(before) {
            0 => Ok(()),
            grown => Ok(held.grow(grown)?),
        }
    }

    /// See [`Arguments::spill`].
    pub async fn spill(
        &mut self,
        ctx: &Context,
        call: &Aggregate,
        meter: &Meter,
        held: &mut Reservation,
    ) -> SqlResult<()> {
        let Some(arguments) = &mut self.arguments else { return Ok(()) };
        let before = arguments.bytes();
        arguments.spill(ctx, call, meter).await?;
        held.shrink(before - arguments.bytes());
        Ok(())
    }

    pub async fn finish(mut self, ctx: &Context, call: &Aggregate) -> SqlResult<Datum> {
        if let Some(arguments) = self.arguments {
            arguments.finish(ctx, call, &mut self.transition).await?;
        }
        self.transition.finish(ctx).await
    }
}
