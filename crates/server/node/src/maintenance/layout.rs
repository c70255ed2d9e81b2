//! The order in which keys are divided among ranges (docs/internals/decisions/0142-colocation-groups.md).
//!
//! It is the order of the keys, except that a colocation group stands at the place of its first member, and is ordered by its
//! leading value before its members. Every automatic split cuts this order at one [`Position`].

use std::sync::Arc;

use catalog::{Catalog, Descriptor, ValueEncoding};
use keyspace::cluster_version::V9;
use keyspace::{
    IndexId, Key, PlacementRules, Slices, Span, SpanSet, TableId, Timestamp, encoding, index_prefix, index_span,
    table_span,
};
use ranges::Store;
use rpc::{KvError, KvResult};

use super::thresholds::storage_span;

/// Values that share a prefix of this length count as one. A range repeats its bounds for each member.
const VALUE_BYTES_MAX: usize = 256;

/// What the catalog says about the keys that belong together.
#[derive(Default)]
pub struct Layout {
    groups: Vec<Group>,
    /// The members of all groups in key order, each with the number of its group.
    members: Vec<(Span, usize)>,
    /// The storage of the tables with placement rules, in key order.
    ruled: Vec<Span>,
    /// The keys that existing relations may have.
    used: SpanSet,
    /// The tables without a key or an index.
    keyless: SpanSet,
}

pub struct Group {
    encoding: ValueEncoding,
    /// The spans of its indexes, in key order.
    pub members: Vec<Span>,
}

/// The place of a key, or of a bound, in the order of the layout.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The start of the group's first member. Outside of groups, the key itself.
    pub anchor: Key,
    /// The encoded leading value. It is empty outside of groups.
    pub value: Key,
    /// The whole key, which orders the members and their rows. It is empty outside of groups, and at the start of a value.
    pub key: Key,
}

impl Position {
    pub fn ungrouped(key: Key) -> Position {
        Position { anchor: key, value: Key::MIN, key: Key::MIN }
    }

    /// True at the start of a table.
    pub fn is_at_table(&self) -> bool {
        let mut rest = &self.anchor[..];
        encoding::take_uint(&mut rest).is_some() && rest.is_empty()
    }

    /// False at the start of a table, of an index, and of a group's value.
    pub fn is_at_row(&self) -> bool {
        let is_at_prefix = self.is_at_table() || index_prefix(&self.anchor) == Some(&self.anchor[..]);
        !self.key.is_empty() || !is_at_prefix
    }

    /// A key that shows the position to a reader.
    pub fn label(&self) -> Key {
        if self.key.is_empty() { concat(&self.anchor, &self.value) } else { self.key.clone() }
    }
}

impl Group {
    /// The leading value of a key in `member`. A bound that ends within a value is taken as it is.
    pub fn value_of<'k>(&self, member: &Span, key: &'k [u8]) -> &'k [u8] {
        let rest = &key[member.start.len()..];
        &rest[..self.encoding.value_len(rest).unwrap_or(rest.len()).min(VALUE_BYTES_MAX)]
    }

    /// The keys of each member for the values in `values`, whose end may be [`Key::MAX`].
    pub fn slices<'g>(&'g self, values: &'g Span) -> impl Iterator<Item = Span> + 'g {
        self.members.iter().map(|member| {
            let end = if values.end == Key::MAX { member.end.clone() } else { concat(&member.start, &values.end) };
            Span::new(concat(&member.start, &values.start), end)
        })
    }
}

fn concat(prefix: &[u8], rest: &[u8]) -> Key {
    Key::from([prefix, rest].concat())
}

impl Layout {
    pub fn new(catalog: &Catalog, has_groups: bool) -> Layout {
        let (mut layout, mut used, mut keyless) = (Layout::default(), Vec::new(), Vec::new());
        for group in if has_groups { catalog.colocation_groups() } else { Vec::new() } {
            let spans = group.members.iter().filter_map(|(table, index)| Some(index_span(table.storage()?, index.id)));
            let (members, number): (Vec<Span>, _) = (spans.collect(), layout.groups.len());
            layout.members.extend(members.iter().map(|member| (member.clone(), number)));
            layout.groups.push(Group { encoding: group.encoding, members });
        }
        for descriptor in catalog.descriptors() {
            let Descriptor::Relation(table) = descriptor else { continue };
            let Some(storage) = table.storage() else { continue };
            if table.placement_rules() != PlacementRules::default() {
                layout.ruled.extend([storage].into_iter().chain(table.next_storage()).map(storage_span));
            }
            if table.row_id().is_some() && table.indexes.len() == 1 {
                keyless.push(index_span(storage, IndexId::PRIMARY));
            }
            let internal = if table.stores_rows() { IndexId::REWRITE_LINKS } else { IndexId(0) };
            used.push(Span::new(index_span(storage, internal).start, table_span(storage).end));
            used.extend(table.indexes.iter().map(|index| index_span(storage, index.id)));
            used.extend(table.next_storage().map(table_span));
        }
        layout.members.sort_unstable();
        layout.ruled.sort_unstable();
        Layout { used: used.into_iter().collect(), keyless: keyless.into_iter().collect(), ..layout }
    }

    pub fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// False if the span has only keys of relations that have been dropped, or that the catalog does not know yet.
    pub fn is_used(&self, span: &Span) -> bool {
        self.used.overlaps(span)
    }

    /// True if the key's table stores new rows where their transaction already writes (decision 144).
    pub fn follows_other_writes(&self, key: &Key) -> bool {
        self.keyless.contains(key)
    }

    /// The slices of the key's table, if it is such a table.
    pub fn slices_at(&self, key: &Key) -> Option<Slices> {
        encoding::take_uint(&mut &key[..]).filter(|_| self.follows_other_writes(key)).map(|id| Slices(TableId(id)))
    }

    /// False if one range with these keys would hold a table with placement rules beside other keys.
    pub fn may_share_range(&self, spans: &SpanSet) -> bool {
        let ruled_at = |span: &Span| {
            self.ruled.get(self.ruled.partition_point(|table| table.end <= span.start)).filter(|it| it.overlaps(span))
        };
        spans.iter().find_map(ruled_at).is_none_or(|table| table.contains_span(&spans.hull()))
    }

    /// The members that have keys at or above `key`.
    fn members_from(&self, key: &Key) -> &[(Span, usize)] {
        &self.members[self.members.partition_point(|(member, _)| member.end <= *key)..]
    }

    fn member_at(&self, key: &Key) -> Option<(&Span, &Group)> {
        let (member, number) = self.members_from(key).first().filter(|(member, _)| member.contains(key))?;
        Some((member, &self.groups[*number]))
    }

    pub fn position(&self, key: &Key) -> Position {
        let Some((member, group)) = self.member_at(key) else { return Position::ungrouped(key.clone()) };
        Position { anchor: group.members[0].start.clone(), value: group.value_of(member, key).into(), key: key.clone() }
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
            for (member, number) in
                self.members_from(&span.start).iter().take_while(|(member, _)| member.start < span.end)
            {
                grouped.push(member.clone());
                let anchor = &self.groups[*number].members[0].start;
                if *anchor > cut.anchor {
                    after.push(member.clone());
                } else if *anchor == cut.anchor {
                    let value = Span::prefix(concat(&member.start, &cut.value));
                    after.push(Span::new(cut.key.clone().clamp(value.start, value.end), member.end.clone()));
                }
            }
        }
        let ungrouped = SpanSet::from(Span::new(cut.anchor.clone(), Key::MAX)).difference(&SpanSet::from_iter(grouped));
        spans.intersection(&ungrouped.union(&SpanSet::from_iter(after)))
    }
}

/// The layout of the newest catalog that was needed. Cheap to clone.
#[derive(Clone)]
pub struct Layouts {
    sql: Arc<gateway::Server>,
    store: Store,
    /// With the catalog's version, and whether it has groups.
    cached: Arc<tokio::sync::Mutex<Option<((Timestamp, bool), Arc<Layout>)>>>,
}

impl Layouts {
    pub fn new(sql: Arc<gateway::Server>, store: Store) -> Layouts {
        Layouts { sql, store, cached: Arc::default() }
    }

    /// False before cluster version 9, and while `cairn.colocation` is off.
    pub fn have_groups(&self) -> bool {
        self.store.cluster_version() >= V9 && self.sql.colocates()
    }

    pub async fn current(&self) -> KvResult<Arc<Layout>> {
        let loaded = Box::pin(self.sql.catalogs().latest(None)).await;
        let catalog = loaded.map_err(|error| KvError::Refused { why: error.to_string() })?;
        let (mut cached, wanted) = (self.cached.lock().await, (catalog.base(), self.have_groups()));
        cached.take_if(|(known, _)| *known != wanted);
        Ok(cached.get_or_insert_with(|| (wanted, Arc::new(Layout::new(&catalog, wanted.1)))).1.clone())
    }
}

#[cfg(test)]
pub mod fixture;
