//! The `pg_stat_get_*` functions for one relation or database. Each returns a column of the view that PostgreSQL builds on it.

use catalog::builtin::{PG_CATALOG, relation_named};
use env::BoxFuture;
use executor::Context;
use sqlstate::SqlResult;
use types::{Datum, Oid};

use super::oid;

/// A view, and its column that the argument is compared with.
type View = (&'static str, &'static str);

const TABLES: View = ("pg_stat_all_tables", "relid");
const INDEXES: View = ("pg_stat_all_indexes", "indexrelid");
const DATABASES: View = ("pg_stat_database", "datid");

/// Calls the function whose `prosrc` is `source`; `None` if it is another function. No argument is NULL.
pub(super) fn call<'a>(
    ctx: &'a Context,
    source: &'static str,
    args: &[Datum],
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    let (counter, object) = (source.strip_prefix("pg_stat_get_")?, oid(args.first()?));
    let ((view, key), column) = match counter.strip_prefix("db_") {
        Some(counter) => (DATABASES, of_database(counter)),
        None => of_relation(counter, ctx.shared.catalog.index(Oid(object)).is_some())?,
    };
    let view = relation_named(PG_CATALOG, view)?;
    let position = |name: &str| view.columns.iter().position(|column| column.name == name);
    let (key, column) = (position(key)?, position(column)?);
    Some(Box::pin(async move {
        let rows = ctx.shared.host.virtual_rows(view.oid, &[(view.columns[key].id, Datum::Oid(object))]).await?;
        let row = rows.iter().find(|row| matches!(row[key], Datum::Oid(own) if own == object));
        let value = row.map(|row| row[column].clone()).filter(|value| !value.is_null());
        Ok(value.unwrap_or_else(|| crate::server_views::zero(&view.columns[column])))
    }))
}

fn of_relation(counter: &'static str, is_index: bool) -> Option<(View, &'static str)> {
    let column = match counter {
        "numscans" if is_index => return Some((INDEXES, "idx_scan")),
        "tuples_returned" if is_index => return Some((INDEXES, "idx_tup_read")),
        // For a table PostgreSQL counts only the rows of bitmap scans here.
        "tuples_fetched" => return Some((INDEXES, "idx_tup_fetch")),
        "blocks_fetched" | "blocks_hit" => return Some((("pg_statio_all_tables", "relid"), "heap_blks_hit")),
        "numscans" => "seq_scan",
        "tuples_returned" => "seq_tup_read",
        "tuples_inserted" => "n_tup_ins",
        "tuples_updated" => "n_tup_upd",
        "tuples_deleted" => "n_tup_del",
        "tuples_hot_updated" => "n_tup_hot_upd",
        "live_tuples" => "n_live_tup",
        "dead_tuples" => "n_dead_tup",
        "mod_since_analyze" => "n_mod_since_analyze",
        "ins_since_vacuum" => "n_ins_since_vacuum",
        _ if counter.ends_with("_count") => counter,
        _ => counter.strip_suffix("_time").filter(|name| name.starts_with("last_"))?,
    };
    Some((TABLES, column))
}

fn of_database(counter: &'static str) -> &'static str {
    match counter {
        "blocks_fetched" | "blocks_hit" => "blks_hit",
        "tuples_returned" => "tup_returned",
        "tuples_fetched" => "tup_fetched",
        "tuples_inserted" => "tup_inserted",
        "tuples_updated" => "tup_updated",
        "tuples_deleted" => "tup_deleted",
        "conflict_all" => "conflicts",
        "stat_reset_time" => "stats_reset",
        same => same,
    }
}
