//! The extended query protocol: Parse, Bind, Describe, Execute, Close, Sync.

use std::sync::Arc;

use bytes::Bytes;
use expr::{Datum, EvalContext, Oid, SqlType};
use txn::Stamp;

use super::answer::Answer;
use super::parameters::read_parameter;
use super::portal::{Portal, Progress};
use super::prepared::{Planned, Prepared, planned_part};
use super::run::{Limit, Place, tag};
use super::stored_result::StoredResult;
use super::{Output, Session};
use catalog::SqlError;
use catalog::SqlResult;
use planner::plan::Field;
use syntax::ast::{Ddl, Statement};

/// A statement by the name the client gave it.
#[derive(Clone)]
pub(crate) struct NamedStatement {
    pub prepared: Arc<Prepared>,
    /// What the client may have been told of its columns and parameters.
    pub promised: Option<Arc<Planned>>,
    /// EXPLAIN and DECLARE with parameters: the plan of the statement in them, which knows their types.
    pub inner: Option<Arc<Planned>>,
}

/// The timestamp that Parse has fetched, for the Execute that [follows it](Session::execute_follows).
#[derive(Clone, Copy)]
pub(crate) struct Prefetched {
    pub stamp: Stamp,
    /// [`TableLocks::ends`](super::table_locks::TableLocks::ends) before it was fetched.
    pub table_lock_ends: u64,
}

impl NamedStatement {
    pub fn param_types(&self) -> &[SqlType] {
        self.promised.as_ref().or(self.inner.as_ref()).map_or(&[], |planned| &planned.params)
    }
}

impl Session {
    /// Parse. `param_types` may be shorter than the statement's parameters, and 0 where the client leaves a type to us.
    pub async fn parse(&mut self, name: &str, text: &str, param_types: &[Oid]) -> SqlResult<()> {
        self.watch.start_statement();
        let prepared = self.parse_one(text, param_types)?;
        self.check_block(&prepared)?;
        if !name.is_empty() && self.statements.contains_key(name) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_PREPARED_STATEMENT,
                format!("prepared statement \"{name}\" already exists"),
            ));
        }
        let promised = self.promise(&prepared).await?;
        let inner = match inner_statement(&prepared)? {
            Some(inner) => Box::pin(self.promise(&Arc::new(prepared.part(inner)))).await?,
            None => None,
        };
        self.statements.insert(name.to_owned(), NamedStatement { prepared, promised, inner });
        Ok(())
    }

    fn parse_one(&mut self, text: &str, param_types: &[Oid]) -> SqlResult<Arc<Prepared>> {
        let declared = if param_types.iter().all(|oid| oid.0 == 0) { &[] } else { param_types };
        if let Some(known) = self.server.texts.find(text, declared) {
            return Ok(known);
        }
        let mut statements = syntax::parse(text)?;
        if statements.len() > 1 {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "cannot insert multiple commands into a prepared statement",
            ));
        }
        let (statement, parameter) = statements.pop().map(|parsed| (parsed.statement, parsed.parameter)).unzip();
        let mut prepared = Prepared::new(text.into(), statement, declared.to_vec(), self.server.now_micros());
        prepared.parameter = parameter.flatten();
        let prepared = Arc::new(prepared);
        self.server.texts.keep(&prepared);
        Ok(prepared)
    }

    /// Plans the statement as of now: its errors, its parameters' types, its columns. `None` for statements without a plan.
    pub(crate) async fn promise(&mut self, prepared: &Arc<Prepared>) -> SqlResult<Option<Arc<Planned>>> {
        if !prepared.is_planned() || self.block.as_ref().is_some_and(|block| block.failed) {
            return Ok(None);
        }
        let limit = self.limit();
        if let Some(open) = self.block.as_ref().and_then(|block| block.open().cloned()) {
            let mut catalog = self.catalog_of(&open, &limit).await?;
            return self.plan_in_transaction(prepared, &open, &mut catalog, &limit).await.map(Some);
        }
        let stamp = self.stamp_of(prepared, &limit).await?;
        let catalog = limit.run(self.server.catalogs.at(stamp, self.catalog.as_ref())).await?;
        self.catalog = Some(catalog.clone());
        self.plan(prepared, &catalog).map(Some)
    }

    /// Describe 'S': the parameters' types, and the result's columns unless it has none (NoData).
    pub async fn describe_statement(&mut self, name: &str) -> SqlResult<(Vec<Oid>, Option<Vec<Field>>)> {
        let statement = self.statement(name)?;
        self.check_block(&statement.prepared)?;
        let statement = self.statement(name)?;
        let params = statement.param_types().iter().map(|ty| ty.oid).collect();
        match &statement.promised {
            Some(planned) => Ok((params, planned.fields().map(<[Field]>::to_vec))),
            None => {
                let prepared = statement.prepared.clone();
                Ok((params, self.fields_of_unplanned(&prepared)?))
            }
        }
    }

    /// Bind. `param_formats` as in the message: none (all text), one for all, or one each; the result formats are the
    /// caller's.
    pub async fn bind(
        &mut self,
        portal: &str,
        statement: &str,
        params: Vec<Option<Bytes>>,
        param_formats: &[i16],
    ) -> SqlResult<()> {
        self.watch.start_statement();
        let named = self.statement(statement)?.clone();
        self.check_block(&named.prepared)?;
        let types = named.param_types();
        if params.len() != types.len() {
            let message = format!(
                "bind message supplies {} parameters, but prepared statement \"{statement}\" requires {}",
                params.len(),
                types.len()
            );
            return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
        }
        if !matches!(param_formats.len(), 0 | 1) && param_formats.len() != params.len() {
            let (formats, params) = (param_formats.len(), params.len());
            let message = format!("bind message has {formats} parameter formats but {params} parameters");
            return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
        }
        if !portal.is_empty() && self.portals.contains_key(portal) {
            return Err(SqlError::new(sqlstate::DUPLICATE_CURSOR, format!("cursor \"{portal}\" already exists")));
        }
        let format = |at: usize| match param_formats {
            [] => 0,
            [all] => *all,
            each => each[at],
        };
        let surroundings = (!params.is_empty()).then(|| self.surroundings());
        let eval = match &surroundings {
            Some(surroundings) => surroundings.eval(),
            None => EvalContext::detached(),
        };
        let mut values = Vec::with_capacity(params.len());
        for (at, (param, ty)) in params.iter().zip(types).enumerate() {
            values.push(match param {
                None => Datum::Null,
                Some(bytes) => read_parameter(at, bytes, format(at), *ty, &eval)?,
            });
        }
        let depth = self.depth();
        self.portals.insert(portal.to_owned(), Portal::new(named.prepared, named.promised, values, depth));
        Ok(())
    }

    /// Describe 'P'.
    pub async fn describe_portal(&mut self, portal: &str) -> SqlResult<Option<Vec<Field>>> {
        let found = self.portal(portal)?;
        if let Some(cursor) = &found.cursor {
            return Ok(Some(cursor.fields.clone()));
        }
        let (prepared, promised) = (found.prepared.clone(), found.promised.clone());
        self.check_block(&prepared)?;
        match promised {
            Some(planned) => Ok(planned.fields().map(<[Field]>::to_vec)),
            None => self.fields_of_unplanned(&prepared),
        }
    }

    /// Execute: rows, then CommandComplete, EmptyQueryResponse or PortalSuspended; never RowDescription. `max_rows` 0 is all.
    pub async fn execute(&mut self, portal: &str, max_rows: u32, out: &mut dyn Output) -> SqlResult<()> {
        self.watch.start_statement();
        let result = self.execute_portal(portal, max_rows, out).await;
        self.forget_lookahead();
        result
    }

    async fn execute_portal(&mut self, portal: &str, max_rows: u32, out: &mut dyn Output) -> SqlResult<()> {
        let found = self.portal(portal)?;
        let (prepared, promised) = (found.prepared.clone(), found.promised.clone());
        if prepared.statement.is_none() {
            return out.empty_query();
        }
        self.check_block(&prepared)?;
        let commits = self.sync_follows;
        let alone = commits && self.block.is_none();
        if alone && self.run_point(portal, max_rows, out).await? {
            return Ok(());
        }
        let piecemeal = max_rows > 0 && promised.as_ref().is_some_and(|planned| !planned.writes);
        let found = self.portal(portal)?;
        match &found.progress {
            Progress::NotStarted if !piecemeal => {
                let params = std::mem::take(&mut found.params);
                let answer = match max_rows {
                    0 => Answer::new(out, false),
                    _ => Answer::storing(out, self.server.config.txn.scratch()),
                };
                let place = Place { alone, commits, in_message: false };
                match self.run(&prepared, promised.as_ref(), &params, answer, place).await? {
                    Some(stored) => Box::pin(self.fetch_stored(portal, Box::new(stored), max_rows, out)).await,
                    None => {
                        self.set_progress(portal, Progress::Done);
                        Ok(())
                    }
                }
            }
            Progress::NotStarted | Progress::Running { .. } => {
                self.state.begin_query(&prepared.source, self.server.now_micros());
                // Boxed, so that the future of an Execute without a limit stays small.
                let result = Box::pin(self.execute_piece(portal, max_rows, alone, out)).await;
                self.end_statement(result).await
            }
            Progress::Stored(_) => {
                let Progress::Stored(stored) = std::mem::replace(&mut found.progress, Progress::Done) else {
                    unreachable!("it was just matched")
                };
                Box::pin(self.fetch_stored(portal, stored, max_rows, out)).await
            }
            Progress::Done if promised.as_ref().is_some_and(|planned| planned.fields().is_some()) => {
                out.complete(&tag(&prepared, 0))
            }
            Progress::Done => Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("portal \"{portal}\" cannot be run"),
            )),
        }
    }

    async fn fetch_stored(
        &mut self,
        portal: &str,
        mut stored: Box<StoredResult>,
        max_rows: u32,
        out: &mut dyn Output,
    ) -> SqlResult<()> {
        let (limit, surroundings) = (self.limit(), self.surroundings());
        limit.run(stored.fetch(row_limit(max_rows), &surroundings.eval(), out)).await?;
        self.set_progress(portal, Progress::Stored(stored));
        Ok(())
    }

    /// The portal is gone already if its statement has ended the transaction.
    pub(crate) fn set_progress(&mut self, portal: &str, progress: Progress) {
        if let Some(portal) = self.portals.get_mut(portal) {
            portal.progress = progress;
        }
    }

    /// The next rows of a query, which starts if it has not yet.
    async fn execute_piece(&mut self, name: &str, max_rows: u32, alone: bool, out: &mut dyn Output) -> SqlResult<()> {
        let limit = self.limit();
        if matches!(self.portal(name)?.progress, Progress::NotStarted) {
            // Set aside: it is to outlive a transaction that starts over.
            let Some((name, mut portal)) = self.portals.remove_entry(name) else { unreachable!("it was just there") };
            let started = self.start_portal(&mut portal, max_rows, alone, &limit).await;
            self.portals.insert(name, portal);
            started?;
        } else {
            self.resume_statement();
        }
        self.fetch_portal(name, max_rows, &limit, out).await
    }

    /// `max_rows` are about to be fetched.
    async fn start_portal(&mut self, portal: &mut Portal, max_rows: u32, alone: bool, limit: &Limit) -> SqlResult<()> {
        let Portal { prepared, promised, params, progress, .. } = portal;
        let mut tries = 0;
        loop {
            let before = self.before_try(alone);
            let attempt = async {
                let mut started = self.start_planned(prepared, promised.as_deref(), limit).await?;
                let query = self.start_query(&mut started, params, max_rows as usize, limit).await?;
                *progress = Progress::Running { query, planned: started.planned };
                Ok(())
            };
            match attempt.await {
                Err(error) if self.may_start_over(&error, before, tries) => {
                    tries += 1;
                    self.start_over(before, tries, limit).await?;
                }
                result => return result,
            }
        }
    }

    async fn fetch_portal(&mut self, name: &str, max_rows: u32, limit: &Limit, out: &mut dyn Output) -> SqlResult<()> {
        let surroundings = self.surroundings();
        let portal = self.portal(name)?;
        let Progress::Running { query, planned } = &mut portal.progress else {
            unreachable!("only a running portal is fetched")
        };
        let most = row_limit(max_rows);
        let planned = planned.clone();
        let mut sent = 0;
        while sent < most {
            let rows = limit.run(query.fetch((most - sent).min(executor::BATCH_ROWS))).await?;
            if rows.is_empty() {
                break;
            }
            sent += rows.len();
            limit.run(out.rows(&planned.plan.fields, &rows, &surroundings.eval())).await?;
        }
        self.queue_notifies()?;
        if sent == most && most != usize::MAX {
            return out.suspended();
        }
        let portal = self.portal(name)?;
        portal.progress = Progress::Done;
        let tag = tag(&portal.prepared, sent as u64);
        self.report(out)?;
        out.complete(&tag)
    }

    /// Close 'S'. What does not exist is closed.
    pub fn close_statement(&mut self, name: &str) {
        self.statements.remove(name);
    }

    /// Close 'P'.
    pub fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
    }

    /// Sync: ends the implicit transaction of a pipeline. An error is to be sent before ReadyForQuery.
    pub async fn sync(&mut self, out: &mut dyn Output) -> SqlResult<()> {
        self.forget_lookahead();
        match &self.block {
            None => self.close_portals_of_block(),
            Some(block) if block.explicit => {}
            Some(_) => self.commit_block().await?,
        }
        self.report(out)
    }

    /// An extended-protocol message failed: ends the implicit transaction, or marks the block failed.
    pub async fn fail(&mut self) {
        self.forget_lookahead();
        self.statement_failed().await;
    }

    /// Forgets what was known of the messages that follow.
    fn forget_lookahead(&mut self) {
        (self.sync_follows, self.execute_follows, self.prefetched) = (false, false, None);
    }

    fn statement(&self, name: &str) -> SqlResult<&NamedStatement> {
        self.statements.get(name).ok_or_else(|| {
            let message = match name {
                "" => "unnamed prepared statement does not exist".to_owned(),
                name => format!("prepared statement \"{name}\" does not exist"),
            };
            SqlError::new(sqlstate::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    pub(crate) fn portal(&mut self, name: &str) -> SqlResult<&mut Portal> {
        let portal = self.portals.get_mut(name);
        portal.ok_or_else(|| SqlError::new(sqlstate::INVALID_CURSOR_NAME, format!("portal \"{name}\" does not exist")))
    }
}

/// In Execute, 0 means no limit.
fn row_limit(max_rows: u32) -> usize {
    if max_rows == 0 { usize::MAX } else { max_rows as usize }
}

/// The statement in EXPLAIN or DECLARE, if it has parameters. 0A000 for CREATE TABLE AS that has some.
fn inner_statement(prepared: &Prepared) -> SqlResult<Option<Statement>> {
    let (Some(outer), Some(_)) = (&prepared.statement, prepared.parameter) else { return Ok(None) };
    if prepared.is_planned() {
        return Ok(None);
    }
    let statement = match outer {
        Statement::Explain(explain) => &explain.statement,
        other => other,
    };
    if matches!(statement, Statement::Ddl(ddl) if matches!(**ddl, Ddl::CreateTableAs(_))) {
        return Err(SqlError::not_supported("a parameter in CREATE TABLE AS")
            .with_hint("Create the table, and fill it with INSERT ... SELECT."));
    }
    Ok(planned_part(statement))
}

/// The client was told of columns that the statement no longer has.
pub(crate) fn check_result_type(promised: Option<&Planned>, planned: &Planned) -> SqlResult<()> {
    let Some(promised) = promised else { return Ok(()) };
    let same = match (promised.fields(), planned.fields()) {
        (Some(then), Some(now)) => then.len() == now.len() && then.iter().zip(now).all(|(then, now)| then.ty == now.ty),
        (None, None) => true,
        _ => false,
    };
    if same {
        Ok(())
    } else {
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cached plan must not change result type"))
    }
}
