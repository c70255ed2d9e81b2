//! Runs a DDL statement: takes its table locks, lends [`crate::ddl`] the executor, and keeps the changed catalog.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catalog::{Catalog, Lsn, Principal, Table, TableUses};
use catalog::{RoutineDescriptor, SearchPath, StandardBody, TriggerTiming};
use changes::subscribe;
use changes::subscribe::Progress;
use ddl::{DdlContext, DdlHost, DdlOutcome, ExtensionStep, IndexStep, Locking, Report, RewriteStep, Subscriber};
use env::BoxFuture;
use env::sync::Mutex;
use executor::{Context, Demand, PlanRef, Profile, Scope, SettingUse};
use functions::Expr;
use keyspace::{IndexId, Key, NodeId};
use planner::bind::Environment;
use planner::plan::Plan;
use planner::statistics::TableStatistics;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{Access, Ddl, ObjectKind, SetVariable};
use txn::{Isolation, Transaction};
use types::{Datum, EvalContext, Oid, Row, SqlType, Volatility};

use super::event_triggers::Events;
use super::{branch, constraints, placement_warning, schema_locks, variable};
use crate::services::peers;
use crate::statement::locks::lock_for_query;
use crate::statement::planning::refuse_user_views;
use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::snapshot::{self, StatementSnapshot};
use crate::statement::{Command, Prepared, StatementContext, audit, transaction};
use crate::{routines, settings};

/// How long a change that [gives way](Change::gives_way) waits for a further lock once it has those of its tables.
const GIVE_WAY_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy)]
pub enum Change<'a> {
    Statement(&'a Ddl),
    IndexStep(IndexStep),
    RewriteStep(RewriteStep<'a>),
    ExtensionStep(&'a ExtensionStep),
    /// The ON COMMIT actions of temporary tables.
    EndTransaction,
    DiscardTemporary,
}

impl<'a> Change<'a> {
    /// The statement that takes effect with this change.
    fn statement(self) -> Option<&'a Ddl> {
        match self {
            Change::Statement(statement) | Change::RewriteStep(RewriteStep::Finish { statement, .. }) => {
                Some(statement)
            }
            _ => None,
        }
    }

    /// True if it fills an index or a materialized view. The settings that their functions change end with it.
    fn is_maintenance(self) -> bool {
        match self.statement() {
            Some(Ddl::CreateTableAs(create)) => create.materialized,
            other => matches!(other, Some(Ddl::CreateIndex(_) | Ddl::Reindex(_) | Ddl::RefreshMaterializedView { .. })),
        }
    }

    /// True if it must not keep the users of its tables waiting while it waits for another transaction.
    fn gives_way(self) -> bool {
        matches!(self, Change::RewriteStep(RewriteStep::Begin { .. } | RewriteStep::Finish { .. }))
    }

    /// Turns the expiry of [`GIVE_WAY_TIMEOUT`] into a serialization failure, so that the job is retried.
    fn postponed(self, error: SqlError) -> SqlError {
        if !self.gives_way() || error.state() != sqlstate::LOCK_NOT_AVAILABLE {
            return error;
        }
        SqlError::new(sqlstate::SERIALIZATION_FAILURE, "the rewrite is waiting for a concurrent transaction to end")
    }
}

pub struct Changed {
    pub tag: String,
    /// See [`DdlOutcome::unfinished`].
    pub unfinished: Vec<Oid>,
    before: Arc<Catalog>,
    report: Report,
}

/// The last plan that a schema change ran, with its figures, for EXPLAIN ANALYZE.
pub type Analysis = Mutex<Option<(PlanRef, Profile)>>;

/// Makes the change in the block's transaction.
pub async fn run(
    cx: &StatementContext,
    change: Change<'_>,
    command: Option<Command<'_>>,
    analysis: Option<&Analysis>,
) -> SqlResult<Changed> {
    let snapshot = snapshot::begin_statement(cx).await?;
    let work = Work { change, command, analysis, wants_report: false, stops_at_rewrite: None };
    if let (Some(statement), Some(_)) = (change.statement(), command)
        && let Some(events) = Events::of(cx, &snapshot.catalog, statement)
    {
        return Box::pin(run_with_events(cx, statement, &events, Work { wants_report: true, ..work })).await;
    }
    apply(cx, snapshot, work).await
}

/// The context for the parts of a DDL statement that runs other statements. Its caller has begun the statement.
pub async fn compound(cx: &StatementContext, statement: &Ddl) -> SqlResult<StatementContext> {
    transaction::require_read_write(cx, &ddl::command_tag(statement))?;
    transaction::materialize_portals(cx).await?;
    cx.nested(Volatility::Volatile)
}

async fn run_with_events(
    cx: &StatementContext,
    statement: &Ddl,
    events: &Events,
    work: Work<'_>,
) -> SqlResult<Changed> {
    let cx = &compound(cx, statement).await?;
    events.start(cx).await?;
    let changed = match apply_unless_rewriting(cx, statement, events, work).await? {
        Some(changed) => changed,
        None => Box::pin(apply(cx, snapshot::begin_statement(cx).await?, work)).await?,
    };
    events.end(cx, &changed.before, &changed.report).await?;
    Ok(changed)
}

/// If `table_rewrite` triggers wait for the statement, runs it until it would rewrite a table. It is then rolled back, and
/// the triggers fire. They thus run before any row is copied, and the next attempt sees what they have written.
async fn apply_unless_rewriting(
    cx: &StatementContext,
    statement: &Ddl,
    events: &Events,
    work: Work<'_>,
) -> SqlResult<Option<Changed>> {
    let (Ddl::AlterTable(alter), Some(reasons)) = (statement, events.rewrite_reasons(cx, statement)) else {
        return Ok(None);
    };
    let (subtransaction, has_stopped) = (cx.begin_subtransaction().await?, AtomicBool::new(false));
    let snapshot = snapshot::begin_statement(cx).await?;
    let result = Box::pin(apply(cx, snapshot, Work { stops_at_rewrite: Some(&has_stopped), ..work })).await;
    if !has_stopped.load(Ordering::Relaxed) {
        return result.map(Some);
    }
    subtransaction.rollback().await?;
    let catalog = cx.catalog();
    let root = cx.find_table(&catalog, &alter.name)?;
    for table in catalog.with_descendants(&root) {
        if table.stores_rows() {
            events.rewrite(cx, table.oid, reasons).await?;
        }
    }
    Ok(None)
}

async fn apply(cx: &StatementContext, mut snapshot: StatementSnapshot, work: Work<'_>) -> SqlResult<Changed> {
    let Work { change, command, .. } = work;
    let statement = change.statement();
    if let Some(statement) = statement {
        transaction::require_read_write(cx, &ddl::command_tag(statement))?;
    }
    transaction::materialize_portals(cx).await?;
    // Only a possible duplicate counts as a pending event, as in PostgreSQL.
    let deferred = cx.session().block(|block| block.deferred.clone());
    if let Some(deferred) = deferred.filter(|deferred| statement.is_some() && deferred.has_exclusions()) {
        let ctx = snapshot.executor(cx);
        cx.guard(deferred.remove_passing_exclusions(&ctx)).await?;
    }
    let has_queried = cx.session().block_is(|block| block.has_queried);
    let (open, had_later_privileges) = (snapshot.open.clone(), snapshot.catalog.has_later_privileges());
    // As in PostgreSQL, DDL acts on the latest state even if the transaction keeps its snapshot for queries.
    let mut reads_latest = None;
    if open.txn.isolation() == Isolation::RepeatableRead && !statement.is_some_and(ddl::runs_query) {
        reads_latest = Some(cx.guard(open.txn.read_now(has_queried)).await?);
        snapshot.catalog = cx.guard(cx.session().catalog.reset_to(open.txn.timestamp())).await?;
        snapshot.reads = open.txn.snapshot();
    }
    let mut attempt = Execute { work, first: None };
    if let Some(statement) = statement {
        attempt.authorize(cx, &snapshot)?;
        let needed = |catalog: &Catalog| ddl::locks_needed(statement, catalog, &cx.search_path(catalog));
        let redefines = ddl::redefines_tables(statement, &snapshot.catalog, &cx.search_path(&snapshot.catalog));
        Box::pin(schema_locks::acquire_for_change(cx, &mut snapshot, Locking::of(statement), redefines, needed))
            .await?;
        constraints::require_idle_tables(cx, statement, &snapshot.catalog)?;
    } else if let Change::IndexStep(step) = change {
        let needed = |catalog: &Catalog| step.locks(catalog);
        Box::pin(schema_locks::acquire_for_change(cx, &mut snapshot, Locking::Concurrently, true, needed)).await?;
    } else if let Change::RewriteStep(step) = change {
        let needed = |catalog: &Catalog| step.locks(catalog, &cx.search_path(catalog));
        Box::pin(schema_locks::acquire_for_change(cx, &mut snapshot, Locking::BetweenTransactions, true, needed))
            .await?;
    }
    attempt.first = Some(snapshot);
    let (before, outcome) = retry(cx, Unit::Step, &mut attempt).await.map_err(|error| change.postponed(error))?;
    Box::pin(schema_locks::complete(cx, &open, &outcome)).await.map_err(|error| change.postponed(error))?;
    placement_warning::warn(cx, &before, &outcome.catalog).await;
    let catalog = &cx.session().catalog;
    if reads_latest.take().is_some() && has_queried {
        cx.guard(catalog.return_to_snapshot(open.txn.timestamp(), &before, &outcome.catalog, had_later_privileges))
            .await?;
    } else {
        catalog.apply_changes(outcome.catalog);
    }
    if let (Some(statement), Some(command)) = (statement, command) {
        audit::at_commit(cx, audit_event(statement), &ddl::command_tag(statement), command.prepared.text());
    }
    cx.session().block(|block| block.after_commit.extend(outcome.after_commit));
    for table in &outcome.truncated {
        // These triggers may write to the table, so they must see its new storage.
        let ctx = snapshot::begin_statement(cx).await?.executor(cx);
        cx.guard(executor::write::fire_truncate_triggers(&ctx, table, TriggerTiming::After)).await?;
    }
    Ok(Changed { tag: outcome.tag, unfinished: outcome.unfinished, before, report: outcome.report })
}

fn audit_event(statement: &Ddl) -> audit::Event {
    let kind = match statement {
        Ddl::CreateRole(_) | Ddl::AlterRole(_) | Ddl::Access(Access::Membership(_)) => return audit::Event::Role,
        Ddl::Access(_) | Ddl::OwnerTo { .. } => return audit::Event::Privilege,
        Ddl::Drop(drop) => drop.kind,
        Ddl::Rename(rename) => rename.object.kind,
        _ => return audit::Event::Ddl,
    };
    match kind {
        ObjectKind::Role => audit::Event::Role,
        ObjectKind::Policy => audit::Event::Privilege,
        _ => audit::Event::Ddl,
    }
}

/// A change, and how it is observed.
#[derive(Clone, Copy)]
struct Work<'a> {
    change: Change<'a>,
    command: Option<Command<'a>>,
    analysis: Option<&'a Analysis>,
    wants_report: bool,
    /// If present, the change sets this flag and fails when it is about to rewrite a table.
    stops_at_rewrite: Option<&'a AtomicBool>,
}

struct Execute<'a> {
    work: Work<'a>,
    first: Option<StatementSnapshot>,
}

impl<'a> Execute<'a> {
    fn host(&self, cx: &'a StatementContext, snapshot: &StatementSnapshot) -> Host<'a> {
        let mut ctx = snapshot.executor(cx);
        ctx.params = self.work.command.map(|command| command.params.to_vec()).unwrap_or_default();
        Host { cx, ctx, prepared: self.work.command.map(|command| &**command.prepared), work: self.work }
    }

    /// See [`ddl::authorize_before_locking`].
    fn authorize(&self, cx: &'a StatementContext, snapshot: &StatementSnapshot) -> SqlResult<Option<Oid>> {
        let Some(statement) = self.work.change.statement() else { return Ok(None) };
        let (host, path) = (self.host(cx, snapshot), cx.search_path(&snapshot.catalog));
        ddl::authorize_before_locking(host.context(snapshot, &path), statement)
    }
}

impl Attempt for Execute<'_> {
    /// With the catalog before the change.
    type Output = (Arc<Catalog>, DdlOutcome);

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Self::Output> {
        let snapshot = match self.first.take() {
            Some(snapshot) => snapshot,
            None => snapshot::begin_statement(cx).await?,
        };
        let (host, path) = (self.host(cx, &snapshot), cx.search_path(&snapshot.catalog));
        let context = host.context(&snapshot, &path);
        let _editing = snapshot.open.txn.edit_catalog();
        let _settings = self.work.change.is_maintenance().then(|| cx.preserve_settings());
        let _as_table_owner = self.authorize(cx, &snapshot)?.and_then(|owner| cx.restrict_to(owner));
        if self.work.change.gives_way() {
            snapshot.open.txn.set_lock_timeout(Some(GIVE_WAY_TIMEOUT));
        }
        let outcome = match self.work.change {
            Change::Statement(statement) => cx.guard(ddl::execute(context, statement)).await?,
            Change::IndexStep(step) => cx.guard(ddl::index_step(context, step)).await?,
            Change::RewriteStep(step) => cx.guard(ddl::rewrite_step(context, step)).await?,
            Change::ExtensionStep(step) => cx.guard(ddl::extension_step(context, step)).await?,
            Change::EndTransaction => cx.guard(ddl::end_transaction(context)).await?,
            Change::DiscardTemporary => cx.guard(ddl::discard_temporary(context)).await?,
        };
        Ok((snapshot.catalog.clone(), outcome))
    }
}

struct Host<'a> {
    cx: &'a StatementContext,
    ctx: Context,
    prepared: Option<&'a Prepared>,
    work: Work<'a>,
}

impl Host<'_> {
    fn context<'a>(&'a self, snapshot: &'a StatementSnapshot, path: &'a SearchPath) -> DdlContext<'a> {
        DdlContext {
            txn: &snapshot.open.txn,
            source: self.prepared.map_or("", |prepared| &prepared.source),
            catalog: &snapshot.catalog,
            path,
            user: self.cx.state().role().oid,
            ids: &self.cx.server().ids,
            used: &snapshot.open.used,
            host: self,
            subscriber: self,
        }
    }
}

impl DdlHost for Host<'_> {
    fn evaluate(&self, expr: &Expr) -> SqlResult<Datum> {
        expr.eval(&[], &self.ctx.eval())
    }

    fn run<'a>(
        &'a self,
        catalog: &'a Arc<Catalog>,
        plan: &'a Plan,
        each: &'a mut (dyn FnMut(Vec<Row>) -> SqlResult<()> + Send),
    ) -> BoxFuture<'a, SqlResult<u64>> {
        let (ctx, plan) = (self.ctx.with_catalog(catalog.clone()), PlanRef::new(plan.clone()));
        let scope = self.work.analysis.map_or_else(Scope::default, |analysis| {
            Scope::profiled(&analysis.lock().insert((plan.clone(), Profile::default())).1)
        });
        let scope = self.cx.add_transition_tables(scope).using_settings(SettingUse::of(&plan), Demand::default());
        Box::pin(async move {
            let mut root = executor::open(&plan, &scope)?;
            let mut rows = 0;
            while let Some(batch) = root.next(&ctx).await? {
                rows += batch.len() as u64;
                each(batch.into_rows())?;
            }
            Ok(root.changed().unwrap_or(rows))
        })
    }

    fn lock_for_query<'a>(&'a self, tables: &'a TableUses) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            if self.cx.state().active().restricts_views {
                refuse_user_views(tables)?;
            }
            lock_for_query(self.cx, &self.ctx.shared.catalog, tables).await
        })
    }

    fn statistics<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, SqlResult<Option<Arc<TableStatistics>>>> {
        let own = self.cx.session().own_statistics();
        Box::pin(async move { self.cx.server().visible_statistics(&own, table).await })
    }

    fn inherit_statistics<'a>(
        &'a self,
        old: &'a Table,
        new: &'a Table,
        rows: u64,
        changed: Vec<catalog::ColumnId>,
    ) -> BoxFuture<'a, SqlResult<()>> {
        let own = self.cx.session().own_statistics();
        Box::pin(async move {
            self.cx.server().inherit_statistics(&own, old, new, rows, &changed, self.ctx.txn().id()).await
        })
    }

    fn node_with_full_catalog(&self) -> BoxFuture<'_, Option<NodeId>> {
        Box::pin(peers::node_with_full_catalog(self.cx.server().views()))
    }

    fn enter_view(&self, view: &Table) -> SqlResult<Box<dyn Send>> {
        Ok(Box::new(self.cx.enter_view(view)?))
    }

    fn restrict_to(&self, owner: Oid) -> Box<dyn Send> {
        Box::new(self.cx.restrict_to(owner))
    }

    fn copy_database<'a>(
        &'a self,
        catalog: &'a Catalog,
        copy: ddl::DatabaseCopy<'a>,
    ) -> BoxFuture<'a, SqlResult<Vec<catalog::Descriptor>>> {
        Box::pin(branch::copy_database(self.cx, self.ctx.txn(), catalog, copy))
    }

    fn executor_context(&self, catalog: &Arc<Catalog>) -> SqlResult<Context> {
        Ok(self.ctx.with_catalog(catalog.clone()))
    }

    fn query_environment<'a>(&'a self, catalog: &'a Catalog, path: &'a SearchPath, source: &'a str) -> Environment<'a> {
        let Some(prepared) = self.prepared else { return Environment::new(catalog, path, source) };
        let environment = prepared.environment(catalog, path).match_indexes_in(self.ctx.eval());
        match prepared.query_literal_settings.as_deref() {
            Some(fixed) => {
                environment.fix_literals_in(EvalContext { settings: &fixed.eval, ..self.ctx.eval() }, fixed.array_nulls)
            }
            None => environment,
        }
    }

    fn row_security(&self) -> bool {
        self.cx.state().active().row_security
    }

    fn validate_routine(
        &self,
        catalog: &Catalog,
        path: &SearchPath,
        routine: &RoutineDescriptor,
        statement: &str,
    ) -> SqlResult<()> {
        routines::check_body(self.cx, catalog, path, routine, statement)
    }

    fn standard_body(
        &self,
        catalog: &Catalog,
        path: &SearchPath,
        routine: &RoutineDescriptor,
        text: &str,
    ) -> SqlResult<StandardBody> {
        let is_checked = self.current_setting("check_function_bodies")? != "off";
        routines::standard_body(catalog, path, routine, text, is_checked)
    }

    fn node(&self) -> NodeId {
        self.cx.server().config.node
    }

    fn session(&self) -> u32 {
        self.cx.state().id
    }

    fn is_session_open(&self, node: NodeId, session: u32) -> BoxFuture<'_, SqlResult<bool>> {
        Box::pin(self.cx.server().is_session_open(node, session))
    }

    fn session_catalog(&self) -> Arc<Catalog> {
        self.cx.catalog()
    }

    fn set_session_catalog(&self, catalog: Arc<Catalog>) {
        snapshot::keep_restart_point(self.cx);
        self.cx.session().catalog.apply_changes(catalog);
    }

    fn is_in_use(&self, table: Oid) -> bool {
        self.cx.is_in_use(table)
    }

    fn is_being_written(&self, table: Oid) -> bool {
        self.cx.is_being_written(table)
    }

    fn is_being_checked(&self, table: Oid) -> bool {
        self.cx.is_being_checked(table)
    }

    fn check_cancellation(&self) -> SqlResult<()> {
        self.cx.state().cancel.check()
    }

    fn to_text(&self, value: &Datum, ty: SqlType) -> SqlResult<String> {
        value.text_form(ty, &EvalContext { environment: self.ctx.eval().environment, ..EvalContext::detached() })
    }

    fn split_keys(&self, table: &Table, index: IndexId, values: &[Datum]) -> SqlResult<Vec<Key>> {
        let format = self.ctx.shared.formats.get(table, &self.ctx.shared.catalog)?;
        let index = format.indexes.iter().find(|format| format.id == index);
        index.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "the index does not exist"))?.split_keys(values)
    }

    fn password_verifier(&self, password: &str) -> SqlResult<String> {
        crate::services::password::stored_form(password)
    }

    fn stored_setting(&self, catalog: &Catalog, set: &SetVariable) -> SqlResult<Option<(String, String)>> {
        let Some(text) = variable::assigned_text(self.cx, catalog, set)? else { return Ok(None) };
        let name = settings::stored_name(catalog, &set.name, &text)?;
        // An unknown group is only a warning, so that a dump can be restored before its groups exist.
        if name == crate::services::resource_groups::MEMBERSHIP
            && let Some(warning) = self.cx.server().resource_groups.warning_for(&text)
        {
            self.cx.notice(warning);
        }
        Ok(Some((name, text)))
    }

    fn is_setting(&self, name: &str) -> bool {
        settings::find(name).is_some()
    }

    fn check_may_set(&self, principal: &Principal<'_>, name: &str) -> SqlResult<()> {
        settings::check_may_change(principal, name)
    }

    fn current_setting(&self, name: &str) -> SqlResult<String> {
        variable::value_of(self.cx, name)
    }

    fn notice(&self, notice: Notice) {
        self.cx.notice(notice);
    }

    fn wants_report(&self) -> bool {
        self.work.wants_report
    }

    fn before_rewrite(&self) -> SqlResult<()> {
        let Some(has_stopped) = self.work.stops_at_rewrite else { return Ok(()) };
        has_stopped.store(true, Ordering::Relaxed);
        Err(SqlError::new(sqlstate::INTERNAL_ERROR, "the table_rewrite triggers have not fired yet"))
    }

    fn creating_extension(&self) -> Option<Oid> {
        self.cx.state().ddl.script.get().map(|script| script.extension)
    }

    fn split_new_tables(&self) -> u32 {
        self.cx.env().knobs().split_new_tables
    }

    fn has_slot_of_all_tables(&self) -> BoxFuture<'_, SqlResult<bool>> {
        Box::pin(async move {
            let Some(service) = self.cx.server().views().jobs.get() else { return Ok(false) };
            let (slots, _) = changes::publish::list(&service.changes).await?;
            Ok(slots.iter().any(|slot| slot.database == self.cx.state().database.oid.0 && slot.plugin != "pgoutput"))
        })
    }

    fn is_version_active(&self, version: u32) -> BoxFuture<'_, bool> {
        Box::pin(self.cx.server().is_version_active(version))
    }
}

impl Subscriber for Host<'_> {
    fn check_connection(&self, conninfo: &str) -> SqlResult<()> {
        subscribe::check_conninfo(conninfo)
    }

    fn check_target(&self, catalog: &Catalog, table: &Table) -> SqlResult<()> {
        subscribe::check_replication_target(catalog, table)
    }

    fn applied_lsn(&self, subscription: Oid) -> BoxFuture<'_, SqlResult<Lsn>> {
        Box::pin(async move { Ok(Progress::load(&self.cx.server().config.txn, subscription).await?.applied) })
    }

    fn forget_table(&self, txn: &Transaction, subscription: Oid, table: Oid) -> SqlResult<()> {
        Progress::forget_table(txn, subscription, table)
    }
}
