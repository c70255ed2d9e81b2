//! Exporting and importing the state of a range in chunks, for raft snapshots.
//!
//! A chunk is a checksum, a format byte and entries, each with its column family. Every entry is checked against the
//! spans, so a snapshot never writes outside its range.

use bytes::Bytes;
use keyspace::{Span, SpanSet};
use storage::{Batch, Family, Snapshot, entries_end};

use crate::codec::{Reader, put_bytes};
use crate::record::split_record_key;
use crate::version::split_data_key;
use crate::{Error, Result};

const FORMAT: u8 = 1;
/// The column families, in the order in which they are sent.
const FAMILIES: [Family; 3] = [Family::Data, Family::Intents, Family::Txns];

/// Where the next chunk begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    family: Family,
    /// The position of a span in its set.
    span: usize,
    /// The first entry to send, of this family and span.
    entry: Bytes,
}

impl Cursor {
    /// The cursor for the first chunk.
    pub fn start() -> Cursor {
        Cursor { family: FAMILIES[0], span: 0, entry: Bytes::new() }
    }
}

/// A chunk of about `bytes_max` bytes (at least one entry, if there is one) and where the next begins.
pub fn export_chunk(
    snapshot: &dyn Snapshot,
    spans: &SpanSet,
    cursor: &Cursor,
    bytes_max: usize,
) -> Result<(Bytes, Option<Cursor>)> {
    let mut chunk = vec![0; 4];
    chunk.push(FORMAT);
    let families = FAMILIES.into_iter().skip_while(|family| *family != cursor.family);
    let parts = families.flat_map(|family| spans.iter().enumerate().map(move |span| (family, span)));
    let mut from = &cursor.entry[..];
    for (family, (position, span)) in parts.skip(cursor.span) {
        let mut iter = snapshot.iter(family, &span.start, &family_end(family, span));
        iter.seek(std::mem::take(&mut from).max(&span.start[..]))?;
        while iter.valid() {
            if span.contains(entry_owner(family, iter.key())?) {
                if chunk.len() >= bytes_max.max(6) {
                    let entry = Bytes::copy_from_slice(iter.key());
                    return Ok((seal(chunk), Some(Cursor { family, span: position, entry })));
                }
                chunk.push(family as u8);
                put_bytes(&mut chunk, iter.key());
                put_bytes(&mut chunk, iter.value());
            }
            iter.next()?;
        }
    }
    Ok((seal(chunk), None))
}

pub struct ChunkEntry<'c> {
    pub family: Family,
    /// The span of the range that the entry belongs to.
    pub span: &'c Span,
    pub key: &'c [u8],
    pub value: &'c [u8],
}

/// Visits the entries of a chunk: the versions first, and each family in key order.
pub fn read_chunk<'c>(
    chunk: &'c [u8],
    spans: &'c SpanSet,
    mut visit: impl FnMut(ChunkEntry<'c>) -> Result<()>,
) -> Result<()> {
    let mut reader = Reader::new("a snapshot chunk", chunk);
    let sum = reader.u32()?;
    if sum != crc32fast::hash(chunk.get(4..).unwrap_or_default()) {
        return Err(reader.corrupt("has a bad checksum"));
    }
    reader.expect_version(FORMAT)?;
    while !reader.is_empty() {
        let family = Family::from_u8(reader.u8()?)
            .filter(|family| FAMILIES.contains(family))
            .ok_or_else(|| reader.corrupt("names an unknown family"))?;
        let (key, value) = (reader.bytes()?, reader.bytes()?);
        let span = spans.span_at(entry_owner(family, key)?);
        visit(ChunkEntry {
            family,
            span: span.ok_or_else(|| reader.corrupt("has a key outside its span"))?,
            key,
            value,
        })?;
    }
    Ok(())
}

/// Removes the whole state of a span that is no longer read. Its bounds must be keys, prefixes or ends of prefixes, as
/// those of ranges are.
pub fn clear_span(span: &Span, batch: &mut Batch) {
    for family in FAMILIES {
        batch.delete_range(family, span.start.to_bytes(), span.end.to_bytes());
    }
}

/// The key that an entry belongs to, which determines its range.
fn entry_owner(family: Family, entry: &[u8]) -> Result<&[u8]> {
    match family {
        Family::Data => Ok(split_data_key(entry)?.0),
        Family::Txns => Ok(split_record_key(entry)?.0),
        Family::Intents => Ok(entry),
        Family::Local => Err(Error::Corrupt("a family that is not part of a span's state".to_owned())),
    }
}

fn family_end(family: Family, span: &Span) -> Vec<u8> {
    if family == Family::Intents { span.end.to_vec() } else { entries_end(&span.end) }
}

fn seal(mut chunk: Vec<u8>) -> Bytes {
    let sum = crc32fast::hash(&chunk[4..]);
    chunk[..4].copy_from_slice(&sum.to_be_bytes());
    chunk.into()
}
