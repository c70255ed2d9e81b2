//! RENAME. Dependents refer to an object by its OID, so only its own descriptor changes.

use std::sync::Arc;

use catalog::{
    CollationDescriptor, ColumnId, Descriptor, ObjectId, RelationKind, RoutineDescriptor, StatisticsDescriptor,
    SubscriptionDescriptor, Table, TableDescriptor, TextSearchDescriptor, TypeDescriptor,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectKind, Rename};
use types::Oid;

use crate::editor::lookup;
use crate::relation::{checks, columns, inheritance};
use crate::routine::signature;
use crate::user_type::{domain, range};
use crate::{
    Editor, address, collation, database, event_trigger, publication, role, schema, statistics, text_search, trigger,
};

pub fn rename(editor: &mut Editor<'_>, rename: &Rename) -> SqlResult<()> {
    let (object, to) = (&rename.object, rename.to.as_str());
    match object.kind {
        ObjectKind::Database => return database::rename(editor, &object.name.name, to),
        ObjectKind::Role => return role::rename(editor, &object.name.name, to),
        _ => {}
    }
    let resolved = address::resolve_for_alter(editor, object, rename.if_exists).map_err(|error| match &object.member {
        Some(column) if error.state() == sqlstate::UNDEFINED_COLUMN => {
            SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{column}\" does not exist"))
        }
        _ => error,
    });
    let Some(id) = resolved? else { return Ok(()) };
    match (id, editor.descriptor(id.descriptor())) {
        (ObjectId::Schema(oid), _) => schema::rename(editor, oid, to),
        (ObjectId::Relation(oid), _) => relation(editor, oid, to),
        (ObjectId::Index { table, index: oid }, _) => index(editor, table, oid, to),
        (ObjectId::Column { table, column: id }, _) => column(editor, &editor.table(table), id, to, object.only),
        (ObjectId::Constraint { table, constraint: oid }, _) => {
            constraint(editor, &editor.table(table), oid, to, object.only)
        }
        (ObjectId::Trigger { table, trigger }, _) => trigger::rename(editor, table, trigger, to),
        (ObjectId::DomainConstraint { constraint, .. }, Some(Descriptor::Type(ty))) => {
            domain::rename_constraint(editor, &ty, constraint, to)
        }
        (_, Some(Descriptor::Type(old))) => {
            editor.lookup().check_type_free(old.schema, to)?;
            let ty = range::keeping_constructor(&old);
            editor.save(TypeDescriptor { name: to.to_owned(), ..ty });
            Ok(())
        }
        (_, Some(Descriptor::Routine(old))) => {
            signature::save_moved(editor, RoutineDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(old) })
        }
        (_, Some(Descriptor::Collation(old))) => {
            collation::save_moved(editor, CollationDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(old) })
        }
        (_, Some(Descriptor::Statistics(old))) => {
            statistics::save_moved(editor, StatisticsDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(old) })
        }
        (_, Some(Descriptor::TextSearch(old))) => {
            text_search::save_moved(editor, TextSearchDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(old) })
        }
        (_, Some(Descriptor::EventTrigger(old))) => event_trigger::rename(editor, &old, to),
        (_, Some(Descriptor::Publication(old))) => publication::rename(editor, &old, to),
        (_, Some(Descriptor::Subscription(old))) => subscription(editor, &old, to),
        _ => Err(SqlError::not_supported(format!("renaming {}", editor.lookup().describe(id)))),
    }
}

fn subscription(editor: &mut Editor<'_>, old: &SubscriptionDescriptor, to: &str) -> SqlResult<()> {
    if editor.catalog.subscription(old.database, to).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("subscription \"{to}\" already exists")));
    }
    editor.save(SubscriptionDescriptor { name: to.to_owned(), ..old.clone() });
    Ok(())
}

fn relation(editor: &mut Editor<'_>, oid: Oid, to: &str) -> SqlResult<()> {
    let mut table = editor.edit_table(oid);
    editor.lookup().check_free(table.schema, to)?;
    if table.row_type().is_some() {
        editor.lookup().check_type_free(table.schema, to)?;
    }
    table.name = to.to_owned();
    editor.save_table(table);
    editor.resave_views_on(oid);
    Ok(())
}

/// An index and its constraint share one name.
fn index(editor: &mut Editor<'_>, table: Oid, oid: Oid, to: &str) -> SqlResult<()> {
    let mut table = editor.edit_table(table);
    editor.lookup().check_free(table.schema, to)?;
    let position = table.indexes.iter().position(|index| index.oid == oid).expect("the index was just resolved");
    if table.indexes[position].constraint.is_some() {
        checks::check_constraint_name(&table, to)?;
    }
    table.indexes[position].name = to.to_owned();
    editor.save_table(table);
    Ok(())
}

fn constraint(editor: &mut Editor<'_>, table: &Table, oid: Oid, to: &str, only: bool) -> SqlResult<()> {
    if let Some(enforcing) = table.indexes.iter().find(|index| index.constraint == Some(oid)) {
        return index(editor, table.oid, enforcing.oid, to);
    }
    if let Some(trigger) = table.triggers.iter().find(|trigger| trigger.constraint == Some(oid)) {
        return trigger::rename(editor, table.oid, trigger.oid, to);
    }
    let name = table.constraint_name(oid).unwrap_or_default();
    let passes_on = |table: &TableDescriptor| table.check_named(name).is_some_and(inheritance::is_copied);
    let members = match passes_on(table) {
        true => tables_sharing(editor, table, only, &format!("constraint \"{name}\""), &passes_on)?,
        false => vec![table.clone()],
    };
    for member in members {
        editor.cx.check_cancellation()?;
        let mut renamed = TableDescriptor::clone(&member);
        let checks = renamed.checks.iter_mut().map(|check| &mut check.name);
        let keys = renamed.foreign_keys.iter_mut().filter(|key| key.oid == oid).map(|key| &mut key.name);
        if let Some(found) = checks.chain(keys).find(|known| *known == name) {
            checks::check_constraint_name(&member, to)?;
            *found = to.to_owned();
            editor.save_table(renamed);
        }
    }
    Ok(())
}

fn column(editor: &mut Editor<'_>, table: &Table, id: ColumnId, to: &str, only: bool) -> SqlResult<()> {
    if matches!(table.kind, RelationKind::Sequence(_)) {
        return Err(lookup::wrong_relation_kind(
            format!("cannot rename columns of relation \"{}\"", table.name),
            table,
        ));
    }
    let name = &table.column(id).expect("the column was just resolved").name;
    let passes_on = |table: &TableDescriptor| table.column_named(name).is_some();
    for member in tables_sharing(editor, table, only, &format!("column \"{name}\""), &passes_on)? {
        editor.cx.check_cancellation()?;
        columns::check_not_taken(&member, to)?;
        columns::check_name(&member, to)?;
        let mut renamed = TableDescriptor::clone(&member);
        columns::column_mut(&mut renamed, columns::named(&member, name)?.id).name = to.to_owned();
        editor.save_table(renamed);
        editor.resave_views_on(member.oid);
    }
    Ok(())
}

/// The table and its descendants, which must rename a column or check together. No other parent may have that `part`.
fn tables_sharing(
    editor: &Editor<'_>,
    table: &Table,
    only: bool,
    part: &str,
    passes_on: &dyn Fn(&TableDescriptor) -> bool,
) -> SqlResult<Vec<Table>> {
    let tree = inheritance::tree(editor, table);
    let message = if only && tree.len() > 1 {
        format!("inherited {part} must be renamed in child tables too")
    } else if inheritance::first_with_other_source(editor, &tree, passes_on).is_some() {
        format!("cannot rename inherited {part}")
    } else {
        tree.iter().try_for_each(|member| inheritance::require_owner(editor, member))?;
        return Ok(tree);
    };
    Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message))
}
