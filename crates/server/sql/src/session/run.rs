//! Runs a client's statement to its end and sends its result.

use std::sync::Arc;

use sqlstate::{SqlError, SqlResult};

use super::Session;
use super::drain::Drain;
use super::record::{self, Produced};
use crate::statement::retry::{Unit, retry};
use crate::statement::{
    Placement, Planned, Prepared, Request, ResultWriter, StatementContext, StoredResult, name_location, replication,
};

impl Session {
    /// Sends everything up to CommandComplete, or returns the rows if `results` [stores](ResultWriter::storing) them.
    /// The caller has [checked](Session::check_block) the transaction block, and fails it after an error.
    pub(super) async fn run(
        &mut self,
        request: Request<'_>,
        results: &mut ResultWriter<'_>,
        placement: Placement,
    ) -> SqlResult<Option<Box<StoredResult>>> {
        let cx = self.statement_context(placement);
        let source = &request.prepared.source;
        cx.state().begin_statement(request.literals.map_or(source, |it| it.text()), source, cx.started_at());
        let (mut stored, mut failed_plan) = (None, None);
        let result = self.run_and_send(&cx, request, results, &mut stored, &mut failed_plan).await;
        if result.is_err() {
            results.fail()?;
        }
        let result = end_statement(&cx, request, true, result, failed_plan).await;
        self.admission.release(&self.context);
        result.map(|()| stored)
    }

    async fn run_and_send(
        &mut self,
        cx: &StatementContext,
        request: Request<'_>,
        results: &mut ResultWriter<'_>,
        stored: &mut Option<Box<StoredResult>>,
        failed_plan: &mut Option<Arc<Planned>>,
    ) -> SqlResult<Produced> {
        self.admission.admit(cx, request.prepared).await?;
        let mut scope = None;
        let mut execution =
            retry(cx, Unit::Statement, &mut Drain { request, results, scope: &mut scope, failed_plan }).await?;
        if execution.fields().is_some() {
            *stored = results.take_stored(execution.shape()).map(Box::new);
        }
        if results.needs_flush() {
            let styles = execution.take_styles();
            if let (Some(fields), Some(scope)) = (execution.fields(), &scope) {
                results.flush(fields, styles, &scope.eval()).await?;
            }
        }
        self.report(results.out())?;
        let (rows, shape) = (execution.row_count(), execution.into_shape());
        if stored.is_none() {
            results.out().complete(shape.tag_in(rows, &mut self.tag))?;
        }
        Ok(Produced { shape: Some(shape), rows })
    }

    /// A failed transaction block accepts only the statements that end it.
    pub(super) fn check_block(&self, prepared: &Prepared) -> SqlResult<()> {
        if self.context.block_is(|block| block.failed) { check_in_failed_block(prepared) } else { Ok(()) }
    }
}

pub(super) fn check_in_failed_block(prepared: &Prepared) -> SqlResult<()> {
    if prepared.ends_failed_block() {
        return Ok(());
    }
    let message = "current transaction is aborted, commands ignored until end of transaction block";
    Err(SqlError::new(sqlstate::IN_FAILED_SQL_TRANSACTION, message))
}

/// Follows every statement and every fetch from a portal. A later retry no longer undoes the statement's side effects.
/// `is_call` is false for the later fetches.
pub(super) async fn end_statement(
    cx: &StatementContext,
    request: Request<'_>,
    is_call: bool,
    result: SqlResult<Produced>,
    failed_plan: Option<Arc<Planned>>,
) -> SqlResult<()> {
    let context = cx.session();
    context.state.cancel.end_statement();
    let result = result.map_err(|error| name_location(context, error));
    if result.is_err() {
        context.state.take_notifies();
        if context.transaction().speculation.has_unvalidated_output {
            context.state.take_notices();
        }
    }
    record::statement_end(cx, request, is_call, &result, failed_plan.as_deref());
    context.state.advisory.end_statement(&context.server.locks, &context.state.cancel, false).await;
    replication::end_statement(context, result.map(drop)).await
}
