//! DDL: carried out by the catalog, over what the session lends it.

use std::sync::Arc;

use env::BoxFuture;
use expr::{Datum, EvalContext, Expr, Oid, Row, SqlType};
use keyspace::{IndexId, Key, Timestamp, TxnId};
use parking_lot::Mutex;
use txn::Isolation;

use super::block::Open;
use super::prepared::Prepared;
use super::run::{Limit, Outcome, Place, read_only_error};
use super::{Notice, Server, Session};
use crate::ddl::{self, AfterCommit, DdlContext, DdlHost};
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{Catalog, ForeignKeyDescriptor, Table};
use catalog::{SCHEMA_CHANGED, TRY_AGAIN};
use executor::{Context, Profile, Scope};
use planner::plan::Plan;
use syntax::ast::{Ddl, GrantObjects, ObjectKind, ReindexKind, TypeName};

/// Times that a DDL statement starts again because what it locked has changed.
const TRIES_MAX: u32 = 20;

/// More would serve nobody: ranges are cut further where load says so.
const SHARD_RANGES_PER_NODE: usize = 4;

/// What is to be done to the catalog.
pub(crate) enum Change<'a> {
    Statement(&'a Ddl),
    /// [`ddl::end_index_build`]
    EndIndexBuild {
        index: Oid,
        succeeded: bool,
    },
}

impl Change<'_> {
    /// Is it decided by what holds now, although the transaction keeps its snapshot? So it is in PostgreSQL. CREATE
    /// TABLE AS is a query, too, and reads where queries do.
    fn reads_now(&self, open: &Open) -> bool {
        open.txn.isolation() == Isolation::RepeatableRead && !matches!(self, Change::Statement(Ddl::CreateTableAs(_)))
    }

    /// The command tag, as far as it is known before the statement has run.
    fn name(&self) -> String {
        let Change::Statement(statement) = self else { return "CREATE INDEX".to_owned() };
        let name = match statement {
            Ddl::CreateTable(_) => "CREATE TABLE",
            Ddl::CreateTableAs(create) if create.materialized => "CREATE MATERIALIZED VIEW",
            Ddl::CreateTableAs(_) => "CREATE TABLE AS",
            Ddl::CreateIndex(_) => "CREATE INDEX",
            Ddl::CreateView(_) => "CREATE VIEW",
            Ddl::CreateSequence(_) => "CREATE SEQUENCE",
            Ddl::CreateSchema(_) => "CREATE SCHEMA",
            Ddl::CreateDatabase(_) => "CREATE DATABASE",
            Ddl::CreateRole(_) => "CREATE ROLE",
            Ddl::CreateExtension { .. } => "CREATE EXTENSION",
            Ddl::CreateEnum { .. } => "CREATE TYPE",
            Ddl::CreateDomain(_) => "CREATE DOMAIN",
            Ddl::AlterTable(alter) => return with_kind("ALTER", alter.kind),
            Ddl::AlterSequence { .. } => "ALTER SEQUENCE",
            Ddl::AlterDatabase { .. } => "ALTER DATABASE",
            Ddl::AlterRole(_) => "ALTER ROLE",
            Ddl::AlterEnum(_) => "ALTER TYPE",
            Ddl::Rename(rename) => return with_kind("ALTER", rename.object.kind),
            Ddl::SetSchema { object, .. } | Ddl::OwnerTo { object, .. } => return with_kind("ALTER", object.kind),
            Ddl::Drop(drop) => return with_kind("DROP", drop.kind),
            Ddl::Truncate(_) => "TRUNCATE TABLE",
            Ddl::Reindex(_) => "REINDEX",
            Ddl::Comment { .. } => "COMMENT",
            Ddl::Grant(grant) => match (&grant.objects, grant.revoke) {
                (Some(GrantObjects::Default(_)), _) => "ALTER DEFAULT PRIVILEGES",
                (None, false) => "GRANT ROLE",
                (None, true) => "REVOKE ROLE",
                (Some(_), false) => "GRANT",
                (Some(_), true) => "REVOKE",
            },
            Ddl::RefreshMaterializedView { .. } => "REFRESH MATERIALIZED VIEW",
        };
        name.to_owned()
    }
}

/// The name of a statement that PostgreSQL does not allow in a transaction block.
fn needs_own_transaction(statement: &Ddl) -> Option<&'static str> {
    match statement {
        Ddl::Drop(drop) if drop.concurrently => Some("DROP INDEX CONCURRENTLY"),
        Ddl::Reindex(reindex) if reindex.concurrently => Some("REINDEX CONCURRENTLY"),
        Ddl::Reindex(reindex) => match reindex.kind {
            ReindexKind::Index | ReindexKind::Table => None,
            ReindexKind::Schema => Some("REINDEX SCHEMA"),
            ReindexKind::Database => Some("REINDEX DATABASE"),
            ReindexKind::System => Some("REINDEX SYSTEM"),
        },
        _ => None,
    }
}

fn with_kind(verb: &str, kind: ObjectKind) -> String {
    let kind = match kind {
        ObjectKind::Table | ObjectKind::Column | ObjectKind::Constraint => "TABLE",
        ObjectKind::View => "VIEW",
        ObjectKind::Index => "INDEX",
        ObjectKind::Sequence => "SEQUENCE",
        ObjectKind::Schema => "SCHEMA",
        ObjectKind::Database => "DATABASE",
        ObjectKind::Role => "ROLE",
        ObjectKind::Extension => "EXTENSION",
        ObjectKind::Type => "TYPE",
        ObjectKind::Domain | ObjectKind::DomainConstraint => "DOMAIN",
        ObjectKind::MaterializedView => "MATERIALIZED VIEW",
        ObjectKind::Function => "FUNCTION",
        // Of what cannot be there.
        _ => "OBJECT",
    };
    format!("{verb} {kind}")
}

/// What it came to.
pub(crate) struct Changed {
    pub tag: String,
    /// [`ddl::DdlOutcome::unfinished`]
    pub unfinished: Option<Oid>,
}

impl Session {
    pub(crate) async fn run_ddl(
        &mut self,
        statement: &Ddl,
        prepared: &Prepared,
        place: Place,
        limit: &Limit,
    ) -> SqlResult<Outcome> {
        if matches!(statement, Ddl::CreateIndex(create) if create.concurrently) {
            return self.create_index_online(statement, prepared, place, limit).await;
        }
        if let Some(command) = needs_own_transaction(statement) {
            self.forbid_block_here(command, place)?;
        }
        let changed = self.change_catalog(&Change::Statement(statement), &prepared.source, None, limit).await?;
        Ok(Outcome::done(changed.tag))
    }

    /// In the block's transaction. `analysis` gets the last plan that it runs.
    pub(crate) async fn change_catalog(
        &mut self,
        change: &Change<'_>,
        source: &str,
        analysis: Option<&Mutex<Option<Analysed>>>,
        limit: &Limit,
    ) -> SqlResult<Changed> {
        let mut tries = 0;
        let (open, mut catalog) = self.start_statement(limit).await?;
        if self.block.as_ref().is_some_and(|block| block.modes.read_only) {
            return Err(read_only_error(&change.name()));
        }
        let has_read = self.block.as_ref().is_some_and(|block| block.has_queried);
        let mut reads_now = None;
        if change.reads_now(&open) {
            // Open portals read on where they began.
            self.settle_portals(limit).await?;
            reads_now = Some(limit.run(open.txn.read_now(has_read)).await?);
            catalog = limit.run(self.server.catalogs.to_change(open.txn.stamp(), self.catalog.as_ref())).await?;
            self.catalog = Some(catalog.clone());
        }
        if let Change::Statement(statement) = change {
            catalog = self.lock_for_ddl(statement, &open, catalog, limit).await?;
            self.require_checked(statement, &catalog)?;
        }
        loop {
            self.settle_portals(limit).await?;
            let path = self.search_path(&catalog);
            let ctx = self.context(&open, catalog.clone());
            let host = Host { state: &self.state, ctx: &ctx, analysis };
            let context = DdlContext {
                txn: &open.txn,
                source,
                catalog: &catalog,
                path: &path,
                user: self.state.role().oid,
                ids: &self.server.ids,
                used: &open.used,
                host: &host,
            };
            let result = match change {
                Change::Statement(statement) => limit.run(ddl::execute(context, statement)).await,
                Change::EndIndexBuild { index, succeeded } => {
                    limit.run(ddl::end_index_build(context, *index, *succeeded)).await
                }
            };
            match result {
                Err(error) if error.0.retry == Retry::Statement && tries < TRIES_MAX => {
                    tries += 1;
                    catalog = self.restart_statement(&open, limit).await?;
                }
                Err(error) => return Err(error),
                Ok(outcome) => {
                    self.warn_of_unmet_constraints(&catalog, &outcome.catalog).await;
                    let goes_back = reads_now.is_some() && has_read;
                    drop(reads_now);
                    self.catalog = Some(if goes_back {
                        self.shown_at_snapshot(&open, &catalog, &outcome.catalog, limit).await?
                    } else {
                        outcome.catalog
                    });
                    if let Some(block) = &mut self.block {
                        block.after_commit.ddl.extend(outcome.after_commit);
                    }
                    return Ok(Changed { tag: outcome.tag, unfinished: outcome.unfinished });
                }
            }
        }
    }

    /// After a schema change under REPEATABLE READ: what the transaction's queries, which go on at its snapshot, see of
    /// the catalog.
    async fn shown_at_snapshot(
        &mut self,
        open: &Open,
        before: &Catalog,
        changed: &Catalog,
        limit: &Limit,
    ) -> SqlResult<Arc<Catalog>> {
        let then = limit.run(self.server.catalogs.at(open.txn.stamp(), None)).await?;
        if let Some(table) = changed.rewritten_since(&then, before) {
            let detail = format!("Table \"{}\" was rewritten by a concurrent transaction.", table.name);
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED)
                .with_detail(detail)
                .with_hint(TRY_AGAIN));
        }
        Ok(Arc::new(changed.shown_at(&then)))
    }

    /// What follows from DDL that has committed. It is not the client's to fail.
    pub(crate) async fn follow_up(&mut self, steps: Vec<AfterCommit>) {
        for step in steps {
            match step {
                AfterCommit::SplitAt(keys) => split_at(&self.server, keys).await,
                AfterCommit::SplitShards { table, index } => {
                    let ranges = ranges_for_shards(&self.server).await;
                    match shard_borders(&table, index, ranges) {
                        Ok(keys) => split_at(&self.server, keys).await,
                        Err(error) => not_split(&table, &error),
                    }
                }
                AfterCommit::SplitRowIds { table, ranges } => {
                    // Ids are made of the oracle's milliseconds: cut where the next few inserts will be.
                    let now_ms = self.server.config.env.wall_ms();
                    let starts =
                        (1..ranges).map(|number| TxnId(Timestamp::new(now_ms + 15 + 5 * u64::from(number), 0).0));
                    let keys = starts.map(|start| {
                        let format = executor::TableFormat::of(&table)?;
                        format.primary().borders_at(&[executor::write::row_id(start, 0)])
                    });
                    match keys.collect::<SqlResult<Vec<_>>>() {
                        Ok(keys) => split_at(&self.server, keys.concat()).await,
                        Err(error) => not_split(&table, &error),
                    }
                }
            }
        }
    }

    pub(crate) fn bind_type(&self, ty: &TypeName, source: &str) -> SqlResult<SqlType> {
        planner::bind::resolve_type(ty, source)
    }
}

fn not_split(table: &Table, error: &SqlError) {
    tracing::warn!(table = table.name, error = error.0.message, "a table was not split");
}

/// Into how many ranges a sharded index is worth to be cut: on a single node one serves all shards as well.
async fn ranges_for_shards(server: &Server) -> usize {
    let at_least = server.config.env.knobs().split_new_tables as usize;
    let Some(cluster) = &server.views().cluster else { return at_least };
    let nodes = cluster.nodes().await.unwrap_or_default();
    match nodes.iter().filter(|node| node.live).count() {
        0 | 1 => at_least,
        live => at_least.max(live * SHARD_RANGES_PER_NODE),
    }
}

/// Cuts an index off from what lies beside it and into so many ranges of about as many shards each, or of one.
fn shard_borders(table: &Table, index: IndexId, ranges: usize) -> SqlResult<Vec<Key>> {
    let format = executor::TableFormat::of(table)?;
    let Some(index) = format.indexes.iter().find(|format| format.id == index) else { return Ok(Vec::new()) };
    if ranges < 2 {
        return Ok(Vec::new());
    }
    let shards: Vec<Vec<u8>> = index.shard_prefixes().collect();
    let ranges = ranges.min(shards.len());
    let starts = (0..ranges).map(|range| Key::from(&shards[range * shards.len() / ranges][..]));
    Ok(starts.chain([Key::from(index.prefix()).prefix_end()]).collect())
}

async fn split_at(server: &Server, keys: Vec<Key>) {
    for key in keys {
        if let Err(error) = server.config.txn.split_and_keep_at(key.clone()).await {
            tracing::warn!(%key, %error, "a range was not split");
        }
    }
}

/// A plan that a schema change has run, and what its operators did.
pub(crate) struct Analysed {
    /// Boxed: the profile knows its nodes by their addresses.
    pub plan: Box<Plan>,
    pub profile: Profile,
}

async fn drain<'p>(
    plan: &'p Plan,
    scope: &Scope<'p>,
    ctx: &Context,
    each: &mut (dyn FnMut(Vec<Row>) -> SqlResult<()> + Send),
) -> SqlResult<u64> {
    let mut root = executor::open(plan, scope)?;
    let mut rows = 0;
    while let Some(batch) = root.next(ctx).await? {
        rows += batch.len() as u64;
        each(batch)?;
    }
    Ok(root.changed().unwrap_or(rows))
}

/// What the session lends to DDL.
struct Host<'a> {
    state: &'a super::state::SessionState,
    ctx: &'a Context,
    analysis: Option<&'a Mutex<Option<Analysed>>>,
}

impl DdlHost for Host<'_> {
    fn evaluate(&self, expr: &Expr) -> SqlResult<Datum> {
        Ok(expr.eval(&[], &self.ctx.eval())?)
    }

    fn run<'a>(
        &'a self,
        catalog: &'a Arc<Catalog>,
        plan: &'a Plan,
        each: &'a mut (dyn FnMut(Vec<Row>) -> SqlResult<()> + Send),
    ) -> BoxFuture<'a, SqlResult<u64>> {
        let ctx = self.ctx.with_catalog(catalog.clone());
        Box::pin(async move {
            let Some(analysis) = self.analysis else { return drain(plan, &Scope::default(), &ctx, each).await };
            let analysed = Analysed { plan: Box::new(plan.clone()), profile: Profile::default() };
            let rows = drain(&analysed.plan, &Scope::profiled(&analysed.profile), &ctx, each).await?;
            *analysis.lock() = Some(analysed);
            Ok(rows)
        })
    }

    fn validate_foreign_key<'a>(
        &'a self,
        catalog: &'a Arc<Catalog>,
        table: &'a Table,
        key: &'a ForeignKeyDescriptor,
    ) -> BoxFuture<'a, SqlResult<()>> {
        let ctx = self.ctx.with_catalog(catalog.clone());
        Box::pin(async move { executor::verify::validate_foreign_key(&ctx, table, key).await })
    }

    fn check_cancellation(&self) -> SqlResult<()> {
        self.ctx.shared.cancel.check()
    }

    fn to_text(&self, value: &Datum, ty: SqlType) -> SqlResult<String> {
        Ok(value.text_form(ty, &EvalContext::detached()))
    }

    fn borders_at(&self, table: &Table, index: IndexId, values: &[Datum]) -> SqlResult<Vec<Key>> {
        let format = self.ctx.shared.formats.of(table)?;
        let index = format.indexes.iter().find(|format| format.id == index);
        index.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "there is no such index"))?.borders_at(values)
    }

    fn password_verifier(&self, password: &str) -> SqlResult<String> {
        let _ = password;
        Err(SqlError::not_supported("a role's password"))
    }

    fn notice(&self, notice: Notice) {
        self.state.notice(notice);
    }

    fn split_new_tables(&self) -> u32 {
        self.ctx.shared.env.knobs().split_new_tables
    }

    fn works_at(&self, version: u32) -> BoxFuture<'_, bool> {
        self.ctx.shared.host.is_version_active(version)
    }
}
