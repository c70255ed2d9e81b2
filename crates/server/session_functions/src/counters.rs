//! The `pg_stat_get_*` functions for one relation or database. Each returns a column of the view that PostgreSQL builds on it.

use catalog::builtin::{PG_CATALOG, relation_named};
use executor::Context;
use planner::plan::view_request::ViewRequest;
use sqlstate::SqlResult;
use types::{Datum, Oid};

use crate::table::{Entry, Waiting};
use crate::{Functions, waiting};

/// A view, and its column that the argument is compared with.
type View = (&'static str, &'static str);

const TABLES: View = ("pg_stat_all_tables", "relid");
const TABLE_BLOCKS: View = ("pg_statio_all_tables", "relid");
const INDEXES: View = ("pg_stat_all_indexes", "indexrelid");
const DATABASES: View = ("pg_stat_database", "datid");

macro_rules! counter {
    ($source:literal, $view:ident, $column:literal) => {
        waiting!($source, |call; object: Oid| read(call.ctx, $view, $column, object).await)
    };
}

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_stat_get_numscans", |call; relation: Oid| read_scans(call.ctx, "seq_scan", "idx_scan", relation).await),
    waiting!("pg_stat_get_tuples_returned", |call; relation: Oid| {
        read_scans(call.ctx, "seq_tup_read", "idx_tup_read", relation).await
    }),
    // For a table PostgreSQL counts only the rows of bitmap scans here.
    counter!("pg_stat_get_tuples_fetched", INDEXES, "idx_tup_fetch"),
    counter!("pg_stat_get_blocks_*", TABLE_BLOCKS, "heap_blks_hit"),
    counter!("pg_stat_get_tuples_inserted", TABLES, "n_tup_ins"),
    counter!("pg_stat_get_tuples_updated", TABLES, "n_tup_upd"),
    counter!("pg_stat_get_tuples_deleted", TABLES, "n_tup_del"),
    counter!("pg_stat_get_tuples_hot_updated", TABLES, "n_tup_hot_upd"),
    counter!("pg_stat_get_live_tuples", TABLES, "n_live_tup"),
    counter!("pg_stat_get_dead_tuples", TABLES, "n_dead_tup"),
    counter!("pg_stat_get_mod_since_analyze", TABLES, "n_mod_since_analyze"),
    counter!("pg_stat_get_ins_since_vacuum", TABLES, "n_ins_since_vacuum"),
    counter!("pg_stat_get_vacuum_count", TABLES, "vacuum_count"),
    counter!("pg_stat_get_last_vacuum_time", TABLES, "last_vacuum"),
    counter!("pg_stat_get_autovacuum_count", TABLES, "autovacuum_count"),
    counter!("pg_stat_get_last_autovacuum_time", TABLES, "last_autovacuum"),
    counter!("pg_stat_get_analyze_count", TABLES, "analyze_count"),
    counter!("pg_stat_get_last_analyze_time", TABLES, "last_analyze"),
    counter!("pg_stat_get_autoanalyze_count", TABLES, "autoanalyze_count"),
    counter!("pg_stat_get_last_autoanalyze_time", TABLES, "last_autoanalyze"),
    counter!("pg_stat_get_db_blocks_*", DATABASES, "blks_hit"),
    counter!("pg_stat_get_db_conflict_all", DATABASES, "conflicts"),
    counter!("pg_stat_get_db_stat_reset_time", DATABASES, "stats_reset"),
    counter!("pg_stat_get_db_tuples_returned", DATABASES, "tup_returned"),
    counter!("pg_stat_get_db_tuples_fetched", DATABASES, "tup_fetched"),
    counter!("pg_stat_get_db_tuples_inserted", DATABASES, "tup_inserted"),
    counter!("pg_stat_get_db_tuples_updated", DATABASES, "tup_updated"),
    counter!("pg_stat_get_db_tuples_deleted", DATABASES, "tup_deleted"),
    counter!("pg_stat_get_db_numbackends", DATABASES, "numbackends"),
    counter!("pg_stat_get_db_xact_commit", DATABASES, "xact_commit"),
    counter!("pg_stat_get_db_xact_rollback", DATABASES, "xact_rollback"),
    counter!("pg_stat_get_db_temp_files", DATABASES, "temp_files"),
    counter!("pg_stat_get_db_temp_bytes", DATABASES, "temp_bytes"),
    counter!("pg_stat_get_db_deadlocks", DATABASES, "deadlocks"),
    counter!("pg_stat_get_db_checksum_failures", DATABASES, "checksum_failures"),
    counter!("pg_stat_get_db_checksum_last_failure", DATABASES, "checksum_last_failure"),
    counter!("pg_stat_get_db_blk_read_time", DATABASES, "blk_read_time"),
    counter!("pg_stat_get_db_blk_write_time", DATABASES, "blk_write_time"),
    counter!("pg_stat_get_db_session_time", DATABASES, "session_time"),
    counter!("pg_stat_get_db_active_time", DATABASES, "active_time"),
    counter!("pg_stat_get_db_idle_in_transaction_time", DATABASES, "idle_in_transaction_time"),
    counter!("pg_stat_get_db_sessions", DATABASES, "sessions"),
    counter!("pg_stat_get_db_sessions_abandoned", DATABASES, "sessions_abandoned"),
    counter!("pg_stat_get_db_sessions_fatal", DATABASES, "sessions_fatal"),
    counter!("pg_stat_get_db_sessions_killed", DATABASES, "sessions_killed"),
];

async fn read_scans(ctx: &Context, of_table: &str, of_index: &str, relation: Oid) -> SqlResult<Datum> {
    let (view, column) =
        if ctx.shared.catalog.index(relation).is_some() { (INDEXES, of_index) } else { (TABLES, of_table) };
    read(ctx, view, column, relation).await
}

async fn read(ctx: &Context, (view, key): View, column: &str, Oid(object): Oid) -> SqlResult<Datum> {
    let view = relation_named(PG_CATALOG, view).expect("the view is built in");
    let position = |name: &str| view.columns.iter().position(|it| it.name == name).expect("the view has the column");
    let (key, column) = (position(key), position(column));
    let request = ViewRequest::equal(view.columns[key].id, Datum::Oid(object));
    let rows = ctx.session()?.virtual_rows(view.oid, &request).await?;
    let row = rows.iter().find(|row| matches!(row[key], Datum::Oid(own) if own == object));
    let value = row.map(|row| row[column].clone()).filter(|value| !value.is_null());
    Ok(value.unwrap_or_else(|| server_views::zero(&view.columns[column])))
}
