//! Running one statement: its transaction, its time limit, its retries, its answer.

use std::sync::Arc;
use std::time::Duration;

use env::{BoxFuture, Env, Mono};
use expr::{Datum, EvalContext, Row};
use txn::{Isolation, TxnError, TxnOptions, Waits};

use super::advisory::AdvisoryLocks;
use super::answer::Answer;
use super::block::{Block, Open};
use super::prepared::{Planned, Prepared};
use super::stored_result::StoredResult;
use super::table_locks::Announcer;
use super::{Active, CancelToken, Functions, Session, Sharing, TransactionStatus, block};
use crate::services::providers::{CursorRow, PreparedRow};
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::TRY_AGAIN;
use catalog::{Catalog, Recorded, UsedTables};
use executor::{Context, OnNewer, Profile};
use planner::plan::{Field, Node, Plan};
use syntax::ast::Statement;

/// Where a statement stands in its message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    /// Nothing else runs in its implicit transaction: it may run again in a new one.
    pub alone: bool,
    /// Outside a block, the transaction commits before the statement's answer is complete.
    pub commits: bool,
    /// Its message has other statements: the implicit transaction of them all counts as a block where one is needed.
    pub in_message: bool,
}

/// Where a statement stands in its transaction. Looked at before each try: a COMMIT that fails has closed its block, and must not be
/// taken for a statement outside one, which would be run again and succeed at nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BeforeTry {
    in_block: bool,
    /// It is all that the transaction has done, which can therefore start over.
    is_all: bool,
}

/// What the tries of a statement have cost that were given up together with their transaction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spent {
    pub waits: Waits,
    pub restarts: u64,
}

/// How a statement went.
pub(crate) struct Outcome {
    pub tag: String,
    pub columns: Columns,
}

/// The columns of the rows that were sent.
pub(crate) enum Columns {
    None,
    Planned(Arc<Planned>),
    Own(Vec<Field>),
}

impl Columns {
    pub fn fields(&self) -> Option<&[Field]> {
        match self {
            Columns::None => None,
            Columns::Planned(planned) => planned.fields(),
            Columns::Own(fields) => Some(fields),
        }
    }
}

impl Outcome {
    pub fn done(tag: impl Into<String>) -> Outcome {
        Outcome { tag: tag.into(), columns: Columns::None }
    }
}

/// Until when a statement may run, and who may end it before.
#[derive(Clone)]
pub(crate) struct Limit {
    watch: Arc<CancelToken>,
    env: Env,
    advisory: Arc<AdvisoryLocks>,
    deadline: Option<Mono>,
}

impl Limit {
    /// Gives `work` up when the statement is cancelled or its time is over.
    pub async fn run<T, E: Into<SqlError>>(&self, work: impl Future<Output = Result<T, E>>) -> SqlResult<T> {
        let over = async {
            match self.deadline {
                Some(deadline) => self.env.sleep(deadline.since(self.env.now())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            done = work => done.map_err(Into::into),
            error = self.watch.cancelled() => Err(error),
            error = self.advisory.deadlock() => Err(error),
            () = over => Err(executor::timed_out()),
        }
    }
}

/// A statement whose tables are open to it ([`Session::enter`]).
pub(crate) struct Started<'s> {
    pub prepared: &'s Prepared,
    /// What the client was told of its columns.
    pub promised: Option<&'s Planned>,
    pub open: Open,
    pub catalog: Arc<Catalog>,
    pub planned: Arc<Planned>,
}

/// Tries of one statement, or of one transaction, before its error is the client's.
pub(crate) const TRIES_MAX: u32 = 100;

impl Session {
    /// Runs a statement and sends its answer up to CommandComplete. The caller looks after the block when it fails.
    /// If the statement returns rows and `answer` is [storing](Answer::storing), they are returned instead of sent.
    pub(crate) async fn run(
        &mut self,
        prepared: &Arc<Prepared>,
        promised: Option<&Arc<Planned>>,
        params: &[Datum],
        mut answer: Answer<'_>,
        place: Place,
    ) -> SqlResult<Option<StoredResult>> {
        self.check_block(prepared)?;
        self.state.begin_query(&prepared.source, self.server.now_micros());
        let result = self.run_and_answer(prepared, promised, params, &mut answer, place).await;
        if result.is_err() {
            answer.fail()?;
        }
        self.end_statement(result).await
    }

    /// What follows every statement, and every piece that is fetched of a portal. From here on its calls stand: a later statement
    /// that runs again takes back only its own.
    pub(crate) async fn end_statement<T>(&mut self, result: SqlResult<T>) -> SqlResult<T> {
        self.watch.clear_deadline();
        let result = result.map_err(|error| self.name_place(error));
        if result.is_err() {
            self.state.take_notifies();
        }
        self.state.advisory.end_statement(&self.server, false).await?;
        let state = match self.status() {
            TransactionStatus::Idle => "idle",
            TransactionStatus::InTransaction => "idle in transaction",
            TransactionStatus::Failed => "idle in transaction (aborted)",
        };
        let began_at = self.block.as_ref().map(|block| block.began_at);
        self.state.end_query(state, began_at, self.server.now_micros());
        result
    }

    /// A key is taken that the transaction, when it looked, found free: it is not the client's mistake, it is a conflict that
    /// goes away when the transaction runs again.
    async fn or_serialization_failure(&mut self, duplicate: SqlError) -> SqlError {
        let Some(open) = self.block.as_ref().and_then(Block::open).cloned() else { return duplicate };
        match open.txn.check_reads().await {
            Err(conflict @ TxnError::Serialization { .. }) => conflict.into(),
            _ => duplicate,
        }
    }

    async fn run_and_answer(
        &mut self,
        prepared: &Arc<Prepared>,
        promised: Option<&Arc<Planned>>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        place: Place,
    ) -> SqlResult<Option<StoredResult>> {
        let limit = self.limit();
        self.spent = Spent::default();
        let mut tries = 0;
        let mut duplicate: Option<SqlError> = None;
        loop {
            let before = self.before_try(place.alone);
            let result = self.attempt(prepared, promised, params, answer, place, &limit).await;
            let result = match result {
                // The same one again was there before this try began, and is no conflict, whatever else has changed.
                Err(error) if error.state() == sqlstate::UNIQUE_VIOLATION && duplicate.as_ref() != Some(&error) => {
                    duplicate = Some(error.clone());
                    Err(self.or_serialization_failure(error).await)
                }
                result => result,
            };
            match result {
                Ok((outcome, surroundings)) => {
                    if let Some(fields) = outcome.columns.fields() {
                        if let Some(rows) = answer.take_stored() {
                            self.report(answer.out())?;
                            return Ok(Some(StoredResult::new(outcome, rows)));
                        }
                        match &surroundings {
                            Some(surroundings) => answer.release(fields, &surroundings.eval()).await?,
                            None => answer.release(fields, &EvalContext::detached()).await?,
                        }
                    }
                    self.report(answer.out())?;
                    return answer.out().complete(&outcome.tag).map(|()| None);
                }
                Err(error) if answer.may_start_over() && self.may_start_over(&error, before, tries) => {
                    tries += 1;
                    answer.start_over();
                    self.start_over(before, tries, &limit).await?;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Gives also what the rows that are held are to be written under: settings of the transaction end with it.
    async fn attempt(
        &mut self,
        prepared: &Arc<Prepared>,
        promised: Option<&Arc<Planned>>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        place: Place,
        limit: &Limit,
    ) -> SqlResult<(Outcome, Option<Surroundings>)> {
        let outcome = self.dispatch(prepared, promised, params, answer, place, limit).await?;
        self.queue_notifies()?;
        let surroundings = answer.has_held().then(|| self.surroundings());
        if place.commits && self.block.as_ref().is_some_and(|block| !block.explicit) {
            self.commit_block().await?;
        }
        Ok((outcome, surroundings))
    }

    async fn dispatch(
        &mut self,
        prepared: &Arc<Prepared>,
        promised: Option<&Arc<Planned>>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        place: Place,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        match &prepared.statement {
            Some(Statement::Query(_) | Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_)) => {
                self.run_planned(prepared, promised, params, answer, limit).await
            }
            Some(_) => self.run_other(prepared, params, answer, place, limit).await,
            None => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "an empty statement was run")),
        }
    }

    /// What is not planned. Boxed, so that these many futures do not make the one of a query large.
    fn run_other<'a>(
        &'a mut self,
        prepared: &'a Arc<Prepared>,
        params: &'a [Datum],
        answer: &'a mut Answer<'_>,
        place: Place,
        limit: &'a Limit,
    ) -> BoxFuture<'a, SqlResult<Outcome>> {
        Box::pin(async move {
            self.include_newer_relations(prepared, limit).await?;
            match &prepared.statement {
                Some(Statement::Utility(utility)) => {
                    self.run_utility(utility, prepared, params, answer, place, limit).await
                }
                Some(Statement::Explain(explain)) => self.explain(explain, prepared, params, answer, limit).await,
                Some(Statement::Ddl(ddl)) => self.run_ddl(ddl, prepared, place, limit).await,
                Some(Statement::NotSupported { what }) => Err(SqlError::not_supported(what)),
                _ => unreachable!("planned statements have been run"),
            }
        })
    }

    /// Nothing but the end of a failed block runs in it.
    pub(crate) fn check_block(&self, prepared: &Prepared) -> SqlResult<()> {
        if self.block.as_ref().is_some_and(|block| block.failed) && !prepared.ends_transaction() {
            return Err(SqlError::new(
                sqlstate::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        Ok(())
    }

    /// The time limit of a statement that starts now.
    pub(crate) fn limit(&self) -> Limit {
        let env = self.server.config.env.clone();
        let timeout = self.state.active().statement_timeout;
        let deadline = timeout.map(|timeout| env.now() + timeout);
        match deadline {
            Some(deadline) => self.watch.set_deadline(deadline, &env),
            None => self.watch.clear_deadline(),
        }
        Limit { watch: self.watch.clone(), env, advisory: self.state.advisory.clone(), deadline }
    }

    /// `alone`: [`Place::alone`].
    pub(crate) fn before_try(&self, alone: bool) -> BeforeTry {
        match self.block.as_ref().filter(|block| block.explicit) {
            Some(block) => BeforeTry { in_block: true, is_all: !block.has_read && !block.has_savepoints() },
            None => BeforeTry { in_block: false, is_all: alone },
        }
    }

    /// May a statement of which nothing has left run again in another transaction, after so many tries?
    pub(crate) fn may_start_over(&self, error: &SqlError, before: BeforeTry, tries: u32) -> bool {
        let has_lost_its_block = before.in_block && self.block.is_none();
        let is_repeatable = before.is_all && !has_lost_its_block && self.state.may_retry_statement();
        error.0.retry == Retry::Transaction && tries < TRIES_MAX && is_repeatable
    }

    /// Gives up the transaction and keeps the block, if there is one, for another try after a pause.
    pub(crate) async fn start_over(&mut self, before: BeforeTry, tries: u32, limit: &Limit) -> SqlResult<()> {
        env::probe!("transaction_started_over");
        self.state.take_notices();
        self.state.take_notifies();
        self.state.advisory.end_statement(&self.server, true).await?;
        if let Some(open) = self.block.as_ref().and_then(Block::open) {
            let (waits, restarts) = open.txn.waits();
            self.spent.waits += waits;
            self.spent.restarts += restarts + 1;
        }
        if !before.in_block {
            self.end_block_badly().await;
        } else if let Some(block) = &mut self.block {
            block.has_read = false;
            if let Some(open) = block.take_open() {
                block::end(open).await;
            }
        }
        let pause = self.back_off(tries);
        limit.run(pause).await
    }

    /// A short random pause, longer with each try, so that those who met do not meet again.
    pub(crate) fn back_off(&self, tries: u32) -> impl Future<Output = SqlResult<()>> + use<> {
        let env = &self.server.config.env;
        let most_us = 100_u64 << tries.min(8);
        let pause = env.sleep(Duration::from_micros(env.random_below(most_us)));
        async move {
            pause.await;
            Ok(())
        }
    }

    /// The block's transaction at a new statement, and the catalog as it sees it.
    pub(crate) async fn start_statement(&mut self, limit: &Limit) -> SqlResult<(Open, Arc<Catalog>)> {
        self.ensure_block();
        if let Some(block) = &mut self.block
            && block.begins_anew()
        {
            block.ends_seen = self.prefetched.map_or_else(|| self.server.table_locks.ends(), |it| it.table_lock_ends);
        }
        let open = self.open_transaction(limit).await?;
        self.state.advisory.begin_statement(&self.server, open.txn.id());
        let Some(block) = &self.block else { unreachable!("it has a transaction") };
        block.deferred.begin_statement();
        self.state.set_modes(block.modes);
        if block.modes.level() == Isolation::ReadCommitted {
            // Portals that are still open read at the number they began with.
            self.settle_portals(limit).await?;
        }
        limit.run(open.txn.begin_statement()).await?;
        let catalog = self.catalog_of(&open, limit).await?;
        Ok((open, catalog))
    }

    /// That of the block, which begins now if it has not yet.
    pub(crate) async fn open_transaction(&mut self, limit: &Limit) -> SqlResult<Open> {
        let lock_timeout = self.state.active().lock_timeout;
        let Some(block) = &mut self.block else { unreachable!("a transaction is part of a block") };
        if let Some(open) = block.open() {
            open.txn.set_lock_timeout(lock_timeout);
            return Ok(open.clone());
        }
        let options = TxnOptions {
            isolation: block.modes.level(),
            read_only: block.never_writes(),
            as_of: block.modes.system_time,
            reads_for: None,
            lock_timeout,
        };
        let txn = match self.prefetched.take() {
            Some(prefetched) => self.server.config.txn.begin_at(prefetched.stamp, options)?,
            None => limit.run(self.server.config.txn.begin(options)).await?,
        };
        let used = UsedTables::new(self.server.catalogs.clone(), txn.isolation());
        self.state.set_txn(&txn, &used);
        txn.set_schema_guard(used.clone());
        let announcer = Announcer::new(self.server.clone(), txn.id());
        let open = Open { txn: Arc::new(txn), used, row_ids: Arc::default(), announcer };
        block.set_open(open.clone());
        Ok(open)
    }

    /// To run a plan in.
    pub(crate) fn context_of(
        &self,
        planned: &Planned,
        open: &Open,
        catalog: Arc<Catalog>,
        params: &[Datum],
    ) -> Context {
        let mut slots = params.to_vec();
        slots.resize(planned.slots.max(params.len()), Datum::Null);
        self.context_with(open, catalog, slots, planned.formats.clone())
    }

    pub(crate) fn context(&self, open: &Open, catalog: Arc<Catalog>) -> Context {
        self.context_with(open, catalog, Vec::new(), Arc::default())
    }

    fn context_with(
        &self,
        open: &Open,
        catalog: Arc<Catalog>,
        params: Vec<Datum>,
        formats: Arc<executor::Formats>,
    ) -> Context {
        let config = &self.server.config;
        let active = self.state.active();
        let sharing = self.block.as_ref().map(Sharing::of).unwrap_or_default();
        let shared = executor::Shared {
            env: config.env.clone(),
            txn: open.txn.clone(),
            host: Arc::new(
                Functions::new(self.server.clone(), self.state.clone(), catalog.clone()).with_sharing(sharing),
            ),
            catalog,
            memory: config.memory.child(active.statement_memory),
            cancel: self.watch.clone(),
            statement_time: self.server.now_micros(),
            transaction_time: self.block.as_ref().map_or(0, |block| block.began_at),
            row_ids: open.row_ids.clone(),
            deferred: self.block.as_ref().map(|block| block.deferred.clone()),
            formats,
            places: executor::RowPlaces::default(),
            pace: Default::default(),
        };
        Context { shared: Arc::new(shared), params }
    }

    /// For `pg_prepared_statements` and `pg_cursors`, which show the session that asks.
    pub(crate) fn publish_lists(&self) {
        let prepared = self.statements.iter().map(|(name, statement)| PreparedRow {
            name: name.clone(),
            statement: statement.prepared.source.to_string(),
            prepared_at: statement.prepared.prepared_at,
            parameter_types: statement.param_types().iter().map(|ty| ty.oid).collect(),
            from_sql: statement.prepared.from_sql,
        });
        let cursor = |(name, portal): (&String, &super::portal::Portal)| {
            let cursor = portal.cursor.as_ref()?;
            Some(CursorRow {
                name: name.clone(),
                statement: portal.prepared.source.to_string(),
                is_holdable: cursor.hold,
                is_binary: cursor.binary,
                is_scrollable: cursor.scroll,
                created_at: cursor.declared_at,
            })
        };
        let (prepared, cursors) = (prepared.collect(), self.portals.iter().filter_map(cursor).collect());
        self.state.lists(|lists| (lists.prepared, lists.cursors) = (prepared, cursors));
    }

    /// What values are read and written under between statements.
    pub(crate) fn surroundings(&self) -> Surroundings {
        let catalog = self.catalog.clone().unwrap_or_default();
        let functions = Functions::new(self.server.clone(), self.state.clone(), catalog);
        Surroundings { functions, active: self.state.active(), now: self.server.now_micros() }
    }

    async fn run_planned(
        &mut self,
        prepared: &Arc<Prepared>,
        promised: Option<&Arc<Planned>>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        let mut started = self.start_planned(prepared, promised.map(|planned| &**planned), limit).await?;
        let rows = match self.run_point_in_transaction(&started, params, answer, limit).await? {
            Some(rows) => rows,
            None => self.run_plan(&mut started, params, answer, None, limit).await?,
        };
        Ok(Outcome { tag: tag(prepared, rows), columns: Columns::Planned(started.planned) })
    }

    /// Runs a plan to its end in the block's transaction, again as often as locks say so. Gives the number of rows.
    /// With a `profile` they are not answered, and it has the figures of the last try.
    pub(crate) async fn run_plan(
        &mut self,
        started: &mut Started<'_>,
        params: &[Datum],
        answer: &mut Answer<'_>,
        profile: Option<&Profile>,
        limit: &Limit,
    ) -> SqlResult<u64> {
        if started.planned.locks {
            answer.hold(self.server.config.txn.scratch());
            if started.planned.writes {
                self.settle_portals(limit).await?;
            }
        }
        let mut tries = 0;
        loop {
            let Started { open, catalog, planned, .. } = &*started;
            let ctx = self.context_of(planned, open, catalog.clone(), params);
            let on_newer = OnNewer::after(tries, open.txn.isolation());
            if !planned.writes && profile.is_none() {
                answer.begin_query(planned);
            }
            match limit.run(execute(&planned.plan, &ctx, on_newer, profile, answer)).await {
                Err(error) if error.0.retry == Retry::Statement && answer.may_start_over() && tries < TRIES_MAX => {
                    tries += 1;
                    answer.start_over();
                    profile.inspect(|profile| profile.clear());
                    Box::pin(self.restart_planned(started, limit)).await?;
                }
                result => return result,
            }
        }
    }

    /// [`Session::restart_statement`], and another plan if the catalog is another.
    pub(crate) async fn restart_planned(&mut self, started: &mut Started<'_>, limit: &Limit) -> SqlResult<()> {
        env::probe!("statement_ran_again");
        let open = started.open.clone();
        let catalog = self.restart_statement(&open, limit).await?;
        if !Arc::ptr_eq(&catalog, &started.catalog) {
            *started = self.plan_and_enter(started.prepared, started.promised, open, catalog, limit).await?;
        }
        Ok(())
    }

    /// Undoes what the running statement has done, for another try at a fresh number. Gives the catalog of that number: schema
    /// changes do not wait for those who only read their tables.
    pub(crate) async fn restart_statement(&mut self, open: &Open, limit: &Limit) -> SqlResult<Arc<Catalog>> {
        if !self.state.may_retry_statement() {
            return Err(SqlError::new(
                sqlstate::SERIALIZATION_FAILURE,
                "could not serialize access due to concurrent update",
            )
            .with_detail("The statement is not retried, because it has had an effect that a rollback does not undo.")
            .with_hint(TRY_AGAIN));
        }
        self.state.take_notifies();
        self.state.advisory.end_statement(&self.server, true).await?;
        self.state.advisory.begin_statement(&self.server, open.txn.id());
        if let Some(block) = &self.block {
            block.deferred.restart_statement();
        }
        limit.run(open.txn.restart_statement()).await?;
        self.catalog_of(open, limit).await
    }

    /// The catalog as the transaction sees it now, which the session keeps.
    pub(crate) async fn catalog_of(&mut self, open: &Open, limit: &Limit) -> SqlResult<Arc<Catalog>> {
        let catalog = limit.run(self.server.catalogs.at(open.txn.stamp(), self.catalog.as_ref())).await?;
        self.catalog = Some(catalog.clone());
        Ok(catalog)
    }

    /// The one row of a plan that only computes.
    pub(crate) async fn compute_row(
        &mut self,
        planned: &Planned,
        open: &Open,
        catalog: &Arc<Catalog>,
        limit: &Limit,
    ) -> SqlResult<Row> {
        let ctx = self.context_of(planned, open, catalog.clone(), &[]);
        let work = async {
            let mut root = executor::open(&planned.plan, &executor::Scope::default())?;
            executor::collect(&mut *root, &ctx).await
        };
        let rows = limit.run(work).await?;
        Ok(rows.rows().first().cloned().unwrap_or_default())
    }

    /// What must hold before a plan runs: the transaction may write, the schema is remembered.
    pub(crate) fn admit(&self, planned: &Planned, open: &Open) -> SqlResult<Recorded> {
        let read_only = self.block.as_ref().is_some_and(|block| block.modes.read_only);
        if planned.locks && read_only {
            return Err(read_only_error(verb(&planned.plan)));
        }
        Ok(open.used.record_all(&planned.tables))
    }
}

/// The session as expressions see it, without a statement.
pub(crate) struct Surroundings {
    functions: Functions,
    active: Arc<Active>,
    now: i64,
}

impl Surroundings {
    pub fn eval(&self) -> EvalContext<'_> {
        EvalContext::new(&self.active.eval, &self.functions).with_times(self.now, self.now)
    }
}

pub(crate) fn read_only_error(what: &str) -> SqlError {
    SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, format!("cannot execute {what} in a read-only transaction"))
}

fn verb(plan: &Plan) -> &'static str {
    match &plan.node {
        Node::Insert(_) => "INSERT",
        Node::Update(_) => "UPDATE",
        Node::Delete(_) => "DELETE",
        Node::With { ctes, body } => {
            let mut inner = ctes.iter().map(|cte| verb(&cte.plan)).chain([verb(body)]);
            inner.find(|verb| *verb != "SELECT FOR UPDATE").unwrap_or("SELECT FOR UPDATE")
        }
        _ => "SELECT FOR UPDATE",
    }
}

/// CommandComplete's tag of a statement that was planned.
pub(crate) fn tag(prepared: &Prepared, rows: u64) -> String {
    match &prepared.statement {
        Some(Statement::Insert(_)) => format!("INSERT 0 {rows}"),
        Some(Statement::Update(_)) => format!("UPDATE {rows}"),
        Some(Statement::Delete(_)) => format!("DELETE {rows}"),
        _ => format!("SELECT {rows}"),
    }
}

/// Runs a plan to its end. Gives the number of rows: those that were changed for a statement that changes rows, else
/// those that it gave. With a `profile` they are only counted.
async fn execute(
    plan: &Plan,
    ctx: &Context,
    on_newer: OnNewer,
    profile: Option<&Profile>,
    answer: &mut Answer<'_>,
) -> SqlResult<u64> {
    let mut root =
        executor::open(plan, &profile.map(executor::Scope::profiled).unwrap_or_default().with_on_newer(on_newer))?;
    let mut answered = 0;
    while let Some(rows) = root.next(ctx).await? {
        answered += rows.len() as u64;
        if profile.is_none() {
            answer.rows(&plan.fields, rows, &ctx.eval()).await?;
        }
    }
    Ok(root.changed().unwrap_or(answered))
}
