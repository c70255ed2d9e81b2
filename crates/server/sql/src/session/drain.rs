//! One attempt at a client's statement that runs to its end.

use std::sync::Arc;

use session_functions::EvalScope;
use sqlstate::{SqlError, SqlResult};

use crate::statement::retry::Attempt;
use crate::statement::{Execution, Planned, Request, ResultWriter, StatementContext, commit, shortcut, transaction};

/// The attempt includes the commit of an implicit transaction.
pub(super) struct Drain<'a, 'o> {
    pub request: Request<'a>,
    pub results: &'a mut ResultWriter<'o>,
    /// The settings under which buffered rows are formatted. Those of the transaction end with its commit.
    pub scope: &'a mut Option<EvalScope>,
    /// The last plan that failed while it was running.
    pub failed_plan: &'a mut Option<Arc<Planned>>,
}

impl Attempt for Drain<'_, '_> {
    type Output = Execution;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Self::Output> {
        let mut execution = shortcut::start(cx, self.request, self.results).await?;
        let is_speculative = execution.planned().is_some() && cx.session().is_speculative();
        // Once the transaction is an ordinary one, its results may be of any size.
        if cx.placement().in_message {
            let speculation = &cx.session().transaction().speculation;
            self.results.out().withhold(speculation.is_withheld && speculation.has_unvalidated_output);
        }
        if let Some(planned) = execution.planned() {
            if planned.locks || planned.calls_volatile_routine || is_speculative {
                self.results.start_buffering(cx.server().config.txn.scratch());
            }
            if !planned.writes {
                self.results.begin_query(planned);
            }
        }
        *self.scope = execution.fields().map(|_| cx.eval_scope());
        let drained = cx.guard(self.drain(&mut execution, is_speculative)).await;
        drained.inspect_err(|_| *self.failed_plan = execution.planned().cloned())?;
        transaction::queue_notifications(cx.session())?;
        if cx.placement().commits && cx.session().block_is(|block| !block.explicit) && !self.results.out().awaits_sync()
        {
            commit::commit(cx).await?;
        }
        Ok(execution)
    }

    fn rewind(&mut self, _error: &SqlError) -> bool {
        self.results.rewind()
    }
}

impl Drain<'_, '_> {
    async fn drain(&mut self, execution: &mut Execution, is_speculative: bool) -> SqlResult<()> {
        while let Some(rows) = execution.next_batch(usize::MAX).await? {
            if let (Some(fields), Some(scope)) = (execution.fields(), &mut *self.scope) {
                scope.refresh();
                self.results.rows(fields, rows, &scope.eval()).await?;
                // The general path streams a large result.
                if is_speculative && self.results.has_spilled() {
                    return Err(txn::TxnError::NeedsTimestamp.into());
                }
            }
        }
        // The results of a write are formatted under the settings that its AFTER triggers leave.
        if execution.planned().is_some_and(|planned| planned.writes) {
            self.scope.iter_mut().for_each(EvalScope::refresh);
        }
        Ok(())
    }
}
