//! The arguments of one call of a trigger function.

use std::sync::Arc;

use catalog::Table;
use types::{Datum, Oid};

use crate::Spool;

/// One firing of a trigger: PostgreSQL's `TriggerData`.
///
/// Rows hold the table's visible columns in their order. The function's result has the same shape; it matters only for
/// BEFORE and INSTEAD OF row triggers, where `None` skips the row.
pub struct TriggerCall<'a> {
    /// The trigger's OID. A function is compiled once per trigger, because the type of `NEW` differs between tables.
    pub trigger: Oid,
    /// `TG_NAME`.
    pub name: &'a str,
    pub function: Oid,
    /// `TG_ARGV`.
    pub arguments: &'a [String],
    /// `TG_RELID`, `TG_TABLE_NAME` and `TG_TABLE_SCHEMA`.
    pub table: &'a Table,
    /// `TG_WHEN`: `BEFORE`, `AFTER` or `INSTEAD OF`.
    pub timing: &'static str,
    /// `TG_LEVEL`: `ROW` or `STATEMENT`.
    pub level: &'static str,
    /// `TG_OP`: `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`.
    pub operation: &'static str,
    pub old: Option<&'a [Datum]>,
    pub new: Option<&'a [Datum]>,
    pub transition_tables: &'a [TransitionTable],
}

/// A relation named by `REFERENCING OLD TABLE` or `NEW TABLE`. It has the visible columns of the trigger's table.
#[derive(Clone)]
pub struct TransitionTable {
    pub name: String,
    pub rows: Arc<Spool>,
}
