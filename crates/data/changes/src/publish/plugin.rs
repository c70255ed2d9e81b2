//! The interface of output plugins, which turn changes into messages.

use std::sync::Arc;

use catalog::{Catalog, Table};
use executor::change_notes::LogicalMessage;
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::datetime::from_unix_ms;
use types::{Datum, EvalContext, Row, SqlType};

use crate::Lsn;
use crate::stream::{Selection, TextStyle, Truncated};

/// Names with their values, as the consumer gave them.
pub type PluginOptions = Vec<(String, Option<String>)>;

pub(super) type Messages = Vec<Vec<u8>>;

/// Where a change is in the stream.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    pub catalog: &'a Arc<Catalog>,
    /// The commit timestamp.
    pub at: Timestamp,
    pub lsn: Lsn,
}

pub(super) trait Plugin: Send + Sync {
    fn selection(&self) -> Arc<dyn Selection>;

    fn is_binary(&self) -> bool;

    /// True if all output for a transaction forms one message.
    fn joins_transactions(&self) -> bool {
        false
    }

    /// Fails if the options name an object that the current catalog lacks.
    fn check(&self, _catalog: &Catalog) -> SqlResult<()> {
        Ok(())
    }

    /// It is called only for a transaction whose changes have produced a message.
    fn begin(&self, at: Timestamp) -> Vec<u8>;

    fn commit(&mut self, at: Timestamp) -> Vec<u8>;

    /// With `is_split`, the delete or insert is one half of an update.
    fn row(
        &mut self,
        origin: Origin<'_>,
        table: &Table,
        old: Option<&Row>,
        new: Option<&Row>,
        is_split: bool,
    ) -> SqlResult<Messages>;

    fn truncate(&mut self, origin: Origin<'_>, tables: &[Truncated]) -> SqlResult<Messages>;

    fn message(&mut self, origin: Origin<'_>, message: &LogicalMessage) -> SqlResult<Messages>;
}

/// The value of a Boolean option, which is on if it has none.
pub(super) fn flag(value: Option<&str>) -> Option<bool> {
    value.map_or(Some(true), types::io::parse_bool)
}

/// The 32-bit id under which a transaction appears. The ids below 3 have special meanings in PostgreSQL.
pub(super) fn xid(at: Timestamp) -> u32 {
    (at.0 as u32).max(3)
}

pub(super) fn commit_time(at: Timestamp, style: &TextStyle) -> String {
    let ctx = EvalContext { settings: &style.settings, ..EvalContext::detached() };
    Datum::TimestampTz(from_unix_ms(at.unix_ms())).describe(SqlType::TIMESTAMPTZ, &ctx)
}

/// True if an update changes the columns of the replica identity, or the identity is the whole row.
pub(super) fn needs_old_row(table: &Table, old: &Row, new: &Row) -> bool {
    let mut values = table.row_columns().zip(old.iter().zip(new));
    table.has_full_identity()
        || values.any(|(column, (old, new))| table.identifies_by(column.id) && !old.is_identical(new))
}
