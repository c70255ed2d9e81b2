//! The running state of a built-in or user-defined aggregate function.

use functions::{Accumulator, Aggregate};
use sqlstate::SqlResult;
use types::Datum;

use super::user::UserState;
use crate::Context;

#[derive(Clone)]
pub enum Transition {
    Builtin(Accumulator),
    User(UserState),
}

impl Transition {
    pub fn new(call: &Aggregate) -> SqlResult<Transition> {
        Ok(match &call.user {
            Some(definition) => Transition::User(UserState::new(definition.clone())),
            None => Transition::Builtin(Accumulator::new(call)?),
        })
    }

    pub async fn update(&mut self, ctx: &Context, args: &[Datum]) -> SqlResult<()> {
        match self {
            Transition::Builtin(accumulator) => accumulator.update(args, &ctx.eval()),
            Transition::User(state) => state.add(ctx, args).await,
        }
    }

    pub async fn finish(self, ctx: &Context) -> SqlResult<Datum> {
        match self {
            Transition::Builtin(accumulator) => {
                let finish =
                    interrupt::process(accumulator.bytes(), &|| ctx.shared.cancel.check(), || accumulator.finish());
                finish?.within_limits()
            }
            Transition::User(state) => state.finish(ctx).await,
        }
    }

    pub fn bytes(&self) -> usize {
        match self {
            Transition::Builtin(accumulator) => accumulator.bytes(),
            Transition::User(state) => state.bytes(),
        }
    }
}
