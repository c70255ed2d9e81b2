//! Finds the tables whose rows a replication slot would send differently after a statement: under another name, with other
//! columns, or with another text for a value.

use std::collections::BTreeSet;

use catalog::{Catalog, ColumnDescriptor, Descriptor, DescriptorId, DescriptorKind, Table, TypeDefinition};
use types::Oid;

use super::changes::Changes;

/// The logged tables that remain, as the statement found them.
pub fn tables_with_new_appearance(changes: Changes<'_>) -> Vec<&Table> {
    let (before, mut oids) = (changes.before, BTreeSet::<Oid>::new());
    for id @ (kind, oid) in changes.edited {
        let Some(((_, old), (_, new))) = before.get(*kind, *oid).zip(changes.after.get(*kind, *oid)) else {
            continue;
        };
        if looks_alike(&old, &new) {
            continue;
        }
        if let Descriptor::Relation(table) = &old {
            oids.extend(before.partition_tree(table).into_iter().chain(before.tables_storing(*oid)).map(|it| it.oid));
        } else {
            let tables = before.relations(changes.database()).into_iter();
            oids.extend(tables.filter(|table| shows(before, table, *id)).map(|it| it.oid));
        }
    }
    let tables = oids.into_iter().filter(|oid| changes.after.table(*oid).is_some()).filter_map(|oid| before.table(oid));
    tables.filter(|table| table.is_publishable()).collect()
}

pub fn renames(changes: Changes<'_>, table: &Table) -> bool {
    changes.after.table(table.oid).is_some_and(|later| {
        later.name != table.name || changes.after.schema_name(later.schema) != changes.before.schema_name(table.schema)
    })
}

fn looks_alike(old: &Descriptor, new: &Descriptor) -> bool {
    match (old, new) {
        (Descriptor::Schema(old), Descriptor::Schema(new)) => old.name == new.name,
        (Descriptor::Relation(old), Descriptor::Relation(new)) => {
            let sent = |it: &ColumnDescriptor| (it.id, it.name.clone(), it.declared_type(), it.generated.is_some());
            (old.schema, &old.name) == (new.schema, &new.name)
                && old.visible_columns().map(sent).eq(new.visible_columns().map(sent))
        }
        (Descriptor::Type(old), Descriptor::Type(new)) => {
            (old.schema, &old.name) == (new.schema, &new.name) && keeps_labels(&old.kind, &new.kind)
        }
        _ => true,
    }
}

/// A further label changes no stored value.
fn keeps_labels(old: &TypeDefinition, new: &TypeDefinition) -> bool {
    let (TypeDefinition::Enum(old), TypeDefinition::Enum(new)) = (old, new) else { return true };
    let mut later = new.iter();
    old.iter().all(|label| later.any(|it| it.key == label.key && it.name == label.name))
}

/// True if the messages about the table's rows may show the type or the schema `id`.
fn shows(catalog: &Catalog, table: &Table, id: DescriptorId) -> bool {
    let ancestors = std::iter::successors(Some(table), |table| catalog.table(table.partition_of?));
    let mut shown = ancestors.map(|it| (DescriptorKind::Relation, it.oid)).chain(catalog.types_stored_in(table));
    shown.any(|it| it == id || catalog.get(it.0, it.1).is_some_and(|(_, found)| found.schema() == Some(id.1)))
}
