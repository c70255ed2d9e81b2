//! Scans whose rows are not worth caching, because they will not be read again, or are cached in columns.

use bytes::Bytes;
use keyspace::Span;

use crate::{Family, Iter, LeafReader, Result, SUFFIX_LEN, Snapshot};

/// A view whose forward scans use the leaves that the span cache has, but add none.
pub struct NoFill<'s>(pub &'s dyn Snapshot);

impl Snapshot for NoFill<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.0.seek_suffix(prefix, suffix)
    }

    fn iter(&self, family: Family, start: &[u8], end: &[u8]) -> Box<dyn Iter + '_> {
        self.0.iter(family, start, end)
    }

    fn leaves<'s>(&'s self, span: &'s Span) -> Option<LeafReader<'s>> {
        let mut leaves = self.0.leaves(span)?;
        leaves.fills = false;
        Some(leaves)
    }
}
