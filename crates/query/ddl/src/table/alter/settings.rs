//! The subcommands of ALTER TABLE that change only properties of the relation as a whole.

use std::sync::Arc;

use catalog::{IndexDescriptor, IndexMethod, Persistence, RelationKind, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, ObjectKind};

use crate::editor::kinds;
use crate::relation::index::define;
use crate::table::replica_identity;
use crate::{Editor, options};

pub fn apply(editor: &mut Editor<'_>, mut table: TableDescriptor, action: &AlterTableAction) -> SqlResult<()> {
    match action {
        AlterTableAction::SetOptions(settings) => {
            let is_view = matches!(table.kind, RelationKind::View { .. });
            let given = match is_view {
                true => options::view::of_view(settings)?,
                false => options::table::of_table(&table.kind, table.persistence, settings)?,
            };
            options::merge(&mut table.options, given);
            options::colocation::declare(editor, &mut table, settings)?;
            options::colocation::check_keys(editor, &table, settings)?;
            if is_view {
                options::view::check_check_option(editor, &table)?;
            }
        }
        AlterTableAction::ResetOptions(settings) => {
            options::reset(&mut table.options, settings)?;
            options::colocation::reset(&mut table, settings);
        }
        AlterTableAction::SetRowSecurity(is_enabled) => table.row_security = *is_enabled,
        AlterTableAction::ForceRowSecurity(is_forced) => table.force_row_security = *is_forced,
        AlterTableAction::ReplicaIdentity(clause) => replica_identity::set(&mut table, clause)?,
        AlterTableAction::SetTablespace(name) => options::check_tablespace(Some(name))?,
        AlterTableAction::SetAccessMethod(name) => options::check_table_access_method(name.as_ref())?,
        AlterTableAction::ClusterOn(name) => {
            let chosen = clusterable(define::named(&table, name)?)?.oid;
            table.indexes.iter_mut().for_each(|index| index.clustered = index.oid == chosen);
        }
        AlterTableAction::SetWithoutCluster => table.indexes.iter_mut().for_each(|index| index.clustered = false),
        AlterTableAction::SetWithoutOids => {}
        AlterTableAction::SetLogged(_) if table.is_temporary() => {
            let message = format!("cannot change logged status of table \"{}\" because it is temporary", table.name);
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        AlterTableAction::SetLogged(is_logged) => {
            set_logged(editor, &mut table, *is_logged)?;
        }
        _ => return Err(kinds::is_not(&table.name, ObjectKind::Index)),
    }
    if table != *editor.table(table.oid) {
        editor.save_table(table);
    }
    Ok(())
}

/// A logged table must not reference an unlogged one. A table's sequences follow it.
fn set_logged(editor: &mut Editor<'_>, table: &mut TableDescriptor, is_logged: bool) -> SqlResult<()> {
    let (persistence, word, other_word) = match is_logged {
        true => (Persistence::Permanent, "logged", "unlogged"),
        false => (Persistence::Unlogged, "unlogged", "logged"),
    };
    let is_listed = editor.catalog.publications(table.database).iter().any(|it| it.entry(table.oid).is_some());
    if !is_logged && is_listed {
        let message = format!("cannot change table \"{}\" to unlogged because it is part of a publication", table.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("Unlogged relations cannot be replicated."));
    }
    let related =
        if is_logged { table.foreign_keys.iter().map(|key| key.target).collect() } else { table.referenced_by.clone() };
    let mut related = related.into_iter().filter(|oid| *oid != table.oid).map(|oid| editor.table(oid));
    if let Some(other) = related.find(|other| other.persistence != persistence) {
        let message = format!(
            "could not change table \"{}\" to {word} because it references {other_word} table \"{}\"",
            table.name, other.name
        );
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    table.persistence = persistence;
    for sequence in editor.lookup().owned_sequences(table) {
        editor.save_table(TableDescriptor { persistence, ..Arc::unwrap_or_clone(sequence) });
    }
    Ok(())
}

/// Refuses an index that does not order all rows, because PostgreSQL could not load a dump that marks it.
fn clusterable(index: &IndexDescriptor) -> SqlResult<&IndexDescriptor> {
    let name = &index.name;
    let message = if !matches!(index.method, IndexMethod::BTree | IndexMethod::Gist) {
        format!("cannot cluster on index \"{name}\" because access method does not support clustering")
    } else if index.predicate.is_some() {
        format!("cannot cluster on partial index \"{name}\"")
    } else {
        return Ok(index);
    };
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}
