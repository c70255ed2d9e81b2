//! The functions that administration and monitoring tools call to learn the state of a PostgreSQL server.

use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid};

use crate::Functions;
use crate::table::{Entry, Immediate, NameOr, Set, immediate, set, void};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[
    // A node is never a standby.
    immediate!("pg_is_in_recovery", |_session| false),
    immediate!("pg_last_wal_*" | "pg_last_xact_replay_timestamp", |_session| Datum::Null),
    immediate!("pg_is_wal_replay_paused" | "pg_get_wal_replay_pause_state", |_session| {
        Err::<Datum, _>(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "recovery is not in progress"))
    }),
    immediate!("xid_age", |session; xid: Oid| i32::from(session.is_of_other_transaction(xid))),
    immediate!("mxid_age", |_session| 0_i32),
    // The log goes to standard error.
    immediate!("pg_current_logfile*", |_session| Datum::Null),
    immediate!("pg_jit_available", |_session| false),
    // Statistics are neither cached by a transaction nor buffered.
    immediate!("pg_stat_clear_snapshot" | "pg_stat_force_next_flush", |_session| void(())),
    immediate!("pg_relation_filenode", |session; relation: Oid| session.file_node(relation).map(Datum::Oid)),
    immediate!("pg_filenode_relation", |session; _tablespace: Oid, node: Oid| session.file_node(node).map(Datum::Oid)),
    // An expression that cannot wait for the counters of other nodes sees 0.
    immediate!("pg_stat_get_tuples_*" | "pg_stat_get_blocks_*" | "pg_stat_get_numscans", |_session| 0_i64),
    immediate!("pg_stat_get_dead_tuples" | "pg_stat_get_vacuum_count", |_session| 0_i64),
];

pub(crate) const SETS: &[Entry<Set>] = &[
    set!("show_all_settings", |session| {
        Ok(server_views::all_settings(session.server.views(), session.state.id, &session.principal()))
    }),
    // A node has none of these directories.
    set!("pg_ls_waldir", |_session| Ok(Vec::new())),
    set!("pg_ls_archive_statusdir", |_session| Ok(Vec::new())),
    set!("pg_ls_log*", |_session| Ok(Vec::new())),
    set!("pg_ls_tmpdir*", |_session; tablespace: Option<Oid>| {
        tablespace.map_or(Ok(true), |oid| is_default_tablespace(NameOr::Id(oid))).map(|_| Vec::new())
    }),
];

/// True for `pg_default`, which has all databases, and false for `pg_global`. There is no other tablespace.
pub(super) fn is_default_tablespace(tablespace: NameOr<'_, Oid>) -> SqlResult<bool> {
    let named = match tablespace {
        NameOr::Name("pg_default") | NameOr::Id(Oid(1663)) => return Ok(true),
        NameOr::Name("pg_global") | NameOr::Id(Oid(1664)) => return Ok(false),
        NameOr::Name(name) => format!("\"{name}\""),
        NameOr::Id(oid) => format!("with OID {}", oid.0),
    };
    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("tablespace {named} does not exist")))
}

impl Functions {
    /// An `xid` is a hash, so its age says only whether it is that of another transaction. No row ever needs freezing, and the
    /// `relfrozenxid` of every table is 0.
    fn is_of_other_transaction(&self, xid: Oid) -> bool {
        xid != Oid(0) && !matches!(Datum::xid(self.state.txn().0), Datum::Oid(own) if own == xid.0)
    }

    /// `pg_class.relfilenode`, which equals the OID of a relation that has storage.
    fn file_node(&self, relation: Oid) -> Option<u32> {
        let relation = self.object_in(relation);
        let table = self.catalog.table(relation).or_else(|| self.catalog.index(relation).map(|(table, _)| table));
        table?.storage().map(|_| relation.0)
    }
}
