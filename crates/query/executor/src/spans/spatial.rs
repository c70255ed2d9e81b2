//! Reads the entries of [`types::spatial_keys`] for a condition, an exclusion constraint or nearest neighbours.
//!
//! A search is a set of [`SpatialSpan`]s. Its owner reads a page of many of them in one request, and each gives way to those
//! that cover its rest.

use std::sync::Arc;

use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::{KeyValue, ScanSpec};
use types::keys::{self, KeyColumn};
use types::spatial_keys::{Entry, Piece, Region};
use types::{Datum, SqlType};

use crate::Context;
use crate::row_format::malformed;

/// The size of a span's first page. Pages stay short while bisecting the span helps, and otherwise grow.
const FIRST_PAGE: usize = 16;
const PAGE_GROWTH: usize = 4;
const PAGE_MAX: usize = 4096;

/// One request asks for about so many entries at most.
const ROUND_ENTRIES: usize = 16_384;

pub struct SpatialSpan {
    search: Arc<SpatialSearch>,
    pub piece: Piece,
    pub span: Span,
    /// The entries of its next page.
    pub limit: usize,
}

pub struct SpatialSearch {
    /// What precedes the term in each key.
    pub prefix: Vec<u8>,
    /// The first byte of each term.
    pub part: u8,
    pub region: Region,
}

impl SpatialSearch {
    pub fn begin(self, piece: Piece) -> SpatialSpan {
        SpatialSpan { span: self.span_of(&piece), search: Arc::new(self), piece, limit: FIRST_PAGE }
    }

    fn span_of(&self, piece: &Piece) -> Span {
        let [start, end] = piece.bounds().map(|bound| {
            let mut key = self.prefix.clone();
            keys::put_ordered(&mut key, &Datum::Bytea([vec![self.part], bound].concat().into()), SqlType::BYTEA);
            Key::from(key)
        });
        Span::new(start, end)
    }

    fn entry_in(&self, key: &Key) -> Option<Entry> {
        let column = KeyColumn { ty: SqlType::BYTEA, descending: false, nulls_first: false };
        let Datum::Bytea(term) = keys::take(&mut &key[self.prefix.len()..], &column)? else { return None };
        Entry::of_key(term.get(1..)?)
    }
}

impl SpatialSpan {
    /// How many of the first spans fit into one request.
    pub fn round_size<'s>(spans: impl Iterator<Item = &'s SpatialSpan>) -> usize {
        let mut entries = 0;
        let fits = |span: &&SpatialSpan| {
            entries += span.limit;
            entries <= ROUND_ENTRIES
        };
        spans.take_while(fits).count()
    }

    /// Reads the next page of each span at the statement's snapshot.
    pub async fn read(ctx: &Context, spans: &[SpatialSpan]) -> SqlResult<Vec<Vec<KeyValue>>> {
        ctx.yield_if_due().await?;
        let mut specs = Vec::with_capacity(spans.len());
        for SpatialSpan { span, limit, .. } in spans {
            specs.push(ScanSpec { rows_max: *limit as u64, ..ScanSpec::new(ctx.snapshot(), span.clone()) });
        }
        Ok(ctx.txn().scan_many(specs).await?)
    }

    /// The entries of its page that are in the region, with `None` for NULL, and the spans that remain to be read.
    pub fn advance(self, page: Vec<KeyValue>) -> SqlResult<(Vec<(KeyValue, Option<Entry>)>, Vec<SpatialSpan>)> {
        let mut read = Vec::with_capacity(page.len());
        for found in page {
            let entry = self.search.entry_in(&found.key);
            if entry.is_none() && !matches!(self.piece, Piece::Nulls) {
                return Err(malformed(&found.key));
            }
            read.push((found, entry));
        }
        let is_wanted = |(_, entry): &(KeyValue, Option<Entry>)| entry.is_none_or(|it| self.search.region.has(&it));
        let rest = match &read[..] {
            [(_, first), .., (found, last)] if read.len() >= self.limit => {
                // A search for neighbours has no region, and must bisect to get near its target.
                let is_fruitful = self.search.region != Region::ALL
                    && 2 * read.iter().filter(|it| is_wanted(it)).count() > read.len();
                self.rest_after(&found.key, first.zip(*last), is_fruitful)
            }
            _ => Vec::new(),
        };
        read.retain(is_wanted);
        Ok((read, rest))
    }

    fn rest_after(&self, key: &Key, ends: Option<(Entry, Entry)>, is_fruitful: bool) -> Vec<SpatialSpan> {
        let halves = |(first, last): &(Entry, Entry)| {
            matches!(self.piece, Piece::Groups(_)) || !is_fruitful && !first.shares_cell_with(last)
        };
        let (pieces, limit) = match ends.filter(halves) {
            Some((first, last)) => (self.search.region.divide_rest(self.piece, &first, &last), FIRST_PAGE),
            None => (vec![self.piece], (self.limit * PAGE_GROWTH).min(PAGE_MAX)),
        };
        let unread = |piece: Piece| {
            let mut span = self.search.span_of(&piece);
            span.start = span.start.max(key.successor());
            (span.start < span.end).then(|| SpatialSpan { search: self.search.clone(), piece, span, limit })
        };
        pieces.into_iter().filter_map(unread).collect()
    }
}
