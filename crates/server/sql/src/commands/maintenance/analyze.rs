//! ANALYZE, and VACUUM, which only counts rows here: garbage collection needs no command.

use std::sync::Arc;

use catalog::{Catalog, ColumnDescriptor, RelationKind, Table, TableDescriptor};
use executor::Pace;
use executor::statistics::Analysis;
use keyspace::table_span;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{MaintenanceTarget, Name};
use table_statistics::NewStatistics;

use crate::statement::{StatementContext, snapshot};

#[derive(Clone, Copy)]
pub struct Options {
    pub is_vacuum: bool,
    /// Collects the statistics of columns too.
    pub analyzes: bool,
    pub verbose: bool,
}

/// Without targets, all tables of the database. The statistics are published when the transaction commits.
/// Returns the tables that were processed.
pub async fn run(cx: &StatementContext, targets: &[MaintenanceTarget], options: Options) -> SqlResult<Vec<Table>> {
    let snapshot = snapshot::begin_statement(cx).await?;
    let catalog = &snapshot.catalog;
    let mut work: Vec<(Table, &[Name])> = Vec::new();
    for target in targets {
        let table = cx.find_table(catalog, &target.table)?;
        let is_allowed = may_process(cx, catalog, &table, options);
        if is_allowed {
            check_columns(&table, &target.columns)?;
        }
        // The estimates for a parent come from the statistics of its descendants. PostgreSQL treats each partition as a
        // target of its own, and warns of no inheritance child.
        let is_included = |part: &&Table| match table.partition_scheme() {
            _ if part.oid == table.oid => is_allowed,
            Some(_) => may_process(cx, catalog, part, options),
            None => is_allowed && is_permitted(cx, catalog, part),
        };
        let parts = if target.only { vec![&table] } else { catalog.with_descendants(&table) };
        for part in parts.into_iter().filter(is_included).filter(|part| part.stores_rows()) {
            work.push((part.clone(), &target.columns[..]));
        }
    }
    if targets.is_empty() {
        let tables = catalog.relations(cx.state().database.oid).into_iter().filter(|table| table.stores_rows());
        work.extend(
            tables.filter(|table| may_process(cx, catalog, table, options)).map(|table| (table.clone(), &[][..])),
        );
    }
    cx.session().block(|block| block.has_queried = true);
    let ctx = snapshot.executor(cx);
    let analysis = Analysis {
        env: cx.env(),
        txn: ctx.txn(),
        snapshot: ctx.snapshot(),
        catalog,
        memory: &ctx.shared.memory,
        cancel: &ctx.shared.cancel,
        pace: Pace::default(),
        is_automatic: false,
    };
    for (table, names) in &work {
        cx.guard(analyze(cx, &analysis, table, names, options)).await?;
    }
    Ok(work.into_iter().map(|(table, _)| table).collect())
}

async fn analyze(
    cx: &StatementContext,
    analysis: &Analysis<'_>,
    table: &Table,
    names: &[Name],
    options: Options,
) -> SqlResult<()> {
    let is_wanted = |column: &&ColumnDescriptor| {
        options.analyzes && (names.is_empty() || names.iter().any(|name| name.as_str() == column.name))
    };
    // Like an index, the statistics of a copy are part of it.
    let rows = table.storage().map(table_span).unwrap_or_default();
    let sampling = Box::pin(analysis.run(table, table.row_columns().filter(is_wanted).collect()));
    let mut statistics = analysis.txn.reads().derive_from(rows, sampling).await?;
    let (server, own) = (cx.server(), cx.session().own_statistics());
    if let Some(earlier) = server.statistics.visible(&own, table).await? {
        let others = table.row_columns().filter(|column| !is_wanted(column));
        statistics.columns.extend(others.filter_map(|column| earlier.column(column).cloned()));
        if !table.row_columns().all(|column| is_wanted(&column)) {
            statistics.columns.extend(earlier.columns.iter().filter(|known| known.expression.is_some()).cloned());
            statistics.groups.clone_from(&earlier.groups);
        }
        (statistics.analyzed_at, statistics.auto_analyzed_at) = (earlier.analyzed_at, earlier.auto_analyzed_at);
    }
    if options.analyzes {
        statistics.analyzed_at = Some(server.now_micros());
    }
    if options.verbose {
        let message = format!("\"{}\": counted {} rows", table.name, statistics.rows);
        cx.notice(Notice { severity: "INFO", error: SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, message) });
    }
    let statistics = Arc::new(statistics);
    // VACUUM is alone in its transaction, so it has read only committed rows.
    if options.is_vacuum {
        return server.statistics.publish(table, statistics).await;
    }
    if let Some(entry) = server.statistics.cache.entry_of(table) {
        let baseline =
            entry.baseline(statistics, server.statistics.open_writer(&entry).is_some_and(|it| it != analysis.txn.id()));
        own.insert(&server.statistics.cache, NewStatistics { table: table.clone(), baseline });
    }
    Ok(())
}

fn is_permitted(cx: &StatementContext, catalog: &Catalog, table: &TableDescriptor) -> bool {
    let (principal, database) = (cx.principal(catalog), catalog.database_by_oid(cx.state().database.oid));
    principal.may_maintain(table) || database.is_some_and(|database| principal.has_privileges_of(database.owner))
}

/// Warns and returns false for a relation that is to be skipped.
fn may_process(cx: &StatementContext, catalog: &Catalog, table: &TableDescriptor, options: Options) -> bool {
    let verb = if options.is_vacuum { "vacuum" } else { "analyze" };
    let reason = match table.kind {
        _ if !is_permitted(cx, catalog, table) => {
            format!("only table or database owner can {verb} it")
        }
        RelationKind::View { .. } | RelationKind::Sequence(_) | RelationKind::Composite => {
            format!("cannot {verb} non-tables or special system tables")
        }
        _ => return true,
    };
    cx.notice(Notice::warning(sqlstate::WARNING, format!("skipping \"{}\" --- {reason}", table.name)));
    false
}

fn check_columns(table: &Table, names: &[Name]) -> SqlResult<()> {
    for (at, name) in names.iter().enumerate() {
        let column = format!("column \"{name}\" of relation \"{}\"", table.name);
        if table.column_named(name.as_str()).is_none() {
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("{column} does not exist")));
        }
        if names[..at].contains(name) {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("{column} appears more than once")));
        }
    }
    Ok(())
}
