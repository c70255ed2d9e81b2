//! What a consumer asks of a stream, and what it receives.

use std::sync::Arc;

use catalog::{Catalog, Table};
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::Row;

/// Chooses the tables to follow under each version of the catalog.
pub(crate) trait Selection: Send + Sync {
    /// The tables must store rows. An error ends the stream just before that version.
    fn tables(&self, catalog: &Catalog) -> SqlResult<Vec<Table>>;

    /// True if the changes are applied to tables with the same unique constraints, one row at a time.
    fn is_applied(&self) -> bool {
        false
    }
}

pub(crate) struct Event {
    /// The commit timestamp.
    pub at: Timestamp,
    /// The catalog as the transaction left it.
    pub catalog: Arc<Catalog>,
    pub change: Change,
}

/// Within a transaction, truncations come first, then deletes, updates and inserts.
pub(crate) enum Change {
    Truncate(Vec<Table>),
    /// The rows are in the order of [`catalog::TableDescriptor::row_columns`].
    Row {
        table: Table,
        old: Option<Row>,
        new: Option<Row>,
        /// True for the delete and the insert that replace a colliding update.
        is_split: bool,
    },
    Commit,
}
