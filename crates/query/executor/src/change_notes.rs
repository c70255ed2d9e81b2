//! Change notes: what logical replication needs to know of a transaction, and cannot tell from the versions of its rows.
//!
//! A note is an ordinary write, so it commits and rolls back with its transaction. Streams read it from the MVCC history,
//! so it can be deleted at any time after its commit.
//!
//! ```text
//! key = database, transaction, sequence
//!     | database, transaction, PHASE_ENDS, phase
//!     | database, transaction, COPIES, the written key, phase
//! ```

use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, Span, TableId, index_span, table_span};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{CommandId, Transaction};
use types::Oid;

pub use self::proto::note::Kind;
pub use self::proto::{
    CopiedWrite, DeletedRow, Departure, DescriptorVersions, InterimRow, KeyChange, KeyChanges, LogicalMessage, Note,
    PhaseEnd, Truncation,
};

mod proto {
    include!(concat!(env!("OUT_DIR"), "/cairn.changes.v1.rs"));
}

/// It follows all user tables, because the system range could not split as the notes grow.
const TABLE: TableId = TableId(1 << 48);

/// No sequence reaches these.
const PHASE_ENDS: u64 = u64::MAX - 1;
const COPIES: u64 = u64::MAX;

/// The notes of all databases.
pub fn span() -> Span {
    table_span(TABLE)
}

pub fn span_of(database: Oid) -> Span {
    index_span(TABLE, IndexId(database.0.into()))
}

/// `sequence` increases with each note of the transaction.
pub fn write(txn: &Transaction, database: Oid, sequence: u64, command: CommandId, kind: Kind) -> SqlResult<()> {
    put(txn, key(txn, database, sequence), command, kind)
}

/// `None` for a kind that a newer build has introduced.
pub fn decode(value: &[u8]) -> SqlResult<Option<Kind>> {
    let corrupt = |_| SqlError::new(sqlstate::DATA_CORRUPTED, "a change note cannot be decoded");
    Ok(Note::decode(value).map_err(corrupt)?.kind)
}

/// A part of a transaction. All its writes to one table are sent under the same publications.
pub struct Phase<'t> {
    txn: &'t Transaction,
    database: Oid,
    /// The count of earlier phases.
    pub number: u32,
    pub first_command: CommandId,
}

impl<'t> Phase<'t> {
    /// It is found from the notes, so a rollback to a savepoint returns to the phase of that time.
    pub fn current(txn: &'t Transaction, database: Oid) -> SqlResult<Phase<'t>> {
        let mut phase = Phase { txn, database, number: 0, first_command: CommandId::default() };
        while let Some(command) = txn.first_writer(&Key::from(phase.end_key()))? {
            (phase.number, phase.first_command) = (phase.number + 1, command);
        }
        Ok(phase)
    }

    /// No key of an index is a prefix of another, so the copies sort by key, and then by phase.
    pub fn copy(&self, written: &[u8], value: Option<&[u8]>) -> SqlResult<()> {
        let mut key = key(self.txn, self.database, COPIES);
        key.extend_from_slice(written);
        put_uint(&mut key, u64::from(self.number));
        let copy = CopiedWrite { phase: self.number, key: written.to_vec(), value: value.map(<[u8]>::to_vec) };
        put(self.txn, key, CommandId::default(), Kind::CopiedWrite(copy))
    }

    /// `sequence` is as for [`write()`].
    pub fn end(self, sequence: u64, tables: Vec<u32>, descriptors: Vec<DescriptorVersions>) -> SqlResult<()> {
        let [next_note, copy_prefix] = [sequence, COPIES].map(|last| key(self.txn, self.database, last));
        // A stream gives the catalogs of the phase and of its departures timestamps just below the commit.
        self.txn.reserve_positions(2);
        let end = PhaseEnd { next_note, copy_prefix, tables, descriptors };
        put(self.txn, self.end_key(), self.txn.next_command(), Kind::PhaseEnd(end))
    }

    fn end_key(&self) -> Vec<u8> {
        let mut key = key(self.txn, self.database, PHASE_ENDS);
        put_uint(&mut key, u64::from(self.number));
        key
    }
}

fn key(txn: &Transaction, database: Oid, sequence: u64) -> Vec<u8> {
    let mut key = span_of(database).start.to_vec();
    put_uint(&mut key, txn.id().0);
    put_uint(&mut key, sequence);
    key
}

fn put(txn: &Transaction, key: Vec<u8>, command: CommandId, kind: Kind) -> SqlResult<()> {
    let note = Note { command: command.0, kind: Some(kind) };
    Ok(txn.put(key.into(), Some(note.encode_to_vec().into()), false)?)
}
