//! Reads the entries of [`types::spatial_keys`] for a condition, an exclusion constraint or nearest neighbours.
//!
//! A search is a set of [`SpatialSpan`]s. Its owner reads a page of many of them in one request, and each gives way to those
//! that cover its rest.

use std::sync::Arc;

use keyspace::{Key, Span};
use sqlstate::SqlResult;
use txn::{KeyValue, ScanSpec};
use types::keys::{self, KeyColumn};
use types::spatial_keys::{Entry, Piece, Region, Target};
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
    /// The last key that had been read when the piece was made.
    after: Option<Key>,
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
        SpatialSpan { search: Arc::new(self), piece, after: None, limit: FIRST_PAGE }
    }

    /// The term is a `bytea` in the key.
    fn key_of(&self, bound: &[u8]) -> Key {
        let mut key = Vec::with_capacity(self.prefix.len() + 2 * bound.len() + 8);
        key.extend_from_slice(&self.prefix);
        keys::put_ordered(&mut key, &Datum::Bytea([self.part].iter().chain(bound).copied().collect()), SqlType::BYTEA);
        Key::from(key)
    }

    fn entry_in(&self, key: &Key) -> Option<Entry> {
        let column = KeyColumn { ty: SqlType::BYTEA, descending: false, nulls_first: false };
        let Datum::Bytea(term) = keys::take(&mut &key[self.prefix.len()..], &column)? else { return None };
        Entry::of_key(term.get(1..)?)
    }
}

impl SpatialSpan {
    /// Its keys. Most spans of a search for neighbours are never read, so they are encoded only now.
    pub fn span(&self) -> Span {
        let [start, end] = self.piece.bounds().map(|bound| self.search.key_of(&bound));
        Span::new(self.after.as_ref().filter(|after| **after >= start).map_or(start, Key::successor), end)
    }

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
        let spec =
            |it: &SpatialSpan| ScanSpec { rows_max: it.limit as u64, ..ScanSpec::new(ctx.snapshot(), it.span()) };
        let specs = spans.iter().map(spec).collect();
        Ok(ctx.txn().reads().scan_many(specs).await?)
    }

    /// The entries of its page that are in the region, with `None` for NULL, and the spans that remain to be read.
    pub fn advance(
        self,
        page: Vec<KeyValue>,
        target: Option<&Target>,
    ) -> SqlResult<(Vec<(KeyValue, Option<Entry>)>, Vec<SpatialSpan>)> {
        let mut read = Vec::with_capacity(page.len());
        for found in page {
            let entry = self.search.entry_in(&found.key);
            if entry.is_none() && !matches!(self.piece, Piece::Nulls) {
                return Err(malformed(&found.key));
            }
            read.push((found, entry));
        }
        let is_wanted = |(_, entry): &(KeyValue, Option<Entry>)| entry.is_none_or(|it| self.search.region.has(&it));
        let rest = match read.last().filter(|_| read.len() >= self.limit) {
            Some((last, _)) => {
                let is_fruitful = target.is_none() && 2 * read.iter().filter(|it| is_wanted(it)).count() > read.len();
                let entries: Vec<Entry> = read.iter().filter_map(|(_, entry)| *entry).collect();
                self.rest_after(&last.key, &entries, target, is_fruitful)
            }
            None => Vec::new(),
        };
        read.retain(is_wanted);
        Ok((read, rest))
    }

    fn rest_after(&self, key: &Key, page: &[Entry], target: Option<&Target>, is_fruitful: bool) -> Vec<SpatialSpan> {
        let is_spread = page.first().zip(page.last()).is_some_and(|(first, last)| !first.shares_cell_with(last));
        let pieces = match matches!(self.piece, Piece::Groups(_)) || is_spread && !is_fruitful {
            true => self.search.region.divide_rest(self.piece, page, target),
            false => vec![self.piece],
        };
        let limit = if pieces == [self.piece] { (self.limit * PAGE_GROWTH).min(PAGE_MAX) } else { FIRST_PAGE };
        pieces
            .into_iter()
            .map(|piece| SpatialSpan { search: self.search.clone(), piece, after: Some(key.clone()), limit })
            .collect()
    }
}
