//! The functions that administration and monitoring tools call to learn the state of a PostgreSQL server.

use sqlstate::{SqlError, SqlResult};
use types::{Datum, Row};

use super::present;
use crate::server_views;
use crate::session_functions::{Functions, oid};

/// The counters of `pg_stat_user_tables` and its relatives, as the suffixes of their functions. They are all 0.
const COUNTERS: [&str; 11] = [
    "numscans",
    "tuples_returned",
    "tuples_fetched",
    "tuples_inserted",
    "tuples_updated",
    "tuples_deleted",
    "tuples_hot_updated",
    "dead_tuples",
    "blocks_fetched",
    "blocks_hit",
    "vacuum_count",
];

impl Functions {
    /// `None` if `source` is another function.
    pub(super) fn call_administrative(&self, source: &str, args: &[&Datum]) -> SqlResult<Option<Datum>> {
        Ok(Some(match source {
            // A node is never a standby.
            "pg_last_wal_receive_lsn" | "pg_last_wal_replay_lsn" | "pg_last_xact_replay_timestamp" => Datum::Null,
            "pg_is_wal_replay_paused" | "pg_get_wal_replay_pause_state" => {
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "recovery is not in progress"));
            }
            "xid_age" => Datum::Int4(self.xid_age(args[0])),
            "mxid_age" => Datum::Int4(0),
            // The log goes to standard error, and values are not compressed one by one.
            "pg_current_logfile" | "pg_current_logfile_1arg" | "pg_column_compression" => Datum::Null,
            "pg_jit_available" => Datum::Bool(false),
            // Statistics are neither cached by a transaction nor buffered.
            "pg_stat_clear_snapshot" | "pg_stat_force_next_flush" => Datum::text(""),
            "pg_relation_filenode" => present(self.file_node(args[0]), Datum::Oid),
            "pg_filenode_relation" => present(self.file_node(args[1]), Datum::Oid),
            _ if source.strip_prefix("pg_stat_get_").is_some_and(|name| COUNTERS.contains(&name)) => Datum::Int8(0),
            _ => return Ok(None),
        }))
    }

    /// The set-returning function behind `pg_settings`; `None` if `source` is another function.
    pub(super) fn call_administrative_set(&self, source: &str) -> Option<Vec<Row>> {
        match source {
            "show_all_settings" => {
                Some(server_views::all_settings(self.server.views(), self.state.id, &self.principal()))
            }
            _ => None,
        }
    }

    /// An `xid` is a hash, so its age says only whether it is that of another transaction. No row ever needs freezing, and the
    /// `relfrozenxid` of every table is 0.
    fn xid_age(&self, xid: &Datum) -> i32 {
        let (xid, own) = (oid(xid), oid(&Datum::xid(self.state.txn().0)));
        i32::from(xid != 0 && xid != own)
    }

    /// `pg_class.relfilenode`, which equals the OID of a relation that has storage.
    fn file_node(&self, relation: &Datum) -> Option<u32> {
        let relation = self.object_in(relation);
        let table = self.catalog.table(relation).or_else(|| self.catalog.index(relation).map(|(table, _)| table));
        table?.storage().map(|_| relation.0)
    }
}
