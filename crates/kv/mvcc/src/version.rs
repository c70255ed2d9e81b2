//! One committed version of a key: `key ++ !timestamp` → format, flags, writer, value.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, Timestamp, TxnId};
use storage::{Batch, Family, Operation, SUFFIX_LEN};

use crate::codec::Reader;
use crate::{Error, Result};

const FORMAT: u8 = 1;
const DELETED: u8 = 1;
const CHANGES_KEY: u8 = 2;
/// Format, flags, writer.
pub const HEADER_LEN: usize = 1 + 1 + 8;

/// A version's metadata, without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionHead {
    /// The commit timestamp.
    pub at: Timestamp,
    /// The transaction that wrote it.
    pub writer: TxnId,
    pub deleted: bool,
    /// True if the row was deleted or one of its key columns changed, which conflicts with KEY SHARE (rule 20).
    pub changes_key: bool,
}

/// A version that is not a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub value: Bytes,
    pub at: Timestamp,
    pub writer: TxnId,
}

/// Writes a version; `None` deletes.
pub fn put_version(
    batch: &mut Batch,
    key: &[u8],
    at: Timestamp,
    writer: TxnId,
    value: Option<&[u8]>,
    changes_key: bool,
) {
    assert!(!key.is_empty(), "the empty key is only a bound");
    let header = header(writer, value.is_none(), changes_key);
    batch.put_parts(Family::Data, &[key, &suffix(at)], &[&header, value.unwrap_or_default()]);
}

/// Appends a version in its stored form.
#[inline]
pub fn append_version(stored: &mut Vec<u8>, writer: TxnId, value: Option<&[u8]>, changes_key: bool) {
    stored.extend_from_slice(&header(writer, value.is_none(), changes_key));
    stored.extend_from_slice(value.unwrap_or_default());
}

#[inline]
fn header(writer: TxnId, is_deletion: bool, changes_key: bool) -> [u8; HEADER_LEN] {
    let mut header = [FORMAT; HEADER_LEN];
    header[1] = (if is_deletion { DELETED } else { 0 }) | (if changes_key { CHANGES_KEY } else { 0 });
    header[2..].copy_from_slice(&writer.0.to_be_bytes());
    header
}

/// The keys at which `batch` writes a version that is not a deletion.
pub fn written_rows(batch: &Batch) -> Arc<[Key]> {
    let mut rows = batch.operations().iter().filter_map(|operation| match operation {
        Operation::Put { family: Family::Data, key, value } if value[1] & DELETED == 0 => {
            Some(&key[..key.len() - SUFFIX_LEN])
        }
        _ => None,
    });
    // An iterator of a known length is collected with one allocation.
    (0..rows.clone().count()).map(|_| Key::from(rows.next().expect("the rows were counted"))).collect()
}

/// The versions that `batch` writes, deletions included.
pub fn written_versions(batch: &Batch) -> impl Iterator<Item = Result<(&[u8], VersionHead)>> {
    batch.operations().iter().filter_map(|operation| match operation {
        Operation::Put { family: Family::Data, key, value } => {
            Some(split_data_key(key).and_then(|(key, at)| Ok((key, decode_head(at, value)?))))
        }
        _ => None,
    })
}

pub fn data_key(key: &[u8], at: Timestamp) -> Vec<u8> {
    let mut data_key = Vec::with_capacity(key.len() + SUFFIX_LEN);
    data_key.extend_from_slice(key);
    data_key.extend_from_slice(&suffix(at));
    data_key
}

/// Later timestamps sort first.
pub fn suffix(at: Timestamp) -> [u8; SUFFIX_LEN] {
    (!at.0).to_be_bytes()
}

pub fn suffix_timestamp(suffix: [u8; SUFFIX_LEN]) -> Timestamp {
    Timestamp(!u64::from_be_bytes(suffix))
}

#[inline]
pub fn split_data_key(data_key: &[u8]) -> Result<(&[u8], Timestamp)> {
    match data_key.split_last_chunk::<SUFFIX_LEN>() {
        Some((key, suffix)) if !key.is_empty() => Ok((key, suffix_timestamp(*suffix))),
        _ => Err(Error::Corrupt("a key in the data is too short".to_owned())),
    }
}

/// Decodes a version's head. Its value begins after [`HEADER_LEN`] bytes.
#[inline]
pub fn decode_head(at: Timestamp, stored: &[u8]) -> Result<VersionHead> {
    // Scans spend most of their steps on this case.
    if let Some(&[FORMAT, flags @ (0 | CHANGES_KEY), ref writer @ ..]) = stored.first_chunk::<HEADER_LEN>() {
        return Ok(VersionHead {
            at,
            writer: TxnId(u64::from_be_bytes(*writer)),
            deleted: false,
            changes_key: flags != 0,
        });
    }
    decode_any_head(at, stored)
}

fn decode_any_head(at: Timestamp, stored: &[u8]) -> Result<VersionHead> {
    let mut reader = Reader::new("a version", stored);
    reader.expect_version(FORMAT)?;
    let flags = reader.flags(DELETED | CHANGES_KEY)?;
    let writer = TxnId(reader.u64()?);
    let deleted = flags & DELETED != 0;
    if deleted && !reader.is_empty() {
        return Err(reader.corrupt("deletes and has a value"));
    }
    Ok(VersionHead { at, writer, deleted, changes_key: flags & CHANGES_KEY != 0 })
}
