//! The table locks of schema changes: writers in open transactions are waited for, and writers that come wait.
//!
//! Readers are not kept away as they are in PostgreSQL: they read at their number, under the schema of that number.

use std::sync::Arc;

use txn::LockMode;

use crate::ddl::foreign_keys_on;
use crate::session::Session;
use crate::session::block::Open;
use crate::session::run::Limit;
use catalog::SqlResult;
use catalog::{Catalog, RelationKind, Table};
use syntax::ast::{
    AlterTableAction, ColumnChange, ColumnConstraintKind, ColumnDefinition, Ddl, DropBehavior, ObjectKind, ObjectName,
    ReindexKind, TableConstraint, TableConstraintKind, TableElement,
};

/// What PostgreSQL has ACCESS EXCLUSIVE for.
const CHANGE: LockMode = LockMode::Exclusive;

impl Session {
    /// Before a schema change decides anything: nobody writes to its tables any more. Gives the catalog to decide by.
    pub(crate) async fn lock_for_ddl(
        &mut self,
        statement: &Ddl,
        open: &Open,
        mut catalog: Arc<Catalog>,
        limit: &Limit,
    ) -> SqlResult<Arc<Catalog>> {
        let mut names = Vec::new();
        tables_of(statement, &mut |name, mode| names.push((name.clone(), mode)));
        loop {
            let mut waited = false;
            for (name, mode) in &names {
                if let Some(table) = self.table_behind(&catalog, name) {
                    waited |= self.lock_table(open, &table, *mode, false, limit).await?;
                }
            }
            for table in self.reached_by_cascade(statement, &catalog) {
                waited |= self.lock_table(open, &table, CHANGE, false, limit).await?;
            }
            if !waited {
                break;
            }
            catalog = self.see_what_was_done(open, limit).await?;
        }
        if let Some(block) = &mut self.block {
            block.has_queried = true;
        }
        Ok(catalog)
    }

    /// Tables that the statement affects without naming them.
    fn reached_by_cascade(&self, statement: &Ddl, catalog: &Arc<Catalog>) -> Vec<Table> {
        match statement {
            Ddl::Truncate(truncate) if truncate.behavior == DropBehavior::Cascade => {
                let mut tables: Vec<Table> =
                    truncate.tables.iter().filter_map(|name| self.table_behind(catalog, name)).collect();
                let named = tables.len();
                let mut next = 0;
                while let Some(parent) = tables.get(next).cloned() {
                    for child in parent.referenced_by.iter().filter_map(|child| catalog.table(*child)) {
                        if tables.iter().all(|known| known.oid != child.oid) {
                            tables.push(child.clone());
                        }
                    }
                    next += 1;
                }
                tables.split_off(named)
            }
            Ddl::Drop(drop) if drop.kind == ObjectKind::Schema && drop.behavior == DropBehavior::Cascade => {
                let schema = |name: &ObjectName| catalog.schema(self.state.database.oid, name.name.as_str());
                let relations =
                    drop.names.iter().filter_map(schema).flat_map(|schema| catalog.relations_in(schema.oid));
                relations.filter(|table| matches!(table.kind, RelationKind::Table { .. })).cloned().collect()
            }
            Ddl::AlterTable(alter) => {
                let Some(table) = self.table_behind(catalog, &alter.name) else { return Vec::new() };
                let retyped = alter.actions.iter().filter_map(|action| match action {
                    AlterTableAction::AlterColumn { name, change: ColumnChange::SetType { .. } } => {
                        table.column_named(name.as_str())
                    }
                    _ => None,
                });
                // The foreign keys on such a column are validated again, so their other ends must not change.
                let keys = retyped.flat_map(|column| foreign_keys_on(catalog, &table, column.id));
                let ends = keys.flat_map(|(child, key)| [child.oid, key.target]).filter(|oid| *oid != table.oid);
                ends.filter_map(|oid| catalog.table(oid).cloned()).collect()
            }
            Ddl::Reindex(reindex) => {
                let database = self.state.database.oid;
                let relations = match (reindex.kind, catalog.schema(database, reindex.name.name.as_str())) {
                    (ReindexKind::Schema, Some(schema)) => catalog.relations_in(schema.oid),
                    (ReindexKind::Database, _) => catalog.relations(database),
                    _ => Vec::new(),
                };
                relations.into_iter().filter(|table| table.indexes.len() > 1).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// A table by its name or by that of an index. What is not there is for the statement to complain about.
    fn table_behind(&self, catalog: &Arc<Catalog>, name: &ObjectName) -> Option<Table> {
        let is_table = |table: &Table| matches!(table.kind, RelationKind::Table { .. });
        let found = self.find_table(catalog, name).ok().filter(is_table);
        found.or_else(|| {
            let path = self.search_path(catalog);
            let schema = name.schema.as_ref().map(|schema| schema.as_str());
            catalog.index_by_name(&path, schema, name.name.as_str()).map(|(table, _)| table.clone())
        })
    }
}

fn tables_of(statement: &Ddl, found: &mut dyn FnMut(&ObjectName, LockMode)) {
    let is_of_table =
        |kind| matches!(kind, ObjectKind::Table | ObjectKind::Index | ObjectKind::Column | ObjectKind::Constraint);
    match statement {
        Ddl::CreateTable(create) => {
            for element in &create.elements {
                match element {
                    TableElement::Column(column) => of_column(column, found),
                    TableElement::Constraint(constraint) => of_constraint(constraint, found),
                    TableElement::Like { .. } => {}
                }
            }
        }
        Ddl::CreateIndex(create) if create.concurrently => found(&create.table, LockMode::ShareUpdateExclusive),
        Ddl::CreateIndex(create) => found(&create.table, LockMode::TableShare),
        Ddl::AlterTable(alter) if is_of_table(alter.kind) => {
            let modes = alter.actions.iter().map(mode_of);
            found(&alter.name, modes.reduce(LockMode::with).unwrap_or(CHANGE));
            for action in &alter.actions {
                match action {
                    AlterTableAction::AddColumn { column, .. } => of_column(column, found),
                    AlterTableAction::AddConstraint(constraint) => of_constraint(constraint, found),
                    _ => {}
                }
            }
        }
        Ddl::Rename(rename) if is_of_table(rename.object.kind) => found(&rename.object.name, CHANGE),
        Ddl::SetSchema { object, .. } | Ddl::OwnerTo { object, .. } if is_of_table(object.kind) => {
            found(&object.name, CHANGE);
        }
        Ddl::Drop(drop) if is_of_table(drop.kind) => drop.names.iter().for_each(|name| found(name, CHANGE)),
        Ddl::Reindex(reindex) if matches!(reindex.kind, ReindexKind::Index | ReindexKind::Table) => {
            found(&reindex.name, LockMode::TableShare);
        }
        Ddl::Truncate(truncate) => truncate.tables.iter().for_each(|name| found(name, CHANGE)),
        _ => {}
    }
}

/// What an action of ALTER TABLE takes on the table itself.
fn mode_of(action: &AlterTableAction) -> LockMode {
    match action {
        AlterTableAction::ValidateConstraint { .. }
        | AlterTableAction::SetOptions(_)
        | AlterTableAction::ResetOptions(_) => LockMode::ShareUpdateExclusive,
        AlterTableAction::AddConstraint(TableConstraint { kind: TableConstraintKind::ForeignKey { .. }, .. }) => {
            LockMode::ShareRowExclusive
        }
        _ => CHANGE,
    }
}

fn of_column(column: &ColumnDefinition, found: &mut dyn FnMut(&ObjectName, LockMode)) {
    for constraint in &column.constraints {
        if let ColumnConstraintKind::References(references) = &constraint.kind {
            found(&references.table, LockMode::ShareRowExclusive);
        }
    }
}

fn of_constraint(constraint: &TableConstraint, found: &mut dyn FnMut(&ObjectName, LockMode)) {
    if let TableConstraintKind::ForeignKey { references, .. } = &constraint.kind {
        found(&references.table, LockMode::ShareRowExclusive);
    }
}
