//! `pg_relation_size` and its relatives: the bytes of keys and values in one replica, before compression.
//!
//! The rows of a table are stored in its primary index. Its keys count as the size of the primary key, and its values
//! as the size of the table.

use expr::{Datum, EvalError, EvalResult, Oid};
use keyspace::{IndexId, Key, Span, TableId, index_span};
use txn::{ScanSpec, Visible};

use crate::functions::Functions;
use crate::services::providers::RangeRow;
use crate::session::Server;
use catalog::SqlResult;
use catalog::{Descriptor, RelationKind, TableDescriptor};
use executor::Context;

/// An index is scanned up to this size. Beyond it, ranges that hold nothing else are taken at the size they last
/// reported, which lags a little and includes old versions.
const EXACT_BYTES: u64 = 4 << 20;

/// Which parts of a relation are measured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Parts {
    Own,
    Indexes,
    All,
}

/// The data of one index, or of one sequence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    storage: TableId,
    index: IndexId,
    counted: Counted,
}

#[derive(Clone, Copy, Debug)]
enum Counted {
    Keys,
    Values,
    Both,
}

impl Functions {
    pub(crate) fn relation_size(&self, relation: Oid, parts: Parts) -> EvalResult<Datum> {
        if let Some(table) = self.catalog.table(relation) {
            return self.stored_bytes(extents(table, parts));
        }
        let Some((table, index)) = self.catalog.index(relation) else { return Ok(Datum::Null) };
        let of_table = if parts == Parts::Indexes { Vec::new() } else { extents(table, Parts::Indexes) };
        self.stored_bytes(of_table.into_iter().filter(|extent| extent.index == index.id).collect())
    }

    /// Only the main fork holds anything.
    pub(crate) fn fork_size(&self, relation: Oid, fork: &str) -> EvalResult<Datum> {
        match fork {
            _ if self.catalog.table(relation).is_none() && self.catalog.index(relation).is_none() => Ok(Datum::Null),
            "main" => self.relation_size(relation, Parts::Own),
            "fsm" | "vm" | "init" => Ok(Datum::Int8(0)),
            _ => Err(EvalError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid fork name")
                .with_hint("Valid fork names are \"main\", \"fsm\", \"vm\", and \"init\".")),
        }
    }

    /// All relations of the database, and their descriptors in the catalog.
    pub(crate) fn database_size(&self, database: Oid) -> EvalResult<Datum> {
        let Some(descriptor) = self.catalog.database_by_oid(database) else { return Ok(Datum::Null) };
        let tables = self.catalog.relations(database);
        let data = self.stored_bytes(tables.iter().flat_map(|table| extents(table, Parts::All)).collect())?;
        let descriptors = tables.into_iter().cloned().map(Descriptor::Relation);
        let descriptors = descriptors.chain([Descriptor::Database(descriptor.clone())]);
        let catalog_bytes: usize = descriptors.map(|descriptor| descriptor.encode().len()).sum();
        Ok(Datum::Int8(super::integer(&data).saturating_add(catalog_bytes as i64)))
    }
}

fn extents(table: &TableDescriptor, parts: Parts) -> Vec<Extent> {
    let Some(storage) = table.storage() else { return Vec::new() };
    if matches!(table.kind, RelationKind::Sequence(_)) {
        let value = Extent { storage, index: IndexId::PRIMARY, counted: Counted::Both };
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
        extents.push(Extent { storage, index: index.id, counted });
    }
    extents
}

/// The sum of the extents' sizes, as the running transaction sees them.
pub(crate) async fn measure(server: &Server, ctx: &Context, extents: &[Extent]) -> SqlResult<i64> {
    let mut ranges: Option<Vec<RangeRow>> = None;
    let mut total = 0;
    for extent in extents {
        let Span { start, end } = index_span(extent.storage, extent.index);
        let mut size = Size::default();
        if let Some(mut from) = size.scan(ctx, Span::new(start, end.clone()), EXACT_BYTES).await? {
            if ranges.is_none()
                && let Some(cluster) = &server.views().cluster
            {
                ranges = Some(cluster.ranges().await?);
            }
            for range in ranges.iter().flatten() {
                if from <= range.start && range.end <= end && range.size_bytes > 0 {
                    size.scan(ctx, Span::new(from, range.start.clone()), u64::MAX).await?;
                    size.reported += range.size_bytes;
                    from = range.end.clone();
                }
            }
            size.scan(ctx, Span::new(from, end), u64::MAX).await?;
        }
        total += size.of(extent.counted);
    }
    Ok(i64::try_from(total).unwrap_or(i64::MAX))
}

/// The bytes of one index.
#[derive(Default)]
struct Size {
    keys: u64,
    values: u64,
    /// Of ranges that were not scanned.
    reported: u64,
}

impl Size {
    /// Adds the entries of a span until `limit` bytes are counted. Returns the key to resume at, if it stopped early.
    async fn scan(&mut self, ctx: &Context, span: Span, limit: u64) -> SqlResult<Option<Key>> {
        if span.is_empty() {
            return Ok(None);
        }
        // Untracked: a size is no reason to abort a serializable transaction.
        let visible = Visible::EarlierStatements;
        let spec = ScanSpec { span, reverse: false, rows_max: 0, program: None, lock: None, visible, untracked: true };
        let mut scan = ctx.txn().scan(spec);
        loop {
            ctx.breathe().await?;
            let page = scan.next_page().await?;
            let Some(last) = page.last() else { return Ok(None) };
            for entry in &page {
                self.keys += entry.key.len() as u64;
                self.values += entry.value.len() as u64;
            }
            if self.keys + self.values >= limit {
                return Ok(Some(last.key.successor()));
            }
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
