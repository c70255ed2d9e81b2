//! Reconciles a statement with the statements that enclose it, and with the DDL that its functions and triggers run.
//!
//! Nested statements change the session's catalog, while the statement edits its own copy. Both sets of changes are
//! committed, so the catalog that the statement leaves must have both.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnId, Descriptor, DescriptorId, DescriptorKind, ObjectId, Table, TableDescriptor, TableUse,
};
use catalog_store::schema_diff;
use executor::change_notes::visit_writes;
use keyspace::{IndexId, index_span};
use sqlstate::{SqlError, SqlResult};
use types::{Oid, SqlType};

use super::Editor;

impl Editor<'_> {
    /// Fails with 55006 if the statement has changed the storage or the indexes on which the plan of an enclosing statement
    /// relies. That includes the tables in which the plan checks foreign keys.
    pub fn check_enclosing_statements(&self, tag: &str) -> SqlResult<()> {
        let host = self.cx.host;
        let relations = self.edited.iter().filter(|id| id.0 == DescriptorKind::Relation);
        for old in relations.filter_map(|id| self.cx.catalog.table(id.1)).filter(|old| old.stores_rows()) {
            let new = self.catalog.table(old.oid);
            // An index that is only dropped does no harm: its entries stay until they are below the GC threshold.
            let built = || new.into_iter().flat_map(|new| &new.indexes).filter(|index| old.index(index.id).is_none());
            let is_replaced = new.is_some_and(|new| new.storage() != old.storage())
                || built().any(|index| old.indexes.iter().any(|before| before.oid == index.oid));
            // A default partition has narrower bounds once it gets a sibling.
            let has_new_bounds =
                old.partition_of.is_some() && new.is_some_and(|new| new.constraint_epoch != old.constraint_epoch);
            let is_changed = is_replaced || has_new_bounds || new.is_none() || built().next().is_some();
            if (is_changed && host.is_in_use(old.oid)) || (is_replaced && host.is_being_checked(old.oid)) {
                let message =
                    format!("cannot {tag} \"{}\" because it is being used by active queries in this session", old.name);
                return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
            }
        }
        self.check_rows_of_triggers()
    }

    /// Fails with 55006 if the statement adds or drops a field of values that an enclosing statement passes to triggers.
    /// That statement keeps making them with the former fields.
    fn check_rows_of_triggers(&self) -> SqlResult<()> {
        let fields = |relation: &Table| relation.visible_columns().map(|column| column.id).collect::<Vec<_>>();
        let passes_rows = |relation: &Table| {
            relation.triggers.iter().any(|it| it.for_each_row || it.old_table.is_some() || it.new_table.is_some())
        };
        let relations = self.edited.iter().filter(|id| id.0 == DescriptorKind::Relation);
        let versions = relations.filter_map(|id| self.cx.catalog.table(id.1).zip(self.catalog.table(id.1)));
        for (old, _) in versions.filter(|(old, new)| fields(old) != fields(new)) {
            let mut users = self.cx.catalog.relations_containing(old.oid).into_iter();
            if let Some(user) = users.find(|it| passes_rows(it) && self.cx.host.is_being_written(it.oid)) {
                let message =
                    format!("cannot alter type \"{}\" while the triggers of \"{}\" use it", old.name, user.name);
                return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
            }
        }
        Ok(())
    }

    /// Fails with 55006 if a nested statement has written to a table whose rules, indexes or storage the statement changes. Those
    /// rows were written under the old definition, and the statement's scans have not seen them.
    pub(super) async fn check_nested_writes(&self) -> SqlResult<()> {
        if self.cx.txn.snapshot().command == self.first_command {
            return Ok(());
        }
        let tables = self.edited.iter().filter_map(|id| self.cx.catalog.table(id.1).zip(self.catalog.table(id.1)));
        let changed: Vec<_> = tables.filter(|(old, new)| old.stores_rows() && invalidates_writes(old, new)).collect();
        for (old, _) in changed {
            let Some(storage) = old.storage() else { continue };
            let message = format!("cannot write to table \"{}\" in a function that its schema change calls", old.name);
            let refuse = |_: &[u8], _: Option<&[u8]>| Err(SqlError::new(sqlstate::OBJECT_IN_USE, message.clone()));
            visit_writes(self.cx.txn, self.first_command, index_span(storage, IndexId::PRIMARY), refuse).await?;
        }
        Ok(())
    }

    /// Forbids nested statements to change a table on which the statement works.
    pub fn reserve(&mut self, table: Oid) {
        self.reserved.insert((DescriptorKind::Relation, table));
    }

    /// Lets nested statements see the changes so far.
    pub fn publish(&mut self) -> SqlResult<()> {
        self.adopt_nested_changes()?;
        self.session_catalog = self.snapshot();
        self.cx.host.set_session_catalog(self.session_catalog.clone());
        Ok(())
    }

    /// Takes over the changes of nested statements. Fails with 55006 if they collide with the statement's own.
    pub fn adopt_nested_changes(&mut self) -> SqlResult<()> {
        let session = self.cx.host.session_catalog();
        if Arc::ptr_eq(&session, &self.session_catalog) {
            return Ok(());
        }
        let nested = session.changed_since(&self.session_catalog);
        if nested.is_empty() {
            return Ok(());
        }
        if nested.iter().any(|id| self.collides(&session, *id)) {
            return Err(SqlError::new(
                sqlstate::OBJECT_IN_USE,
                "cannot change an object that is being used by an active schema change in this session",
            )
            .with_detail("A function or trigger that the statement called has changed an object that it uses."));
        }
        let mut merged = Catalog::clone(&session);
        for &(kind, oid) in &self.edited {
            merged.share_size((kind, oid), &self.catalog);
            match self.descriptor((kind, oid)) {
                Some(descriptor) => merged.put_own(descriptor),
                None if merged.get(kind, oid).is_some() => merged.remove_own(kind, oid),
                None => {}
            }
        }
        self.catalog = merged;
        self.session_catalog = session;
        Ok(())
    }

    /// True if the statement works on the descriptor that a nested one has changed, uses its name, or needs it although
    /// it is dropped. Also true if one of the two relies on columns that the other has changed.
    fn collides(&self, session: &Catalog, id: DescriptorId) -> bool {
        if self.edited.contains(&id) || self.reserved.contains(&id) {
            return true;
        }
        let mut own = self.edited.iter().filter_map(|edited| self.descriptor(*edited));
        match session.get(id.0, id.1) {
            Some((_, theirs)) => {
                misfits(session, &self.catalog, &theirs).iter().any(|used| self.edited.contains(used))
                    || own.any(|own| share_a_name(&own, &theirs) || misfits(&self.catalog, session, &own).contains(&id))
            }
            None => own.any(|own| self.referenced_by(&own).contains(&id)),
        }
    }
}

/// TRUNCATE discards the rows that its triggers write, and a new foreign key to the table is validated after the last function.
fn invalidates_writes(old: &Table, new: &Table) -> bool {
    let new = Arc::new(TableDescriptor { referenced_by: old.referenced_by.clone(), ..TableDescriptor::clone(new) });
    old.truncations == new.truncations && !schema_diff::is_unchanged(old, &new, TableUse::Write)
}

/// The relations that have changed in `other` in a way that does not fit a descriptor of `source`.
fn misfits(source: &Catalog, other: &Catalog, descriptor: &Descriptor) -> BTreeSet<DescriptorId> {
    let versions = |oid: Oid| source.table(oid).zip(other.table(oid));
    let (mut found, mut is_table) = (BTreeSet::new(), false);
    if let Descriptor::Relation(table) = descriptor {
        is_table = table.is_table();
        found = source.types_stored_in(table);
        found.retain(|(_, oid)| versions(*oid).is_some_and(|(old, new)| !old.has_same_fields(new)));
    }
    for edge in descriptor.dependencies() {
        let id = edge.referenced.descriptor();
        let Some((old, new)) = versions(id.1).filter(|_| id != descriptor.id()) else { continue };
        let is_kept = |column: ColumnId| field(old, column) == field(new, column);
        let fits = match edge.referenced {
            ObjectId::Column { column, .. } => is_kept(column),
            _ if is_table => old.has_same_fields(new),
            // A new column does no harm to a view or a function.
            _ => old.visible_columns().all(|column| is_kept(column.id)),
        };
        if !fits {
            found.insert(id);
        }
    }
    found
}

fn field(table: &TableDescriptor, column: ColumnId) -> Option<(&str, SqlType)> {
    table.visible_columns().find(|it| it.id == column).map(|it| (it.name.as_str(), it.ty))
}

fn share_a_name(a: &Descriptor, b: &Descriptor) -> bool {
    let names = b.names();
    a.names().iter().any(|a| names.iter().any(|b| a.class == b.class && a.parent == b.parent && a.name == b.name))
}
