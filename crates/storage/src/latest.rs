//! Reading the engine's current state through the [`Snapshot`] interface, without paying for a snapshot.

use std::sync::OnceLock;

use bytes::Bytes;

use crate::{Engine, Family, Iter, Result, SUFFIX_LEN, Snapshot};

/// A view in which each lookup sees the state at the time of that lookup, and may be served by the row cache. Iterators
/// share a snapshot that is taken when the first one is created.
///
/// It is **not** consistent across calls. It suits a caller that has excluded writers from the keys that it reads.
pub struct Latest<'e> {
    engine: &'e dyn Engine,
    snapshot: OnceLock<Box<dyn Snapshot>>,
}

impl<'e> Latest<'e> {
    pub fn new(engine: &'e dyn Engine) -> Latest<'e> {
        Latest { engine, snapshot: OnceLock::new() }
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
        self.snapshot.get_or_init(|| self.engine.snapshot()).iter(family, start, end)
    }
}
