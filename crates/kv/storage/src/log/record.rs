//! The records in a segment. Integers are little-endian.
//!
//! ```text
//!   CRC-32 (4) │ length of the body (4) │ kind (1) │ body
//! ```
//!
//! The top bit of the kind marks the last record of a batch. The checksum covers the rest of the record and its position, so
//! a block that the disk has misplaced is detected too.
//!
//! The next bit marks a body that is [sealed](Keyring::seal). The checksum covers its ciphertext.

use bytes::{Buf, BufMut, Bytes};

use crate::encryption::Keyring;
use crate::{Family, LogChange, LogEntry, Operation};

/// A position in the log. Segments are numbered from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub segment: u32,
    pub offset: u64,
}

impl Position {
    pub const MAX: Position = Position { segment: u32::MAX, offset: u64::MAX };

    pub fn start_of(segment: u32) -> Position {
        Position { segment, offset: 0 }
    }

    pub fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..4].copy_from_slice(&self.segment.to_le_bytes());
        bytes[4..].copy_from_slice(&self.offset.to_le_bytes());
        bytes
    }

    pub fn from_bytes(mut bytes: &[u8]) -> Option<Position> {
        Some(Position { segment: bytes.try_get_u32_le().ok()?, offset: bytes.try_get_u64_le().ok()? })
    }
}

/// Where a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    pub segment: u32,
    pub len: u32,
    pub offset: u64,
}

impl Location {
    pub fn start(self) -> Position {
        Position { segment: self.segment, offset: self.offset }
    }

    pub fn end(self) -> Position {
        Position { segment: self.segment, offset: self.offset + u64::from(self.len) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A change of a range's log.
    Change(u64, LogChange),
    /// A copy of an entry whose segment is being purged. Unlike an append, it leaves later entries alone.
    Moved(u64, LogEntry),
    /// A write to a column family.
    State(Operation),
    /// The segments below this one are no longer needed.
    Purged(u32),
    /// The log continues in the next segment.
    End,
}

const HEADER_LEN: usize = 4 + 4 + 1;
/// The bytes of an entry's record besides its data: the header, range, index, term and kind.
pub const ENTRY_OVERHEAD: usize = HEADER_LEN + 8 + 8 + 8 + 1;

const ENDS_BATCH: u8 = 0x80;
const SEALED: u8 = 0x40;
const APPEND: u8 = 1;
const HARD_STATE: u8 = 2;
const TRUNCATE: u8 = 3;
const RESET: u8 = 4;
const ERASE: u8 = 5;
const MOVED: u8 = 6;
const PUT: u8 = 7;
const DELETE: u8 = 8;
const DELETE_RANGE: u8 = 9;
const PURGED: u8 = 10;
const END: u8 = 11;

/// A record that was read back.
pub struct Decoded {
    pub record: Record,
    pub location: Location,
    pub ends_batch: bool,
}

impl Record {
    /// Appends the record to `out`, for the position `at`.
    pub fn encode(&self, at: Position, ends_batch: bool, keyring: Option<&Keyring>, out: &mut Vec<u8>) -> Location {
        let start = out.len();
        out.put_bytes(0, HEADER_LEN);
        let mut kind = self.put_body(out) | if ends_batch { ENDS_BATCH } else { 0 };
        if let Some(keyring) = keyring {
            kind |= SEALED;
            keyring.seal(at.to_bytes(), kind, out, start + HEADER_LEN);
        }
        let record = &mut out[start..];
        let len = u32::try_from(record.len()).expect("entries and values are below 4 GiB");
        record[4..8].copy_from_slice(&(len - HEADER_LEN as u32).to_le_bytes());
        record[8] = kind;
        let sum = checksum(at, &record[4..]);
        record[..4].copy_from_slice(&sum.to_le_bytes());
        Location { segment: at.segment, len, offset: at.offset }
    }

    /// Decodes the record that `bytes`, which are at the position `at`, start with. `None` if it is torn or damaged.
    pub fn decode(at: Position, bytes: &[u8], keyring: Option<&Keyring>) -> Option<Decoded> {
        let mut header = bytes.get(..HEADER_LEN)?;
        let (sum, len, kind) = (header.get_u32_le(), header.get_u32_le(), header.get_u8());
        let len = len.checked_add(HEADER_LEN as u32)?;
        let bytes = bytes.get(..len as usize).filter(|bytes| checksum(at, &bytes[4..]) == sum)?;
        let body = &bytes[HEADER_LEN..];
        let unsealed = if kind & SEALED == 0 { None } else { Some(keyring?.unseal(at.to_bytes(), kind, body)?) };
        Some(Decoded {
            record: Record::read_body(kind & !(ENDS_BATCH | SEALED), unsealed.as_deref().unwrap_or(body))?,
            location: Location { segment: at.segment, len, offset: at.offset },
            ends_batch: kind & ENDS_BATCH != 0,
        })
    }

    /// Returns the kind.
    fn put_body(&self, out: &mut Vec<u8>) -> u8 {
        match self {
            Record::Change(range, change) => {
                out.put_u64_le(*range);
                put_change(change, out)
            }
            Record::Moved(range, entry) => {
                out.put_u64_le(*range);
                put_entry(entry, out);
                MOVED
            }
            Record::State(operation) => put_operation(operation, out),
            Record::Purged(first) => {
                out.put_u32_le(*first);
                PURGED
            }
            Record::End => END,
        }
    }

    fn read_body(kind: u8, mut body: &[u8]) -> Option<Record> {
        Some(match kind {
            PUT | DELETE | DELETE_RANGE => Record::State(read_operation(kind, body)?),
            PURGED => Record::Purged(body.try_get_u32_le().ok()?),
            END => Record::End,
            MOVED => Record::Moved(body.try_get_u64_le().ok()?, read_entry(body)?),
            _ => Record::Change(body.try_get_u64_le().ok()?, read_change(kind, body)?),
        })
    }
}

fn checksum(at: Position, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&at.to_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

fn put_change(change: &LogChange, out: &mut Vec<u8>) -> u8 {
    match change {
        LogChange::Append(entry) => put_entry(entry, out),
        LogChange::HardState(state) => out.put_slice(state),
        LogChange::Truncate { index, term } | LogChange::Reset { index, term } => {
            out.put_u64_le(*index);
            out.put_u64_le(*term);
        }
        LogChange::Erase => {}
    }
    match change {
        LogChange::Append(_) => APPEND,
        LogChange::HardState(_) => HARD_STATE,
        LogChange::Truncate { .. } => TRUNCATE,
        LogChange::Reset { .. } => RESET,
        LogChange::Erase => ERASE,
    }
}

fn read_change(kind: u8, mut body: &[u8]) -> Option<LogChange> {
    Some(match kind {
        APPEND => LogChange::Append(read_entry(body)?),
        HARD_STATE => LogChange::HardState(Bytes::copy_from_slice(body)),
        TRUNCATE => LogChange::Truncate { index: body.try_get_u64_le().ok()?, term: body.try_get_u64_le().ok()? },
        RESET => LogChange::Reset { index: body.try_get_u64_le().ok()?, term: body.try_get_u64_le().ok()? },
        ERASE => LogChange::Erase,
        _ => return None,
    })
}

fn put_entry(entry: &LogEntry, out: &mut Vec<u8>) {
    out.put_u64_le(entry.index);
    out.put_u64_le(entry.term);
    out.put_u8(entry.kind);
    out.put_slice(&entry.data);
}

fn read_entry(mut body: &[u8]) -> Option<LogEntry> {
    let (index, term, kind) = (body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?, body.try_get_u8().ok()?);
    Some(LogEntry { index, term, kind, data: Bytes::copy_from_slice(body) })
}

fn put_operation(operation: &Operation, out: &mut Vec<u8>) -> u8 {
    let (kind, first, second) = match operation {
        Operation::Put { key, value, .. } => (PUT, key, &value[..]),
        Operation::Delete { key, .. } => (DELETE, key, &[][..]),
        Operation::DeleteRange { start, end, .. } => (DELETE_RANGE, start, &end[..]),
    };
    out.put_u8(operation.family() as u8);
    out.put_u64_le(first.len() as u64);
    out.put_slice(first);
    out.put_slice(second);
    kind
}

fn read_operation(kind: u8, mut body: &[u8]) -> Option<Operation> {
    let family = Family::from_u8(body.try_get_u8().ok()?)?;
    let len = usize::try_from(body.try_get_u64_le().ok()?).ok()?;
    let (first, second) = body.split_at_checked(len)?;
    let (first, second) = (Bytes::copy_from_slice(first), Bytes::copy_from_slice(second));
    Some(match kind {
        PUT => Operation::Put { family, key: first, value: second },
        DELETE => Operation::Delete { family, key: first },
        _ => Operation::DeleteRange { family, start: first, end: second },
    })
}
