//! Transaction records, the authority on whether a transaction is committed. A record is stored in the range of the
//! transaction's anchor key.

use keyspace::{Key, Span, Timestamp, TxnId};
use storage::{Batch, Family, Snapshot, entries_end};

use crate::codec::{Reader, put_bytes};
use crate::{Error, Result};

const FORMAT: u8 = 1;
const PENDING: u8 = 1;
const STAGING: u8 = 2;
const COMMITTED: u8 = 3;
const ABORTED: u8 = 4;
const PREPARED: u8 = 5;

/// Pending → Staging or Prepared → Committed, or Aborted from any undecided state. A decision is final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The transaction has intents and has sent a heartbeat.
    Pending,
    /// Only a client decides the transaction, by writing the row at its anchor.
    Prepared,
    /// The transaction is implicitly committed once each of `keys` has its intent at `at`.
    Staging {
        at: Timestamp,
        attempt: u32,
        keys: Vec<Key>,
    },
    Committed {
        at: Timestamp,
        /// True if all its intents are resolved, so that the record may be collected below the GC threshold.
        resolved: bool,
    },
    Aborted,
}

pub fn get_record(snapshot: &dyn Snapshot, anchor: &[u8], txn: TxnId) -> Result<Option<Record>> {
    let stored = snapshot.get(Family::Txns, &record_key(anchor, txn))?;
    stored.map(|stored| Record::decode(&stored)).transpose()
}

pub fn put_record(batch: &mut Batch, anchor: &[u8], txn: TxnId, record: &Record) {
    batch.put(Family::Txns, record_key(anchor, txn), record.encode());
}

pub fn remove_record(batch: &mut Batch, anchor: &[u8], txn: TxnId) {
    batch.delete(Family::Txns, record_key(anchor, txn));
}

/// The records whose anchors are in `span`.
pub fn records(snapshot: &dyn Snapshot, span: &Span) -> Result<Vec<(Key, TxnId, Record)>> {
    records_from(snapshot, span, &span.start, usize::MAX)
}

/// At most `records_max` of them, from the [`record_key`] `from` on.
pub(crate) fn records_from(
    snapshot: &dyn Snapshot,
    span: &Span,
    from: &[u8],
    records_max: usize,
) -> Result<Vec<(Key, TxnId, Record)>> {
    let mut records = Vec::new();
    let mut iter = snapshot.iter(Family::Txns, from, &entries_end(&span.end));
    iter.seek(from)?;
    while iter.valid() && records.len() < records_max {
        let (anchor, txn) = split_record_key(iter.key())?;
        if span.contains(anchor) {
            records.push((anchor.into(), txn, Record::decode(iter.value())?));
        }
        iter.next()?;
    }
    Ok(records)
}

pub fn record_key(anchor: &[u8], txn: TxnId) -> Vec<u8> {
    assert!(!anchor.is_empty(), "the empty key is only a bound");
    [anchor, &txn.0.to_be_bytes()].concat()
}

pub fn split_record_key(record_key: &[u8]) -> Result<(&[u8], TxnId)> {
    match record_key.split_last_chunk::<8>() {
        Some((anchor, txn)) if !anchor.is_empty() => Ok((anchor, TxnId(u64::from_be_bytes(*txn)))),
        _ => Err(Error::Corrupt("the key of a transaction record is too short".to_owned())),
    }
}

impl Record {
    /// True if the transaction is committed or aborted.
    pub fn is_decided(&self) -> bool {
        matches!(self, Record::Committed { .. } | Record::Aborted)
    }

    /// Like [`Record::is_decided`] for an encoded record, whose keys it does not decode.
    pub fn is_stored_decided(stored: &[u8]) -> Result<bool> {
        Ok(!stored.starts_with(&[FORMAT, STAGING]) && Record::decode(stored)?.is_decided())
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut stored = vec![FORMAT];
        match self {
            Record::Pending => stored.push(PENDING),
            Record::Prepared => stored.push(PREPARED),
            Record::Staging { at, attempt, keys } => {
                stored.push(STAGING);
                stored.extend_from_slice(&at.0.to_be_bytes());
                stored.extend_from_slice(&attempt.to_be_bytes());
                for key in keys {
                    put_bytes(&mut stored, key);
                }
            }
            Record::Committed { at, resolved } => {
                stored.push(COMMITTED);
                stored.extend_from_slice(&at.0.to_be_bytes());
                stored.push(u8::from(*resolved));
            }
            Record::Aborted => stored.push(ABORTED),
        }
        stored
    }

    pub fn decode(stored: &[u8]) -> Result<Record> {
        let mut reader = Reader::new("a transaction record", stored);
        reader.expect_version(FORMAT)?;
        let record = match reader.u8()? {
            PENDING => Record::Pending,
            PREPARED => Record::Prepared,
            STAGING => {
                let at = Timestamp(reader.u64()?);
                let attempt = reader.u32()?;
                let mut keys = Vec::new();
                while !reader.is_empty() {
                    keys.push(reader.bytes()?.into());
                }
                Record::Staging { at, attempt, keys }
            }
            COMMITTED => Record::Committed { at: Timestamp(reader.u64()?), resolved: reader.flags(1)? == 1 },
            ABORTED => Record::Aborted,
            state => return Err(reader.corrupt(&format!("has the unknown state {state}"))),
        };
        reader.expect_end()?;
        Ok(record)
    }
}
