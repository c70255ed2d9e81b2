//! `pg_relation_size` and its relatives: the bytes of keys and values in one replica, before compression.
//!
//! The rows of a table are stored in its primary index. Its keys count as the size of the primary key, and its values
//! as the size of the table.
//!
//! An index with one entry for each row is estimated from the statistics of its table while these are current. Others are read.

use std::sync::Arc;

use catalog::builtin::roles::READ_ALL_STATS;
use catalog::builtin::virtual_relations;
use catalog::{
    Catalog, DatabaseDescriptor, DescriptorKind, IndexMethod, IndexState, Privileges, RelationKind, Securable,
    TableDescriptor,
};
use executor::Context;
use gateway::Server;
use keyspace::{IndexId, Key, Span, SpanSet, TableId, index_span};
use peers::RangeRow;
use planner::statistics::TableStatistics;
use sqlstate::{SqlError, SqlResult};
use txn::{KeyValue, ScanSpec};
use types::{Datum, Oid};

use super::administration::is_default_tablespace;
use crate::table::{Call, Entry, NameOr, Waiting};
use crate::{Functions, waiting};

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    // The first is `pg_relation_size` without a fork.
    waiting!("sql2325" | "pg_table_size", |call; relation: Oid| relation_size(call, relation, Parts::Own).await),
    waiting!("pg_indexes_size", |call; relation: Oid| relation_size(call, relation, Parts::Indexes).await),
    waiting!("pg_total_relation_size", |call; relation: Oid| relation_size(call, relation, Parts::All).await),
    waiting!("pg_relation_size", |call; relation: Oid, fork: &str| {
        size(&call, of_fork(&call.session.catalog, call.session.object_in(relation), fork)?).await
    }),
    waiting!("pg_database_size_oid", |call; database: Oid| {
        size(&call, of_database(call.session, call.session.object_in(database))?).await
    }),
    waiting!("pg_database_size_name", |call; name: &str| {
        size(&call, of_database(call.session, call.session.database(name)?)?).await
    }),
    waiting!("pg_tablespace_size_*", |call; tablespace: NameOr<'_, Oid>| {
        size(&call, Some(of_tablespace(call.session, tablespace)?)).await
    }),
    waiting!("pgstattuple_count", |call; relation: Oid| {
        count_tuples(&call.session.catalog, call.ctx, call.session.object_in(relation)).await
    }),
];

/// An index is scanned up to this size. Beyond it, ranges that hold nothing else are taken at the size they last
/// reported, and ranges of several spans estimate their part. Both include old versions.
const EXACT_BYTES: u64 = 4 << 20;

/// So many entries give the average size of an entry.
const SAMPLE_ENTRIES: u64 = 128;

/// The entries of one request that reads several tables.
const SHARED_SCAN_ENTRIES: u64 = 256;

/// A table with fewer rows is always read.
const ESTIMATED_ROWS_MIN: f64 = 2000.0;

/// The statistics of a table beyond [`EXACT_BYTES`] are used until this fraction of its rows has changed.
const CHANGED_FRACTION_MAX: f64 = 0.1;

/// Which parts of a relation are measured.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parts {
    Own,
    Indexes,
    All,
}

/// The data of one index, or of one sequence.
#[derive(Clone, Copy, Debug)]
struct Extent {
    storage: TableId,
    index: IndexId,
    counted: Counted,
    /// The table, if the index has one entry for each of its rows.
    rows_of: Option<Oid>,
    holds_rows: bool,
}

#[derive(Clone, Copy, Debug)]
enum Counted {
    Keys,
    Values,
    Both,
}

/// What a call measures.
#[derive(Default)]
struct Request {
    extents: Vec<Extent>,
    /// The size of descriptors.
    catalog_bytes: usize,
}

async fn size(call: &Call<'_, Functions>, request: Option<Request>) -> SqlResult<Option<i64>> {
    let Some(Request { extents, catalog_bytes }) = request else { return Ok(None) };
    let (small, others) = measure_small(call.ctx, extents).await?;
    let known = small as i64 + catalog_bytes as i64;
    Ok(Some(measure(&call.session.server, call.ctx, &others).await?.saturating_add(known)))
}

async fn relation_size(call: Call<'_, Functions>, relation: Oid, parts: Parts) -> SqlResult<Option<i64>> {
    size(&call, of_relation(&call.session.catalog, call.session.object_in(relation), parts)).await
}

/// The rows of a relation, or of an index's table. It reads the storage, so neither privileges nor policies apply.
async fn count_tuples(catalog: &Catalog, ctx: &Context, relation: Oid) -> SqlResult<Datum> {
    let unsupported = |name: &str| {
        let message = format!("cannot get tuple-level statistics for relation \"{name}\"");
        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
    };
    let table = match (catalog.table(relation), catalog.index(relation)) {
        (Some(table), _) => table,
        (None, Some((table, index))) => match index.method {
            IndexMethod::BTree | IndexMethod::Hash | IndexMethod::Gist if index.predicate.is_none() => table,
            _ => return Err(unsupported(&index.name)),
        },
        (None, None) => return Err(unsupported(&relation.0.to_string())),
    };
    if matches!(table.kind, RelationKind::Sequence(_)) {
        return Ok(Datum::Int8(1));
    }
    // A system catalog stores nothing.
    if virtual_relations::by_oid(table.oid).is_some_and(|it| it.relkind == 'r') {
        return Ok(Datum::Int8(0));
    }
    let (storage, primary) = table.storage().zip(table.indexes.first()).ok_or_else(|| unsupported(&table.name))?;
    let mut size = Size::default();
    size.scan(ctx, index_span(storage, primary.id), u64::MAX).await?;
    Ok(Datum::Int8(size.entries as i64))
}

fn of_relation(catalog: &Catalog, relation: Oid, parts: Parts) -> Option<Request> {
    let extents = match catalog.table(relation) {
        Some(table) => extents(table, parts),
        None => {
            let (table, index) = catalog.index(relation)?;
            extents(table, Parts::Indexes)
                .into_iter()
                .filter(|extent| parts != Parts::Indexes && extent.index == index.id)
                .collect()
        }
    };
    Some(Request { extents, catalog_bytes: 0 })
}

/// Only the main fork has any data.
fn of_fork(catalog: &Catalog, relation: Oid, fork: &str) -> SqlResult<Option<Request>> {
    match (of_relation(catalog, relation, Parts::Own), fork) {
        (request @ None, _) | (request, "main") => Ok(request),
        (Some(_), "fsm" | "vm" | "init") => Ok(Some(Request::default())),
        (Some(_), _) => Err(SqlError::invalid_parameter("invalid fork name")
            .with_hint("Valid fork names are \"main\", \"fsm\", \"vm\", and \"init\".")),
    }
}

fn of_database(functions: &Functions, database: Oid) -> SqlResult<Option<Request>> {
    let (catalog, principal) = (&functions.catalog, functions.principal());
    let Some(descriptor) = catalog.database_by_oid(database) else { return Ok(None) };
    if !principal.has_privileges_of(READ_ALL_STATS) {
        principal.require(&Securable::Database(database), Privileges::CONNECT)?;
    }
    Ok(Some(contents(catalog, descriptor)))
}

/// `pg_global` has the roles.
fn of_tablespace(functions: &Functions, tablespace: NameOr<'_, Oid>) -> SqlResult<Request> {
    let (catalog, mut all) = (&functions.catalog, Request::default());
    if is_default_tablespace(tablespace)? {
        for part in catalog.databases().into_iter().map(|database| contents(catalog, database)) {
            all.extents.extend(part.extents);
            all.catalog_bytes += part.catalog_bytes;
        }
    } else if functions.principal().has_privileges_of(READ_ALL_STATS) {
        all.catalog_bytes = catalog.roles().iter().map(|role| catalog.size_of((DescriptorKind::Role, role.oid))).sum();
    } else {
        return Err(SqlError::permission_denied("permission denied for tablespace pg_global"));
    }
    Ok(all)
}

fn contents(catalog: &Catalog, descriptor: &DatabaseDescriptor) -> Request {
    let (database, tables) = (descriptor.oid, catalog.relations(descriptor.oid));
    let large_objects = Extent {
        storage: descriptor.large_object_storage(),
        index: catalog::LargeObject::PAGES,
        counted: Counted::Both,
        rows_of: None,
        holds_rows: false,
    };
    let extents = tables.iter().flat_map(|table| extents(table, Parts::All)).chain([large_objects]).collect();
    let relations = tables.iter().map(|table| (DescriptorKind::Relation, table.oid));
    let descriptors = relations.chain([(DescriptorKind::Database, database)]);
    Request { extents, catalog_bytes: descriptors.map(|id| catalog.size_of(id)).sum() }
}

fn extents(table: &TableDescriptor, parts: Parts) -> Vec<Extent> {
    let Some(storage) = table.storage() else { return Vec::new() };
    if matches!(table.kind, RelationKind::Sequence(_)) {
        let value =
            Extent { storage, index: IndexId::PRIMARY, counted: Counted::Both, rows_of: None, holds_rows: false };
        return (parts != Parts::Indexes).then_some(value).into_iter().collect();
    }
    let mut extents = Vec::new();
    for (position, index) in table.indexes.iter().enumerate() {
        let counted = match (parts, position == 0, index.primary) {
            (Parts::Own, true, true) => Counted::Values,
            (Parts::Indexes, true, true) => Counted::Keys,
            (Parts::All, _, _) | (Parts::Own, true, false) | (Parts::Indexes, false, _) => Counted::Both,
            (Parts::Own, false, _) | (Parts::Indexes, true, false) => continue,
        };
        let is_dense = matches!(index.method, IndexMethod::BTree | IndexMethod::Hash)
            && index.predicate.is_none()
            && index.state == IndexState::Public;
        let rows_of = is_dense.then_some(table.oid);
        extents.push(Extent { storage, index: index.id, counted, rows_of, holds_rows: position == 0 });
    }
    if parts != Parts::Indexes && table.columns.iter().any(|column| column.ty.entry().is_none_or(|it| it.len < 0)) {
        let index = IndexId::LARGE_VALUES;
        extents.push(Extent { storage, index, counted: Counted::Both, rows_of: None, holds_rows: false });
    }
    if parts != Parts::Indexes && table.is_incremental() {
        let index = IndexId::VIEW_STATE;
        extents.push(Extent { storage, index, counted: Counted::Both, rows_of: None, holds_rows: false });
    }
    extents
}

/// Measures the small extents of adjacent tables, many in each request. Returns their sum, and the other extents.
async fn measure_small(ctx: &Context, mut extents: Vec<Extent>) -> SqlResult<(u64, Vec<Extent>)> {
    extents.sort_by_key(|extent| (extent.storage, extent.index));
    let span_of = |extent: &Extent| index_span(extent.storage, extent.index);
    // A scan of a branch finds the inherited rows of only one table.
    let are_adjacent = |a: &Extent, b: &Extent| b.storage.0 - a.storage.0 <= 1 && !b.storage.may_have_base();
    let (mut total, mut others) = (0, Vec::new());
    for mut rest in extents.chunk_by(are_adjacent) {
        while let [first, .., last] = rest
            && first.storage != last.storage
        {
            ctx.yield_if_due().await?;
            let spec = ScanSpec::new(ctx.snapshot(), Span::new(span_of(first).start, span_of(last).end));
            let spec = ScanSpec { untracked: true, rows_max: SHARED_SCAN_ENTRIES, ..spec };
            let page = ctx.txn().reads().scan(spec).next_page().await?;
            let mut entries = &page[..];
            if entries.is_empty() {
                rest = &[];
            }
            while let Some((extent, later)) = rest.split_first() {
                let span = span_of(extent);
                // The entries in between are those of dropped indexes.
                entries = &entries[entries.partition_point(|entry| entry.key < span.start)..];
                let (own, following) = entries.split_at(entries.partition_point(|entry| entry.key < span.end));
                if following.is_empty() {
                    // The page may end within the extent.
                    if !own.is_empty() {
                        others.push(*extent);
                        rest = later;
                    }
                    break;
                }
                let mut size = Size::default();
                size.add(own);
                (total, entries, rest) = (total + size.of(extent.counted), following, later);
            }
        }
        others.extend_from_slice(rest);
    }
    Ok((total, others))
}

/// The sum of the extents' sizes.
async fn measure(server: &Arc<Server>, ctx: &Context, extents: &[Extent]) -> SqlResult<i64> {
    let mut ranges: Option<Vec<RangeRow>> = None;
    let mut total = 0;
    let mut statistics = None;
    for (position, extent) in extents.iter().enumerate() {
        if extents[..position].last().is_none_or(|previous| previous.rows_of != extent.rows_of) {
            statistics = current_statistics(server, ctx, extent.rows_of).await?;
        }
        if let Some(statistics) = &statistics
            && let Some(size) = Size::estimate(ctx, extent, statistics).await?
        {
            total += size.of(extent.counted);
            continue;
        }
        let Span { start, end } = index_span(extent.storage, extent.index);
        let mut size = Size::default();
        if let Some(from) = size.scan(ctx, Span::new(start, end.clone()), EXACT_BYTES).await? {
            if ranges.is_none()
                && let Some(cluster) = &server.views().cluster
            {
                ranges = Some(cluster.ranges().await?);
            }
            // The ranges of a branch do not have its inherited rows.
            let has_all_rows = server.config.txn.links_of(vec![extent.storage]).await?.is_empty();
            let (rest, mut whole, mut shared) = (Span::new(from, end), Vec::new(), Vec::new());
            for range in ranges.iter().flatten().filter(|range| has_all_rows && range.size_bytes > 0) {
                if rest.contains_span(&range.spans.hull()) {
                    whole.push(range);
                } else if range.spans.len() > 1 && range.spans.overlaps(&rest) {
                    shared.push(range);
                }
            }
            size.reported += whole.iter().map(|range| range.size_bytes).sum::<u64>();
            size.reported += share_within(server, &shared, &rest).await?;
            let counted: SpanSet = whole.iter().chain(&shared).flat_map(|range| &range.spans).cloned().collect();
            let scanned = SpanSet::from(rest).difference(&counted);
            for span in scanned.as_slice() {
                size.scan(ctx, span.clone(), u64::MAX).await?;
            }
        }
        total += size.of(extent.counted);
    }
    Ok(i64::try_from(total).unwrap_or(i64::MAX))
}

/// The part of the reported size of `ranges` that is within `span`. Estimates are of compressed files, so they give only the ratio.
async fn share_within(server: &Server, ranges: &[&RangeRow], span: &Span) -> SqlResult<u64> {
    let spans: SpanSet = ranges.iter().flat_map(|range| &range.spans).cloned().collect();
    let reported: u64 = ranges.iter().map(|range| range.size_bytes).sum();
    let (inside, all) = (spans.within(span).collect(), spans.as_slice().to_vec());
    let (inside, all) = (server.config.txn.stored_bytes(inside).await?, server.config.txn.stored_bytes(all).await?);
    Ok((u128::from(reported) * u128::from(inside) / u128::from(all.max(inside).max(1))) as u64)
}

/// The statistics of a table, if they are good enough for its size. Changes on other nodes show after their automatic ANALYZE.
async fn current_statistics(
    server: &Arc<Server>,
    ctx: &Context,
    table: Option<Oid>,
) -> SqlResult<Option<Arc<TableStatistics>>> {
    let Some(table) = table.and_then(|oid| ctx.shared.catalog.table(oid)) else { return Ok(None) };
    server.statistics.ensure_cached(table).await?;
    let Some((statistics, changes)) = server.statistics.cache.get(table) else { return Ok(None) };
    let changes_max = if statistics.bytes > EXACT_BYTES as f64 { statistics.rows * CHANGED_FRACTION_MAX } else { 0.0 };
    Ok((statistics.rows >= ESTIMATED_ROWS_MIN && changes as f64 <= changes_max).then_some(statistics))
}

/// The bytes of one index.
#[derive(Default)]
struct Size {
    /// The count of scanned entries.
    entries: u64,
    keys: u64,
    values: u64,
    /// The reported size of the ranges that were not scanned.
    reported: u64,
}

impl Size {
    /// Scales the first entries to the rows of the table. `None` if the index is empty.
    async fn estimate(ctx: &Context, extent: &Extent, statistics: &TableStatistics) -> SqlResult<Option<Size>> {
        let spec = ScanSpec::new(ctx.snapshot(), index_span(extent.storage, extent.index));
        let sample =
            ctx.txn().reads().scan(ScanSpec { untracked: true, rows_max: SAMPLE_ENTRIES, ..spec }).next_page().await?;
        if sample.is_empty() {
            return Ok(None);
        }
        let scaled = |bytes: usize| (bytes as f64 / sample.len() as f64 * statistics.rows) as u64;
        let keys = scaled(sample.iter().map(|entry| entry.key.len()).sum());
        let values = match extent.holds_rows {
            true => (statistics.bytes as u64).saturating_sub(keys),
            false => scaled(sample.iter().map(|entry| entry.value.len()).sum()),
        };
        Ok(Some(Size { keys, values, ..Size::default() }))
    }

    /// Adds the entries of a span until `limit` bytes are counted. Returns the key to resume at, if it stopped early.
    async fn scan(&mut self, ctx: &Context, span: Span, limit: u64) -> SqlResult<Option<Key>> {
        if span.is_empty() {
            return Ok(None);
        }
        // The scan is untracked, so that a size cannot abort a serializable transaction.
        let mut scan = ctx.txn().reads().scan(ScanSpec { untracked: true, ..ScanSpec::new(ctx.snapshot(), span) });
        loop {
            ctx.yield_if_due().await?;
            let page = scan.next_page().await?;
            let Some(last) = page.last() else { return Ok(None) };
            self.add(&page);
            if self.keys + self.values >= limit {
                return Ok(Some(last.key.successor()));
            }
        }
    }

    fn add(&mut self, entries: &[KeyValue]) {
        self.entries += entries.len() as u64;
        for entry in entries {
            self.keys += entry.key.len() as u64;
            self.values += entry.value.len() as u64;
        }
    }

    /// Reported bytes are divided between keys and values in the proportion of the scanned ones.
    fn of(&self, counted: Counted) -> u64 {
        let scanned = self.keys + self.values;
        let keys = self.keys + (u128::from(self.reported) * u128::from(self.keys) / u128::from(scanned.max(1))) as u64;
        match counted {
            Counted::Keys => keys,
            Counted::Values => scanned + self.reported - keys,
            Counted::Both => scanned + self.reported,
        }
    }
}
