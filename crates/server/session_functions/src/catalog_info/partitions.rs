//! `pg_partition_tree`, `pg_partition_ancestors` and `pg_partition_root`. They accept tables and indexes.

use types::{Datum, Oid, Row};

use crate::Functions;
use crate::table::{Entry, Immediate, Set, immediate, set};

pub(crate) const FUNCTIONS: &[Entry<Immediate>] = &[immediate!("pg_partition_root", |session; relation: Oid| {
    session.partition_ancestors(session.object_in(relation)).last().map(|root| Datum::Oid(root.0))
})];

pub(crate) const SETS: &[Entry<Set>] = &[
    set!("pg_partition_ancestors", |session; relation: Oid| {
        let ancestors = session.partition_ancestors(session.object_in(relation));
        Ok(ancestors.into_iter().map(|it| vec![Datum::Oid(it.0)]).collect())
    }),
    set!("pg_partition_tree", |session; root: Oid| Ok(session.partition_tree(session.object_in(root)))),
];

impl Functions {
    /// The parent of a relation in a partition tree, and whether the relation is partitioned; `None` outside such a tree.
    fn partition_node(&self, relation: Oid) -> Option<(Option<Oid>, bool)> {
        let of_table = self.catalog.table(relation).map(|table| (table.partition_of, table));
        let (parent, table) =
            of_table.or_else(|| self.catalog.index(relation).map(|(table, index)| (index.parent, table)))?;
        Some((parent, table.partition_scheme().is_some()))
            .filter(|(parent, is_partitioned)| parent.is_some() || *is_partitioned)
    }

    /// The relation itself, then its ancestors up to the root.
    fn partition_ancestors(&self, relation: Oid) -> Vec<Oid> {
        let first = self.partition_node(relation).map(|_| relation);
        std::iter::successors(first, |child| self.partition_node(*child)?.0).collect()
    }

    /// The columns are `relid`, `parentrelid`, `isleaf` and `level`.
    fn partition_tree(&self, root: Oid) -> Vec<Row> {
        let table = self.catalog.table(root).or_else(|| self.catalog.index(root).map(|(table, _)| table));
        let tables = table.map(|table| self.catalog.partition_tree(table)).unwrap_or_default();
        let relations = tables
            .into_iter()
            .flat_map(|table| [table.oid].into_iter().chain(table.named_indexes().map(|index| index.oid)));
        let row = |relation: Oid| {
            let (parent, is_partitioned) = self.partition_node(relation)?;
            let level = self.partition_ancestors(relation).iter().position(|ancestor| *ancestor == root)?;
            let parent = parent.map_or(Datum::Null, |parent| Datum::Oid(parent.0));
            Some(vec![Datum::Oid(relation.0), parent, Datum::Bool(!is_partitioned), Datum::Int4(level as i32)])
        };
        relations.filter_map(row).collect()
    }
}
