//! Reads a table's storage at a timestamp, or as it was between two phases of a transaction.

use std::collections::VecDeque;

use bytes::Bytes;
use executor::change_notes::{self, Kind};
use executor::large_values::inline_with;
use keyspace::{Key, Span, Timestamp};
use sqlstate::SqlResult;
use txn::{ExportRequest, TxnClient};

use super::sorter::Entry;

/// The committed versions at `base`, overlaid with the `copies`.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub txn: &'a TxnClient,
    /// `None` for storage that the transaction has created.
    pub base: Option<Timestamp>,
    pub copies: Option<Copies<'a>>,
}

/// The copied writes of a transaction's first phases.
#[derive(Clone, Copy)]
pub(super) struct Copies<'a> {
    pub prefix: &'a [u8],
    /// The commit timestamp.
    pub at: Timestamp,
    pub phases: usize,
}

pub(super) struct ViewScan<'a> {
    view: View<'a>,
    base: Pages,
    copies: Pages,
}

#[derive(Default)]
struct Pages {
    next: Option<ExportRequest>,
    writes: VecDeque<(Key, Option<Bytes>)>,
}

impl<'a> View<'a> {
    pub fn at(txn: &'a TxnClient, at: Timestamp) -> View<'a> {
        View { txn, base: Some(at), copies: None }
    }

    pub fn scan(self, span: Span) -> ViewScan<'a> {
        let (mut base, mut copies) = (Pages::default(), Pages::default());
        if let Some(Copies { prefix, at, .. }) = self.copies {
            let [start, end] = [&span.start, &span.end].map(|key| Key::from([prefix, &key[..]].concat()));
            copies.next = Some(ExportRequest::new(Span::new(start, end), None, at));
        }
        base.next = self.base.map(|at| ExportRequest::new(span, None, at));
        ViewScan { view: self, base, copies }
    }

    /// Replaces the references in a row of this view with their large values.
    pub async fn inline(self, Entry { key, value }: Entry) -> SqlResult<Entry> {
        let value = inline_with(&key, value, move |span| Box::pin(self.values(span))).await?;
        Ok(Entry { key, value })
    }

    async fn values(self, span: Span) -> SqlResult<Vec<Bytes>> {
        let (mut scan, mut values) = (self.scan(span), Vec::new());
        while let Some(entry) = scan.next_stored().await? {
            values.push(entry.value);
        }
        Ok(values)
    }
}

impl ViewScan<'_> {
    /// The next row, with its large values inline.
    pub async fn next_row(&mut self) -> SqlResult<Option<Entry>> {
        let Some(entry) = self.next_stored().await? else { return Ok(None) };
        self.view.inline(entry).await.map(Some)
    }

    pub async fn next_stored(&mut self) -> SqlResult<Option<Entry>> {
        loop {
            self.fill().await?;
            let fronts = [self.base.writes.front(), self.copies.writes.front()];
            let Some(key) = fronts.into_iter().flatten().map(|(key, _)| key).min().cloned() else { return Ok(None) };
            let mut value = self.base.take(&key).flatten();
            while let Some(later) = self.copies.take(&key) {
                value = later;
                self.fill().await?;
            }
            if let Some(value) = value {
                return Ok(Some(Entry::new(&key, value)));
            }
        }
    }

    /// Reads until both inputs have a write, or have ended.
    async fn fill(&mut self) -> SqlResult<()> {
        while let Some(request) = self.base.request() {
            let page = self.view.txn.export(request).await?;
            self.base.next = page.resume;
            self.base.writes.extend(page.versions.into_iter().map(|version| (version.key, version.value)));
        }
        while let Some(request) = self.copies.request() {
            let page = self.view.txn.export(request).await?;
            self.copies.next = page.resume;
            for note in page.versions.into_iter().filter_map(|version| version.value) {
                if let Some(Kind::CopiedWrite(copy)) = change_notes::decode(&note)?
                    && self.view.copies.is_some_and(|copies| copies.phases > copy.phase as usize)
                {
                    self.copies.writes.push_back((copy.key.into(), copy.value.map(Bytes::from)));
                }
            }
        }
        Ok(())
    }
}

impl Pages {
    /// The request for the next page, once this one is used up.
    fn request(&mut self) -> Option<ExportRequest> {
        if self.writes.is_empty() { self.next.take() } else { None }
    }

    /// Removes the next write if it has this key. `Some(None)` is a delete.
    fn take(&mut self, key: &Key) -> Option<Option<Bytes>> {
        self.writes.front().filter(|(next, _)| next == key)?;
        self.writes.pop_front().map(|(_, value)| value)
    }
}
