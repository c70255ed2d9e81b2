//! Restores the scale of each exported `numeric`.
//!
//! All values of a decimal column have one scale, so 1.5 beside 2.25 becomes 1.50. The file's metadata records how many
//! zeros each value has gained: a byte for each, compressed, for each column of a row group. Other readers ignore it.

use std::io::{BufReader, Bytes, Cursor, Read};

use parquet::file::metadata::{FileMetaData, KeyValue};

use crate::{hex, unhex};

/// The counts of one column in one row group.
pub struct Padding(Bytes<BufReader<Box<dyn Read + Send>>>);

impl Padding {
    pub fn encode(group: usize, column: usize, zeros: &[u8]) -> std::io::Result<KeyValue> {
        Ok(KeyValue { key: key(group, column), value: Some(hex(&zstd::encode_all(zeros, 0)?)) })
    }

    pub fn find(file: &FileMetaData, group: usize, column: usize) -> Option<Padding> {
        let key = key(group, column);
        let compressed = unhex(file.key_value_metadata()?.iter().find(|entry| entry.key == key)?.value.as_ref()?)?;
        let zeros: Box<dyn Read + Send> = Box::new(zstd::Decoder::with_buffer(Cursor::new(compressed)).ok()?);
        Some(Padding(BufReader::new(zeros).bytes()))
    }

    /// Trims the next value. Only zeros of the fraction are removed, so stale metadata cannot change a number.
    pub fn remove(&mut self, decimal: &mut String) {
        let count = usize::from(self.0.next().and_then(Result::ok).unwrap_or(0));
        if decimal.contains('.') {
            let length = decimal.trim_end_matches('0').len().max(decimal.len().saturating_sub(count));
            decimal.truncate(decimal[..length].trim_end_matches('.').len());
        }
    }
}

fn key(group: usize, column: usize) -> String {
    format!("cairn.padding.{group}.{column}")
}
