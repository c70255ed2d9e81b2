//! A block: the compressed content of one data file. It holds versions in key order, the newest of each key first.

use std::io::Read;

use bytes::Bytes;
use keyspace::Timestamp;
use prost::Message;
use sqlstate::{SqlError, SqlResult};

const COMPRESSION_LEVEL: i32 = 1;

/// Far above the size of any block that a node writes.
const DECOMPRESSED_BYTES_MAX: u64 = 512 << 20;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Block {
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<Version>,
    /// Set if another block has newer versions of the first key: the timestamp of the oldest of those.
    #[prost(fixed64, optional, tag = "2")]
    pub superseded_at: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Version {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Zero for a row of a base layer, which is visible at every time that the backup covers.
    #[prost(fixed64, tag = "2")]
    pub at: u64,
    /// `None` is a deletion.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub value: Option<Bytes>,
}

impl Block {
    /// `encoded` may be several encoded blocks in a row, which decode as one.
    pub fn compress(encoded: &[u8]) -> SqlResult<Bytes> {
        let compressed = zstd::bulk::compress(encoded, COMPRESSION_LEVEL);
        compressed.map(Bytes::from).map_err(|error| SqlError::new(sqlstate::INTERNAL_ERROR, error.to_string()))
    }

    pub fn decompress(compressed: &[u8]) -> SqlResult<Block> {
        let mut encoded = Vec::new();
        let read = zstd::Decoder::with_buffer(compressed)
            .and_then(|decoder| decoder.take(DECOMPRESSED_BYTES_MAX).read_to_end(&mut encoded));
        let block = read.ok().and_then(|_| Block::decode(Bytes::from(encoded)).ok());
        block.ok_or_else(|| SqlError::new(sqlstate::DATA_CORRUPTED, "a block of the backup cannot be decoded"))
    }

    /// A compressed block without the versions that a reader at `at` does not see.
    pub fn reduce_to(compressed: &[u8], at: Timestamp) -> SqlResult<Bytes> {
        let versions = Block::decompress(compressed)?.visible_at(at).cloned().collect();
        Block::compress(&Block { versions, superseded_at: None }.encode_to_vec())
    }

    /// The versions that a reader at `at` sees. Each key has at most one among all blocks of a layer, so the blocks can
    /// be applied in any order.
    pub fn visible_at(&self, at: Timestamp) -> impl Iterator<Item = &Version> {
        self.versions.iter().enumerate().filter_map(move |(position, version)| {
            let superseded_at = match position.checked_sub(1).map(|previous| &self.versions[previous]) {
                Some(newer) => (newer.key == version.key).then_some(newer.at),
                None => self.superseded_at,
            };
            (version.at <= at.0 && superseded_at.is_none_or(|newer| newer > at.0)).then_some(version)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_version_of_a_key_is_visible_across_blocks() {
        let version = |key: &'static str, at| Version { key: key.into(), at, value: None };
        let first = Block { versions: vec![version("a", 5), version("b", 40), version("b", 30)], superseded_at: None };
        let second = Block { versions: vec![version("b", 20), version("c", 25)], superseded_at: Some(30) };
        let visible = |at| -> Vec<u64> {
            [&first, &second].iter().flat_map(|block| block.visible_at(Timestamp(at))).map(|it| it.at).collect()
        };
        assert_eq!([visible(10), visible(29), visible(30)], [vec![5], vec![5, 20, 25], vec![5, 30, 25]]);
    }
}
