//! The running state of a user-defined aggregate.

use std::sync::Arc;

use functions::{Expr, UserAggregate};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row};

use crate::Context;
use crate::hash_key::has_null;

#[derive(Clone)]
pub struct UserState {
    definition: Arc<UserAggregate>,
    /// Meaningless while `rows` is 0. The initial value is computed when it is needed.
    value: Datum,
    /// The number of rows in the state. A strict aggregate skips those with a NULL argument.
    rows: usize,
}

impl UserState {
    pub fn new(definition: Arc<UserAggregate>) -> UserState {
        UserState { definition, value: Datum::Null, rows: 0 }
    }

    pub async fn add(&mut self, ctx: &Context, args: &[Datum]) -> SqlResult<()> {
        if self.skips(args) {
            return Ok(());
        }
        let state = self.take_value(ctx).await?;
        self.value = if self.rows == 0 && self.definition.strict && state.is_null() {
            args.first().cloned().unwrap_or_default()
        } else {
            step(ctx, &self.definition.transition, state, args).await?
        };
        self.rows += 1;
        if self.definition.inverse.is_some() && self.value.is_null() {
            let message = "moving-aggregate transition function must not return null";
            return Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, message));
        }
        Ok(())
    }

    /// Removes the oldest row, whose arguments are `args`. If that is impossible it returns false, and the state is lost.
    pub async fn remove(&mut self, ctx: &Context, args: &[Datum]) -> SqlResult<bool> {
        let Some(inverse) = &self.definition.inverse else { return Ok(false) };
        if self.skips(args) {
            return Ok(true);
        }
        self.rows -= 1;
        if self.rows == 0 {
            return Ok(true);
        }
        self.value = step(ctx, inverse, std::mem::take(&mut self.value), args).await?;
        Ok(!self.value.is_null())
    }

    pub async fn finish(mut self, ctx: &Context) -> SqlResult<Datum> {
        let state = self.take_value(ctx).await?;
        match &self.definition.finish {
            Some(finish) => ctx.value(finish, &[state]).await,
            None => Ok(state),
        }
    }

    pub fn bytes(&self) -> usize {
        self.value.heap_bytes()
    }

    fn skips(&self, args: &[Datum]) -> bool {
        self.definition.strict && has_null(args)
    }

    async fn take_value(&mut self, ctx: &Context) -> SqlResult<Datum> {
        if self.rows == 0 {
            ctx.value(&self.definition.initial, &[]).await
        } else {
            Ok(std::mem::take(&mut self.value))
        }
    }
}

async fn step(ctx: &Context, function: &Expr, state: Datum, args: &[Datum]) -> SqlResult<Datum> {
    let row: Row = [state].into_iter().chain(args.iter().cloned()).collect();
    ctx.value(function, &row).await
}
