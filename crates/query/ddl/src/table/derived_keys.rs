//! Foreign keys that reference a partitioned table.
//!
//! The referencing table has one [derived key](TableDescriptor::is_derived_key) for each partition of the referenced table,
//! at all levels. Through it, a write to a partition finds the rows that reference the partition.

use std::collections::{BTreeMap, BTreeSet};

use catalog::{ForeignKeyDescriptor, ObjectId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::Editor;
use crate::relation::{columns, foreign_keys, partitions, rewrite};
use crate::removal::remove;

/// Gives a saved table the derived keys that it lacks, and brings the others in step with their declared keys.
pub async fn update(editor: &mut Editor<'_>, oid: Oid) -> SqlResult<()> {
    let old = editor.table(oid);
    let declared = keys_to_partitioned_tables(editor, &old);
    if declared.is_empty() {
        return Ok(());
    }
    let mut table = TableDescriptor::clone(&old);
    for key in &declared {
        derive(editor, &mut table, key).await?;
    }
    if table != *old {
        editor.save_table(table);
    }
    Ok(())
}

/// Derives keys for a table that has just become a partition of `parent`.
pub async fn follow_attach(editor: &mut Editor<'_>, parent: Oid) -> SqlResult<()> {
    let referencing = editor.table(parent).referenced_by.clone();
    for table in referencing {
        update(editor, table).await?;
    }
    Ok(())
}

/// Removes the keys that were derived for a table that is no longer a partition of `parent`. Fails with 23503 if they were
/// needed.
pub async fn follow_detach(editor: &mut Editor<'_>, parent: &TableDescriptor, detached: &Table) -> SqlResult<()> {
    let members: BTreeSet<Oid> = partitions::tree(editor, detached).iter().map(|member| member.oid).collect();
    for oid in &parent.referenced_by {
        let table = editor.table(*oid);
        let is_obsolete = |key: &&ForeignKeyDescriptor| {
            members.contains(&key.target) && !members.contains(&table.declared_key(key).target)
        };
        let obsolete: Vec<&ForeignKeyDescriptor> = table.foreign_keys.iter().filter(is_obsolete).collect();
        let ids: Vec<ObjectId> =
            obsolete.iter().map(|key| ObjectId::Constraint { table: table.oid, constraint: key.oid }).collect();
        remove::all(editor, &ids)?;
        rewrite::abort_stale_writers(editor, table.oid);
        for key in obsolete.into_iter().filter(|key| key.target == detached.oid && table.stores_rows()) {
            let checked = rewrite::validate_detachment(editor, &editor.table(*oid), table.declared_key(key), key).await;
            let (child, key) = editor.cx.catalog.original_key(&table, key);
            checked.map_err(|error| still_referenced(error, detached, child, key))?;
        }
    }
    Ok(())
}

fn keys_to_partitioned_tables(editor: &Editor<'_>, table: &TableDescriptor) -> Vec<ForeignKeyDescriptor> {
    let is_partitioned = |key: &&ForeignKeyDescriptor| editor.table(key.target).partition_scheme().is_some();
    table.foreign_keys.iter().filter(is_partitioned).filter(|key| !table.is_derived_key(key)).cloned().collect()
}

async fn derive(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    declared: &ForeignKeyDescriptor,
) -> SqlResult<()> {
    let root = editor.table(declared.target);
    let known = table.foreign_keys.iter().enumerate().filter(|(_, key)| table.declared_key(key).oid == declared.oid);
    // The position in `foreign_keys` of the key that references each member of the partition tree.
    let mut positions: BTreeMap<Oid, usize> = known.map(|(position, key)| (key.target, position)).collect();
    for partition in partitions::tree(editor, &root).iter().skip(1) {
        let map = columns::by_name(&root, partition);
        let above = partition.partition_of.and_then(|parent| positions.get(&parent));
        let wanted = ForeignKeyDescriptor {
            target: partition.oid,
            target_columns: declared.target_columns.iter().copied().map(&map).collect(),
            parent: above.map(|position| table.foreign_keys[*position].oid),
            ..declared.clone()
        };
        if let Some(position) = positions.get(&partition.oid) {
            let key = &mut table.foreign_keys[*position];
            *key = ForeignKeyDescriptor {
                oid: key.oid,
                name: std::mem::take(&mut key.name),
                enabled_on_target: key.enabled_on_target,
                ..wanted
            };
        } else {
            let (oid, name) = (editor.cx.new_oid().await?, foreign_keys::choose_name(editor, table, &declared.columns));
            positions.insert(partition.oid, table.foreign_keys.len());
            foreign_keys::install(editor, table, ForeignKeyDescriptor { oid, name, ..wanted });
        }
    }
    Ok(())
}

/// Rewords a missing parent row as the refusal to remove its partition.
fn still_referenced(mut error: SqlError, partition: &Table, child: &Table, key: &ForeignKeyDescriptor) -> SqlError {
    if error.state() == sqlstate::FOREIGN_KEY_VIOLATION {
        error.0.message =
            format!("removing partition \"{}\" violates foreign key constraint \"{}\"", partition.name, key.name);
        error.0.constraint = Some(key.name.clone());
        let value = error.0.detail.as_ref().and_then(|detail| detail.rsplit_once(" is not present in table "));
        error.0.detail = value.map(|(value, _)| format!("{value} is still referenced from table \"{}\".", child.name));
    }
    error
}
