//! An aggregate over a frame whose start moves, in constant amortised time for each row.
//!
//! The frame is divided at `middle`. For each row before that, the aggregate from there to the middle is computed once,
//! backwards. The rows after it are accumulated as the end advances. A frame's value merges one state of each part.

use std::ops::Range;

use env::Reservation;
use functions::Accumulator;
use sqlstate::SqlResult;
use types::Datum;

use super::functions::{Arguments, passing_args};
use crate::Context;

pub struct Sliding {
    empty: Accumulator,
    middle: usize,
    /// The states of the last 0, 1, 2, … rows before the middle.
    front: Vec<Accumulator>,
    held: Reservation,
    /// The state of the rows from the middle to `end`.
    back: Accumulator,
    end: usize,
}

impl Sliding {
    pub fn new(ctx: &Context, empty: Accumulator) -> Sliding {
        Sliding { front: vec![empty.clone()], held: ctx.reservation(), back: empty.clone(), empty, middle: 0, end: 0 }
    }

    pub async fn value(&mut self, ctx: &Context, args: &Arguments<'_>, frame: Range<usize>) -> SqlResult<Datum> {
        if frame.start > self.middle || self.middle - frame.start >= self.front.len() || frame.end < self.end {
            self.restart(ctx, args, &frame).await?;
        }
        for row in self.end..frame.end {
            ctx.step().await?;
            if let Some(args) = passing_args(&args.row(row).await?) {
                self.back.update(args, &ctx.eval())?;
            }
        }
        self.end = frame.end;
        let mut state = self.front[self.middle - frame.start].clone();
        state.merge(self.back.clone())?;
        state.finish()
    }

    /// Puts the middle at the end of `frame`.
    async fn restart(&mut self, ctx: &Context, args: &Arguments<'_>, frame: &Range<usize>) -> SqlResult<()> {
        self.front.truncate(1);
        let bytes = (frame.len() + 1) * size_of::<Accumulator>();
        self.held.grow(bytes.saturating_sub(self.held.bytes()))?;
        for row in frame.clone().rev() {
            ctx.step().await?;
            let mut state = self.empty.clone();
            if let Some(args) = passing_args(&args.row(row).await?) {
                state.update(args, &ctx.eval())?;
            }
            state.merge(self.front[self.front.len() - 1].clone())?;
            self.front.push(state);
        }
        (self.middle, self.end, self.back) = (frame.end, frame.end, self.empty.clone());
        Ok(())
    }
}
