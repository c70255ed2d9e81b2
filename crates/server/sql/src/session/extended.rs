//! The extended query protocol: Parse, Bind, Describe, Execute, Close and Sync.

use std::sync::Arc;

use bytes::Bytes;
use env::BoxFuture;
use executor::Batch;
use gateway::{Effect, Phase};
use smallvec::SmallVec;
use sqlstate::{SqlError, SqlResult};
use statement_cache::Need;
use syntax::ast::Utility;
use types::Oid;

use super::record::Produced;
use super::run::{check_in_failed_block, end_statement};
use super::{Formats, Output, Session};
use crate::commands;
use crate::statement::describe::refresh_labels;
use crate::statement::execution::Consumer;
use crate::statement::named::NamedStatement;
use crate::statement::portal::{Portal, Progress};
use crate::statement::retry::{Attempt, Unit, retry, unless_lock_was_lost};
use crate::statement::{
    BoundParameters, Execution, Placement, Planned, Prepared, Request, ResultShape, ResultWriter, StatementContext,
    commit, runner, transaction,
};

/// The contents of a Bind message. Each list of formats is empty for all text, has one code for all, or one for each value.
pub struct Bind<'a> {
    pub portal: &'a str,
    pub statement: &'a str,
    pub params: &'a [Option<&'a [u8]>],
    pub param_formats: &'a [i16],
    pub result_formats: &'a [i16],
}

impl Session {
    /// Parse. `param_types` may be shorter than the statement's parameters, and holds 0 for a type to infer.
    pub fn parse<'a>(
        &'a mut self,
        name: &'a str,
        text: &'a str,
        param_types: &'a [Oid],
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { self.prepare(name, text, param_types).await.map_err(|error| self.failed(error, text)) })
    }

    async fn prepare(&mut self, name: &str, text: &str, param_types: &[Oid]) -> SqlResult<()> {
        self.context.state.begin_message();
        // If this Parse fails, a later Bind must not run the previous statement in its place.
        if name.is_empty() {
            self.context.statements.remove(name);
        }
        let prepared = self.context.server.statements.prepare(text, param_types, &self.context.state.fast_paths)?;
        self.check_block(&prepared)?;
        self.context.statements.check_unused(name)?;
        let cx = self.statement_context(Placement::default());
        let mut statement = match NamedStatement::new(&cx, prepared, self.execute_follows).await {
            Ok(statement) => statement,
            Err(error) => return Err(Box::pin(unless_lock_was_lost(&cx, error)).await),
        };
        // Drivers parse the unnamed statement for each execution, which must not cost a copy of it.
        if !(name.is_empty() && self.execute_follows) {
            statement = statement.fixing_literals();
        }
        if statement.described.is_none() && statement.prepared.parameter.is_some() {
            statement.inner_params = Box::pin(commands::parameter_types(&cx, &statement.prepared)).await?;
            if let Some(types) = &statement.inner_params {
                statement.prepared = statement.prepared.declaring(types);
            }
        }
        self.context.statements.insert(name, statement, &self.context.state.memory)
    }

    /// Describe for a statement: its parameter types and its result columns.
    pub async fn describe_statement(&mut self, name: &str) -> SqlResult<(Vec<Oid>, ResultShape)> {
        let statement = self.context.statements.get(name)?;
        let shape = self.shape_of(&statement.prepared, statement.described.clone()).await?;
        Ok((statement.param_types().iter().map(|ty| ty.oid).collect(), shape))
    }

    /// Describe for a portal: its result columns and their formats.
    pub async fn describe_portal(&mut self, name: &str) -> SqlResult<(ResultShape, Formats)> {
        let has_failed = self.context.block_is(|block| block.failed);
        let parts = |portal: &mut Portal| {
            let known = known_shape(&portal.prepared, portal.described.as_ref()).filter(|_| !has_failed);
            (known.ok_or_else(|| (portal.prepared.clone(), portal.described.clone())), portal.formats.clone())
        };
        match self.context.portals.with(name, parts).ok_or_else(|| no_such_portal(name))? {
            (Ok(shape), formats) => Ok((shape, formats)),
            (Err((prepared, described)), formats) => {
                Ok((Box::pin(self.shape_of(&prepared, described)).await?, formats))
            }
        }
    }

    /// A command has no tag until it has run.
    async fn shape_of(&mut self, prepared: &Prepared, described: Option<Arc<Planned>>) -> SqlResult<ResultShape> {
        self.check_block(prepared)?;
        if let Some(shape) = known_shape(prepared, described.as_ref()) {
            return Ok(shape);
        }
        let fields = commands::result_fields(&self.statement_context(Placement::default()), prepared).await?;
        Ok(ResultShape::Command { tag: "".into(), fields: fields.map(Vec::into_boxed_slice) })
    }

    /// [`Session::bind_message`] for results in the text format.
    pub async fn bind(
        &mut self,
        portal: &str,
        statement: &str,
        params: Vec<Option<Bytes>>,
        param_formats: &[i16],
    ) -> SqlResult<()> {
        let params: SmallVec<[Option<&[u8]>; 8]> = params.iter().map(Option::as_deref).collect();
        self.bind_message(&Bind { portal, statement, params: &params, param_formats, result_formats: &[] }).await
    }

    /// Bind.
    pub async fn bind_message(&mut self, bind: &Bind<'_>) -> SqlResult<()> {
        self.context.state.begin_message();
        // The session's catalog is that of its last statement, so it may have outdated types and names.
        if self.create_portal(bind)?.is_err() {
            self.refresh_names().await?;
            self.create_portal(bind)??;
        }
        let formats = bind.result_formats.len();
        if formats > 1 {
            let columns = self.describe_portal(bind.portal).await?.0.fields().map_or(0, <[_]>::len);
            if formats != columns {
                self.close_portal(bind.portal);
                let message = format!("bind message has {formats} result formats but query has {columns} columns");
                return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
            }
        }
        Ok(())
    }

    fn refresh_names(&mut self) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move { refresh_labels(&self.statement_context(Placement::default())).await })
    }

    /// The inner error is that of a parameter value, which another catalog may accept.
    fn create_portal(&mut self, bind: &Bind<'_>) -> SqlResult<SqlResult<()>> {
        let (context, &Bind { portal, statement, .. }) = (&self.context, bind);
        let mut named = context.statements.get(statement)?;
        // Parse may have left the unnamed statement shared, which is right only until the settings change.
        if statement.is_empty()
            && let Some(planned) = named.described.as_ref().filter(|planned| planned.has_dependent_literals)
            && planned
                .other_literal_settings(&context.state.active().eval, context.state.active().array_nulls)
                .is_some()
        {
            named = named.fixing_literals();
            context.statements.insert(statement, named.clone(), &context.state.memory)?;
        }
        let (has_failed, depth) = context.block(|block| (block.failed, block.depth())).unwrap_or_default();
        if has_failed {
            check_in_failed_block(&named.prepared)?;
        }
        context.portals.check_unused(portal)?;
        let values = BoundParameters::read(
            context,
            statement,
            named.param_types(),
            bind.params,
            bind.param_formats,
            &mut self.spare_values,
        );
        let progress = match values {
            Ok(values) => Progress::Bound(values),
            Err(error) if error.state() == sqlstate::PROTOCOL_VIOLATION => return Err(error),
            Err(error) => return Ok(Err(error)),
        };
        context.portals.create(portal, named.prepared, named.described, depth, progress, &context.state.memory)?;
        let formats = Formats::new(bind.result_formats);
        if !formats.are_text() {
            context.portals.with(portal, |portal| portal.formats = formats);
        }
        Ok(Ok(()))
    }

    /// Execute: sends rows, then CommandComplete, EmptyQueryResponse or PortalSuspended. `max_rows` 0 means all.
    pub fn execute<'a>(
        &'a mut self,
        portal: &'a str,
        max_rows: u32,
        out: &'a mut dyn Output,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.context.state.cancel.start_statement();
            let result =
                self.execute_portal(portal, if max_rows == 0 { usize::MAX } else { max_rows as usize }, out).await;
            self.forget_lookahead();
            if result.is_err() {
                // Clients attribute a notice that follows the error to the next statement.
                self.context.state.take_notices().iter().try_for_each(|notice| out.notice(notice))?;
            }
            result.map_err(|error| self.failed(error, &self.context.state.query()))
        })
    }

    async fn execute_portal(&mut self, name: &str, rows_max: usize, out: &mut dyn Output) -> SqlResult<()> {
        let has_failed = self.context.block(|block| block.failed);
        let has_block = has_failed.is_some();
        let start = |portal: &mut Portal| -> SqlResult<_> {
            let is_empty = portal.prepared.statement.is_none();
            if has_failed == Some(true) && !is_empty {
                check_in_failed_block(&portal.prepared)?;
            }
            out.set_formats(portal.formats.clone());
            // A statement with one row at most gains nothing from being suspended.
            let runs_whole = rows_max == usize::MAX
                || portal
                    .described
                    .as_ref()
                    .is_none_or(|planned| planned.writes || !planned.needs.contains(Need::Snapshot));
            let params = match &mut portal.progress {
                Progress::Bound(params) if runs_whole && !is_empty => Some(std::mem::take(params)),
                _ => None,
            };
            if params.is_some() {
                portal.progress = Progress::Done;
            }
            Ok((portal.prepared.clone(), portal.described.clone(), params))
        };
        let (prepared, described, params) =
            self.context.portals.with(name, start).ok_or_else(|| no_such_portal(name))??;
        if prepared.statement.is_none() {
            return out.empty_query();
        }
        // COPY may consume the Sync, so `sync_follows` is valid only for this Execute.
        let commits = std::mem::take(&mut self.sync_follows) || !has_block && prepared.commits_at_once();
        let placement = Placement { is_alone: commits && !has_block, commits, in_message: false };
        if let Some(params) = params {
            let request = Request::bound(&prepared, &params, described.as_ref());
            let stored = {
                let mut results = match rows_max {
                    usize::MAX => ResultWriter::new(out, false),
                    _ => ResultWriter::storing(out, self.context.server.config.txn.scratch()),
                };
                self.run(request, &mut results, placement).await?
            };
            params.recycle(&mut self.spare_values);
            let Some(mut stored) = stored else { return Ok(()) };
            stored.fetch(rows_max, &self.context.eval_scope().eval(), out).await?;
            self.context.portals.with(name, |portal| portal.progress = Progress::Stored(stored));
            return Ok(());
        }
        let cx = self.statement_context(Placement { commits: false, ..placement });
        cx.state().begin_statement(&prepared.source, &prepared.source, cx.started_at());
        let is_call = self.context.portals.with(name, |portal| matches!(portal.progress, Progress::Bound(_)));
        // Boxed, so that the future of an Execute without a row limit stays small.
        let result = Box::pin(self.fetch(&cx, name, rows_max, out)).await;
        end_statement(&cx, Request::new(&prepared, &[]), is_call == Some(true), result, None).await
    }

    /// Sends the next rows of a portal, which starts if it has not yet.
    async fn fetch(
        &mut self,
        cx: &StatementContext,
        name: &str,
        rows_max: usize,
        out: &mut dyn Output,
    ) -> SqlResult<Produced> {
        // While it is borrowed, the portal survives a retry of its transaction.
        let mut borrowed = cx.session().portals.borrow(name).ok_or_else(|| no_such_portal(name))?;
        let portal = &mut *borrowed;
        self.admission.admit(cx, &portal.prepared).await?;
        let is_first = matches!(portal.progress, Progress::Bound(_));
        if let Progress::Bound(params) = &portal.progress {
            let request = Request::bound(&portal.prepared, params, portal.described.as_ref());
            let execution = retry(cx, Unit::Statement, &mut OpenPortal { request, first: rows_max }).await?;
            portal.progress = Progress::Running(Box::new(execution));
        }
        transaction::resume_statement(cx.session());
        if portal.may_write() {
            cx.state().note_effect(Effect::Irreversible);
        }
        let mut scope = cx.eval_scope();
        let execution = match (&mut portal.progress, &portal.described) {
            (Progress::Running(execution), _) => execution,
            (Progress::Stored(stored), _) => {
                return cx.guard(stored.fetch(rows_max, &scope.eval(), out)).await.map(|()| Produced::default());
            }
            (_, Some(planned)) if planned.fields().is_some() => {
                return out.complete(&ResultShape::Planned(planned.clone()).tag(0)).map(|()| Produced::default());
            }
            _ => {
                let message = format!("portal \"{name}\" cannot be run");
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
            }
        };
        // The rows that were computed for an earlier message are formatted under the present settings.
        let mut styles = if is_first { execution.take_styles() } else { Default::default() };
        let mut sent = 0;
        while sent < rows_max
            && let Some(rows) = cx.guard(execution.resume((rows_max - sent).min(executor::BATCH_ROWS))).await?
        {
            let rows = Batch::from(rows);
            sent += rows.len();
            scope.refresh();
            cx.guard(styles.send(out, execution.fields().unwrap_or_default(), &rows, &scope.eval())).await?;
        }
        transaction::queue_notifications(cx.session())?;
        self.report(out)?;
        let (shape, rows) = (execution.shape().clone(), sent as u64);
        portal.advance(rows);
        if sent == rows_max { out.suspended() } else { out.complete(shape.tag_in(rows, &mut self.tag)) }?;
        Ok(Produced { shape: Some(shape), rows })
    }

    /// Close for a statement. Closing one that does not exist is no error.
    pub fn close_statement(&mut self, name: &str) {
        self.context.statements.remove(name);
    }

    /// Close for a portal.
    pub fn close_portal(&mut self, name: &str) {
        self.context.portals.close(name);
    }

    /// Sync: commits the implicit transaction of a pipeline. An error must be sent before ReadyForQuery.
    pub async fn sync(&mut self, out: &mut dyn Output) -> SqlResult<()> {
        self.forget_lookahead();
        match self.context.block(|block| block.explicit) {
            None => self.context.portals.close_in_block(),
            Some(true) => {}
            Some(false) => return self.commit_pipeline(out).await,
        }
        self.admission.release(&self.context);
        self.report(out)
    }

    /// Returns a boxed future, so that the code of a commit is not generated again in each crate that awaits [`Session::sync`].
    fn commit_pipeline<'a>(&'a mut self, out: &'a mut dyn Output) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let committed = commit::commit(&self.statement_context(Placement::default())).await;
            self.context.state.totals(|totals| totals.count_transaction(committed.is_ok()));
            self.context.state.set_phase(Phase::Idle, None, self.context.server.now_micros());
            self.admission.release(&self.context);
            let committed = committed.map_err(|error| self.failed(error, "COMMIT"));
            // A rollback has restored settings, such as the encoding in which the next message is read.
            self.report(out).and(committed)
        })
    }

    /// A message has failed: aborts the implicit transaction, or marks the explicit one as failed.
    pub fn fail(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.forget_lookahead();
            transaction::fail(&self.context).await;
            self.admission.release(&self.context);
        })
    }

    fn forget_lookahead(&mut self) {
        (self.sync_follows, self.execute_follows) = (false, false);
        self.context.transaction().prefetched = None;
    }
}

struct OpenPortal<'a> {
    request: Request<'a>,
    first: usize,
}

impl Attempt for OpenPortal<'_> {
    type Output = Execution;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Execution> {
        runner::start(cx, self.request, Consumer::Portal { first: self.first }, None).await
    }
}

/// `None` for a command whose result columns have to be looked up.
fn known_shape(prepared: &Prepared, described: Option<&Arc<Planned>>) -> Option<ResultShape> {
    if let Some(planned) = described {
        return Some(ResultShape::Planned(planned.clone()));
    }
    let has_no_rows = matches!(prepared.utility(), Some(Utility::Begin { .. } | Utility::Commit { .. }));
    has_no_rows.then(|| ResultShape::Command { tag: "".into(), fields: None })
}

fn no_such_portal(name: &str) -> SqlError {
    SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist"))
}
