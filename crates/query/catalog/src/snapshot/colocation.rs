//! Colocation groups: the tables and indexes whose keys begin with the same value
//! (docs/internals/decisions/0142-colocation-groups.md).

use keyspace::{PlacementRules, RANGE_SPANS_MAX};
use types::keys::{self, KeyColumn};
use types::{Collation, Oid, SqlType};

use super::Catalog;
use crate::Map;
use crate::descriptor::{ColumnId, ForeignKeyDescriptor, IndexDescriptor, IndexMethod, Table, TableDescriptor};

/// A range needs one span for each member. Later members are left out, so that it has spans to spare.
const MEMBERS_MAX: usize = RANGE_SPANS_MAX / 2;

pub struct ColocationGroup<'c> {
    pub encoding: ValueEncoding,
    /// At least two, in key order. The first is a primary index.
    pub members: Vec<(&'c Table, &'c IndexDescriptor)>,
}

/// How a key stores its first value. Under equal encodings, equal values have equal bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueEncoding {
    ty: SqlType,
    descending: bool,
}

impl ValueEncoding {
    fn new(ty: SqlType, descending: bool) -> ValueEncoding {
        let base = match ty.base() {
            SqlType::INT2 | SqlType::INT4 => SqlType::INT8,
            SqlType::VARCHAR => SqlType::TEXT,
            other => other,
        };
        ValueEncoding {
            ty: if ty.collation.is_linguistic() { base.with_collation(ty.collation) } else { base },
            descending,
        }
    }

    /// The length of the value with which `bytes` begin. `None` if they end within it.
    pub fn value_len(self, bytes: &[u8]) -> Option<usize> {
        let mut rest = bytes;
        keys::take(&mut rest, &KeyColumn { ty: self.ty, descending: self.descending, nulls_first: false })?;
        Some(bytes.len() - rest.len())
    }
}

/// The column with which the stored keys of an index begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadingColumn {
    pub column: ColumnId,
    pub encoding: ValueEncoding,
}

impl LeadingColumn {
    /// That of the primary key, if the table has one that can be in a group.
    pub fn of_table(table: &TableDescriptor) -> Option<LeadingColumn> {
        LeadingColumn::of_index(table, table.primary().filter(|_| table.stores_rows() && !table.is_temporary())?)
    }

    /// `None` if the keys begin with something else: a shard, a term, an expression or a row id.
    fn of_index(table: &TableDescriptor, index: &IndexDescriptor) -> Option<LeadingColumn> {
        let is_ordered = index.method == IndexMethod::BTree && index.shards.is_none() && index.exclusion.is_empty();
        let part = index.columns.first().filter(|_| is_ordered)?;
        let ty = table.column(part.column).filter(|column| !column.hidden)?.ty;
        let ty = part.collation.map_or(ty, |oid| ty.with_collation(Collation::from_oid(oid)));
        Some(LeadingColumn { column: part.column, encoding: ValueEncoding::new(ty, part.descending) })
    }
}

impl Catalog {
    /// The table that `colocate_with` names, unless it has been dropped.
    pub fn colocation_target(&self, table: &TableDescriptor) -> Option<&Table> {
        self.table(table.colocate_with?).filter(|target| target.database == table.database && target.stores_rows())
    }

    /// The groups of all databases.
    pub fn colocation_groups(&self) -> Vec<ColocationGroup<'_>> {
        let keyed = self.find_all::<TableDescriptor>().filter_map(|it| Some((it, LeadingColumn::of_table(it)?)));
        let mut tables: Vec<(&Table, LeadingColumn)> = keyed.collect();
        tables.sort_by_key(|(table, _)| table.storage());
        let mut sets = self.linked_sets(&tables);
        let mut groups: Vec<ColocationGroup<'_>> = Vec::new();
        for (number, (table, leading)) in tables.into_iter().enumerate() {
            groups.push(ColocationGroup { encoding: leading.encoding, members: Vec::new() });
            let indexes = table.indexes.iter().filter(|index| LeadingColumn::of_index(table, index) == Some(leading));
            groups[sets.first_of(number)].members.extend(indexes.map(|index| (table, index)));
        }
        groups.retain(|group| group.members.len() > 1);
        for group in &mut groups {
            group.members.sort_by_key(|(table, index)| (table.storage(), index.id));
            group.members.truncate(MEMBERS_MAX);
        }
        groups
    }

    /// Joins each table with those that it declares or references. A table with placement rules shares no range with another.
    fn linked_sets(&self, tables: &[(&Table, LeadingColumn)]) -> DisjointSets {
        let without_rules =
            tables.iter().enumerate().filter(|(_, (it, _))| it.placement_rules() == PlacementRules::default());
        let numbers: Map<Oid, usize> = without_rules.map(|(number, (table, _))| (table.oid, number)).collect();
        let mut sets = DisjointSets((0..tables.len()).collect());
        for &number in numbers.values() {
            let (table, leading) = tables[number];
            let compatible =
                |oid: Oid| numbers.get(&oid).copied().filter(|it| tables[*it].1.encoding == leading.encoding);
            let referenced = |key: &ForeignKeyDescriptor| {
                let other = compatible(key.target).filter(|_| !table.is_derived_key(key))?;
                let mut pairs = key.columns.iter().zip(&key.target_columns);
                pairs.any(|(own, target)| (*own, *target) == (leading.column, tables[other].1.column)).then_some(other)
            };
            let declared = self.colocation_target(table).and_then(|target| compatible(target.oid));
            for other in table.foreign_keys.iter().filter_map(referenced).chain(declared) {
                sets.join(number, other);
            }
        }
        sets
    }
}

/// A union-find structure in which the lowest element represents its set.
struct DisjointSets(Vec<usize>);

impl DisjointSets {
    fn first_of(&mut self, mut element: usize) -> usize {
        while self.0[element] != element {
            self.0[element] = self.0[self.0[element]];
            element = self.0[element];
        }
        element
    }

    fn join(&mut self, one: usize, other: usize) {
        let (one, other) = (self.first_of(one), self.first_of(other));
        self.0[one.max(other)] = one.min(other);
    }
}
