//! Encodes the rows of a primary index, and writes and deletes the chunks of their large values.

use std::collections::BTreeSet;

use keyspace::TableId;
use sqlstate::SqlResult;
use txn::{Snapshot, Transaction};
use types::references::{self, Reference};
use types::{Datum, Oid, UserTypeId, rows, stored};

use super::chunks::{CHUNK_BYTES, chunk_count, chunk_key, compress, storage_of};
use crate::row_format::IndexFormat;
use crate::unread::Unread;

/// The threshold under `cairn.fast_paths = eager`. Tests then have values on both sides of it.
const EAGER_BYTES: usize = 12;

/// Multiplying by this odd number is a bijection that spreads successive transactions over the ranges.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The locked row that a write replaces. It matters only if it has references.
#[derive(Clone, Copy)]
pub struct OldRow<'r> {
    pub values: &'r [Datum],
    pub stored: &'r [u8],
}

/// Writes on behalf of the command that has `snapshot`.
#[derive(Clone, Copy)]
pub struct ValueWriter<'t> {
    txn: &'t Transaction,
    snapshot: Snapshot,
    threshold: usize,
}

impl<'t> ValueWriter<'t> {
    #[inline]
    pub fn new(txn: &'t Transaction, snapshot: Snapshot) -> ValueWriter<'t> {
        let threshold = if txn.fast_paths().are_eager() { EAGER_BYTES } else { txn.knobs().large_value_bytes };
        ValueWriter { txn, snapshot, threshold }
    }

    /// Whether a row that was encoded with all its values has one that may belong outside.
    #[inline]
    pub fn has_large_value(&self, row: &[u8]) -> bool {
        let mut columns = &row[1..];
        while columns.len() >= self.threshold {
            let (_, value) = rows::take_column(&mut columns).expect("the row was just encoded");
            if references::is_large(value, self.threshold) {
                return true;
            }
        }
        false
    }

    /// Appends the value of a row's entry in `primary`, and buffers the writes of chunks that go with it.
    #[inline]
    pub fn put_row(
        &self,
        out: &mut Vec<u8>,
        primary: &IndexFormat,
        old: Option<OldRow<'_>>,
        new: &[Datum],
    ) -> SqlResult<()> {
        let old = old.filter(|old| references::has_references(old.stored));
        let is_long = |value: &Datum| match value {
            Datum::Text(text) => text.len() >= self.threshold,
            Datum::Bytea(bytes) => bytes.len() >= self.threshold,
            _ => false,
        };
        if old.is_none() && !new.iter().any(is_long) {
            let start = out.len();
            primary.put_value(out, new);
            if !self.has_large_value(&out[start..]) {
                return Ok(());
            }
            out.truncate(start);
        }
        self.put_by_column(out, primary, old, new)
    }

    /// Deletes the large values of a stored row.
    pub fn delete_row(&self, primary: &IndexFormat, stored: &[u8]) -> SqlResult<()> {
        self.delete(storage_of(primary.prefix())?, &references::split(stored)?.0)
    }

    fn put_by_column(
        &self,
        out: &mut Vec<u8>,
        primary: &IndexFormat,
        old: Option<OldRow<'_>>,
        new: &[Datum],
    ) -> SqlResult<()> {
        let storage = storage_of(primary.prefix())?;
        // Those of dropped columns stay in this list too.
        let mut unused = old.map_or(Ok(Vec::new()), |old| references::split(old.stored).map(|(outside, _)| outside))?;
        let (mut outside, mut columns, mut encoded) = (Vec::new(), Vec::new(), Vec::new());
        for &(id, position) in primary.value_columns() {
            let value = &new[position];
            if let Some((at, old)) = unused.iter().position(|it| it.column == id.0).zip(old)
                && is_unchanged(&unused[at], &old.values[position], value)
            {
                outside.push(unused.swap_remove(at));
                continue;
            }
            encoded.clear();
            stored::put(&mut encoded, &primary.stored_form(id, value));
            let is_in_key = primary.key.iter().any(|(_, at)| *at == position);
            if !is_in_key && references::is_large(&encoded, self.threshold) {
                // A client can send a longer string than any function makes.
                if matches!(value, Datum::Text(_) | Datum::Bytea(_)) {
                    value.check_size()?;
                }
                let (length, types) = (encoded.len(), user_types(value, &encoded)?);
                let reference = Reference { column: id.0, id: self.new_id(), length, types };
                self.write(storage, &reference, &encoded)?;
                outside.push(reference);
            } else {
                stored::put_uint(&mut columns, u64::from(id.0));
                columns.extend_from_slice(&encoded);
            }
        }
        references::start(out, &outside);
        out.extend_from_slice(&columns);
        self.delete(storage, &unused)
    }

    /// The values of one transaction ascend, so that a bulk load writes them as sorted runs.
    fn new_id(&self) -> [u8; 16] {
        (u128::from(self.txn.id().0.wrapping_mul(SPREAD)) << 64 | u128::from(self.txn.next_serial())).to_be_bytes()
    }

    fn write(&self, storage: TableId, reference: &Reference, encoded: &[u8]) -> SqlResult<()> {
        for (number, data) in encoded.chunks(CHUNK_BYTES).enumerate() {
            interrupt::check()?;
            let chunk = Some(compress(data).into());
            self.txn.writes().put_as(self.snapshot, chunk_key(storage, reference, number), chunk, false)?;
        }
        Ok(())
    }

    fn delete(&self, storage: TableId, values: &[Reference]) -> SqlResult<()> {
        for reference in values {
            for number in 0..chunk_count(reference) {
                self.txn.writes().put_as(self.snapshot, chunk_key(storage, reference, number), None, true)?;
            }
        }
        Ok(())
    }
}

/// Whether `new` is the value that the stored row refers to.
fn is_unchanged(reference: &Reference, old: &Datum, new: &Datum) -> bool {
    match (old.downcast::<Unread>(), new.downcast::<Unread>()) {
        (_, Some(unread)) => {
            assert_eq!(unread.reference, *reference, "an unread value stays in its row and its column");
            true
        }
        (Some(_), None) => false,
        (None, None) => old.is_identical(new),
    }
}

/// See [`Reference::types`].
fn user_types(value: &Datum, encoded: &[u8]) -> SqlResult<Vec<(Oid, Oid)>> {
    let mut found = BTreeSet::new();
    if !matches!(value, Datum::Text(_) | Datum::Bytea(_) | Datum::Jsonb(_)) {
        stored::remap_value(encoded, &mut |oid| {
            found.extend(UserTypeId::of(oid).map(|_| (oid, oid)));
            oid
        })?;
    }
    Ok(found.into_iter().collect())
}
