//! A node's cache of the links of branches, and the translation of keys between a branch and its bases.
//!
//! A link is committed before any descriptor has its storage, and later only ends. So the absence of a link is permanent. A link
//! that has ended still gives the right rows until a GC threshold passes the timestamp at which it was read. Ranges check that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Mono;
use env::sync::RwLock;
use keyspace::branch::storage_of;
use keyspace::{IndexId, Key, Span, TableId, Timestamp, index_span, table_span};
use rpc::branch::{Base, Layer, Link};
use rpc::range::{ReadOp, ReadResult, ScanOp};
use smallvec::SmallVec;

/// After this time a link is read again, so that a detached branch stops reading its bases.
const LIFETIME: Duration = Duration::from_secs(5);

/// The cache is emptied when it has this many entries, because it does not learn of dropped storage.
const ENTRIES_MAX: usize = 1 << 16;

/// For each storage, when its link was read, and that link if it has one.
#[derive(Default)]
pub(super) struct LinkCache(RwLock<BTreeMap<TableId, (Timestamp, Option<Arc<KnownLink>>)>>);

pub(super) struct KnownLink {
    pub link: Link,
    /// The span of the linked storage, and that of each base.
    pub span: Span,
    base_spans: Vec<Span>,
    linked_at: Timestamp,
    expires: Mono,
}

/// The links of the keys in one request.
#[derive(Default)]
pub(super) struct LinkSet(pub SmallVec<[Arc<KnownLink>; 1]>);

/// Moves keys from one storage to another.
#[derive(Clone, Copy)]
pub(super) struct Rebase<'a> {
    from: &'a Span,
    to: &'a Span,
}

impl LinkCache {
    /// False if `key` is known to have had no base at `at`. That takes one comparison for an ordinary table.
    #[inline]
    pub fn may_inherit_at(&self, key: &[u8], at: Timestamp) -> bool {
        let Some(storage) = storage_of(key) else { return false };
        !matches!(self.0.read().get(&storage), Some((read_at, None)) if *read_at <= at)
    }

    /// `None` if the link must be read.
    pub fn get(&self, storage: TableId, now: Mono) -> Option<Option<Arc<KnownLink>>> {
        let entry = self.0.read().get(&storage)?.1.clone();
        entry.as_ref().is_none_or(|known| now < known.expires).then_some(entry)
    }

    pub fn insert(&self, storage: TableId, read_at: Timestamp, entry: Option<Arc<KnownLink>>) {
        let mut entries = self.0.write();
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        entries.insert(storage, (read_at, entry));
    }

    pub fn forget(&self, links: &LinkSet) {
        let mut entries = self.0.write();
        for known in &links.0 {
            entries.remove(&TableId(known.link.storage));
        }
    }
}

impl KnownLink {
    pub fn new(link: Link, linked_at: Timestamp, now: Mono) -> KnownLink {
        let base_spans = link.bases.iter().map(|base| table_span(TableId(base.storage))).collect();
        KnownLink { span: table_span(TableId(link.storage)), base_spans, link, linked_at, expires: now + LIFETIME }
    }

    /// The translation from the branch's keys to those of the base at `depth`.
    pub fn rebase(&self, depth: usize) -> Rebase<'_> {
        Rebase { from: &self.span, to: &self.base_spans[depth] }
    }

    /// Ends a scan where it would leave the storage, or enter or leave an inherited index. Its keys then have the same bases.
    pub fn limit(&self, scan: &mut ScanOp) {
        let indexes = self.link.bases[0].indexes.iter().map(|id| index_span(TableId(self.link.storage), IndexId(*id)));
        for boundary in indexes.flat_map(|span| [span.start, span.end]).chain([self.span.end.clone()]) {
            if scan.span.start < boundary && boundary < scan.span.end {
                end_at(scan, boundary);
            }
        }
    }
}

impl LinkSet {
    pub fn of(&self, key: &[u8]) -> Option<&KnownLink> {
        self.0.iter().find(|known| known.span.contains(key)).map(|known| &**known)
    }

    pub fn linked_at(&self) -> Timestamp {
        self.0.iter().map(|known| known.linked_at).min().unwrap_or(Timestamp::MAX)
    }

    /// The layer for a read of `base`, or of the linked storage if that is `None`.
    pub fn layer(&self, base: Option<&Base>) -> Box<Layer> {
        let types = base.map(|base| base.types.clone()).unwrap_or_default();
        Box::new(Layer { linked_at: self.linked_at().0, is_base: base.is_some(), types, ..Layer::default() })
    }
}

impl Rebase<'_> {
    pub fn back(self) -> Self {
        Rebase { from: self.to, to: self.from }
    }

    /// Translates `key`, which must be in the storage or be its end.
    pub fn key(self, key: &[u8]) -> Key {
        let Some(rest) = key.strip_prefix(&self.from.start[..]) else {
            assert!(*key == self.from.end[..], "only the keys of the storage are translated");
            return self.to.end.clone();
        };
        let mut moved = SmallVec::<[u8; 64]>::from_slice(&self.to.start);
        moved.extend_from_slice(rest);
        Key::from(&moved[..])
    }

    pub fn span(self, span: &Span) -> Span {
        Span::new(self.key(&span.start), self.key(&span.end))
    }
}

pub(super) fn first_key(op: &ReadOp) -> &Key {
    match op {
        ReadOp::Get { key, .. } | ReadOp::Writer { key } => key,
        ReadOp::Scan(scan) => &scan.span.start,
    }
}

/// Shortens the scan so that it stops at `boundary`.
pub(super) fn end_at(scan: &mut ScanOp, boundary: Key) {
    if scan.reverse { scan.span.start = boundary } else { scan.span.end = boundary }
}

/// The boundary up to which a result covers its scan.
pub(super) fn reached<'a>(scan: &'a ScanOp, result: &'a ReadResult) -> &'a Key {
    match (&result.resume, scan.reverse) {
        (Some(rest), false) => &rest.start,
        (Some(rest), true) => &rest.end,
        (None, false) => &scan.span.end,
        (None, true) => &scan.span.start,
    }
}

/// The part of the span that the scan visits after `boundary`.
pub(super) fn rest_after(scan: &ScanOp, boundary: Key) -> Option<Span> {
    let Span { start, end } = scan.span.clone();
    Some(if scan.reverse { Span::new(start, boundary) } else { Span::new(boundary, end) })
        .filter(|rest| !rest.is_empty())
}
