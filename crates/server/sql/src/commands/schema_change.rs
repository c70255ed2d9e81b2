//! Runs a DDL statement: takes its table locks, lends [`crate::ddl`] the executor, and keeps the changed catalog.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Lsn, Principal, RoutineDescriptor, SearchPath, StandardBody, Table, TableUses, TriggerTiming};
use changes::subscribe;
use changes::subscribe::Progress;
use ddl::{
    AtRewrite, CatalogUpdate, DdlContext, DdlOutcome, ExtensionStep, IndexStep, Locking, Report, RewriteStep, services,
};
use env::BoxFuture;
use env::sync::Mutex;
use executor::{Context, Demand, PlanRef, Profile, Scope, SettingUse};
use gateway::requests;
use keyspace::NodeId;
use planner::bind::Environment;
use planner::plan::Plan;
use planner::statistics::TableStatistics;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{Access, Ddl, ObjectKind, SetVariable};
use txn::{Isolation, Transaction};
use types::{EvalContext, Oid, Row, Volatility};

use super::event_triggers::Events;
use super::{branch, constraints, placement_warning, schema_locks, variable};
use crate::proto::RewriteDetails;
use crate::routines;
use crate::statement::locks::lock_for_query;
use crate::statement::planning::refuse_user_views;
use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::snapshot::{self, StatementSnapshot};
use crate::statement::{Command, Prepared, StatementContext, audit, transaction};

/// How long a change that [gives way](Change::gives_way) waits for a further lock once it has those of its tables.
const GIVE_WAY_TIMEOUT: Duration = Duration::from_millis(200);

const PROCEEDS: &str = "a change that proceeds with rewrites has an outcome";

#[derive(Clone, Copy)]
pub enum Change<'a> {
    Statement(&'a Ddl),
    IndexStep(IndexStep),
    RewriteStep(RewriteStep<'a>),
    ExtensionStep(&'a ExtensionStep),
    CatalogUpdate(&'a CatalogUpdate),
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
    let work = Work { change, command, analysis, wants_report: false, at_rewrite: AtRewrite::Proceed };
    if let (Some(statement), Some(_)) = (change.statement(), command)
        && let Some(events) = Events::of(cx, &snapshot.catalog, statement)
    {
        return Box::pin(run_with_events(cx, statement, &events, Work { wants_report: true, ..work })).await;
    }
    Ok(apply(cx, snapshot, work).await?.expect(PROCEEDS))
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
        None => Box::pin(apply(cx, snapshot::begin_statement(cx).await?, work)).await?.expect(PROCEEDS),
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
    let subtransaction = cx.begin_subtransaction().await?;
    let snapshot = snapshot::begin_statement(cx).await?;
    if let Some(changed) = Box::pin(apply(cx, snapshot, Work { at_rewrite: AtRewrite::Stop, ..work })).await? {
        return Ok(Some(changed));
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

/// `None` if the change has stopped before a rewrite.
async fn apply(cx: &StatementContext, mut snapshot: StatementSnapshot, work: Work<'_>) -> SqlResult<Option<Changed>> {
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
    // Under READ COMMITTED a nested statement's snapshot may have a newer catalog than the transaction, whose catalog DDL edits.
    let is_behind = statement.is_some() && open.txn.catalog_timestamp_of(snapshot.reads).is_some();
    if is_behind && cx.guard(open.txn.try_advance()).await? {
        snapshot::reload(cx, &mut snapshot).await?;
    }
    let mut attempt = Execute { work, first: None };
    if let Some(statement) = statement {
        attempt.authorize(cx, &snapshot)?;
        let needed = |catalog: &Catalog| ddl::locks_needed(statement, catalog, &cx.search_path(catalog));
        let redefines = ddl::redefines_tables(statement, &snapshot.catalog, &cx.search_path(&snapshot.catalog));
        Box::pin(schema_locks::acquire(cx, &mut snapshot, Locking::of(statement), redefines, needed)).await?;
        constraints::require_idle_tables(cx, statement, &snapshot.catalog)?;
    } else if let Change::IndexStep(step) = change {
        let needed = |catalog: &Catalog| step.locks(catalog);
        Box::pin(schema_locks::acquire(cx, &mut snapshot, Locking::Concurrently, true, needed)).await?;
    } else if let Change::RewriteStep(step) = change {
        let needed = |catalog: &Catalog| step.locks(catalog, &cx.search_path(catalog));
        Box::pin(schema_locks::acquire(cx, &mut snapshot, Locking::BetweenTransactions, true, needed)).await?;
    }
    attempt.first = Some(snapshot);
    let (before, outcome) = retry(cx, Unit::Step, &mut attempt).await.map_err(|error| change.postponed(error))?;
    let Some(outcome) = outcome else { return Ok(None) };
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
    Ok(Some(Changed { tag: outcome.tag, unfinished: outcome.unfinished, before, report: outcome.report }))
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
    at_rewrite: AtRewrite,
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
    type Output = (Arc<Catalog>, Option<DdlOutcome>);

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
            snapshot.open.txn.locks().set_timeout(Some(GIVE_WAY_TIMEOUT));
        }
        let outcome = match self.work.change {
            Change::Statement(statement) => cx.guard(ddl::execute(context, statement, self.work.at_rewrite)).await?,
            Change::IndexStep(step) => Some(cx.guard(ddl::index_step(context, step)).await?),
            Change::RewriteStep(step) => cx.guard(ddl::rewrite_step(context, step, self.work.at_rewrite)).await?,
            Change::ExtensionStep(step) => Some(cx.guard(ddl::extension_step(context, step)).await?),
            Change::CatalogUpdate(update) => Some(cx.guard(ddl::catalog_step(context, update)).await?),
            Change::EndTransaction => Some(cx.guard(ddl::end_transaction(context)).await?),
            Change::DiscardTemporary => Some(cx.guard(ddl::discard_temporary(context)).await?),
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
            node: self.cx.server().config.node,
            session: self.cx.state().id,
            extension: self.cx.state().ddl.script.get().map(|script| script.extension),
            wants_report: self.work.wants_report,
            hash_password: security::hash_password,
            executor: &self.ctx,
            client: self,
            queries: self,
            statistics: self,
            settings: self,
            bodies: self,
            statements: self,
            cluster: self,
            replication: self,
        }
    }
}

impl services::Client for Host<'_> {
    fn notice(&self, notice: Notice) {
        self.cx.notice(notice);
    }
}

impl services::Queries for Host<'_> {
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

    fn enter_view(&self, view: &catalog::TableDescriptor) -> SqlResult<Box<dyn Send>> {
        Ok(Box::new(self.cx.enter_view(view)?))
    }

    fn restrict_to(&self, owner: Oid) -> Box<dyn Send> {
        Box::new(self.cx.restrict_to(owner))
    }
}

impl services::Statistics for Host<'_> {
    fn of_table<'a>(&'a self, table: &'a Table) -> BoxFuture<'a, SqlResult<Option<Arc<TableStatistics>>>> {
        let (server, own) = (self.cx.server(), self.cx.session().own_statistics());
        Box::pin(async move {
            let visible = server.statistics.visible(&own, table).await?;
            Ok(visible.and_then(|_| server.statistics.cache.extrapolated(table, own.find(table))))
        })
    }

    fn inherit<'a>(
        &'a self,
        old: &'a Table,
        new: &'a Table,
        rows: u64,
        changed: Vec<catalog::ColumnId>,
    ) -> BoxFuture<'a, SqlResult<()>> {
        let own = self.cx.session().own_statistics();
        Box::pin(async move {
            self.cx.server().statistics.inherit(&own, old, new, rows, &changed, self.ctx.txn().id()).await
        })
    }
}

impl services::Settings for Host<'_> {
    fn row_security(&self) -> bool {
        self.cx.state().active().row_security
    }

    fn current_setting(&self, name: &str) -> SqlResult<String> {
        variable::value_of(self.cx, name)
    }

    fn is_cluster_at_18(&self) -> bool {
        self.cx.server().settings.defaults_to_version_18()
    }

    fn is_setting(&self, name: &str) -> bool {
        settings::find(name).is_some()
    }

    fn check_may_set(&self, principal: &Principal<'_>, name: &str) -> SqlResult<()> {
        settings::check_may_change(principal, name)
    }

    fn stored_setting(&self, catalog: &Catalog, set: &SetVariable) -> SqlResult<Option<(String, String)>> {
        let Some(text) = variable::assigned_text(self.cx, catalog, set)? else { return Ok(None) };
        let name = settings::stored_name(catalog, &set.name, &text)?;
        // An unknown group is only a warning, so that a dump can be restored before its groups exist.
        if name == gateway::resource_groups::MEMBERSHIP
            && let Some(warning) = self.cx.server().resource_groups.warning_for(&text)
        {
            self.cx.notice(warning);
        }
        Ok(Some((name, text)))
    }
}

impl services::RoutineBodies for Host<'_> {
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
        let is_checked = variable::value_of(self.cx, "check_function_bodies")? != "off";
        let session = self.ctx.with_catalog(Arc::new(catalog.clone()));
        routines::standard_body(session.eval(), catalog, path, routine, text, is_checked)
    }
}

impl services::OtherStatements for Host<'_> {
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
}

impl services::Cluster for Host<'_> {
    fn node_with_full_catalog(&self) -> BoxFuture<'_, Option<NodeId>> {
        Box::pin(requests::node_with_full_catalog(self.cx.server().views()))
    }

    fn is_session_open(&self, node: NodeId, session: u32) -> BoxFuture<'_, SqlResult<bool>> {
        Box::pin(self.cx.server().is_session_open(node, session))
    }

    fn rewrite_statement(&self, job: u64) -> BoxFuture<'_, SqlResult<(String, Oid)>> {
        Box::pin(async move {
            let details = self.cx.server().job_service()?.jobs.details_of(jobs::TABLE_REWRITE, job).await?;
            let details = RewriteDetails::from_stored(details)?;
            Ok((details.statement, Oid(details.role)))
        })
    }

    fn copy_database<'a>(
        &'a self,
        catalog: &'a Catalog,
        copy: ddl::DatabaseCopy<'a>,
    ) -> BoxFuture<'a, SqlResult<Vec<catalog::Descriptor>>> {
        Box::pin(branch::copy_database(self.cx, self.ctx.txn(), catalog, copy))
    }
}

impl services::Replication for Host<'_> {
    fn slot_plugins(&self, database: Oid) -> BoxFuture<'_, SqlResult<Vec<String>>> {
        Box::pin(async move {
            let Some(service) = self.cx.server().views().jobs.get() else { return Ok(Vec::new()) };
            let (slots, _) = changes::publish::list(&service.changes).await?;
            Ok(slots.into_iter().filter(|slot| slot.database == database.0).map(|slot| slot.plugin).collect())
        })
    }

    fn feeds_of(&self, role: Oid) -> BoxFuture<'_, SqlResult<Vec<u64>>> {
        Box::pin(async move {
            let Some(jobs) = self.cx.server().jobs() else { return Ok(Vec::new()) };
            let feeds = changes::feed::owned_by(jobs, self.ctx.txn(), &[role]).await?;
            Ok(feeds.into_iter().map(|(job, _)| job).collect())
        })
    }

    fn reassign_feeds<'a>(&'a self, catalog: &'a Catalog, roles: &'a [Oid], to: Oid) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let Some(jobs) = self.cx.server().jobs() else { return Ok(()) };
            let new_owner = catalog.principal(self.cx.state().database.oid, to);
            for error in changes::feed::reassign(jobs, self.ctx.txn(), roles, &new_owner).await? {
                self.cx.notice(Notice { severity: "WARNING", error });
            }
            Ok(())
        })
    }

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
