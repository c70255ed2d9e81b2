//! The versions of the catalog that a stream passes through.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use catalog::{Catalog, Descriptor, Table};
use catalog_store::rows::{descriptor_span, parse_descriptor_key};
use executor::change_notes::{self, Departure, PhaseEnd};
use keyspace::encoding::take_uint;
use keyspace::{Key, TableId, Timestamp};
use sqlstate::{SqlError, SqlResult};
use txn::{ChangesRequest, KeyChange};
use types::Oid;

use super::Selection;
use super::catalog_notes::CatalogNotes;
use super::constraints::{Constraints, partition_root};
use super::departures::Departures;
use super::graph::cut_cycles;
use super::source::TableSource;
use crate::service::Service;

/// A round ends early if it has more versions than this.
const VERSIONS_MAX: usize = 256;

/// The followed tables under one version of the catalog.
pub(super) struct Schema {
    pub catalog: Arc<Catalog>,
    pub sources: BTreeMap<TableId, TableSource>,
    /// The tables that the phase which made this version has taken out of the stream.
    pub departed: Vec<Schema>,
    /// The versions at the ends of the transaction's earlier phases. They have only the tables whose rows they must decode.
    earlier: Vec<(Arc<Schema>, PhaseEnd)>,
    selection: Arc<dyn Selection>,
    /// These are built on first use, because most versions see few changes.
    constraints: BTreeMap<TableId, OnceLock<Constraints>>,
    depths: OnceLock<BTreeMap<Oid, u64>>,
}

/// The versions before and after a transaction, or one of its phases. They are the same unless it has changed the catalog.
pub(super) struct Versions {
    pub before: Arc<Schema>,
    pub after: Arc<Schema>,
}

impl Schema {
    pub fn new(catalog: Arc<Catalog>, selection: &Arc<dyn Selection>) -> SqlResult<Schema> {
        let tables = selection.tables(&catalog)?;
        Ok(Schema::of_tables(catalog, tables, selection))
    }

    fn of_tables(catalog: Arc<Catalog>, tables: Vec<Table>, selection: &Arc<dyn Selection>) -> Schema {
        let sources = tables.into_iter().filter_map(|table| TableSource::new(table, &catalog));
        let sources: BTreeMap<TableId, TableSource> = sources.map(|source| (source.storage, source)).collect();
        let constraints = sources.keys().map(|storage| (*storage, OnceLock::new())).collect();
        let (departed, earlier, depths) = Default::default();
        Schema { catalog, sources, departed, earlier, selection: selection.clone(), constraints, depths }
    }

    /// Adds the versions through which the transaction that made this one has passed.
    async fn with_history(mut self, before: &Schema, mut notes: CatalogNotes) -> SqlResult<Schema> {
        let ends = std::mem::take(&mut notes.phase_ends);
        let (mut catalog, mut at) =
            (Catalog::clone(&before.catalog), Timestamp(self.since().0 - 2 * ends.len() as u64));
        let mut previous: Option<(Schema, PhaseEnd)> = None;
        for mut end in ends.into_values() {
            let descriptors = std::mem::take(&mut end.descriptors);
            descriptors.iter().try_for_each(|it| apply(&mut catalog, at, &it.key, it.before.as_deref()))?;
            catalog.set_base(at);
            let mut schema = Schema::new(Arc::new(catalog.clone()), &self.selection)?;
            schema.add_departed(previous.as_ref().map_or(before, |it| &it.0), notes.take_departures(Some(&end)))?;
            if let Some((mut reduced, end)) = previous.take() {
                reduced.retain_changed(&end, [self.earlier.last().map_or(before, |it| &*it.0), &schema]);
                self.earlier.push((Arc::new(reduced), end));
            }
            (previous, at) = (Some((schema, end)), Timestamp(at.0 + 2));
            descriptors.iter().try_for_each(|it| apply(&mut catalog, at, &it.key, it.after.as_deref()))?;
            tokio::task::coop::consume_budget().await;
        }
        self.add_departed(previous.as_ref().map_or(before, |it| &it.0), notes.take_departures(None))?;
        self.earlier.extend(previous.map(|(schema, end)| (Arc::new(schema), end)));
        Ok(self)
    }

    /// Adds the tables that have left since the preceding version.
    fn add_departed(&mut self, before: &Schema, notes: Vec<Departure>) -> SqlResult<()> {
        let tables = &before.table_oids() - &self.table_oids();
        let departures =
            Departures { before: &before.catalog, after: &self.catalog, selection: &*self.selection, tables };
        for (catalog, tables) in departures.groups(notes)? {
            self.departed.push(Schema::of_tables(catalog, tables, &self.selection));
        }
        Ok(())
    }

    /// Keeps the tables that the phase has written, or whose storage an adjacent version lacks. Otherwise the memory would grow
    /// with the product of phases and tables.
    fn retain_changed(&mut self, end: &PhaseEnd, adjacent: [&Schema; 2]) {
        let written: BTreeSet<Oid> = end.tables.iter().copied().map(Oid).collect();
        self.sources.retain(|_, source| {
            written.contains(&source.table.oid) || adjacent.iter().any(|schema| !schema.has_storage(source))
        });
        self.constraints.retain(|storage, _| self.sources.contains_key(storage));
    }

    pub fn is_of_publications(&self) -> bool {
        self.selection.is_of_publications()
    }

    fn table_oids(&self) -> BTreeSet<Oid> {
        self.sources.values().map(|source| source.table.oid).collect()
    }

    pub fn constraints(&self, source: &TableSource) -> &Constraints {
        self.constraints[&source.storage]
            .get_or_init(|| Constraints::new(&self.catalog, &source.table, &*self.selection))
    }

    /// A number that is above those of the tables that a table references, except in a cycle of foreign keys.
    fn depth(&self, table: Oid) -> u64 {
        let depths = self.depths.get_or_init(|| self.depths_of_roots());
        depths.get(&partition_root(&self.catalog, table)).copied().unwrap_or_default()
    }

    fn depths_of_roots(&self) -> BTreeMap<Oid, u64> {
        let root = |table| partition_root(&self.catalog, table);
        let mut targets: BTreeMap<Oid, Vec<Oid>> = BTreeMap::new();
        for table in self.sources.values().map(|source| &source.table) {
            let others = table.foreign_keys.iter().map(|key| root(key.target)).filter(|it| *it != root(table.oid));
            targets.entry(root(table.oid)).or_default().extend(others);
        }
        let roots: Vec<Oid> = targets.keys().copied().collect();
        let positions = |tables: &Vec<Oid>| tables.iter().filter_map(|it| roots.binary_search(it).ok()).collect();
        let parents: Vec<Vec<usize>> = targets.values().map(positions).collect();
        let mut depths = vec![0_u64; roots.len()];
        for table in cut_cycles(&parents, 0..roots.len(), &mut vec![false; roots.len()]) {
            depths[table] = parents[table].iter().map(|parent| depths[*parent] + 1).max().unwrap_or_default();
        }
        roots.into_iter().zip(depths).collect()
    }

    /// The commit timestamp of the change that made this version.
    pub fn since(&self) -> Timestamp {
        self.catalog.base()
    }

    /// True if the table of a later version has the same storage in this one.
    pub fn has_storage(&self, source: &TableSource) -> bool {
        self.catalog.table(source.table.oid).is_some_and(|table| table.storage() == Some(source.storage))
    }

    /// The followed table that has the key.
    pub fn source_of(&self, mut key: &[u8]) -> Option<&TableSource> {
        self.sources.get(&TableId(take_uint(&mut key)?))
    }
}

impl Versions {
    /// The first of `schemas` must be earlier than the commit timestamp `at`.
    pub fn around(schemas: &[Arc<Schema>], at: Timestamp) -> Versions {
        let version_at = |at| schemas[schemas.partition_point(|schema| schema.since() <= at).saturating_sub(1)].clone();
        Versions { before: version_at(at.before()), after: version_at(at) }
    }

    /// The versions around each phase of the transaction. Most transactions have one.
    pub fn phases(&self) -> Vec<Versions> {
        let (mut phases, mut before) = (Vec::new(), self.before.clone());
        for after in self.phase_ends().iter().map(|(schema, _)| schema).chain([&self.after]) {
            phases.push(Versions { before: std::mem::replace(&mut before, after.clone()), after: after.clone() });
        }
        phases
    }

    /// The ends of all phases of the transaction but the last.
    pub fn phase_ends(&self) -> &[(Arc<Schema>, PhaseEnd)] {
        if Arc::ptr_eq(&self.before, &self.after) { &[] } else { &self.after.earlier }
    }

    /// The tables whose changes are sent.
    pub fn sources(&self) -> Vec<&TableSource> {
        std::iter::once(&*self.after).chain(self.departed()).flat_map(|schema| schema.sources.values()).collect()
    }

    /// The followed table that has the key, and the newest version under which it does.
    pub fn find(&self, key: &[u8]) -> SqlResult<(&Schema, &TableSource)> {
        let found = self.last(key).or_else(|| Some((&*self.before, self.before.source_of(key)?)));
        found.ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a change belongs to no followed table"))
    }

    /// The table that has the key at the end of the transaction, or when it leaves the stream.
    fn last(&self, key: &[u8]) -> Option<(&Schema, &TableSource)> {
        std::iter::once(&*self.after).chain(self.departed()).find_map(|it| Some((it, it.source_of(key)?)))
    }

    fn departed(&self) -> &[Schema] {
        if Arc::ptr_eq(&self.before, &self.after) { &[] } else { &self.after.departed }
    }

    /// See [`Schema::depth`].
    pub fn depth(&self, source: &TableSource) -> u64 {
        let has_left = self.departed().iter().any(|it| it.sources.contains_key(&source.storage));
        if has_left { self.before.depth(source.table.oid) } else { self.after.depth(source.table.oid) }
    }

    /// True if the key belongs to a followed table that the transaction has not created, truncated or rewritten.
    pub fn keeps_storage(&self, key: &[u8]) -> bool {
        self.last(key).is_some_and(|(_, source)| self.before.has_storage(source))
    }

    /// True if the table lacks a replica identity in this version, but may have had one when the transaction wrote the key.
    pub fn may_have_had_identity(&self, source: &TableSource, key: &[u8]) -> bool {
        let has_identity = |schema: &Schema| schema.catalog.table(source.table.oid).is_some_and(|it| it.has_identity());
        !source.table.has_identity()
            && (has_identity(&self.before)
                || has_identity(&self.after)
                || self.keeps_storage(key) && !self.keeps_definition(key))
    }

    /// True if the key belongs to a followed table that the transaction has not altered in any way.
    pub fn keeps_definition(&self, key: &[u8]) -> bool {
        self.last(key).is_some_and(|(_, source)| {
            self.before.catalog.table(source.table.oid).is_some_and(|before| Arc::ptr_eq(before, &source.table))
        })
    }
}

/// Appends the versions in `(after, at]` to `schemas`, which ends with the one at `after`. Returns the timestamp up to which
/// they are complete.
pub(super) async fn read_versions(
    service: &Service,
    selection: &Arc<dyn Selection>,
    stream: u64,
    (after, at): (Timestamp, Timestamp),
    schemas: &mut Vec<Arc<Schema>>,
) -> SqlResult<Timestamp> {
    let mut commits: BTreeMap<Timestamp, Vec<KeyChange>> = BTreeMap::new();
    let mut next = Some(ChangesRequest { spans: vec![descriptor_span()], after, at, first_key_at: at, stream });
    while let Some(request) = next {
        let page = service.txn.changes(request).await?;
        page.changes.into_iter().for_each(|change| commits.entry(change.at).or_default().push(change));
        next = page.resume;
    }
    let mut notes = BTreeMap::new();
    let last_commit = commits.keys().take(VERSIONS_MAX).next_back().copied();
    if let Some((database, at)) = selection.notes().zip(last_commit) {
        let request =
            ChangesRequest { spans: vec![change_notes::span_of(database)], after, at, first_key_at: at, stream };
        notes = CatalogNotes::read(&service.txn, request).await?;
    }
    let mut catalog = schemas.last().map(|last| Catalog::clone(&last.catalog)).unwrap_or_default();
    for (committed, changes) in commits {
        changes.iter().try_for_each(|change| apply(&mut catalog, committed, &change.key, change.new.as_deref()))?;
        catalog.set_base(committed);
        match Schema::new(Arc::new(catalog.clone()), selection) {
            Ok(schema) if schemas.len() < VERSIONS_MAX => {
                let notes = notes.remove(&committed).unwrap_or_default();
                let schema = schema.with_history(&schemas[schemas.len() - 1], notes).await?;
                schemas.push(Arc::new(schema));
            }
            Err(error) if committed.before() == after => return Err(error),
            _ => return Ok(committed.before()),
        }
    }
    Ok(at)
}

fn apply(catalog: &mut Catalog, at: Timestamp, key: &[u8], value: Option<&[u8]>) -> SqlResult<()> {
    // A kind of object that a newer build has introduced is skipped.
    let Some((kind, oid)) = parse_descriptor_key(key) else { return Ok(()) };
    let corrupt =
        || SqlError::new(sqlstate::DATA_CORRUPTED, format!("catalog row {} cannot be decoded", Key::from(key)));
    match value {
        Some(value) => catalog.put_stored(at, Descriptor::decode(value).ok_or_else(corrupt)?),
        None => catalog.remove_stored(kind, oid),
    }
    Ok(())
}
