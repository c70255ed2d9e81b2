//! Finds the candidate rows of a search in inverted indexes.
//!
//! The statistics need not know which term of an intersection is rare. All posting lists are read side by side, in pages
//! that grow, until one of them ends. The complete lists are intersected, and the scan's filter does the rest. The work is
//! therefore proportional to the shortest list, and each round of pages shares its requests.

use bytes::Bytes;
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
use crate::row_format::{IndexFormat, TableFormat};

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
    index: &'f IndexFormat,
    /// They are decoded only if the list is read to its end.
    entries: Vec<(Key, Bytes)>,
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
        queries.push(term.query(&operand, &ctx.eval())?);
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
    postings.into_keys(table).map(Some)
}

/// Reads up to so many further entries of each list. Returns false if they do not fit into memory.
async fn read_pages(ctx: &Context, pages: &mut [(&mut List<'_>, usize)], held: &mut Reservation) -> SqlResult<bool> {
    ctx.yield_if_due().await?;
    let (share, mut specs) = ((ROUND_ENTRIES / pages.len()).max(FIRST_PAGE), Vec::new());
    for (list, size) in pages.iter() {
        specs
            .push(ScanSpec { rows_max: share.min(*size) as u64, ..ScanSpec::new(ctx.snapshot(), list.unread.clone()) });
    }
    let found = match <[ScanSpec; 1]>::try_from(specs) {
        Ok([only]) => vec![read_list(ctx, only).await?],
        Err(specs) => {
            ctx.txn().scan_many(specs).await?.into_iter().map(|page| page.into_iter().map(pair).collect()).collect()
        }
    };
    let bytes = found.iter().flatten().map(|(key, value)| ENTRY_OVERHEAD + key.len() + value.len()).sum();
    for ((list, size), entries) in pages.iter_mut().zip(found) {
        match entries.last().filter(|_| entries.len() >= share.min(*size)) {
            Some((last, _)) => list.unread.start = last.successor(),
            None => list.is_complete = true,
        }
        list.entries.extend(entries);
    }
    Ok(held.grow(bytes).is_ok())
}

/// All entries of a scan that has no other to share its requests with.
async fn read_list(ctx: &Context, spec: ScanSpec) -> SqlResult<Vec<(Key, Bytes)>> {
    let (mut scan, mut entries) = (ctx.txn().scan(spec), Vec::new());
    let mut copy = |key: &[u8], value: &[u8]| {
        entries.push((Key::from(key), Bytes::copy_from_slice(value)));
        true
    };
    if !scan.visit_page(&mut copy)? {
        entries.clear();
    }
    while !scan.has_ended() {
        entries.extend(scan.next_page().await?.into_iter().map(pair));
    }
    Ok(entries)
}

fn pair(entry: KeyValue) -> (Key, Bytes) {
    (entry.key, entry.value)
}

/// One round of a spatial search. Returns false if the entries do not fit into memory.
async fn read_spatial(ctx: &Context, list: &mut List<'_>, held: &mut Reservation) -> SqlResult<bool> {
    let count = SpatialSpan::round_size(list.spatial.iter());
    let round: Vec<SpatialSpan> = list.spatial.drain(..count).collect();
    let (pages, mut bytes) = (SpatialSpan::read(ctx, &round).await?, 0);
    for (span, page) in round.into_iter().zip(pages) {
        let (found, rest) = span.advance(page)?;
        list.spatial.extend(rest);
        for (entry, _) in found {
            bytes += ENTRY_OVERHEAD + entry.key.len() + entry.value.len();
            list.entries.push(pair(entry));
        }
    }
    list.is_complete = list.spatial.is_empty();
    Ok(held.grow(bytes).is_ok())
}

impl<'f> Postings<'f> {
    /// `queries` has one entry for each term of `search`, in order.
    fn of_search(
        table: &'f TableFormat,
        search: &InvertedSearch,
        queries: &mut impl Iterator<Item = Query>,
    ) -> SqlResult<Postings<'f>> {
        let mut each = |searches: &[InvertedSearch]| -> SqlResult<Vec<_>> {
            searches.iter().map(|search| Postings::of_search(table, search, queries)).collect()
        };
        match search {
            InvertedSearch::Intersection(searches) => each(searches).map(Postings::intersection),
            InvertedSearch::Union(searches) => each(searches).map(Postings::union),
            InvertedSearch::Term(term) => Postings::of_query(
                table.index(term.index).ok_or_else(missing_index)?,
                term,
                queries.next().unwrap_or(Query::All),
            ),
        }
    }

    fn of_query(index: &'f IndexFormat, term: &InvertedTerm, query: Query) -> SqlResult<Postings<'f>> {
        let each = |queries: Vec<Query>| -> SqlResult<Vec<_>> {
            queries.into_iter().map(|query| Postings::of_query(index, term, query)).collect()
        };
        let list = |unread: Span, spatial: Vec<SpatialSpan>| {
            Postings::List(List { index, entries: Vec::new(), unread, spatial, is_complete: false })
        };
        let is_prefix = matches!(query, Query::Prefix(_));
        let entry = match query {
            Query::All => return Ok(Postings::All),
            Query::And(queries) => return each(queries).map(Postings::intersection),
            Query::Or(queries) => return each(queries).map(Postings::union),
            Query::Region(region) => {
                let search = |prefix: Vec<u8>| SpatialSearch { prefix, part: term.part as u8, region: *region };
                let spans = index.shard_prefixes().map(|prefix| search(prefix).begin(Piece::VALUES));
                return Ok(list(Span::default(), spans.collect()));
            }
            Query::Entry(entry) | Query::Prefix(entry) => Key::from([&[term.part as u8], &entry[..]].concat()),
        };
        let position = |key: &Key| Position::At(Datum::Bytea(key[..].into()));
        let mut interval = Interval::default();
        interval.above(position(&entry), true);
        interval.below(position(&if is_prefix { entry.prefix_end() } else { entry }), !is_prefix);
        let span = |prefix| {
            let unread = interval.span(prefix, &index.key[0].0)?;
            Ok(list(unread, Vec::new()))
        };
        index.shard_prefixes().map(span).collect::<SqlResult<_>>().map(Postings::union)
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
                let size = if is_intersected { FIRST_PAGE.max(list.entries.len() * PAGE_GROWTH) } else { usize::MAX };
                pages.push((list, size));
            }
            Postings::Intersection(parts) => parts.iter_mut().for_each(|part| part.next_pages(true, pages)),
            Postings::Union(parts) => parts.iter_mut().for_each(|part| part.next_pages(is_intersected, pages)),
        }
    }

    /// The sorted primary keys of a complete set.
    fn into_keys(self, table: &TableFormat) -> SqlResult<Vec<Key>> {
        let each = |parts: Vec<Postings<'f>>| -> SqlResult<Vec<Vec<Key>>> {
            parts.into_iter().filter(Postings::is_complete).map(|part| part.into_keys(table)).collect()
        };
        let mut keys: Vec<Key> = match self {
            Postings::All => unreachable!("the set of all rows is never complete"),
            Postings::List(List { index, entries, .. }) => {
                let locator = table.locator(index)?;
                locator.row_keys(entries.iter().map(|(key, value)| (key, &value[..])))?
            }
            Postings::Union(parts) => each(parts)?.into_iter().flatten().collect(),
            Postings::Intersection(parts) => each(parts)?.into_iter().reduce(intersect).unwrap_or_default(),
        };
        keys.sort();
        keys.dedup();
        Ok(keys)
    }
}

fn intersect(mut keys: Vec<Key>, other: Vec<Key>) -> Vec<Key> {
    keys.retain(|key| other.binary_search(key).is_ok());
    keys
}
