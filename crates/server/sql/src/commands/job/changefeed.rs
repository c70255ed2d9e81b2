//! CREATE CHANGEFEED.

use std::collections::BTreeSet;

use catalog::builtin::roles::WRITE_SERVER_FILES;
use catalog::{Catalog, StoredExpr, Table};
use changes::feed::{Feed, FeedColumn, FeedTable};
use functions::Expr;
use jobs::parse_duration;
use planner::bind::{self, Definition, Environment};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ChangefeedSource, CreateChangefeed, ExprKind, Setting, Target};
use types::Volatility;

use super::options::{self, flag, secret, text};
use crate::statement::{StatementContext, history, transaction};

const OPTIONS: &[&str] = &[
    "initial_scan",
    "resolved",
    "topic_prefix",
    "authorization",
    "ca_file",
    "sasl_mechanism",
    "sasl_user",
    "sasl_password",
];

/// The interval of `resolved` without a value.
const RESOLVED_MS: u64 = 5000;

/// Returns the id of the job. `source` is the text of the statement.
pub async fn create(cx: &StatementContext, statement: &CreateChangefeed, source: &str) -> SqlResult<u64> {
    let (catalog, role) = (cx.latest_catalog().await?, cx.state().role());
    if !cx.principal(&catalog).has_privileges_of(WRITE_SERVER_FILES) {
        let message = "must be superuser or have privileges of the pg_write_server_files role to create a change feed";
        return Err(SqlError::permission_denied(message));
    }
    if external::uses_node_credentials(&statement.url) && !catalog.is_superuser(role.oid) {
        return Err(SqlError::permission_denied("must be superuser to create a change feed with auth=implicit")
            .with_hint("Add the credentials to the URL as parameters."));
    }
    let service = cx.guard(cx.server().change_service()).await?;
    let start = match history::timestamp_of(cx, statement.system_time.as_ref()).await? {
        Some(at) => at,
        None => cx.guard(service.now()).await?,
    };
    transaction::ensure_block(cx.session());
    transaction::require_read_write(cx, "CREATE CHANGEFEED")?;
    // Literals of user-defined types are read under the session's catalog.
    cx.session().set_catalog(Some(catalog.clone()));
    let mut feed = Feed { owner: role.oid.0, start: start.0, ..Feed::default() };
    feed.destination.url.clone_from(&statement.url);
    let prefix = apply_options(&mut feed, &statement.options)?.unwrap_or_else(|| cx.state().database.name.to_string());
    for written in &statement.sources {
        let table = cx.find_table(&catalog, &written.table)?;
        let followed = Binding { cx, catalog: &catalog, table: &table, source }.table(written, &prefix)?;
        if feed.tables.iter().any(|other| other.topic == followed.topic) {
            let message = format!("topic \"{}\" is used more than once", followed.topic);
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
        }
        feed.tables.push(followed);
    }
    cx.guard(feed.create(service, &role.name)).await
}

/// Returns the prefix of the topics, if one is given.
fn apply_options(feed: &mut Feed, given: &[Setting]) -> SqlResult<Option<String>> {
    options::check_names(given, OPTIONS)?;
    let (mut prefix, to) = (None, &mut feed.destination);
    for option in given {
        match option.name.as_str() {
            "initial_scan" => feed.skips_scan = !flag(option)?,
            "resolved" if option.value.is_none() => feed.resolved_ms = Some(RESOLVED_MS),
            "resolved" => feed.resolved_ms = Some(parse_duration(&text(option)?)?),
            "topic_prefix" => prefix = Some(text(option)?),
            "authorization" => to.authorization = Some(secret(option)?),
            "ca_file" => to.ca_file = Some(text(option)?),
            "sasl_mechanism" => to.sasl_mechanism = Some(text(option)?),
            "sasl_user" => to.sasl_user = Some(text(option)?),
            _ => to.sasl_password = Some(secret(option)?),
        }
    }
    Ok(prefix)
}

struct Binding<'a> {
    cx: &'a StatementContext,
    catalog: &'a Catalog,
    table: &'a Table,
    source: &'a str,
}

impl Binding<'_> {
    fn table(&self, written: &ChangefeedSource, prefix: &str) -> SqlResult<FeedTable> {
        let table = self.table;
        if !table.is_publishable() {
            let message = format!("cannot create a change feed for relation \"{}\"", table.name);
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message).with_detail("It is not a permanent table."));
        }
        let topic = format!("{prefix}.{}.{}", self.catalog.schema_name(table.schema), table.name);
        // Kafka allows no other characters.
        let topic = topic.replace(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '.' | '-'), "_");
        let mut followed = FeedTable { oid: table.oid.0, topic, ..FeedTable::default() };
        followed.readable(self.catalog, self.cx.state().role().oid)?;
        followed.columns = self.columns(&written.targets)?;
        followed.filter =
            written.filter.as_ref().map(|it| self.expr(it, Definition::IndexPredicate(table))).transpose()?;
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
        if expr.calls_routine() || expr.volatility() != Volatility::Immutable {
            let message = "a change feed can use only immutable built-in functions";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        self.encode(expr)
    }

    fn encode(&self, expr: Expr) -> SqlResult<Vec<u8>> {
        Ok(StoredExpr::of_row(self.table, expr).to_expr()?.encode())
    }
}
