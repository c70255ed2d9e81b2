//! The scans and changed rows of each table and index: `pg_stat_user_tables` and `pg_stat_user_indexes`.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::TableDescriptor;
use catalog_store::CatalogCache;
use env::sync::{CachePadded, Mutex};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::IndexId;
use planner::plan::{KeyRanges, Scan};
use types::Oid;

use crate::proto::Usage;

/// Sessions are spread over the shards, so that those that use the same table do not contend.
const SHARDS: usize = 16;

/// A shard with more entries than this looks for those of dropped relations, each time that it has doubled.
const PRUNED_ENTRIES_MIN: usize = 1024;

/// The index OID under which the counts of the table itself are kept.
const NO_INDEX: Oid = Oid(0);

#[derive(Default)]
pub struct TableUsage {
    shards: [CachePadded<Mutex<Counts>>; SHARDS],
    /// Tells which relations still exist.
    catalogs: Option<Arc<CatalogCache>>,
}

#[derive(Default)]
struct Counts {
    /// By table and index.
    entries: HashMap<(Oid, Oid), Usage, FixedState>,
    /// The number of entries that the last pruning left.
    pruned: usize,
}

impl TableUsage {
    pub fn new(catalogs: Arc<CatalogCache>) -> TableUsage {
        TableUsage { catalogs: Some(catalogs), ..TableUsage::default() }
    }

    /// Counts scans that have started and the entries that they have read.
    pub fn count_reads(&self, session: u32, scan: &Scan, scans: u64, rows: u64) {
        let table = &scan.table;
        let count = |index: Oid| {
            self.update(session, (table.oid, index), |usage| {
                usage.scans += scans;
                usage.rows_read += rows;
            });
        };
        let oid_of = |index: IndexId| table.index(index).map_or(NO_INDEX, |index| index.oid);
        match &scan.ranges {
            KeyRanges::All if table.primary().is_some_and(|primary| primary.id == scan.index) => count(NO_INDEX),
            KeyRanges::Union(parts) | KeyRanges::Intersection(parts) => {
                parts.iter().for_each(|part| self.count_reads(session, part, scans, rows))
            }
            KeyRanges::Nearest(term) => count(oid_of(term.index)),
            KeyRanges::Inverted(search) => search.terms().iter().for_each(|term| count(oid_of(term.index))),
            _ => count(oid_of(scan.index)),
        }
    }

    pub fn count_writes(&self, session: u32, table: &TableDescriptor, [inserted, updated, deleted]: [u64; 3]) {
        self.update(session, (table.oid, NO_INDEX), |usage| {
            usage.inserted += inserted;
            usage.updated += updated;
            usage.deleted += deleted;
        });
    }

    fn update(&self, session: u32, key: (Oid, Oid), change: impl FnOnce(&mut Usage)) {
        let counts = &mut *self.shards[session as usize % SHARDS].0.lock();
        if counts.entries.len() > PRUNED_ENTRIES_MIN.max(2 * counts.pruned) {
            self.prune(counts);
        }
        change(counts.entries.entry(key).or_insert_with(|| Usage {
            table: key.0.0,
            index: key.1.0,
            ..Usage::default()
        }));
    }

    /// The shared catalog has no temporary tables, so their counts are lost too.
    fn prune(&self, counts: &mut Counts) {
        if let Some(catalog) = self.catalogs.as_ref().and_then(|catalogs| catalogs.newest()) {
            counts.entries.retain(|(table, index), _| match *index {
                NO_INDEX => catalog.table(*table).is_some(),
                index => catalog.index(index).is_some(),
            });
        }
        counts.pruned = counts.entries.len();
    }

    /// Forgets the counts of these tables and indexes. As in PostgreSQL, a table does not stand for its indexes.
    pub fn reset(&self, relations: &[u32]) {
        let relations: std::collections::BTreeSet<Oid> = relations.iter().copied().map(Oid).collect();
        let is_reset = |(table, index): &(Oid, Oid)| relations.contains(if *index == NO_INDEX { table } else { index });
        self.shards.iter().for_each(|shard| shard.0.lock().entries.retain(|key, _| !is_reset(key)));
    }

    pub fn report(&self) -> Vec<Usage> {
        let entries = self.shards.iter().flat_map(|shard| shard.0.lock().entries.values().copied().collect::<Vec<_>>());
        TableUsage::merge(entries).into_values().collect()
    }

    /// Adds up entries by table and index.
    pub fn merge(entries: impl Iterator<Item = Usage>) -> BTreeMap<(Oid, Oid), Usage> {
        let mut merged: BTreeMap<(Oid, Oid), Usage> = BTreeMap::new();
        for usage in entries {
            merged.entry((Oid(usage.table), Oid(usage.index))).and_modify(|sum| sum.add(&usage)).or_insert(usage);
        }
        merged
    }
}

impl Usage {
    pub fn add(&mut self, other: &Usage) {
        self.scans += other.scans;
        self.rows_read += other.rows_read;
        self.inserted += other.inserted;
        self.updated += other.updated;
        self.deleted += other.deleted;
    }
}
