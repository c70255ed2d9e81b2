//! The keys and the encoding of the chunks of a large value. A chunk is a byte that names its compression, and the data.

use std::borrow::Cow;

use keyspace::{IndexId, Key, TableId, encoding};
use sqlstate::{SqlError, SqlResult};
use types::references::Reference;
use types::stored::{self, Malformed};

/// The bytes of every chunk but the last, before compression. It is part of the stored format.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

const RAW: u8 = 0;
const LZ4: u8 = 1;

pub fn chunk_count(reference: &Reference) -> usize {
    reference.length.div_ceil(CHUNK_BYTES)
}

/// The storage that a row's key, or the prefix of its index, belongs to.
pub(super) fn storage_of(mut key: &[u8]) -> Result<TableId, Malformed> {
    encoding::take_uint(&mut key).map(TableId).ok_or(Malformed)
}

pub(super) fn chunk_key(storage: TableId, reference: &Reference, number: usize) -> Key {
    let mut key = Vec::with_capacity(32);
    encoding::put_uint(&mut key, storage.0);
    encoding::put_uint(&mut key, IndexId::LARGE_VALUES.0);
    key.extend_from_slice(&reference.id);
    encoding::put_uint(&mut key, number as u64);
    key.into()
}

/// Data that shrinks by less than an eighth is not worth decompressing.
pub(super) fn compress(data: &[u8]) -> Vec<u8> {
    let compressed = lz4_flex::block::compress(data);
    match compressed.len() < data.len() - data.len() / 8 {
        true => [&[LZ4][..], &compressed[..]].concat(),
        false => [&[RAW][..], data].concat(),
    }
}

/// Appends the next chunk to the part of a value that has been read.
pub(super) fn append(value: &mut Vec<u8>, reference: &Reference, chunk: &[u8]) -> SqlResult<()> {
    if value.is_empty() {
        interrupt::reserve(reference.length)?;
        value.reserve_exact(reference.length);
    }
    let length = (reference.length - value.len()).min(CHUNK_BYTES);
    let data = match chunk {
        [RAW, data @ ..] => Cow::Borrowed(data),
        [LZ4, data @ ..] => Cow::Owned(lz4_flex::block::decompress(data, length).map_err(|_| Malformed)?),
        _ => return Err(Malformed.into()),
    };
    if data.len() != length {
        return Err(Malformed.into());
    }
    value.extend_from_slice(&data);
    Ok(())
}

/// A whole value with the present OIDs of its types.
pub(super) fn with_present_types(value: Vec<u8>, reference: &Reference) -> Result<Vec<u8>, Malformed> {
    let types = &reference.types;
    if types.iter().all(|(written, present)| written == present) {
        return Ok(value);
    }
    stored::remap_value(&value, &mut |oid| types.iter().find(|(written, _)| *written == oid).map_or(oid, |it| it.1))
}

pub fn missing_chunk() -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "a chunk of a large value is missing")
}
