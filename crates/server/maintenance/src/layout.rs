//! The order in which keys are divided among ranges (docs/internals/decisions/0142-colocation-groups.md).
//!
//! It is the order of the keys, except that a colocation group stands at the place of its first member, and is ordered by its
//! leading value before its members. Every automatic split cuts this order at one [`Position`].

mod span_map;

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, ColocationGroup, Descriptor, DescriptorSet, IndexDescriptor, Table, ValueEncoding};
use keyspace::{
    BUCKET_DIRECTORY, IndexId, Key, PlacementRules, Slices, Span, SpanSet, TableId, Timestamp, encoding, index_prefix,
    index_span, storage_span, table_span,
};
use rpc::{KvError, KvResult};

use self::span_map::SpanMap;

/// Values that share a prefix of this length count as one. A range repeats its bounds for each member.
const VALUE_BYTES_MAX: usize = 256;

/// What the catalog says about the keys that belong together.
#[derive(Clone, Default)]
pub struct Layout {
    /// The version and the descriptors of the catalog that it reflects.
    version: Timestamp,
    descriptors: DescriptorSet,
    has_groups: bool,
    /// The members of all groups.
    members: SpanMap<Arc<Group>>,
    /// The storage of the tables with placement rules.
    ruled: SpanMap<()>,
    /// The storage of the tables with constraints, each with the descriptor of its rows.
    constrained: SpanMap<Table>,
    /// The keys that existing relations may have.
    used: SpanMap<()>,
    /// The tables without a key or an index.
    keyless: SpanMap<()>,
}

pub struct Group {
    /// The version of the catalog at which the group may last have changed.
    version: Timestamp,
    encoding: ValueEncoding,
    /// The spans of its indexes, in key order.
    pub members: Vec<Span>,
}

/// The place of a key, or of a bound, in the order of the layout.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The start of the group's first member. Outside of groups, the key itself.
    pub origin: Key,
    /// The encoded leading value. It is empty outside of groups.
    pub value: Key,
    /// The whole key, which orders the members and their rows. It is empty outside of groups, and at the start of a value.
    pub key: Key,
}

impl Position {
    pub fn ungrouped(key: Key) -> Position {
        Position { origin: key, value: Key::MIN, key: Key::MIN }
    }

    /// True at the start of a table.
    pub fn is_at_table(&self) -> bool {
        let mut rest = &self.origin[..];
        encoding::take_uint(&mut rest).is_some() && rest.is_empty()
    }

    /// False at the start of a table, of an index, and of a group's value.
    pub fn is_at_row(&self) -> bool {
        let is_at_prefix = self.is_at_table() || index_prefix(&self.origin) == Some(&self.origin[..]);
        !self.key.is_empty() || !is_at_prefix
    }

    /// A key that shows the position to a reader.
    pub fn label(&self) -> Key {
        if self.key.is_empty() { concat(&self.origin, &self.value) } else { self.key.clone() }
    }
}

impl Group {
    /// The leading value of a key in `member`. A bound that ends within a value is taken as it is.
    pub fn value_of<'k>(&self, member: &Span, key: &'k [u8]) -> &'k [u8] {
        let rest = &key[member.start.len()..];
        &rest[..self.encoding.value_len(rest).unwrap_or(rest.len()).min(VALUE_BYTES_MAX)]
    }

    /// The keys of each member for the values in `values`, whose end may be [`Key::MAX`].
    pub fn spans_of<'g>(&'g self, values: &'g Span) -> impl Iterator<Item = Span> + 'g {
        self.members.iter().map(|member| {
            let end = if values.end == Key::MAX { member.end.clone() } else { concat(&member.start, &values.end) };
            Span::new(concat(&member.start, &values.start), end)
        })
    }
}

fn concat(prefix: &[u8], rest: &[u8]) -> Key {
    Key::from([prefix, rest].concat())
}

fn relation(descriptor: Option<&Descriptor>) -> Option<&Table> {
    if let Some(Descriptor::Relation(table)) = descriptor { Some(table) } else { None }
}

/// A relation's part of [`Layout::ruled`], [`Layout::used`] and [`Layout::keyless`].
fn spans_of(table: &Table) -> [Vec<Span>; 3] {
    let Some(storage) = table.storage() else { return Default::default() };
    let has_rules = table.placement_rules() != PlacementRules::default();
    let ruled = [storage].into_iter().chain(table.next_storage()).filter(|_| has_rules).map(storage_span);
    let internal = if table.stores_rows() { IndexId::REWRITE_LINKS } else { IndexId(0) };
    let mut used = vec![Span::new(index_span(storage, internal).start, table_span(storage).end)];
    used.extend(table.indexes.iter().map(|index| index_span(storage, index.id)));
    used.extend(table.next_storage().map(table_span));
    let is_keyless = table.row_id().is_some() && table.indexes.len() == 1;
    let keyless = is_keyless.then(|| index_span(storage, IndexId::PRIMARY));
    [ruled.collect(), SpanSet::from_iter(used).as_slice().to_vec(), Vec::from_iter(keyless)]
}

/// The storage that an online rewrite is filling, if it has tenants. It is grouped from the start, because ranges that the copying
/// has divided by table would have to be regrouped, and their replicas moved.
fn future_member(table: &Table) -> Option<&Table> {
    let target = &table.rewrite.as_ref()?.target;
    (target.tenancy.is_some() && table.placement_rules() == PlacementRules::default()).then_some(target)
}

/// The spans of an index whose keys go on with the value of a group. A directory has buckets of its own, after the entries.
fn member_spans(table: &Table, index: &IndexDescriptor) -> Vec<Span> {
    let Some(all) = table.storage().map(|storage| index_span(storage, index.id)) else { return Vec::new() };
    if !index.has_directory() {
        return vec![all];
    }
    let directory = concat(&all.start, &[BUCKET_DIRECTORY]);
    vec![Span::new(all.start, directory.clone()), Span::new(directory, all.end)]
}

/// A relation's part of [`Layout::constrained`].
fn constrained_spans(table: &Table) -> impl Iterator<Item = (Span, &Table)> {
    let forms = [table].into_iter().chain(table.rewrite.as_ref().map(|rewrite| &rewrite.target));
    forms.filter(|_| table.is_constrained()).filter_map(|form| Some((storage_span(form.storage()?), form)))
}

impl Layout {
    pub fn new(catalog: &Catalog, has_groups: bool) -> Layout {
        let mut layout = Layout { has_groups, ..Layout::default() };
        layout.update(catalog);
        layout
    }

    /// Moves to another version of the catalog. It visits only the relations that differ, and their groups.
    fn update(&mut self, catalog: &Catalog) {
        let later = catalog.descriptor_set();
        let earlier = std::mem::replace(&mut self.descriptors, later.clone());
        self.version = catalog.base();
        let (mut old, mut new) = (Vec::new(), Vec::new());
        for (before, after) in earlier.diff(&later) {
            old.extend(relation(before));
            new.extend(relation(after));
        }
        let mut maps = [&mut self.ruled, &mut self.used, &mut self.keyless];
        for table in &old {
            for (map, spans) in maps.iter_mut().zip(spans_of(table)) {
                spans.iter().for_each(|span| map.remove(span));
            }
        }
        for table in &new {
            for (map, spans) in maps.iter_mut().zip(spans_of(table)) {
                spans.into_iter().for_each(|span| map.insert(span, ()));
            }
        }
        for (span, _) in old.iter().copied().flat_map(constrained_spans) {
            self.constrained.remove(&span);
        }
        for (span, table) in new.iter().copied().flat_map(constrained_spans) {
            self.constrained.insert(span, table.clone());
        }
        if self.has_groups {
            self.update_groups(catalog, &old, &new);
        }
    }

    /// Forms the groups of the changed tables again. If a group falls apart, each part has a neighbor of an `old` table.
    fn update_groups(&mut self, catalog: &Catalog, old: &[&Table], new: &[&Table]) {
        let neighbors = old.iter().flat_map(|table| catalog.colocation_neighbors(table));
        let mut sets = catalog.colocated_tables(new.iter().copied().chain(neighbors));
        let rewritten = old.iter().chain(new).filter(|table| future_member(table).is_some());
        for database in BTreeSet::from_iter(rewritten.map(|table| table.database)) {
            sets.push(catalog.relations(database).into_iter().filter_map(future_member).collect());
        }
        let abandoned = old.iter().filter_map(|table| table.next_storage());
        for storage in old.iter().chain(sets.iter().flatten()).filter_map(|table| table.storage()).chain(abandoned) {
            let outdated = self.members.overlapping(&table_span(storage)).next().map(|(_, group)| group.clone());
            outdated.iter().flat_map(|group| &group.members).for_each(|member| self.members.remove(member));
        }
        for group in sets.iter().filter_map(|set| ColocationGroup::of(set)) {
            let spans = group.members.iter().flat_map(|(table, index)| member_spans(table, index));
            let group = Arc::new(Group { version: self.version, encoding: group.encoding, members: spans.collect() });
            group.members.iter().for_each(|member| self.members.insert(member.clone(), group.clone()));
        }
    }

    pub fn version(&self) -> Timestamp {
        self.version
    }

    /// The groups in key order: all, or those that may have changed since the layout had a version.
    pub fn groups(&self, since: Option<Timestamp>) -> impl Iterator<Item = &Group> {
        let changed = self.members.iter().filter(move |(_, group)| Some(group.version) > since);
        changed.filter(|(member, group)| *member == group.members[0]).map(|(_, group)| &**group)
    }

    /// False if the span has only keys of relations that have been dropped, or that the catalog does not know yet.
    pub fn is_used(&self, span: &Span) -> bool {
        self.used.overlapping(span).next().is_some()
    }

    /// True if the key's table stores new rows where their transaction already writes (decision 144).
    pub fn follows_other_writes(&self, key: &Key) -> bool {
        self.keyless.at(key).is_some()
    }

    /// The slices of the key's table, if it is such a table.
    pub fn slices_at(&self, key: &Key) -> Option<Slices> {
        encoding::take_uint(&mut &key[..]).filter(|_| self.follows_other_writes(key)).map(|id| Slices(TableId(id)))
    }

    /// False if one range with these keys would hold a table with placement rules beside other keys.
    pub fn may_share_range(&self, spans: &SpanSet) -> bool {
        let ruled = spans.iter().find_map(|span| self.ruled.overlapping(span).next());
        ruled.is_none_or(|(table, ())| table.contains_span(&spans.hull()))
    }

    /// The longest prefix of `key` that may be the bound of a range (protocol.md, rule 78). In a constrained table it has the index
    /// and the shard, but no value other than a hidden row id.
    pub fn public_prefix<'k>(&self, key: &'k Key) -> &'k [u8] {
        let (Some((_, table)), Some(prefix)) = (self.constrained.at(key), index_prefix(key)) else { return key };
        let Some(index) = keyspace::branch::index_of(key).and_then(|id| table.index(id)) else { return prefix };
        let is_row_id = |column| table.row_id().is_some_and(|row_id| row_id.id == column);
        if index.id == IndexId::PRIMARY && index.columns.iter().all(|part| is_row_id(part.column)) {
            return key;
        }
        let mut rest = &key[prefix.len()..];
        match index.shard_count().and_then(|_| encoding::take_int(&mut rest)) {
            Some(_) => &key[..key.len() - rest.len()],
            None => prefix,
        }
    }

    /// True if the cut puts no value of a constrained table into the bounds of ranges.
    pub fn may_cut_at(&self, cut: &Position) -> bool {
        let key = cut.label();
        self.public_prefix(&key).len() == key.len()
    }

    fn member_at(&self, key: &Key) -> Option<(&Span, &Group)> {
        self.members.at(key).map(|(member, group)| (member, &**group))
    }

    pub fn position(&self, key: &Key) -> Position {
        let Some((member, group)) = self.member_at(key) else {
            return Position::ungrouped(self.public_prefix(key).into());
        };
        Position { origin: group.members[0].start.clone(), value: group.value_of(member, key).into(), key: key.clone() }
    }

    /// The position after the last key of a span.
    pub fn end_position(&self, span: &Span) -> Position {
        let Some((member, _)) = self.member_at(&span.start) else { return Position::ungrouped(span.end.clone()) };
        let start = self.position(&span.start);
        if span.end >= member.end {
            Position { value: Key::MAX, ..start }
        } else if span.end <= concat(&member.start, &start.value).prefix_end() {
            Position { key: span.end.clone(), ..start }
        } else {
            Position { value: Key::from(&span.end[member.start.len()..]), key: Key::MIN, ..start }
        }
    }

    /// The keys of `spans` whose positions are at or after `cut`.
    pub fn keys_from(&self, cut: &Position, spans: &SpanSet) -> SpanSet {
        let (mut grouped, mut after) = (Vec::new(), Vec::new());
        for span in spans {
            for (member, group) in self.members.overlapping(span) {
                grouped.push(member.clone());
                let origin = &group.members[0].start;
                if *origin > cut.origin {
                    after.push(member.clone());
                } else if *origin == cut.origin {
                    let value = Span::prefix(concat(&member.start, &cut.value));
                    after.push(Span::new(cut.key.clone().clamp(value.start, value.end), member.end.clone()));
                }
            }
        }
        let ungrouped = SpanSet::from(Span::new(cut.origin.clone(), Key::MAX)).difference(&SpanSet::from_iter(grouped));
        spans.intersection(&ungrouped.union(&SpanSet::from_iter(after)))
    }
}

/// The layout of the newest catalog that was needed. Cheap to clone.
#[derive(Clone)]
pub struct Layouts {
    sql: Arc<gateway::Server>,
    cached: Arc<tokio::sync::Mutex<Arc<Layout>>>,
}

impl Layouts {
    pub fn new(sql: Arc<gateway::Server>) -> Layouts {
        Layouts { sql, cached: Arc::default() }
    }

    /// False while `cairn.colocation` is off.
    pub fn have_groups(&self) -> bool {
        self.sql.settings.colocates()
    }

    pub async fn current(&self) -> KvResult<Arc<Layout>> {
        let loaded = Box::pin(self.sql.catalogs().latest(None)).await;
        let catalog = loaded.map_err(|error| KvError::Refused { why: error.to_string() })?;
        let (mut cached, has_groups) = (self.cached.lock().await, self.have_groups());
        if cached.has_groups != has_groups {
            *cached = Arc::new(Layout::new(&catalog, has_groups));
        } else if cached.version < catalog.base() {
            Arc::make_mut(&mut *cached).update(&catalog);
        }
        Ok(Arc::clone(&cached))
    }
}

#[cfg(test)]
pub mod fixture;
#[cfg(test)]
mod tests;
