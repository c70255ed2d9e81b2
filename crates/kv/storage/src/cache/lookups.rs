//! Looks up many keys without copying the values that the span cache has.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, Span};

use super::leaf::Leaf;
use super::reader::LeafReader;
use super::spans::SpanCache;
use crate::{Latest, Result, SUFFIX_LEN, Snapshot};

/// Each lookup includes all writes that ended before this was created. Adjacent keys share the search for their leaf.
pub struct Lookups<'l> {
    latest: &'l Latest<'l>,
    cache: Option<&'l SpanCache>,
    /// The leaf of the last key, and the last value that came from elsewhere.
    leaf: Option<Arc<Leaf>>,
    value: Bytes,
}

impl<'l> Lookups<'l> {
    pub(super) fn new(latest: &'l Latest<'l>, cache: Option<&'l SpanCache>) -> Lookups<'l> {
        Lookups { latest, cache, leaf: None, value: Bytes::new() }
    }

    /// See [`Snapshot::seek_suffix`].
    pub fn seek_suffix(&mut self, key: &Key, suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], &[u8])>> {
        if let Some(cache) = self.cache
            && !self.leaf.as_ref().is_some_and(|leaf| *key < leaf.span.end && leaf.span.start <= *key)
        {
            if cache.is_check_due() {
                LeafReader::new(cache, self.latest, &Span::all()).check_leaf(key)?;
            }
            self.leaf = cache.shards.read(key, |leaves| leaves.at(key).cloned());
        }
        match self.leaf.as_ref().map(|leaf| leaf.find(key)) {
            Some(None) => return Ok(None),
            Some(Some(newest)) if newest.suffix >= suffix => return Ok(Some((newest.suffix, newest.value))),
            Some(Some(_)) | None => {}
        }
        let Some((found, value)) = self.latest.seek_suffix(key, suffix)? else { return Ok(None) };
        self.value = value;
        Ok(Some((found, &self.value)))
    }
}
