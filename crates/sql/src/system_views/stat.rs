//! Sessions, settings and statistics: `pg_stat_activity`, `pg_settings`, `pg_stat_user_tables` and their relatives.
//!
//! Reads and writes are not counted per relation, so the counters are 0 and the times are NULL.

use std::collections::BTreeMap;

use catalog::builtin::PG_CATALOG;
use catalog::rows::parse_table_lock_key;
use catalog::virtual_relations::by_name;
use catalog::{ColumnDescriptor, IndexDescriptor, RelationKind, SqlResult, Table};
use expr::{Datum, Oid, Row, SqlType};
use keyspace::Key;

use super::row::{Equal, ToDatum, array, row};
use super::{VirtualContext, statistics};
use crate::services::advisory::LockName;
use crate::services::providers::{ActivityRow, SettingRow, Views, WaitRow};

/// `pg_stat[io|_xact]_{all,user,sys}_{tables,indexes,sequences}`; `None` for any other relation.
pub(super) fn relations(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Option<Vec<Row>> {
    let view = &equal.relation.table;
    let [kind, scope, _] = view.name.strip_prefix("pg_stat")?.rsplitn(3, '_').collect::<Vec<_>>()[..] else {
        return None;
    };
    let make = |table: &Table, index: Option<&IndexDescriptor>| {
        let value = |column: &ColumnDescriptor| match column.name.as_str() {
            "relid" => table.oid.to_datum(),
            "schemaname" => cx.schema_name(table.schema).to_datum(),
            "relname" => (&table.name).to_datum(),
            "indexrelid" => index.map(|index| index.oid).to_datum(),
            "indexrelname" => index.map(|index| &index.name).to_datum(),
            name => statistics::activity(cx, table, name)
                .unwrap_or_else(|| (column.ty == SqlType::INT8).then_some(0_i64).to_datum()),
        };
        view.columns.iter().map(value).collect()
    };
    let tables = match scope {
        "all" | "user" => cx.relations_with(equal.oid("relid")).into_iter(),
        "sys" => Vec::new().into_iter(),
        _ => return None,
    };
    Some(match kind {
        "tables" => {
            tables.filter(|table| table.stores_rows() || table.is_table()).map(|table| make(table, None)).collect()
        }
        "indexes" => {
            tables.flat_map(|table| table.named_indexes().map(move |index| make(table, Some(index)))).collect()
        }
        "sequences" => tables
            .filter(|table| matches!(table.kind, RelationKind::Sequence(_)))
            .map(|table| make(table, None))
            .collect(),
        _ => return None,
    })
}

pub(super) fn activity_rows(cx: &VirtualContext<'_>) -> Vec<ActivityRow> {
    cx.views.sessions.as_ref().map(|sessions| sessions.activity()).unwrap_or_default()
}

/// The sessions of this node that wait for a lock, with PostgreSQL's name for the wait. Other nodes are contacted only if
/// another session is active.
async fn lock_waits(cx: &VirtualContext<'_>, sessions: &[ActivityRow]) -> SqlResult<BTreeMap<u32, &'static str>> {
    let is_active = |session: &ActivityRow| session.state == "active" && session.session != cx.session;
    let (Some(cluster), Some(own)) = (&cx.views.cluster, &cx.views.sessions) else { return Ok(BTreeMap::new()) };
    if !sessions.iter().any(is_active) {
        return Ok(BTreeMap::new());
    }
    let waits = cluster.waits().await?;
    let owners = own.owners();
    let event = |wait: &WaitRow| {
        let owner = owners.iter().find(|owner| owner.owns(wait.waiter))?;
        Some((owner.session, event_at(&wait.key)))
    };
    Ok(waits.iter().filter_map(event).collect())
}

fn event_at(key: &Key) -> &'static str {
    match parse_table_lock_key(key) {
        Some(_) => "relation",
        None if LockName::of_queue_key(key).is_some() => "advisory",
        None => "transactionid",
    }
}

pub(super) async fn activity(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let time = |at: i64| Datum::TimestampTz(at);
    let sessions = activity_rows(cx);
    let lock_waits = lock_waits(cx, &sessions).await?;
    let make = |session: ActivityRow| {
        let database = cx.catalog.database_by_oid(session.database).map(|database| database.name.clone());
        let wait = match session.state {
            "active" => lock_waits.get(&session.session).map(|event| ("Lock", *event)),
            _ => Some(("Client", "ClientRead")),
        };
        // A statement outside a transaction block is a transaction of its own.
        let transaction_start = session.transaction_start.or(session.query_start.filter(|_| session.state == "active"));
        row! { equal.relation;
            datid: session.database,
            datname: database,
            pid: session.session as i32,
            usesysid: session.user,
            usename: cx.role_name(session.user),
            application_name: session.application_name,
            client_addr: session.client_address,
            client_port: session.client_port,
            backend_start: time(session.session_start),
            xact_start: transaction_start.map(time),
            query_start: session.query_start.map(time),
            state_change: session.state_change.map(time),
            wait_event_type: wait.map(|(kind, _)| kind),
            wait_event: wait.map(|(_, event)| event),
            state: session.state,
            query: session.query,
            backend_type: "client backend",
        }
    };
    Ok(sessions.into_iter().map(make).collect())
}

/// The rows of `pg_settings` and of `pg_show_all_settings()`.
pub(crate) fn all_settings(views: &Views, session: u32) -> Vec<Row> {
    let relation = by_name(PG_CATALOG, "pg_settings").expect("pg_settings is a relation");
    views
        .sessions
        .as_ref()
        .map(|sessions| sessions.settings(session))
        .unwrap_or_default()
        .into_iter()
        .map(|setting| {
            row! { relation;
                name: setting.name,
                setting: setting.setting,
                unit: setting.unit,
                category: setting.category,
                short_desc: setting.short_desc,
                context: setting.context,
                vartype: setting.vartype,
                source: setting.source,
                min_val: setting.min_val,
                max_val: setting.max_val,
                enumvals: setting.enumvals,
                boot_val: setting.boot_val,
                reset_val: setting.reset_val,
                pending_restart: false,
            }
        })
        .collect()
}

pub(super) fn setting_rows(cx: &VirtualContext<'_>) -> Vec<SettingRow> {
    cx.views.sessions.as_ref().map(|sessions| sessions.settings(cx.session)).unwrap_or_default()
}

pub(super) fn prepared(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let statements = cx.views.sessions.as_ref().map(|sessions| sessions.prepared_statements(cx.session));
    statements
        .unwrap_or_default()
        .into_iter()
        .map(|statement| {
            let types = statement.parameter_types.iter().map(|oid: &Oid| oid.to_datum()).collect();
            row! { equal.relation;
                name: statement.name,
                statement: statement.statement,
                prepare_time: Datum::TimestampTz(statement.prepared_at),
                parameter_types: array(SqlType::REGTYPE, types),
                from_sql: statement.from_sql,
                generic_plans: 0_i64,
                custom_plans: 0_i64,
            }
        })
        .collect()
}

pub(super) fn cursors(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let cursors = cx.views.sessions.as_ref().map(|sessions| sessions.cursors(cx.session));
    cursors
        .unwrap_or_default()
        .into_iter()
        .map(|cursor| {
            row! { equal.relation;
                name: cursor.name,
                statement: cursor.statement,
                is_holdable: cursor.is_holdable,
                is_binary: cursor.is_binary,
                is_scrollable: cursor.is_scrollable,
                creation_time: Datum::TimestampTz(cursor.created_at),
            }
        })
        .collect()
}
