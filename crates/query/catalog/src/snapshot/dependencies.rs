//! Queries on the dependency graph, for DROP, CASCADE and `pg_depend`.

use std::collections::BTreeSet;

use types::Oid;

use super::Catalog;
use super::edges::edges_of;
use crate::descriptor::{
    ColumnId, Dependency, DependencyKind, Descriptor, DescriptorId, FIRST_USER_OID, ObjectId, Table,
};

/// The first and the last object in the order of [`ObjectId`].
const FIRST: ObjectId = ObjectId::Schema(Oid(0));
const LAST: ObjectId = ObjectId::Collation(Oid(u32::MAX));

impl Descriptor {
    /// The edges that start at the object or at one of its parts.
    pub fn dependencies(&self) -> Vec<Dependency> {
        edges_of(self)
    }
}

impl Catalog {
    /// The edges that lead to an object, to a relation's columns, or to an extension's members. The oldest dependent comes first. The cost
    /// is proportional to the result.
    pub fn dependents(&self, object: ObjectId) -> Vec<Dependency> {
        let mut edges = self.edges_to(object, object);
        match object {
            ObjectId::Relation(table) => edges.extend(self.edges_to_columns(table)),
            ObjectId::Index { table, .. } => {
                let keys =
                    self.edges_to_columns(table).into_iter().filter_map(|edge| self.edge_to_index(edge.dependent));
                edges.extend(keys.filter(|edge| edge.referenced == object));
            }
            ObjectId::Extension(oid) => edges.extend(self.edges_to_members(oid)),
            _ => {}
        }
        edges.sort_by_key(|edge| (edge.dependent.age_order(), edge.dependent, edge.referenced, edge.kind));
        keep_strongest(edges)
    }

    /// The edges that start at an object.
    pub fn dependencies_of(&self, object: ObjectId) -> Vec<Dependency> {
        let Some(entry) = self.entry(object.descriptor()) else { return Vec::new() };
        let mut edges: Vec<Dependency> = edges_of(&entry.descriptor);
        edges.retain(|edge| edge.dependent == object);
        // The edge from an identity sequence is implied by the table that owns it.
        let owners = edges.iter().filter(|edge| edge.kind == DependencyKind::Auto).map(|edge| edge.referenced);
        let internal =
            owners.map(|referenced| Dependency { referenced, dependent: object, kind: DependencyKind::Internal });
        let internal: Vec<Dependency> =
            internal.filter(|edge| self.all_objects().dependencies.contains(edge)).collect();
        edges.extend(internal.into_iter().chain(self.edge_to_index(object)));
        edges.sort_unstable();
        keep_strongest(edges)
    }

    /// All edges that start in a database.
    pub fn dependencies_in(&self, database: Oid) -> Vec<Dependency> {
        self.dependencies_among(database, |_| true)
    }

    /// The edges of some descriptors of a database.
    pub fn dependencies_among(&self, database: Oid, is_wanted: impl Fn(&Descriptor) -> bool) -> Vec<Dependency> {
        let descriptors = self.descriptors_of(database).filter(|descriptor| is_wanted(descriptor));
        let mut edges: Vec<Dependency> = descriptors.flat_map(edges_of).collect();
        let mut dependents: Vec<ObjectId> = edges.iter().map(|edge| edge.dependent).collect();
        dependents.dedup();
        edges.extend(dependents.into_iter().filter_map(|dependent| self.edge_to_index(dependent)));
        edges.sort_unstable();
        keep_strongest(edges)
    }

    /// The definitions that decide what a write to the table stores, at any depth: types, relations that serve as row types,
    /// routines, operators, collations and text search objects. Policies do not count, because they only decide whether it may.
    pub fn definitions_used_by(&self, table: &Table) -> BTreeSet<DescriptorId> {
        self.reachable_from(table, |edge, is_row_type| match (edge.dependent, edge.referenced) {
            _ if is_type_of_values(edge) => true,
            (ObjectId::Policy { .. }, _) => false,
            (
                _,
                ObjectId::Type(_)
                | ObjectId::Routine(_)
                | ObjectId::Operator(_)
                | ObjectId::Collation(_)
                | ObjectId::TextSearch(_),
            ) => !is_row_type,
            _ => false,
        })
    }

    /// The types and row types whose values the table's rows contain, at any depth.
    pub fn types_stored_in(&self, table: &Table) -> BTreeSet<DescriptorId> {
        self.reachable_from(table, |edge, _| is_type_of_values(edge))
    }

    /// The tables whose rows contain values of a relation's row type, at any depth.
    pub fn tables_storing(&self, relation: Oid) -> Vec<&Table> {
        self.relations_containing(relation).into_iter().filter(|table| table.is_table()).collect()
    }

    /// Like [`Catalog::tables_storing`], but also finds views and composite types.
    pub fn relations_containing(&self, relation: Oid) -> Vec<&Table> {
        let has_column_of = |view: &Table, ty: ObjectId| {
            view.visible_columns().any(|column| ObjectId::of_type(column.declared_type().oid) == Some(ty))
        };
        let (mut found, mut pending) = (BTreeSet::new(), vec![ObjectId::Relation(relation)]);
        while let Some(ty) = pending.pop() {
            for edge in self.edges_to(ty, ty) {
                let container = match edge.dependent {
                    ObjectId::Column { table, .. } => ObjectId::Relation(table),
                    ObjectId::Type(_) => edge.dependent,
                    // The columns of a view have no edges of their own.
                    ObjectId::Relation(view) if self.table(view).is_some_and(|view| has_column_of(view, ty)) => {
                        edge.dependent
                    }
                    _ => continue,
                };
                pending.extend(found.insert(container).then_some(container));
            }
        }
        found.into_iter().filter_map(|container| self.table(container.oid())).collect()
    }

    /// `follows` is told whether an edge starts in another relation than `table`.
    fn reachable_from(&self, table: &Table, follows: impl Fn(&Dependency, bool) -> bool) -> BTreeSet<DescriptorId> {
        let (mut found, mut pending) = (BTreeSet::new(), vec![Descriptor::Relation(table.clone())]);
        while let Some(descriptor) = pending.pop() {
            let is_row_type = matches!(&descriptor, Descriptor::Relation(other) if other.oid != table.oid);
            for edge in edges_of(&descriptor).iter().filter(|edge| follows(edge, is_row_type)) {
                let id = edge.referenced.descriptor();
                pending.extend(self.entry(id).filter(|_| found.insert(id)).map(|entry| entry.descriptor.clone()));
            }
        }
        found
    }

    /// The views and materialized views whose queries name a relation.
    pub fn views_on(&self, relation: Oid) -> Vec<&Table> {
        let this = ObjectId::Relation(relation);
        let tables = self.edges_to(this, this).into_iter().filter_map(|edge| match edge.dependent {
            ObjectId::Relation(oid) => self.table(oid),
            _ => None,
        });
        tables.filter(|table| table.query().is_some()).collect()
    }

    /// The sequences that a column owns.
    pub fn owned_sequences(&self, table: Oid, column: ColumnId) -> Vec<&Table> {
        let edges = self.dependents(ObjectId::Column { table, column }).into_iter();
        let owned = edges.filter(|edge| edge.kind != DependencyKind::Normal).filter_map(|edge| match edge.dependent {
            ObjectId::Relation(oid) => self.table(oid),
            _ => None,
        });
        owned.collect()
    }

    fn edges_to(&self, first: ObjectId, last: ObjectId) -> Vec<Dependency> {
        let start = Dependency { referenced: first, dependent: FIRST, kind: DependencyKind::Normal };
        let end = Dependency { referenced: last, dependent: LAST, kind: DependencyKind::Internal };
        self.all_objects().dependencies.range(start..=end).copied().collect()
    }

    fn edges_to_columns(&self, table: Oid) -> Vec<Dependency> {
        let column = |id| ObjectId::Column { table, column: ColumnId(id) };
        self.edges_to(column(0), column(u32::MAX))
    }

    /// The edges to the types, functions and operators of an extension, from the extension's database.
    fn edges_to_members(&self, extension: Oid) -> Vec<Dependency> {
        let Some(extension) = self.extension_by_oid(extension) else { return Vec::new() };
        let edges = ObjectId::members_of(&extension.name).into_iter().flat_map(|member| self.edges_to(member, member));
        edges.filter(|edge| self.database_of(edge.dependent) == Some(extension.database)).collect()
    }

    /// The database that contains a user object.
    pub fn database_of(&self, object: ObjectId) -> Option<Oid> {
        self.database_containing(&self.entry(object.descriptor())?.descriptor)
    }

    /// True if the OID names an object of another database. OIDs are unique in the cluster, and the lookups by OID find all
    /// objects, so one that a user has supplied must pass this test first.
    pub fn is_in_other_database(&self, database: Oid, oid: Oid) -> bool {
        oid.0 >= FIRST_USER_OID
            && self.object(oid).and_then(|it| self.database_of(it)).is_some_and(|it| it != database && it != Oid(0))
    }

    pub fn database_containing(&self, descriptor: &Descriptor) -> Option<Oid> {
        match descriptor {
            Descriptor::Extension(extension) => Some(extension.database),
            other => other.own_database().or_else(|| self.schema_by_oid(other.schema()?).map(|schema| schema.database)),
        }
    }

    /// If `dependent` is a foreign key, the edge to the unique index that it relies on.
    fn edge_to_index(&self, dependent: ObjectId) -> Option<Dependency> {
        let ObjectId::Constraint { table, constraint } = dependent else { return None };
        let key = self.table(table)?.foreign_keys.iter().find(|key| key.oid == constraint)?;
        let index = self.table(key.target)?.referenced_index(key)?;
        let referenced = ObjectId::Index { table: key.target, index: index.oid };
        Some(Dependency { referenced, dependent, kind: DependencyKind::Normal })
    }
}

/// True for the edge from a column, a domain or a range to the type of its values.
fn is_type_of_values(edge: &Dependency) -> bool {
    matches!(edge.dependent, ObjectId::Column { .. } | ObjectId::Type(_))
        && matches!(edge.referenced, ObjectId::Type(_) | ObjectId::Relation(_))
}

/// Of adjacent edges between the same two objects, which must be sorted by kind, keeps the last.
fn keep_strongest(mut edges: Vec<Dependency>) -> Vec<Dependency> {
    edges.reverse();
    edges.dedup_by_key(|edge| (edge.referenced, edge.dependent));
    edges.reverse();
    edges
}
