//! Table inheritance: the relatives of a table, and the descriptor that stands for a table with its descendants.
//!
//! A statement that names a parent without ONLY is bound against its *hierarchy*. Like a partitioned table, that stores no
//! rows, and the optimiser replaces its scan by scans of its members. It has no indexes or constraints, since none holds
//! across the members. Two hidden columns lead from one of its rows back to the stored one:
//!
//! ```text
//! cities (name, population)      capitals (name, population, state), with OID 7 and primary key (name)
//!
//! name     population   key            row
//! Albany   99224        (7, Albany)    (7, Albany, 99224, NY)
//! ```
//!
//! A cursor keeps `key`. A write or a row lock takes the member's whole row from `row`. Other plans compute neither.

use std::collections::BTreeSet;

use types::{Oid, SqlType};

use super::Catalog;
use crate::descriptor::{ColumnDescriptor, ColumnId, ForeignKeyDescriptor, RelationKind, Table, TableDescriptor};

/// The key under which the catalog keeps a hierarchy. It has the session's temporary schema, which may hold children.
#[derive(PartialEq)]
struct HierarchyIn(Option<Oid>);

impl Catalog {
    /// The partitions of a table, or the tables that inherit directly from it.
    pub fn child_tables(&self, table: &TableDescriptor) -> Vec<&Table> {
        let partitions = table.partition_scheme().into_iter().flat_map(|scheme| scheme.partitions.iter());
        let listed = partitions.map(|partition| partition.table).chain(table.children.iter().copied());
        let mut children: Vec<&Table> = listed.filter_map(|oid| self.table(oid)).collect();
        if table.had_children {
            let temporary = self.temporary_schema().into_iter().flat_map(|schema| self.relations_in(schema));
            children.extend(temporary.filter(|child| child.inherits.contains(&table.oid)));
            children.sort_by_key(|child| child.oid);
        }
        children
    }

    pub fn parent_tables(&self, table: &TableDescriptor) -> Vec<&Table> {
        table.parents().filter_map(|oid| self.table(oid)).collect()
    }

    /// A table, followed level by level by its partitions or inheritance children. Each is listed once.
    pub fn with_descendants<'a>(&'a self, root: &'a Table) -> Vec<&'a Table> {
        closure(vec![root], &|table| self.child_tables(table))
    }

    /// The parents of a table at all levels, nearest first. Each is listed once.
    pub fn ancestors(&self, table: &TableDescriptor) -> Vec<&Table> {
        closure(self.parent_tables(table), &|table| self.parent_tables(table))
    }

    /// A column of a partition as version 18 treats it, if that differs: with the identity of its partitioned table.
    pub fn with_inherited_identity(
        &self,
        table: &TableDescriptor,
        column: &ColumnDescriptor,
    ) -> Option<ColumnDescriptor> {
        if table.partition_of.is_none() || !column.not_null || column.identity.is_some() {
            return None;
        }
        let mut above = self.ancestors(table).into_iter().filter_map(|ancestor| ancestor.column_named(&column.name));
        let source = above.find(|it| it.identity.is_some())?;
        Some(ColumnDescriptor { identity: source.identity, default: source.default.clone(), ..column.clone() })
    }

    /// The number of parents that have a column (`attinhcount`).
    pub fn parents_with_column(&self, table: &TableDescriptor, name: &str) -> usize {
        self.parent_tables(table).into_iter().filter(|parent| parent.column_named(name).is_some()).count()
    }

    /// The number of parents that pass on a check (`coninhcount`).
    pub fn parents_with_check(&self, table: &TableDescriptor, name: &str) -> usize {
        let checks = self.parent_tables(table).into_iter().filter_map(|parent| parent.check_named(name));
        checks.filter(|check| !check.no_inherit).count()
    }

    /// The tables with these row types, if the first is a descendant of the second.
    pub fn descendant_and_ancestor(&self, from: Oid, to: Oid) -> Option<(&Table, &Table)> {
        let (descendant, ancestor) = (self.relation_of_type(from)?, self.relation_of_type(to)?);
        self.ancestors(descendant).iter().any(|it| it.oid == ancestor.oid).then_some((descendant, ancestor))
    }

    /// What a statement reads if it names `table` without ONLY: its hierarchy, or itself if nothing inherits from it.
    pub fn hierarchy(&self, table: &Table) -> Table {
        if !table.had_children {
            return table.clone();
        }
        let key = HierarchyIn(self.temporary_schema());
        let hierarchy = self.derived(table, key, |catalog| hierarchy_of(&catalog.with_descendants(table)));
        if hierarchy.members().len() > 1 { hierarchy } else { table.clone() }
    }

    /// The key of the topmost partitioned table that a partition's key stands for, with that table. Users know only that one.
    pub fn original_key<'a>(
        &'a self,
        table: &'a Table,
        key: &'a ForeignKeyDescriptor,
    ) -> (&'a Table, &'a ForeignKeyDescriptor) {
        let above = || {
            let (parent, declared) = (self.table(table.partition_of?)?, table.declared_key(key).parent?);
            let is_same =
                |it: &&ForeignKeyDescriptor| it.target == key.target && parent.declared_key(it).oid == declared;
            Some(self.original_key(parent, parent.foreign_keys.iter().find(is_same)?))
        };
        above().unwrap_or((table, key))
    }
}

fn hierarchy_of(members: &[&Table]) -> TableDescriptor {
    let mut hierarchy = TableDescriptor {
        kind: RelationKind::Hierarchy { members: members.iter().map(|member| member.oid).collect() },
        indexes: Vec::new(),
        checks: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Vec::new(),
        ..TableDescriptor::clone(members[0])
    };
    hierarchy.columns.retain(|column| !column.hidden);
    // A child may drop a NOT NULL that it has inherited.
    for column in hierarchy.columns.iter_mut().filter(|column| column.not_null) {
        column.not_null = members
            .iter()
            .all(|member| member.column_named(&column.name).is_some_and(|it| member.is_never_null(it.id)));
    }
    for (name, id) in ["key", "row"].into_iter().zip(hierarchy.next_column.0..) {
        let column = ColumnDescriptor::new(ColumnId(id), 0, name, SqlType::RECORD);
        hierarchy.columns.push(ColumnDescriptor { hidden: true, ..column });
    }
    hierarchy
}

/// Extends a list of distinct tables, breadth first, by those that `related` leads to.
fn closure<'a>(mut tables: Vec<&'a Table>, related: &dyn Fn(&TableDescriptor) -> Vec<&'a Table>) -> Vec<&'a Table> {
    let mut known: BTreeSet<Oid> = tables.iter().map(|table| table.oid).collect();
    let mut next = 0;
    while let Some(table) = tables.get(next).copied() {
        tables.extend(related(table).into_iter().filter(|other| known.insert(other.oid)));
        next += 1;
    }
    tables
}
