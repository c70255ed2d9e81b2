//! What a consumer asks of a stream, and what it receives.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, IndexDescriptor, Table};
use executor::change_notes::LogicalMessage;
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::{Oid, Row};

/// Chooses the tables to follow under each version of the catalog.
pub(crate) trait Selection: Send + Sync {
    /// The tables must store rows. An error ends the stream just before that version.
    fn tables(&self, catalog: &Catalog) -> SqlResult<Vec<Table>>;

    /// True if the consumer may apply the changes, one row at a time, to a table with this unique or exclusion constraint.
    fn enforces(&self, _catalog: &Catalog, _table: &Table, _index: &IndexDescriptor) -> bool {
        false
    }

    /// True if it chooses only tables that a publication includes.
    fn is_of_publications(&self) -> bool {
        false
    }

    /// The database whose change notes are read. Without them a transaction has one change for each key, and no messages.
    fn notes(&self) -> Option<Oid> {
        None
    }
}

pub(crate) struct Event {
    /// The commit timestamp.
    pub at: Timestamp,
    /// The catalog as the phase of the transaction left it. It is an earlier one for a row that only its old columns identify,
    /// or whose table has left the stream.
    pub catalog: Arc<Catalog>,
    pub change: Change,
}

/// Within a phase of a transaction, truncations come first. Rows follow in an order that their constraints allow.
pub(crate) enum Change {
    Truncate(Vec<Truncated>),
    /// The rows are in the order of [`catalog::TableDescriptor::row_columns`].
    Row {
        table: Table,
        old: Option<Row>,
        new: Option<Row>,
        /// True for the delete and the insert that replace a colliding update.
        is_split: bool,
    },
    Message(LogicalMessage),
    Commit,
}

pub(crate) struct Truncated {
    pub table: Table,
    /// Like [`Event::catalog`], for this table.
    pub catalog: Arc<Catalog>,
    /// The partitioned tables that the phase has truncated as a whole. `None` if no change note tells.
    pub parents: Option<Arc<BTreeSet<Oid>>>,
}

impl Change {
    /// True if no other change of the transaction follows. A message that is not transactional is committed alone.
    pub fn ends_transaction(&self) -> bool {
        matches!(self, Change::Commit | Change::Message(LogicalMessage { is_transactional: false, .. }))
    }
}
