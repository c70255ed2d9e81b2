//! CREATE CHANGEFEED and ALTER CHANGEFEED.

use std::collections::BTreeSet;

use catalog::builtin::roles::WRITE_SERVER_FILES;
use catalog::{Catalog, StoredExpr, Table};
use changes::feed::{Destination, Feed, FeedColumn, FeedTable};
use functions::Expr;
use keyspace::cluster_version::V10;
use planner::bind::{self, Definition, Environment};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, AlterChangefeed, ChangefeedSource, CreateChangefeed, ExprKind, RoleName, Target};
use types::{Oid, Volatility};

use super::feed_options::{self, StatementOptions};
use crate::statement::{StatementContext, history, snapshot, transaction};

/// Returns the id of the job. `source` is the text of the statement.
pub async fn create(cx: &StatementContext, statement: &CreateChangefeed, source: &str) -> SqlResult<u64> {
    // Literals of user-defined types are read under the session's catalog, so that moves to the latest version.
    let now = cx.guard(cx.server().config.txn.timestamp()).await?;
    let (catalog, role) = (snapshot::catalog_at(cx, now).await?, cx.state().role());
    require_privileges(cx, &catalog, "create", &statement.url)?;
    let service = cx.server().change_service()?;
    let start = match history::timestamp_of(cx, statement.system_time.as_ref()).await? {
        Some(at) => at,
        None => cx.guard(service.now()).await?,
    };
    transaction::ensure_block(cx.session());
    transaction::require_read_write(cx, "CREATE CHANGEFEED")?;
    let mut feed = Feed { owner: role.oid.0, start: start.0, ..Feed::default() };
    feed.destination.url.clone_from(&statement.url);
    let options = feed_options::of_create(&mut feed, &statement.options)?;
    let prefix = options.topic_prefix.clone().unwrap_or_else(|| cx.state().database.name.to_string());
    for written in &statement.sources {
        let table = cx.find_table(&catalog, &written.table)?;
        let topic = format!("{prefix}.{}.{}", catalog.schema_name(table.schema), table.name);
        // Kafka allows no other characters.
        let topic = topic.replace(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '-'), "_");
        let followed = Binding { cx, catalog: &catalog, table: &table, source }.table(written, topic)?;
        if feed.tables.iter().any(|other| other.topic == followed.topic) {
            let message = format!("topic \"{}\" is used more than once", followed.topic);
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        feed.tables.push(followed);
    }
    super::check_room(cx).await?;
    check(cx, &feed, &options).await?;
    cx.settle(Box::pin(feed.create(service, &role.name))).await
}

/// `source` is the text of the statement.
pub async fn alter(cx: &StatementContext, statement: &AlterChangefeed, source: &str) -> SqlResult<()> {
    let now = cx.guard(cx.server().config.txn.timestamp()).await?;
    let (catalog, role, job) = (snapshot::catalog_at(cx, now).await?, cx.state().role(), statement.job);
    require_privileges(cx, &catalog, "alter", statement.url.as_deref().unwrap_or_default())?;
    transaction::ensure_block(cx.session());
    transaction::require_read_write(cx, "ALTER CHANGEFEED")?;
    let service = cx.server().change_service()?;
    let missing = |_| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("job {job} does not exist"));
    let id = u64::try_from(job).map_err(missing)?;
    let (mut feed, stored) = cx.guard(Feed::load(service, id)).await?;
    if feed.owner != role.oid.0 && !catalog.is_superuser(role.oid) {
        return Err(SqlError::permission_denied(format!("must be superuser or the owner of change feed {job}")));
    }
    if let Some(name) = &statement.owner {
        feed.owner = new_owner(cx, &catalog, name)?.0;
        feed.check_privileges(&catalog)?;
    }
    if let Some(written) = &statement.query {
        let table = cx.find_table(&catalog, &written.table)?;
        let Some(followed) = feed.tables.iter_mut().find(|followed| followed.oid == table.oid.0) else {
            return Err(SqlError::not_supported("changing the tables of a change feed"));
        };
        *followed = Binding { cx, catalog: &catalog, table: &table, source }.table(written, followed.topic.clone())?;
    }
    if let Some(url) = &statement.url {
        // The secrets of one destination are not sent to another.
        feed.destination = Destination { url: url.clone(), ..Destination::default() };
    }
    let options = feed_options::of_alter(&mut feed, &statement.set, &statement.reset)?;
    check(cx, &feed, &options).await?;
    cx.guard(feed.replace(service, id, &stored)).await
}

/// Fails unless the current role could SET ROLE to it.
fn new_owner(cx: &StatementContext, catalog: &Catalog, name: &RoleName) -> SqlResult<Oid> {
    let name = match name {
        RoleName::Named(name) => name.as_str().to_owned(),
        RoleName::CurrentUser => return Ok(cx.state().role().oid),
        RoleName::SessionUser => cx.state().session_user().name.to_string(),
        RoleName::Public => "public".to_owned(),
    };
    let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist"));
    let role = catalog.role(&name).ok_or_else(missing)?.oid;
    if !cx.principal(catalog).may_set_role(role) {
        return Err(SqlError::permission_denied(format!("must be able to SET ROLE \"{name}\"")));
    }
    Ok(role)
}

fn require_privileges(cx: &StatementContext, catalog: &Catalog, verb: &str, url: &str) -> SqlResult<()> {
    if !cx.principal(catalog).has_privileges_of(WRITE_SERVER_FILES) {
        return Err(SqlError::permission_denied(format!(
            "must be superuser or have privileges of the pg_write_server_files role to {verb} a change feed"
        )));
    }
    if external::uses_node_credentials(url) && !catalog.is_superuser(cx.state().role().oid) {
        return Err(SqlError::permission_denied(format!(
            "must be superuser to {verb} a change feed with auth=implicit"
        ))
        .with_hint("Add the credentials to the URL as parameters."));
    }
    Ok(())
}

/// Fails unless the destination works.
async fn check(cx: &StatementContext, feed: &Feed, options: &StatementOptions) -> SqlResult<()> {
    if feed.omits_children && cx.server().config.txn.cluster_version() < V10 {
        return Err(SqlError::needs_cluster_version("option \"omit_children\"", V10));
    }
    if options.skips_probe {
        return Ok(());
    }
    let service = cx.server().change_service()?;
    cx.guard(feed.probe(service)).await.map_err(|error| match error.state() {
        sqlstate::IO_ERROR => error.with_hint("If the destination is not ready yet, add check_destination = false."),
        _ => error,
    })
}

struct Binding<'a> {
    cx: &'a StatementContext,
    catalog: &'a Catalog,
    table: &'a Table,
    source: &'a str,
}

impl Binding<'_> {
    fn table(&self, written: &ChangefeedSource, topic: String) -> SqlResult<FeedTable> {
        let table = self.table;
        if !table.is_publishable() && !table.is_incremental() {
            let message = format!("cannot create a change feed for relation \"{}\"", table.name);
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
                .with_detail("It is neither a permanent table nor an incremental materialized view."));
        }
        let mut followed = FeedTable { oid: table.oid.0, topic, ..FeedTable::default() };
        followed.readable(self.catalog, self.cx.state().role().oid)?;
        followed.columns = self.columns(&written.targets)?;
        followed.filter =
            written.filter.as_ref().map(|it| self.expr(it, Definition::IndexPredicate(table))).transpose()?;
        followed.record_row_types(self.catalog);
        followed.record_names(self.catalog);
        Ok(followed)
    }

    fn columns(&self, targets: &[Target]) -> SqlResult<Vec<FeedColumn>> {
        let mut columns = Vec::new();
        for target in targets {
            let name = match (&target.alias, &target.expr.kind) {
                (_, ExprKind::Star(names)) if names.last().is_some_and(|name| name.as_str() != self.table.name) => {
                    let message = format!("the only table of this change feed is \"{}\"", self.table.name);
                    return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
                }
                (_, ExprKind::Star(_)) if targets.len() == 1 => break,
                (_, ExprKind::Star(_)) => {
                    for (index, column) in self.table.visible_columns().enumerate() {
                        let expr = self.encode(Expr::Column { index, ty: column.ty })?;
                        columns.push(FeedColumn { name: column.name.clone(), expr });
                    }
                    continue;
                }
                (None, ExprKind::Column(names)) => names.last(),
                (alias, _) => alias.as_ref(),
            };
            let unnamed =
                || SqlError::new(sqlstate::SYNTAX_ERROR, "an expression in a change feed needs a name after AS");
            let expr = self.expr(&target.expr, Definition::Transform(self.table))?;
            columns.push(FeedColumn { name: name.ok_or_else(unnamed)?.as_str().to_owned(), expr });
        }
        let mut names = BTreeSet::new();
        if let Some(FeedColumn { name, .. }) = columns.iter().find(|column| !names.insert(column.name.clone())) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        Ok(columns)
    }

    /// The expression is evaluated long after the change and without a session, so it may use only the row.
    fn expr(&self, written: &ast::Expr, usage: Definition<'_>) -> SqlResult<Vec<u8>> {
        let (path, scope) = (self.cx.search_path(self.catalog), self.cx.eval_scope());
        let environment = Environment::new(self.catalog, &path, self.source).read_literals_in(scope.eval());
        let expr = bind::bind_definition(written, usage, environment).map_err(|mut error| {
            for clause in ["index predicates", "index predicate", "transform expressions", "transform expression"] {
                error.0.message = error.0.message.replace(clause, "a change feed");
            }
            error
        })?;
        if expr.names_routine() || expr.volatility() != Volatility::Immutable {
            let message = "a change feed can use only immutable built-in functions";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        self.encode(expr)
    }

    fn encode(&self, expr: Expr) -> SqlResult<Vec<u8>> {
        Ok(StoredExpr::of_row(self.table, expr).to_expr()?.encode())
    }
}
