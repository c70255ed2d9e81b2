//! Change notes: what logical replication needs to know of a transaction, and cannot tell from the versions of its rows.
//!
//! A note is an ordinary write, so it commits and rolls back with its transaction. Streams read it from the MVCC history,
//! so it can be deleted at any time after its commit.
//!
//! ```text
//! key = database, transaction, sequence
//!     | database, transaction, REWRITES, the new storage id
//!     | database, transaction, REPEATS, the written key
//!     | database, transaction, PHASE_ENDS, phase
//!     | database, transaction, COPIES, the written key, phase
//! ```

use catalog::TableDescriptor;
use keyspace::encoding::put_uint;
use keyspace::{IndexId, Key, Span, TableId, index_span, table_span};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{CommandId, Transaction};
use types::Oid;

pub use self::proto::note::Kind;
pub use self::proto::{
    CopiedWrite, DeletedRow, Departure, DescriptorVersions, InterimRow, KeyChange, KeyChanges, LogicalMessage, Note,
    PhaseEnd, RepeatedWrite, Rewrite, Truncation,
};

mod proto {
    include!(concat!(env!("OUT_DIR"), "/cairn.changes.v1.rs"));
}

/// It follows all user tables, because the system range could not split as the notes grow.
const TABLE: TableId = catalog::LAST_RESERVED_STORAGE;

/// Tags that take the position of the sequence number in a key. No sequence number is this high.
const REWRITES: u64 = u64::MAX - 3;
const REPEATS: u64 = u64::MAX - 2;
const PHASE_ENDS: u64 = u64::MAX - 1;
const COPIES: u64 = u64::MAX;

/// The writes that are read from the transaction's buffer at a time.
const PAGE_KEYS: usize = 128;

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

/// Fails unless a note may have keys or rows of the table. Notes are stored without regard to its constraints.
pub fn check_may_hold_rows(table: &TableDescriptor) -> SqlResult<()> {
    if !table.is_constrained() {
        return Ok(());
    }
    Err(SqlError::not_supported(format!("logical replication of this change of table \"{}\"", table.name))
        .with_detail("It would store rows of the table outside its constraints.")
        .with_hint(
            "Replace a change of the primary key by DELETE and INSERT, write each row once in a transaction, and change the schema \
             in a transaction of its own.",
        ))
}

/// `None` for a kind that a newer build has introduced.
pub fn decode(value: &[u8]) -> SqlResult<Option<Kind>> {
    let corrupt = |_| SqlError::new(sqlstate::DATA_CORRUPTED, "a change note cannot be decoded");
    Ok(Note::decode(value).map_err(corrupt)?.kind)
}

/// Visits the last write to each key in `span` that the command `since` or a later one has written.
pub async fn visit_writes(
    txn: &Transaction,
    since: CommandId,
    span: Span,
    mut visit: impl FnMut(&[u8], Option<&[u8]>) -> SqlResult<()> + Send,
) -> SqlResult<()> {
    let mut rest = txn.writes().may_have_writes_since(since, &span).then_some(span);
    while let Some(span) = rest {
        let page = txn.writes().writes_since(since, &span, PAGE_KEYS)?;
        page.entries.iter().try_for_each(|(key, value)| visit(key, value.as_deref()))?;
        rest = page.rest;
        txn::yield_now().await;
    }
    Ok(())
}

/// Call it after the transaction's last write. A stream finds the writes that have no copy by comparing each committed row with
/// its last copy, so this notes those that leave no difference.
pub async fn note_repeated_writes(txn: &Transaction, database: Oid) -> SqlResult<()> {
    let ends = phase_ends(txn, database)?;
    if ends.is_empty() {
        return Ok(());
    }
    let note = |CopiedWrite { phase, key: written, value }: CopiedWrite| -> SqlResult<()> {
        let Some(end) = ends.get(phase as usize) else { return Ok(()) };
        if txn.writes().write_since(*end, &written)?.is_some_and(|last| last.as_deref() == value.as_deref()) {
            let key = [&key(txn, database, REPEATS)[..], &written[..]].concat();
            put(txn, key, CommandId::default(), Kind::RepeatedWrite(RepeatedWrite { key: written }))?;
        }
        Ok(())
    };
    let mut previous: Option<CopiedWrite> = None;
    let visit = |_: &[u8], value: Option<&[u8]>| -> SqlResult<()> {
        let Some(Kind::CopiedWrite(copy)) = value.map(decode).transpose()?.flatten() else { return Ok(()) };
        if let Some(last) = previous.take().filter(|previous| previous.key != copy.key) {
            note(last)?;
        }
        previous = Some(copy);
        Ok(())
    };
    visit_writes(txn, CommandId::default(), Span::prefix(key(txn, database, COPIES).into()), visit).await?;
    previous.map_or(Ok(()), note)
}

/// A part of a transaction. All its writes to one table are sent under the same definition and publications.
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
        let ends = phase_ends(txn, database)?;
        Ok(Phase { txn, database, number: ends.len() as u32, first_command: ends.last().copied().unwrap_or_default() })
    }

    /// The first command whose writes in `span` have no copies. A statement that ends a phase does not copy the storage that it fills.
    pub fn first_uncopied(&self, span: &Span) -> SqlResult<CommandId> {
        if !self.txn.writes().owns(span) {
            return Ok(self.first_command);
        }
        let prefix = key(self.txn, self.database, COPIES);
        let [start, end] = [&span.start, &span.end].map(|key| Key::from([&prefix[..], &key[..]].concat()));
        let copies = self.txn.writes().writes_since(CommandId::default(), &Span::new(start, end), 1)?.entries;
        Ok(if copies.is_empty() { CommandId::default() } else { self.first_command })
    }

    /// Records that all rows so far in `storage` are only the result of a rewrite.
    pub fn note_rewrite(&self, storage: TableId) -> SqlResult<()> {
        put(self.txn, self.rewrite_key(storage), self.txn.next_command(), Kind::Rewrite(Rewrite {}))
    }

    /// The command that follows the noted rewrite into `storage`.
    pub fn after_rewrite(&self, storage: TableId) -> SqlResult<Option<CommandId>> {
        Ok(self.txn.writes().first_writer(&Key::from(self.rewrite_key(storage)))?)
    }

    fn rewrite_key(&self, storage: TableId) -> Vec<u8> {
        let mut key = key(self.txn, self.database, REWRITES);
        put_uint(&mut key, storage.0);
        key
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
        put(self.txn, end_key(self.txn, self.database, self.number), self.txn.next_command(), Kind::PhaseEnd(end))
    }
}

/// The first command after each phase that has ended.
fn phase_ends(txn: &Transaction, database: Oid) -> SqlResult<Vec<CommandId>> {
    let mut ends = Vec::new();
    while let Some(command) = txn.writes().first_writer(&Key::from(end_key(txn, database, ends.len() as u32)))? {
        ends.push(command);
    }
    Ok(ends)
}

fn end_key(txn: &Transaction, database: Oid, phase: u32) -> Vec<u8> {
    let mut key = key(txn, database, PHASE_ENDS);
    put_uint(&mut key, u64::from(phase));
    key
}

fn key(txn: &Transaction, database: Oid, sequence: u64) -> Vec<u8> {
    let mut key = span_of(database).start.to_vec();
    put_uint(&mut key, txn.id().0);
    put_uint(&mut key, sequence);
    key
}

fn put(txn: &Transaction, key: Vec<u8>, command: CommandId, kind: Kind) -> SqlResult<()> {
    let note = Note { command: command.0, kind: Some(kind) };
    Ok(txn.writes().put(key.into(), Some(note.encode_to_vec().into()), false)?)
}
