//! Reading the engine's current state through the [`Snapshot`] interface, without paying for a snapshot.

use std::sync::OnceLock;

use bytes::Bytes;
use keyspace::Span;

use super::lookups::Lookups;
use super::reader::LeafReader;
use super::spans::SpanCache;
use crate::{Engine, Family, Iter, Result, SUFFIX_LEN, Snapshot};

/// A view in which each lookup sees the state at the time of that lookup, and may be served by a cache. Iterators
/// share a snapshot that is taken when the first one is created.
///
/// It is **not** consistent across calls. It suits a caller that has excluded writers from the keys that it reads.
pub struct Latest<'e> {
    engine: &'e dyn Engine,
    spans: Option<&'e SpanCache>,
    /// The iterators' snapshot, with the count of writes that had ended before it was taken.
    snapshot: OnceLock<(u64, Box<dyn Snapshot>)>,
}

impl<'e> Latest<'e> {
    /// A view of an engine that has no caches.
    pub fn new(engine: &'e dyn Engine) -> Latest<'e> {
        Latest::with_spans(engine, None)
    }

    pub(super) fn with_spans(engine: &'e dyn Engine, spans: Option<&'e SpanCache>) -> Latest<'e> {
        Latest { engine, spans, snapshot: OnceLock::new() }
    }

    pub fn lookups(&self) -> Lookups<'_> {
        Lookups::new(self, self.spans.filter(|spans| !spans.has_failed()))
    }

    /// The count of writes that the iterators are sure to include.
    pub(crate) fn writes_seen(&self) -> u64 {
        self.snapshot().0
    }

    fn snapshot(&self) -> &(u64, Box<dyn Snapshot>) {
        self.snapshot.get_or_init(|| (self.spans.map_or(0, |spans| spans.writes.ended()), self.engine.snapshot()))
    }
}

impl Snapshot for Latest<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.engine.seek_suffix(prefix, suffix)
    }

    fn iter(&self, family: Family, start: &[u8], end: &[u8]) -> Box<dyn Iter + '_> {
        self.snapshot().1.iter(family, start, end)
    }

    fn leaves<'s>(&'s self, span: &'s Span) -> Option<LeafReader<'s>> {
        Some(LeafReader::new(self.spans.filter(|spans| !spans.has_failed())?, self, span))
    }
}
