//! Translates the keys and rows of a [`Delta`]'s source into those of its storage.

use std::collections::BTreeMap;

use bytes::Bytes;
use keyspace::branch::index_of;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key};
use sqlstate::{SqlError, SqlResult};
use types::Oid;
use types::stored::remap_row;

use crate::archive::Delta;
use crate::selection::translate;

/// The key with another storage id.
pub(crate) fn in_storage(mut key: &[u8], storage: u64) -> Key {
    let mut moved = Vec::with_capacity(key.len() + 8);
    put_uint(&mut moved, storage);
    take_uint(&mut key);
    moved.extend_from_slice(key);
    moved.into()
}

/// The delta of each storage.
pub(crate) fn by_storage<'d>(deltas: impl IntoIterator<Item = &'d Delta>) -> BTreeMap<u64, &'d Delta> {
    deltas.into_iter().map(|delta| (delta.storage, delta)).collect()
}

impl Delta {
    /// True if the key, of the storage or of its source, is in one of the indexes.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        index_of(key).is_some_and(|index| self.indexes.contains(&index.0))
    }

    /// A version of the source as the storage inherits it.
    pub(crate) fn inherit(&self, key: &[u8], value: Option<Bytes>) -> SqlResult<(Key, Option<Bytes>)> {
        // The references in the rows translate the types within large values.
        let has_types = !self.types.is_empty() && index_of(key) != Some(IndexId::LARGE_VALUES);
        let value = match value {
            Some(row) if has_types && !row.is_empty() => {
                let malformed = |_| SqlError::new(sqlstate::DATA_CORRUPTED, "a row of a branch cannot be decoded");
                Some(Bytes::from(remap_row(&row, &mut |oid| translate(&self.types, oid)).map_err(malformed)?))
            }
            value => value,
        };
        Ok((in_storage(key, self.storage), value))
    }

    /// The rows that the storage inherits through its source, whose own delta is `older`.
    pub(crate) fn through(&self, older: &Delta) -> Delta {
        let mut types = self.types.clone();
        types.extend(older.types.iter().map(|(from, to)| (*from, translate(&self.types, Oid(*to)).0)));
        let indexes = self.indexes.iter().copied().filter(|index| older.indexes.contains(index)).collect();
        Delta { source: older.source, at: older.at, indexes, types, ..*self }
    }
}
