//! `pg_stat_statements`, `cairn.statements` and `cairn.statement_plans`: the statement statistics of all nodes.

use catalog::builtin::{PG_CATALOG, roles};
use catalog::virtual_relations::by_name;
use catalog::{ColumnDescriptor, Principal};
use env::BoxFuture;
use gateway::monitoring::gather;
use gateway::providers::Views;
use monitor::proto::request::Kind;
use monitor::proto::{ListStatements, Report, Statement};
use monitor::statements::merge;
use system_views::Selection;
use system_views::row::{ToDatum, row};
use types::{Datum, Oid, Row};

use crate::{ViewContext, usage};

async fn reports(views: &Views, with_plan_texts: bool) -> Vec<Report> {
    gather(views, Kind::Statements(ListStatements { with_plan_texts })).await
}

fn ms(micros: f64) -> Datum {
    Datum::Float8(micros / 1000.0)
}

/// The function has the columns of the view's first layout.
pub fn pg_stat_statements<'a>(
    views: &'a Views,
    viewer: &'a Principal<'a>,
    shows_text: bool,
) -> BoxFuture<'a, Vec<Row>> {
    let view = by_name(PG_CATALOG, "pg_stat_statements").expect("it is a relation");
    rows(views, viewer, &view.table.columns, shows_text)
}

/// A role sees the figures of all statements, but the texts and ids only of its own. Planning is a part of the execution
/// time, and the columns about blocks, WAL and JIT are 0.
pub(crate) fn rows<'a>(
    views: &'a Views,
    viewer: &'a Principal<'a>,
    columns: &'a [ColumnDescriptor],
    shows_text: bool,
) -> BoxFuture<'a, Vec<Row>> {
    Box::pin(async move {
        let sees_all = viewer.is_superuser() || viewer.has_privileges_of(roles::READ_ALL_STATS);
        let make = |statement: Statement| {
            let is_visible = sees_all || Oid(statement.user) == viewer.role;
            let text = if is_visible { &statement.text } else { "<insufficient privilege>" };
            let value = |column: &ColumnDescriptor| match column.name.as_str() {
                "userid" => Datum::Oid(statement.user),
                "dbid" => Datum::Oid(statement.database),
                "toplevel" => Datum::Bool(true),
                "queryid" => is_visible.then_some(statement.query_id).to_datum(),
                "query" => shows_text.then_some(text).to_datum(),
                "calls" => statement.calls.to_datum(),
                "total_exec_time" => ms(statement.total_micros as f64),
                "min_exec_time" => ms(statement.min_micros as f64),
                "max_exec_time" => ms(statement.max_micros as f64),
                "mean_exec_time" => ms(statement.mean_micros()),
                "stddev_exec_time" => ms(statement.deviation_micros()),
                "rows" => statement.rows.to_datum(),
                "stats_since" | "minmax_stats_since" => Datum::TimestampTz(statement.first_run),
                _ => usage::zero(column),
            };
            columns.iter().map(value).collect()
        };
        merge(reports(views, false).await).into_iter().filter(|statement| statement.calls > 0).map(make).collect()
    })
}

/// `pg_stat_statements_info`. The counts are complete since the latest reset or start of any node.
pub(crate) async fn info(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let reports = reports(cx.views, false).await;
    vec![row! { selection.relation;
        dealloc: reports.iter().map(|report| report.statements_evicted).sum::<u64>(),
        stats_reset: reports.iter().map(|report| report.statements_reset_at).max().map(Datum::TimestampTz),
    }]
}

pub(crate) async fn statements(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |statement: Statement| {
        let time = |micros: f64| (statement.calls > 0).then(|| ms(micros));
        row! { selection.relation;
            queryid: statement.query_id,
            database_name: cx.name_of_database(Oid(statement.database)),
            user_name: cx.name_of_role(Oid(statement.user)),
            query: &statement.text,
            calls: statement.calls,
            errors: statement.errors,
            retries: statement.retries,
            rows: statement.rows,
            total_ms: ms(statement.total_micros as f64),
            mean_ms: time(statement.mean_micros()),
            p99_ms: time(statement.p99_micros()),
            max_ms: time(statement.max_micros as f64),
            first_run: Datum::TimestampTz(statement.first_run),
            last_run: Datum::TimestampTz(statement.last_run),
            table_ids: statement.tables.iter().copied().map(Oid).collect::<Vec<Oid>>(),
            plans: statement.plans.len() as u64,
            commits: statement.commits.map_or(0, |commits| commits.count),
            one_range_commits: statement.commits.map_or(0, |commits| commits.in_one_range),
            mean_commit_ranges: statement.commits.map(|commits| Datum::Float8(commits.mean_ranges())),
            mean_commit_nodes: statement.commits.map(|commits| Datum::Float8(commits.mean_nodes())),
            blocks: statement.blocks.map_or(0, |blocks| blocks.count),
            one_range_blocks: statement.blocks.map_or(0, |blocks| blocks.in_one_range),
            mean_block_ranges: statement.blocks.map(|blocks| Datum::Float8(blocks.mean_ranges())),
        }
    };
    merge(reports(cx.views, false).await).into_iter().map(make).collect()
}

pub(crate) async fn plans(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for mut statement in merge(reports(cx.views, true).await) {
        statement.plans.sort_by_key(|plan| plan.first_seen);
        rows.extend(statement.plans.iter().map(|plan| {
            row! { selection.relation;
                queryid: statement.query_id,
                database_name: cx.name_of_database(Oid(statement.database)),
                user_name: cx.name_of_role(Oid(statement.user)),
                plan: &plan.text,
                first_seen: Datum::TimestampTz(plan.first_seen),
                last_seen: Datum::TimestampTz(plan.last_seen),
                calls: plan.calls,
                total_ms: ms(plan.total_micros as f64),
                mean_ms: ms(plan.total_micros as f64 / plan.calls.max(1) as f64),
            }
        }));
    }
    rows
}
