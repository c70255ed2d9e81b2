//! The running state of a built-in or user-defined aggregate function.

use std::sync::Arc;

use functions::{Accumulator, Aggregate, UserAggregate};
use sqlstate::SqlResult;
use types::{Datum, Row};

use crate::Context;
use crate::hash_key::has_null;

#[derive(Clone)]
pub enum Transition {
    Builtin(Accumulator),
    User {
        definition: Arc<UserAggregate>,
        /// `None` while a strict aggregate without an initial value waits for its first argument.
        state: Option<Datum>,
    },
}

impl Transition {
    pub fn new(call: &Aggregate) -> SqlResult<Transition> {
        let Some(definition) = call.user.clone() else { return Ok(Transition::Builtin(Accumulator::new(call)?)) };
        let state = Some(definition.initial.clone()).filter(|initial| !(definition.strict && initial.is_null()));
        Ok(Transition::User { definition, state })
    }

    pub async fn update(&mut self, ctx: &Context, args: &[Datum]) -> SqlResult<()> {
        match self {
            Transition::Builtin(accumulator) => accumulator.update(args, &ctx.eval())?,
            Transition::User { definition, .. } if definition.strict && has_null(args) => {}
            Transition::User { state: state @ None, .. } => *state = args.first().cloned(),
            Transition::User { definition, state: Some(state) } => {
                let row: Row = [std::mem::take(state)].into_iter().chain(args.iter().cloned()).collect();
                *state = ctx.value(&definition.transition, &row).await?;
            }
        }
        Ok(())
    }

    pub async fn finish(self, ctx: &Context) -> SqlResult<Datum> {
        match self {
            Transition::Builtin(accumulator) => {
                let finish =
                    interrupt::process(accumulator.bytes(), &|| ctx.shared.cancel.check(), || accumulator.finish());
                finish?.within_limits()
            }
            Transition::User { definition, state } => match &definition.finish {
                Some(finish) => ctx.value(finish, &[state.unwrap_or_default()]).await,
                None => Ok(state.unwrap_or_default()),
            },
        }
    }

    pub fn bytes(&self) -> usize {
        match self {
            Transition::Builtin(accumulator) => accumulator.bytes(),
            Transition::User { state, .. } => state.as_ref().map_or(0, Datum::heap_bytes),
        }
    }
}
