//! Advances the counters in a stored descriptor past all ids that lost versions of it can have allocated.

use keyspace::{FIRST_USER_TABLE, IndexId};

use super::FORMAT;
use super::record::{Value, put_field, take_field};
use crate::descriptor::{ColumnId, Descriptor, DescriptorKind};

/// The tags of these fields in a relation.
const NEXT_COLUMN: u64 = 8;
const NEXT_INDEX: u64 = 10;

/// A relation has at most 1600 columns, including the dropped ones.
const SKIPPED_COLUMNS: u32 = 2048;

/// From this id on, a relation takes the ids of its indexes from the cluster's storage ids.
const END_OF_OWN_INDEXES: IndexId = IndexId(FIRST_USER_TABLE.0);

impl Descriptor {
    /// The encoded descriptor of a relation, changed so that no new column or index gets the id of one that a lost version had.
    /// All other fields keep their bytes, whichever release wrote them. `None` if the bytes do not describe a relation.
    pub fn skip_ids(bytes: &[u8]) -> Option<Vec<u8>> {
        let header = [FORMAT, DescriptorKind::Relation as u8];
        let mut rest = bytes.strip_prefix(&header[..])?;
        let mut out = header.to_vec();
        while !rest.is_empty() {
            let start = rest;
            let (tag, body) = take_field(&mut rest)?;
            match tag {
                NEXT_COLUMN => {
                    let next = <ColumnId as Value>::decode(body)?;
                    put_field(tag, &ColumnId(next.0.checked_add(SKIPPED_COLUMNS)?), &mut out);
                }
                NEXT_INDEX => put_field(tag, &<IndexId as Value>::decode(body)?.max(END_OF_OWN_INDEXES), &mut out),
                _ => out.extend_from_slice(&start[..start.len() - rest.len()]),
            }
        }
        Some(out)
    }
}
