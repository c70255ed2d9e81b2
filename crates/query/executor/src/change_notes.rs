//! Change notes: what logical replication needs to know of a transaction, and cannot tell from the versions of its rows.
//!
//! A note is an ordinary write, so it commits and rolls back with its transaction. Streams read it from the MVCC history,
//! so it can be deleted at any time after its commit.

use keyspace::encoding::put_uint;
use keyspace::{IndexId, Span, TableId, index_span, table_span};
use prost::Message;
use sqlstate::SqlResult;
use txn::{CommandId, Transaction};
use types::Oid;

pub use self::proto::note::Kind;
pub use self::proto::{DeletedRow, Departure, InterimRow, KeyChange, KeyChanges, LogicalMessage, Note};

mod proto {
    include!(concat!(env!("OUT_DIR"), "/cairn.changes.v1.rs"));
}

/// It follows all user tables, because the system range could not split as the notes grow.
const TABLE: TableId = TableId(1 << 48);

/// The notes of all databases.
pub fn span() -> Span {
    table_span(TABLE)
}

pub fn span_of(database: Oid) -> Span {
    index_span(TABLE, IndexId(database.0.into()))
}

/// `sequence` increases with each note of the transaction.
pub fn write(txn: &Transaction, database: Oid, sequence: u64, command: CommandId, kind: Kind) -> SqlResult<()> {
    let mut key = span_of(database).start.to_vec();
    put_uint(&mut key, txn.id().0);
    put_uint(&mut key, sequence);
    let note = Note { command: command.0, kind: Some(kind) };
    Ok(txn.put(key.into(), Some(note.encode_to_vec().into()), false)?)
}
