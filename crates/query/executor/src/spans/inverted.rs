//! Finds the candidate rows of a search in inverted indexes.
//!
//! There are no statistics that say which term of an intersection is rare. So all posting lists are read up to a limit,
//! which grows until one of them is complete. The complete lists are intersected, and the scan's filter does the rest.
//! The work is therefore proportional to the shortest list.

use env::BoxFuture;
use functions::inverted::Query;
use futures::future::try_join_all;
use keyspace::{Key, Span};
use planner::plan::{InvertedSearch, InvertedTerm};
use sqlstate::SqlResult;
use txn::ScanSpec;
use types::Datum;

use super::convert::Position;
use super::interval::Interval;
use crate::Context;
use crate::row_format::missing_index;
use crate::row_format::{IndexFormat, TableFormat};

const FIRST_LIMIT: usize = 64;
const LIMIT_GROWTH: usize = 8;

/// The most posting lists of an intersection that are read. A few are as selective as many.
const INTERSECTED_MAX: usize = 32;

/// The memory that a buffered key is assumed to take.
const KEY_BYTES: usize = 64;

/// A set of rows, in terms of spans of inverted indexes.
enum Postings<'f> {
    All,
    Span(&'f IndexFormat, Span),
    Intersection(Vec<Postings<'f>>),
    Union(Vec<Postings<'f>>),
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
        queries.push(term.class.query(term.function, &operand, term.operand.ty(), &ctx.eval())?);
    }
    let postings = Postings::of_search(table, search, &mut queries.into_iter())?;
    let (mut limit, mut held) = (FIRST_LIMIT, ctx.reservation());
    while !matches!(postings, Postings::All) && held.grow(limit.saturating_mul(postings.lists() * KEY_BYTES)).is_ok() {
        if let Some(keys) = postings.read(ctx, table, limit).await? {
            return Ok(Some(keys));
        }
        limit *= LIMIT_GROWTH;
        held.clear();
    }
    Ok(None)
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
        let is_prefix = matches!(query, Query::Prefix(_));
        let entry = match query {
            Query::All => return Ok(Postings::All),
            Query::And(queries) => return each(queries).map(Postings::intersection),
            Query::Or(queries) => return each(queries).map(Postings::union),
            Query::Entry(entry) | Query::Prefix(entry) => Key::from([&[term.part as u8], &entry[..]].concat()),
        };
        let position = |key: &Key| Position::At(Datum::Bytea(key[..].into()));
        let mut interval = Interval::default();
        interval.above(position(&entry), true);
        interval.below(position(&if is_prefix { entry.prefix_end() } else { entry }), !is_prefix);
        let span = |prefix| Ok(Postings::Span(index, interval.span(prefix, &index.key[0].0)?));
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

    fn lists(&self) -> usize {
        match self {
            Postings::All | Postings::Span(..) => 1,
            Postings::Intersection(parts) | Postings::Union(parts) => parts.iter().map(Postings::lists).sum(),
        }
    }

    /// Sorted primary keys; `None` if that needs more than `limit` entries of a posting list.
    fn read<'a>(
        &'a self,
        ctx: &'a Context,
        table: &'a TableFormat,
        limit: usize,
    ) -> BoxFuture<'a, SqlResult<Option<Vec<Key>>>> {
        Box::pin(async move {
            let parts = match self {
                Postings::All => return Ok(None),
                Postings::Span(index, span) => return read_list(ctx, table, index, span, limit).await,
                Postings::Intersection(parts) | Postings::Union(parts) => parts,
            };
            let reads: Vec<_> = parts.iter().map(|part| part.read(ctx, table, limit)).collect();
            let lists = try_join_all(reads).await?.into_iter();
            Ok(match self {
                Postings::Intersection(_) => lists.flatten().reduce(|mut keys, other| {
                    keys.retain(|key| other.binary_search(key).is_ok());
                    keys
                }),
                _ => lists.collect::<Option<Vec<_>>>().map(|lists| sorted(lists.concat())),
            })
        })
    }
}

async fn read_list(
    ctx: &Context,
    table: &TableFormat,
    index: &IndexFormat,
    span: &Span,
    limit: usize,
) -> SqlResult<Option<Vec<Key>>> {
    let locator = table.locator(index)?;
    let mut scan = ctx.txn().scan(ScanSpec { rows_max: limit as u64, ..ScanSpec::new(ctx.snapshot(), span.clone()) });
    let mut keys = Vec::new();
    loop {
        ctx.yield_if_due().await?;
        let page = scan.next_page().await?;
        if page.is_empty() {
            return Ok(Some(sorted(keys)));
        }
        if keys.len() + page.len() >= limit {
            return Ok(None);
        }
        for entry in page {
            keys.push(locator.row_key(&entry.key, &entry.value)?);
        }
    }
}

fn sorted(mut keys: Vec<Key>) -> Vec<Key> {
    keys.sort();
    keys.dedup();
    keys
}
