//! Combines the single rows of a routine that could change settings, so that the operators above still get batches.
//!
//! If computing a row does change settings, that change is postponed until the rows before it have been consumed. From then on
//! rows pass singly.

use columnar::KeyFilter;
use planner::plan::Plan;
use sqlstate::SqlResult;

use crate::batch::COMPUTED_BYTES;
use crate::deferred_error::{DeferredError, is_caused_by_row};
use crate::speculation::WIDTH_MAX;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, Scope, SettingsMark};

struct Rebatch {
    input: BoxOperator,
    demand: Demand,
    state: State,
    error: DeferredError,
}

enum State {
    NotStarted,
    Combining(Box<dyn SettingsMark>),
    Postponed { change: Box<dyn FnOnce() + Send>, outcome: SqlResult<Option<Batch>> },
    Passing,
}

/// `input` is the operator of `plan`.
pub fn wrap(input: BoxOperator, plan: &Plan, scope: &Scope, demand: &Demand) -> BoxOperator {
    if !scope.stepping.splits_as_precaution() || plan.has_effects() || scope.drives_writes(plan) {
        return input;
    }
    Box::new(Rebatch { input, demand: demand.clone(), state: State::NotStarted, error: DeferredError::default() })
}

impl Rebatch {
    async fn combine(&mut self, ctx: &Context, mut mark: Box<dyn SettingsMark>) -> SqlResult<Option<Batch>> {
        let (mut rows, mut bytes) = (Batch::default(), 0);
        while rows.len() < self.demand.rows().min(WIDTH_MAX) && bytes < COMPUTED_BYTES {
            let outcome = self.input.next(ctx).await;
            if !mark.is_current() {
                if rows.is_empty() || outcome.as_ref().is_err_and(|error| !is_caused_by_row(error)) {
                    return outcome;
                }
                self.state = State::Postponed { change: mark.postpone_changes(), outcome };
                return ctx.session()?.adopt_settings().map(|()| Some(rows));
            }
            let batch = match outcome {
                Ok(Some(batch)) => batch,
                end => return self.error.batch(rows, end.map(drop)),
            };
            bytes += batch.bytes();
            rows.append(batch);
        }
        self.state = State::Combining(mark);
        Ok(Some(rows))
    }
}

impl Operator for Rebatch {
    fn reset(&mut self) -> bool {
        let is_postponed = matches!(std::mem::replace(&mut self.state, State::NotStarted), State::Postponed { .. });
        !is_postponed && self.error.raise().is_ok() && self.input.reset()
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.input.restrict(column, filter);
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mark = match std::mem::replace(&mut self.state, State::Passing) {
                State::NotStarted => ctx.mark_settings(),
                State::Combining(mark) => Some(mark),
                State::Postponed { change, outcome } => {
                    change();
                    return ctx.session()?.adopt_settings().and(outcome);
                }
                State::Passing => None,
            };
            match mark {
                Some(mark) => self.combine(ctx, mark).await,
                None => self.input.next(ctx).await,
            }
        })
    }
}
