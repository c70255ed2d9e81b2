//! Takes dropped objects out of the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{
    ColumnDescriptor, ColumnId, Descriptor, DescriptorId, DescriptorKind, ExtensionDescriptor, IndexDescriptor,
    ObjectId, PublicationDescriptor, Securable, Table, TableDescriptor, TypeDefinition, TypeDescriptor, builtin,
};
use keyspace::IndexId;
use keyspace::cluster_version::V8;
use sqlstate::SqlResult;
use types::Oid;

use crate::Editor;
use crate::editor::{comments, storage};
use crate::relation::{columns, foreign_keys, inheritance, partitions, tenant_layout};

/// Removes a set of objects that includes all of their dependents.
pub fn all(editor: &mut Editor<'_>, objects: &[ObjectId]) -> SqlResult<()> {
    let mut parts: BTreeMap<DescriptorId, BTreeSet<ObjectId>> = BTreeMap::new();
    let mut whole = Vec::new();
    for &object in objects {
        editor.lock_with_dependents(object);
        if object.oid() == object.descriptor().1
            && !matches!(object, ObjectId::Column { .. } | ObjectId::Default { .. })
        {
            whole.push(object.descriptor());
        } else {
            parts.entry(object.descriptor()).or_default().insert(object);
        }
    }
    for id in &whole {
        parts.remove(id);
    }
    for (id, parts) in parts {
        editor.cx.check_cancellation()?;
        match editor.descriptor(id) {
            Some(Descriptor::Relation(table)) => table_parts(editor, &table, &parts),
            Some(Descriptor::Type(ty)) => domain_constraints(editor, &ty, &parts),
            Some(Descriptor::Publication(publication)) => publication_members(editor, &publication, &parts),
            _ => {}
        }
    }
    let dropped: BTreeSet<DescriptorId> = whole.iter().copied().collect();
    for &object in objects {
        let remaining =
            editor.catalog.extension_of(object).filter(|it| !dropped.contains(&(DescriptorKind::Extension, it.oid)));
        if let Some(mut extension) = remaining.map(|it| ExtensionDescriptor::clone(it)) {
            extension.remove_member(object);
            editor.save(extension);
        }
    }
    for id in whole {
        editor.cx.check_cancellation()?;
        match editor.descriptor(id) {
            Some(Descriptor::Relation(table)) => {
                unlink(editor, &table, |other| !dropped.contains(&(DescriptorKind::Relation, other)))
            }
            Some(Descriptor::Extension(extension)) => builtin_privileges(editor, &extension),
            _ => {}
        }
        descriptor(editor, id);
    }
    Ok(())
}

/// Removes the changed privileges of an extension's built-in members, which the database stores.
fn builtin_privileges(editor: &mut Editor<'_>, extension: &ExtensionDescriptor) {
    let is_member = |object: &Securable| {
        let owner = match *object {
            Securable::Routine(oid) => ObjectId::Routine(oid).extension(),
            Securable::Type(oid) => ObjectId::Type(oid).extension(),
            Securable::Relation(oid) => builtin::relation(oid).and_then(|view| builtin::extension_of_view(&view.name)),
            _ => None,
        };
        owner == Some(extension.name.as_str())
    };
    if let Some(Descriptor::Database(mut database)) = editor.descriptor((DescriptorKind::Database, extension.database))
        && database.builtin_acls.iter().any(|(object, _)| is_member(object))
    {
        Arc::make_mut(&mut database).builtin_acls.retain(|(object, _)| !is_member(object));
        editor.save(Descriptor::Database(database));
    }
}

/// Removes one descriptor with its comments and its storage.
pub fn descriptor(editor: &mut Editor<'_>, id: DescriptorId) {
    let mut commented = vec![id.1];
    match editor.descriptor(id) {
        Some(Descriptor::Relation(table)) => {
            commented.extend(part_oids(&table));
            table
                .storage()
                .into_iter()
                .chain(table.next_storage())
                .for_each(|storage| storage::drop_rows(editor, storage));
            commented.extend(table.row_type());
        }
        Some(Descriptor::Type(ty)) => {
            commented.extend(ty.domain().iter().flat_map(|it| &it.checks).map(|check| check.oid))
        }
        _ => {}
    }
    commented.into_iter().for_each(|object| editor.delete((DescriptorKind::Comment, object)));
    editor.delete(id);
}

fn part_oids(table: &TableDescriptor) -> BTreeSet<Oid> {
    let indexes = table.named_indexes().map(|index| index.oid);
    let triggers = table.triggers.iter().map(|trigger| trigger.oid);
    let policies = table.policies.iter().map(|policy| policy.oid);
    table.constraint_oids().chain(indexes).chain(triggers).chain(policies).collect()
}

/// Removes the references to a dropped table from the tables that remain.
fn unlink(editor: &mut Editor<'_>, table: &TableDescriptor, remains: impl Fn(Oid) -> bool) {
    for target in table.foreign_keys.iter().map(|key| key.target).filter(|target| remains(*target)) {
        foreign_keys::forget_reference(editor, target, table.oid);
    }
    for parent in table.inherits.iter().filter(|parent| remains(**parent)) {
        inheritance::remove_child(editor, *parent, table.oid);
    }
    if let Some(parent) = table.partition_of.filter(|parent| remains(*parent)) {
        partitions::remove(editor, parent, table);
    }
}

fn table_parts(editor: &mut Editor<'_>, old: &Table, parts: &BTreeSet<ObjectId>) {
    let mut table = TableDescriptor::clone(old);
    let is_dropped = |constraint| parts.contains(&ObjectId::Constraint { table: old.oid, constraint });
    table.checks.retain(|check| !is_dropped(check.oid));
    table.foreign_keys.retain(|key| !is_dropped(key.oid));
    table.triggers.retain(|trigger| !parts.contains(&ObjectId::Trigger { table: old.oid, trigger: trigger.oid }));
    table.policies.retain(|policy| !parts.contains(&ObjectId::Policy { table: old.oid, policy: policy.oid }));
    for part in parts {
        match *part {
            ObjectId::Index { index, .. } => remove_index(editor, old, &mut table, index),
            ObjectId::Default { column, .. } => columns::column_mut(&mut table, column).default = None,
            ObjectId::Column { column, .. } => remove_column(editor, &mut table, column),
            _ => {}
        }
    }
    part_oids(old).difference(&part_oids(&table)).for_each(|oid| editor.delete((DescriptorKind::Comment, *oid)));
    if !tenant_layout::is_valid(&table) && editor.pending.outdated_storage.iter().all(|lost| lost.oid != old.oid) {
        editor.pending.outdated_storage.push(old.clone());
    }
    let table = editor.save_table(table);
    for key in old.foreign_keys.iter().filter(|key| table.foreign_keys.iter().all(|kept| kept.target != key.target)) {
        foreign_keys::forget_reference(editor, key.target, table.oid);
    }
}

fn remove_index(editor: &mut Editor<'_>, old: &Table, table: &mut TableDescriptor, oid: Oid) {
    let Some(position) = table.indexes.iter().position(|index| index.oid == oid) else { return };
    let index = &mut table.indexes[position];
    if index.id == IndexId::PRIMARY {
        // The index still stores the rows, without a name, until the statement has rewritten them.
        *index = IndexDescriptor {
            oid: Oid(0),
            name: String::new(),
            primary: false,
            constraint: None,
            parent: None,
            ..index.clone()
        };
        editor.pending.outdated_storage.push(old.clone());
        return;
    }
    old.storage().into_iter().for_each(|storage| storage::drop_index(editor, storage, index.id));
    table.indexes.remove(position);
}

fn remove_column(editor: &mut Editor<'_>, table: &mut TableDescriptor, id: ColumnId) {
    let oid = table.oid;
    let column = columns::column_mut(table, id);
    comments::put(editor, (oid, column.attnum), None);
    let name = format!("........pg.dropped.{}........", column.attnum);
    *column = ColumnDescriptor {
        dropped: true,
        drop_version: Some(V8),
        ..ColumnDescriptor::new(id, column.attnum, &name, column.ty)
    };
}

fn domain_constraints(editor: &mut Editor<'_>, old: &TypeDescriptor, parts: &BTreeSet<ObjectId>) {
    let mut ty = old.clone();
    if let TypeDefinition::Domain(domain) = &mut ty.kind {
        domain
            .checks
            .retain(|check| !parts.contains(&ObjectId::DomainConstraint { domain: old.oid, constraint: check.oid }));
    }
    parts.iter().for_each(|part| editor.delete((DescriptorKind::Comment, part.oid())));
    editor.save(ty);
}

fn publication_members(editor: &mut Editor<'_>, old: &PublicationDescriptor, parts: &BTreeSet<ObjectId>) {
    let is_kept = |member| !parts.contains(&ObjectId::PublicationMember { publication: old.oid, member });
    let mut publication = old.clone();
    publication.tables.retain(|entry| is_kept(entry.oid));
    publication.schemas.retain(|entry| is_kept(entry.oid));
    editor.save(publication);
}
