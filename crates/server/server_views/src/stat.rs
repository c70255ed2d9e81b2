//! The current session's own state: `pg_settings`, `pg_prepared_statements`, `pg_cursors` and `cairn.fast_paths`.

use catalog::Principal;
use catalog::builtin::PG_CATALOG;
use catalog::virtual_relations::by_name;
use env::FastPath;
use gateway::providers::{SettingRow, Views};
use system_views::Selection;
use system_views::row::{ToDatum, array, row};
use types::{Datum, Oid, Row, SqlType};

use crate::ViewContext;

/// The rows of `pg_settings` and of `pg_show_all_settings()`.
pub fn all_settings(views: &Views, session: u32, reader: &Principal<'_>) -> Vec<Row> {
    let relation = by_name(PG_CATALOG, "pg_settings").expect("pg_settings is a relation");
    setting_rows(views, session, reader)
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

/// The settings of a session that `reader` may see.
pub(crate) fn setting_rows(views: &Views, session: u32, reader: &Principal<'_>) -> Vec<SettingRow> {
    let mut rows = views.sessions.as_ref().map(|sessions| sessions.settings(session)).unwrap_or_default();
    rows.retain(|row| settings::may_show(reader, &row.name));
    rows
}

pub(crate) fn prepared(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let statements = cx.views.sessions.as_ref().map(|sessions| sessions.prepared_statements(cx.session));
    statements
        .unwrap_or_default()
        .into_iter()
        .map(|statement| {
            let types = |oids: Vec<Oid>| array(SqlType::REGTYPE, oids.into_iter().map(ToDatum::to_datum).collect());
            row! { selection.relation;
                name: statement.name,
                statement: statement.statement,
                prepare_time: Datum::TimestampTz(statement.prepared_at),
                parameter_types: types(statement.parameter_types),
                result_types: statement.result_types.map(types),
                from_sql: statement.from_sql,
                generic_plans: 0_i64,
                custom_plans: 0_i64,
            }
        })
        .collect()
}

pub(crate) fn cursors(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let cursors = cx.views.sessions.as_ref().map(|sessions| sessions.cursors(cx.session));
    cursors
        .unwrap_or_default()
        .into_iter()
        .map(|cursor| {
            row! { selection.relation;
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

pub(crate) fn fast_paths(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let Some(paths) = cx.views.sessions.as_ref().and_then(|sessions| sessions.fast_paths(cx.session)) else {
        return Vec::new();
    };
    let make = |&path: &FastPath| {
        row! { selection.relation;
            name: path.name(),
            threshold: paths.threshold(path).map(|threshold| threshold as i64),
            uses: paths.uses(path) as i64,
        }
    };
    FastPath::ALL.iter().map(make).collect()
}
