//! The references with which a [row](crate::rows) names the large values that are stored outside it.
//!
//! ```text
//! row       = version byte 2, uint(bytes of the references), references, the other columns as in version 1
//! reference = uint(column id), 16 bytes of value id, uint(length), uint(count), count pairs of type OIDs
//! ```
//!
//! Only a row with references has version 2. A reference is not a kind of [stored](crate::stored) value, so a reader that
//! does not expect one fails, and cannot take it for the value.

use crate::Oid;
use crate::stored_parts::{Malformed, put_body, put_uint, tag, take_array, take_body, take_count, take_u8, take_uint};

/// The versions of a row without references, and of one with some.
pub(crate) const PLAIN: u8 = 1;
const WITH_REFERENCES: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    pub column: u32,
    /// No other value ever has this id, and the value never changes.
    pub id: [u8; 16],
    /// The bytes of the value's stored form, before compression.
    pub length: usize,
    /// The user-defined types within the value: the OID with which it was written, and the present one. A restore
    /// replaces the second, and so can copy the value without decoding it.
    pub types: Vec<(Oid, Oid)>,
}

#[inline]
pub fn has_references(row: &[u8]) -> bool {
    row.first() == Some(&WITH_REFERENCES)
}

/// The references of a row by ascending column id, and its other columns.
pub fn split(mut row: &[u8]) -> Result<(Vec<Reference>, &[u8]), Malformed> {
    let mut header = match take_u8(&mut row)? {
        PLAIN => &[][..],
        WITH_REFERENCES => take_body(&mut row)?,
        _ => return Err(Malformed),
    };
    let mut references = Vec::new();
    while !header.is_empty() {
        references.push(Reference::take(&mut header)?);
    }
    Ok((references, row))
}

/// Begins a row with these references, which may be none. Its other columns follow.
pub fn start(out: &mut Vec<u8>, references: &[Reference]) {
    assert!(references.is_sorted_by(|a, b| a.column < b.column), "references ascend by column");
    if references.is_empty() {
        return out.push(PLAIN);
    }
    let mut header = Vec::new();
    references.iter().for_each(|reference| reference.put(&mut header));
    out.push(WITH_REFERENCES);
    put_body(out, &header);
}

/// Whether a stored value is of a variable-length type, and has at least `threshold` bytes.
pub fn is_large(value: &[u8], threshold: usize) -> bool {
    value.len() >= threshold
        && matches!(value, [tag::TEXT | tag::BYTEA | tag::JSONB | tag::ARRAY | tag::RECORD | tag::CUSTOM, ..])
}

impl Reference {
    fn put(&self, out: &mut Vec<u8>) {
        put_uint(out, u64::from(self.column));
        out.extend_from_slice(&self.id);
        put_uint(out, self.length as u64);
        put_uint(out, self.types.len() as u64);
        for (written, present) in &self.types {
            put_uint(out, u64::from(written.0));
            put_uint(out, u64::from(present.0));
        }
    }

    fn take(input: &mut &[u8]) -> Result<Reference, Malformed> {
        let (column, id, length) = (take_u32(input)?, take_array(input)?, take_u32(input)? as usize);
        let mut types = Vec::new();
        for _ in 0..take_count(input)? {
            types.push((Oid(take_u32(input)?), Oid(take_u32(input)?)));
        }
        Ok(Reference { column, id, length, types })
    }
}

fn take_u32(input: &mut &[u8]) -> Result<u32, Malformed> {
    u32::try_from(take_uint(input)?).map_err(|_| Malformed)
}
