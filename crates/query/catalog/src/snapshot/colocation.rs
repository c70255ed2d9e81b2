//! Colocation groups: the tables and indexes whose keys begin with the same value
//! (docs/internals/decisions/0142-colocation-groups.md).

use std::collections::BTreeSet;

use keyspace::{PlacementRules, RANGE_SPANS_MAX};
use types::keys::{self, KeyColumn};
use types::{Collation, Datum, Oid, SqlType};

use super::Catalog;
use super::index::IndexKey;
use crate::descriptor::{ColumnId, ForeignKeyDescriptor, IndexDescriptor, IndexMethod, Table, TableDescriptor};

/// A range needs a span for each member and for each directory. Later members are left out, so that it has spans to spare.
const MEMBERS_MAX: usize = RANGE_SPANS_MAX * 3 / 8;

pub struct ColocationGroup<'c> {
    pub encoding: ValueEncoding,
    /// At least two, in key order. The first is a primary index.
    pub members: Vec<(&'c Table, &'c IndexDescriptor)>,
}

impl<'c> ColocationGroup<'c> {
    /// The group of one set of [`Catalog::colocated_tables`], if it has two members.
    pub fn of(tables: &[&'c Table]) -> Option<ColocationGroup<'c>> {
        let (first, mut members) = (tables.first()?, Vec::new());
        let encoding = match first.tenancy {
            // The keys of the tables of tenants begin with a bucket.
            Some(_) => ValueEncoding::new(SqlType::INT8, false),
            None => LeadingColumn::of_table(first)?.encoding,
        };
        for &table in tables {
            let leading = LeadingColumn::of_table(table);
            let is_member = |index: &&IndexDescriptor| match leading {
                Some(_) => LeadingColumn::of_index(table, index) == leading,
                None => index.buckets.is_some() && table.placement_rules() == PlacementRules::default(),
            };
            members.extend(table.indexes.iter().filter(is_member).map(|index| (table, index)));
        }
        members.sort_by_key(|(table, index)| (table.storage(), index.id));
        members.truncate(MEMBERS_MAX);
        (members.len() > 1).then_some(ColocationGroup { encoding, members })
    }
}

/// How a key stores its first value. Under equal encodings, equal values have equal bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueEncoding {
    ty: SqlType,
    descending: bool,
}

impl ValueEncoding {
    pub fn new(ty: SqlType, descending: bool) -> ValueEncoding {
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
        self.take(&mut rest).map(|_| bytes.len() - rest.len())
    }

    pub fn take(self, bytes: &mut &[u8]) -> Option<Datum> {
        keys::take(bytes, &KeyColumn { ty: self.ty, descending: self.descending, nulls_first: false })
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

    /// `None` if the keys begin with something else: a shard, a bucket, a term, an expression or a row id.
    fn of_index(table: &TableDescriptor, index: &IndexDescriptor) -> Option<LeadingColumn> {
        let (part, descending) = match index.method {
            _ if index.shard_count().is_some() => return None,
            _ if !index.exclusion.is_empty() => (index.first_equal_part()?, false),
            IndexMethod::BTree => index.columns.first().map(|part| (part, part.descending))?,
            _ => (index.columns.first().filter(|_| index.is_grouped)?, false),
        };
        let ty = table.column(part.column).filter(|column| !column.hidden)?.ty;
        let ty = part.collation.map_or(ty, |oid| ty.with_collation(Collation::from_oid(oid)));
        Some(LeadingColumn { column: part.column, encoding: ValueEncoding::new(ty, descending) })
    }
}

impl Catalog {
    /// The table that `colocate_with` names, unless it has been dropped.
    pub fn colocation_target(&self, table: &TableDescriptor) -> Option<&Table> {
        self.table(table.colocate_with?).filter(|target| target.database == table.database && target.stores_rows())
    }

    /// The other tables whose `colocate_with` names `target`.
    pub fn colocation_declarers(&self, target: Oid) -> impl Iterator<Item = &Table> {
        let candidates = self.find_by::<TableDescriptor>(IndexKey::ColocationTarget(target));
        candidates.filter(move |table| table.colocate_with == Some(target) && table.oid != target)
    }

    /// The groups of one database, in the order of their first keys.
    pub fn colocation_groups(&self, database: Oid) -> Vec<ColocationGroup<'_>> {
        let sets = self.colocated_tables(self.relations(database));
        let mut groups: Vec<ColocationGroup<'_>> = sets.iter().filter_map(|set| ColocationGroup::of(set)).collect();
        groups.sort_by_key(|group| group.members[0].0.storage());
        groups
    }

    /// The disjoint sets of tables that are joined to one of `tables`, directly or through others.
    pub fn colocated_tables<'c>(&'c self, tables: impl IntoIterator<Item = &'c Table>) -> Vec<Vec<&'c Table>> {
        let (mut sets, mut seen) = (Vec::new(), BTreeSet::new());
        for first in tables {
            let (mut set, mut pending) = (Vec::new(), Vec::from_iter(seen.insert(first.oid).then_some(first)));
            while let Some(table) = pending.pop() {
                let joined =
                    self.colocation_neighbors(table).into_iter().filter(|it| table.joins(it) || it.joins(table));
                pending.extend(joined.filter(|it| seen.insert(it.oid)));
                set.push(table);
            }
            sets.extend((!set.is_empty()).then_some(set));
        }
        sets
    }

    /// The tables that may be joined directly to `table`, which may also be an earlier version or a dropped one.
    pub fn colocation_neighbors(&self, table: &TableDescriptor) -> Vec<&Table> {
        let targets = table.colocation_targets().into_iter().filter_map(|oid| self.table(oid));
        targets.chain(self.find_by::<TableDescriptor>(IndexKey::ColocationTarget(table.oid))).collect()
    }
}

impl TableDescriptor {
    /// The tables that this one may [join](TableDescriptor::joins), as far as its own descriptor shows.
    pub(super) fn colocation_targets(&self) -> Vec<Oid> {
        let leading = LeadingColumn::of_table(self);
        let keys = self.foreign_keys.iter().filter(|key| leading.is_some_and(|it| key.columns.contains(&it.column)));
        let tenant_table = self.tenancy.as_ref().map(|tenancy| tenancy.tenant_table);
        keys.map(|key| key.target).chain(self.colocate_with).chain(tenant_table).collect()
    }

    /// True if this table declares or references `other` as its group. A table with placement rules shares no range with another.
    fn joins(&self, other: &TableDescriptor) -> bool {
        if let Some(tenancy) = &self.tenancy {
            return tenancy.tenant_table == other.oid && other.is_tenant_table() && self.database == other.database;
        }
        let leading = |table: &TableDescriptor| {
            LeadingColumn::of_table(table).filter(|_| table.placement_rules() == PlacementRules::default())
        };
        let Some((own, theirs)) = leading(self).zip(leading(other)) else { return false };
        let references = |key: &ForeignKeyDescriptor| {
            let mut pairs = key.columns.iter().zip(&key.target_columns);
            key.target == other.oid
                && pairs.any(|pair| pair == (&own.column, &theirs.column))
                && !self.is_derived_key(key)
        };
        let declares = self.colocate_with == Some(other.oid) && self.database == other.database;
        own.encoding == theirs.encoding && (declares || self.foreign_keys.iter().any(references))
    }
}
