//! Finds the candidate rows of a search in inverted indexes.
//!
//! The statistics need not know which term of an intersection is rare. All posting lists are read side by side, in pages
//! that grow, until one of them ends. The complete lists are intersected, and the scan's filter does the rest. The work is
//! therefore proportional to the shortest list, and each round of pages shares its requests.

mod groups;

use env::Reservation;
use functions::inverted::Query;
use keyspace::{Key, Span};
use planner::plan::{InvertedSearch, InvertedTerm};
use sqlstate::SqlResult;
use txn::{KeyValue, ScanSpec};
use types::Datum;
use types::spatial_keys::Piece;

use super::convert::Position;
use super::interval::Interval;
use super::spatial::{SpatialSearch, SpatialSpan};
use crate::Context;
use crate::row_format::missing_index;
use crate::row_format::{IndexFormat, RowLocator, TableFormat, malformed};

/// The entries of the first page of a list in an intersection, and the factor by which its pages grow.
const FIRST_PAGE: usize = 64;
const PAGE_GROWTH: usize = 6;

/// One round reads about so many entries at most, of at most so many lists.
const ROUND_ENTRIES: usize = 16_384;
const ROUND_LISTS: usize = 1024;

/// The most posting lists of an intersection that are read. A few are as selective as many.
const INTERSECTED_MAX: usize = 32;

/// The memory that an entry and its row's key take besides their bytes.
const ENTRY_OVERHEAD: usize = 128;

/// A set of rows, in terms of spans of inverted indexes.
enum Postings<'f> {
    All,
    List(List<'f>),
    Intersection(Vec<Postings<'f>>),
    Union(Vec<Postings<'f>>),
}

struct List<'f> {
    locator: RowLocator<'f>,
    /// The primary key of each entry that has been read.
    keys: Vec<Key>,
    unread: Span,
    /// What a search of a spatial index has left to read, in place of `unread`.
    spatial: Vec<SpatialSpan>,
    is_complete: bool,
}

/// The sorted primary keys of a superset of the matching rows. `None` if the whole table must be read, because the
/// indexes cannot restrict the rows or the keys do not fit into memory.
pub(super) async fn candidates(
    ctx: &Context,
    table: &TableFormat,
    search: &InvertedSearch,
) -> SqlResult<Option<Vec<Key>>> {
    let mut queries = Vec::new();
    for term in search.terms() {
        let operand = ctx.value(&term.operand, &[]).await?;
        let index = table.index(term.index).ok_or_else(missing_index)?;
        queries.push(match groups::prefixes(ctx, index, term).await? {
            Some(prefixes) => (term.query(&operand, &ctx.eval())?, prefixes),
            None => (Query::All, Vec::new()),
        });
    }
    let mut postings = Postings::of_search(table, search, &mut queries.into_iter())?;
    if matches!(postings, Postings::All) {
        return Ok(None);
    }
    let mut held = ctx.reservation();
    while !postings.is_complete() {
        let mut pages = Vec::new();
        postings.next_pages(false, &mut pages);
        for (list, _) in &mut pages {
            if !list.spatial.is_empty() && !read_spatial(ctx, list, &mut held).await? {
                return Ok(None);
            }
        }
        pages.retain(|(list, _)| list.spatial.is_empty() && !list.is_complete);
        for pages in pages.chunks_mut(ROUND_LISTS) {
            if !read_pages(ctx, pages, &mut held).await? {
                return Ok(None);
            }
        }
    }
    Ok(Some(postings.into_keys()))
}

/// Reads up to so many further entries of each list. Returns false if they do not fit into memory.
async fn read_pages(ctx: &Context, pages: &mut [(&mut List<'_>, usize)], held: &mut Reservation) -> SqlResult<bool> {
    ctx.yield_if_due().await?;
    let (share, mut specs) = ((ROUND_ENTRIES / pages.len()).max(FIRST_PAGE), Vec::new());
    for (list, size) in pages.iter() {
        specs
            .push(ScanSpec { rows_max: share.min(*size) as u64, ..ScanSpec::new(ctx.snapshot(), list.unread.clone()) });
    }
    let mut bytes = 0;
    match <[ScanSpec; 1]>::try_from(specs) {
        Ok([only]) => bytes = pages[0].0.read(ctx, only).await?,
        Err(specs) => {
            for ((list, size), entries) in pages.iter_mut().zip(ctx.txn().reads().scan_many(specs).await?) {
                bytes += entries.iter().map(|entry| list.push(entry)).sum::<SqlResult<usize>>()?;
                list.advance(entries.last().map(|last| &last.key[..]), entries.len() >= share.min(*size));
            }
        }
    }
    Ok(held.grow(bytes).is_ok())
}

impl List<'_> {
    /// Adds an entry, and returns the memory to charge for it.
    fn push(&mut self, KeyValue { key, value, .. }: &KeyValue) -> SqlResult<usize> {
        self.keys.push(self.locator.locate(key, value).ok_or_else(|| malformed(key))?);
        Ok(ENTRY_OVERHEAD + key.len() + value.len())
    }

    /// Moves past a scan's `last` entry. The list has ended unless the scan has reached its limit.
    fn advance(&mut self, last: Option<&[u8]>, has_reached_limit: bool) {
        match last.filter(|_| has_reached_limit) {
            Some(last) => self.unread.start = Key::from(last).successor(),
            None => self.is_complete = true,
        }
    }

    /// Runs a scan that has no other to share its requests with. Returns the memory to charge for its entries.
    async fn read(&mut self, ctx: &Context, spec: ScanSpec) -> SqlResult<usize> {
        let (limit, mut scan) = (self.keys.len() + spec.rows_max as usize, ctx.txn().reads().scan(spec));
        let (mut bytes, mut last) = (0, None);
        while !scan.has_ended() {
            let (keys_before, bytes_before) = (self.keys.len(), bytes);
            let is_read = scan.visit_page(&mut |key, value| {
                let Some(row) = self.locator.locate(key, value) else { return false };
                self.keys.push(row);
                bytes += ENTRY_OVERHEAD + key.len() + value.len();
                if self.keys.len() == limit {
                    last = Some(Key::from(key));
                }
                true
            })?;
            if !is_read {
                self.keys.truncate(keys_before);
                bytes = bytes_before;
                for entry in scan.next_page().await? {
                    bytes += self.push(&entry)?;
                    last = Some(entry.key);
                }
            }
        }
        self.advance(last.as_deref(), self.keys.len() >= limit);
        Ok(bytes)
    }
}

/// One round of a spatial search. Returns false if the entries do not fit into memory.
async fn read_spatial(ctx: &Context, list: &mut List<'_>, held: &mut Reservation) -> SqlResult<bool> {
    let count = SpatialSpan::round_size(list.spatial.iter());
    let round: Vec<SpatialSpan> = list.spatial.drain(..count).collect();
    let (pages, mut bytes) = (SpatialSpan::read(ctx, &round).await?, 0);
    for (span, page) in round.into_iter().zip(pages) {
        let (found, rest) = span.advance(page, None)?;
        list.spatial.extend(rest);
        for (entry, _) in found {
            bytes += list.push(&entry)?;
        }
    }
    list.is_complete = list.spatial.is_empty();
    Ok(held.grow(bytes).is_ok())
}

impl<'f> Postings<'f> {
    /// `queries` has one entry for each term of `search`, in order, with the prefixes of the keys to search.
    fn of_search(
        table: &'f TableFormat,
        search: &InvertedSearch,
        queries: &mut impl Iterator<Item = (Query, Vec<Vec<u8>>)>,
    ) -> SqlResult<Postings<'f>> {
        let mut each = |searches: &[InvertedSearch]| -> SqlResult<Vec<_>> {
            searches.iter().map(|search| Postings::of_search(table, search, queries)).collect()
        };
        match search {
            InvertedSearch::Intersection(searches) => each(searches).map(Postings::intersection),
            InvertedSearch::Union(searches) => each(searches).map(Postings::union),
            InvertedSearch::Term(term) => {
                let index = table.index(term.index).ok_or_else(missing_index)?;
                let (query, prefixes) = queries.next().expect("each term has a query");
                Postings::of_query(index, &prefixes, &table.locator(index)?, term, query)
            }
        }
    }

    fn of_query(
        index: &IndexFormat,
        prefixes: &[Vec<u8>],
        locator: &RowLocator<'f>,
        term: &InvertedTerm,
        query: Query,
    ) -> SqlResult<Postings<'f>> {
        let each = |queries: Vec<Query>| -> SqlResult<Vec<_>> {
            queries.into_iter().map(|query| Postings::of_query(index, prefixes, locator, term, query)).collect()
        };
        let list = |unread: Span, spatial: Vec<SpatialSpan>| {
            Postings::List(List { locator: locator.clone(), keys: Vec::new(), unread, spatial, is_complete: false })
        };
        let is_prefix = matches!(query, Query::Prefix(_));
        let entry = match query {
            Query::All => return Ok(Postings::All),
            Query::And(queries) => return each(queries).map(Postings::intersection),
            Query::Or(queries) => return each(queries).map(Postings::union),
            Query::Region(region) => {
                let search = |prefix: Vec<u8>| SpatialSearch { prefix, part: term.part as u8, region: *region };
                let spans = prefixes.iter().cloned().map(|prefix| search(prefix).begin(Piece::VALUES));
                return Ok(list(Span::default(), spans.collect()));
            }
            Query::Entry(entry) | Query::Prefix(entry) => Key::from([&[term.part as u8], &entry[..]].concat()),
        };
        let position = |key: &Key| Position::At(Datum::Bytea(key[..].into()));
        let mut interval = Interval::default();
        interval.above(position(&entry), true);
        interval.below(position(&if is_prefix { entry.prefix_end() } else { entry }), !is_prefix);
        let span = |prefix| {
            let unread = interval.span(prefix, &index.key[index.key.len() - 1].0)?;
            Ok(list(unread, Vec::new()))
        };
        prefixes.iter().cloned().map(span).collect::<SqlResult<_>>().map(Postings::union)
    }

    fn intersection(mut parts: Vec<Postings<'f>>) -> Postings<'f> {
        parts.retain(|part| !matches!(part, Postings::All));
        parts.truncate(INTERSECTED_MAX);
        if parts.is_empty() { Postings::All } else { Postings::Intersection(parts) }
    }

    fn union(parts: Vec<Postings<'f>>) -> Postings<'f> {
        if parts.iter().any(|part| matches!(part, Postings::All)) { Postings::All } else { Postings::Union(parts) }
    }

    /// Whether the entries that have been read give all candidates.
    fn is_complete(&self) -> bool {
        match self {
            Postings::All => false,
            Postings::List(list) => list.is_complete,
            Postings::Intersection(parts) => parts.iter().any(Postings::is_complete),
            Postings::Union(parts) => parts.iter().all(Postings::is_complete),
        }
    }

    /// The lists that must be read further, each with the size of its next page.
    fn next_pages<'p>(&'p mut self, is_intersected: bool, pages: &mut Vec<(&'p mut List<'f>, usize)>) {
        if self.is_complete() {
            return;
        }
        match self {
            Postings::All => unreachable!("no union or intersection has all rows as a part"),
            Postings::List(list) => {
                let size = if is_intersected { FIRST_PAGE.max(list.keys.len() * PAGE_GROWTH) } else { usize::MAX };
                pages.push((list, size));
            }
            Postings::Intersection(parts) => parts.iter_mut().for_each(|part| part.next_pages(true, pages)),
            Postings::Union(parts) => parts.iter_mut().for_each(|part| part.next_pages(is_intersected, pages)),
        }
    }

    /// The sorted primary keys of a complete set.
    fn into_keys(self) -> Vec<Key> {
        let each = |parts: Vec<Postings<'f>>| -> Vec<Vec<Key>> {
            parts.into_iter().filter(Postings::is_complete).map(Postings::into_keys).collect()
        };
        let mut keys: Vec<Key> = match self {
            Postings::All => unreachable!("the set of all rows is never complete"),
            Postings::List(list) => list.keys,
            Postings::Union(parts) => each(parts).into_iter().flatten().collect(),
            Postings::Intersection(parts) => each(parts).into_iter().reduce(intersect).unwrap_or_default(),
        };
        keys.sort();
        keys.dedup();
        keys
    }
}

fn intersect(mut keys: Vec<Key>, other: Vec<Key>) -> Vec<Key> {
    keys.retain(|key| other.binary_search(key).is_ok());
    keys
}
