//! The list of triggers in a table's descriptor.

use catalog::{Table, TableDescriptor, TriggerDescriptor, TriggerFiring};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::TriggerSelection;

use crate::Editor;
use crate::relation::{checks, columns};

pub fn named<'t>(table: &'t TableDescriptor, name: &str) -> SqlResult<&'t TriggerDescriptor> {
    table.trigger_named(name).ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("trigger \"{name}\" for table \"{}\" does not exist", table.name),
        )
    })
}

/// Keeps the triggers sorted by name, which is the order in which they fire.
pub fn insert(table: &mut TableDescriptor, trigger: TriggerDescriptor) -> SqlResult<()> {
    let Err(position) = table.triggers.binary_search_by(|other| other.name.cmp(&trigger.name)) else {
        let message = format!("trigger \"{}\" for relation \"{}\" already exists", trigger.name, table.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    };
    if trigger.constraint.is_some() {
        checks::check_constraint_name(table, &trigger.name)?;
    }
    table.triggers.insert(position, trigger);
    Ok(())
}

/// Copies the row-level triggers of a partitioned table that a partition lacks.
pub async fn inherit(editor: &Editor<'_>, parent: &TableDescriptor, table: &mut TableDescriptor) -> SqlResult<()> {
    for trigger in parent.triggers.iter().filter(|trigger| trigger.for_each_row) {
        if table.triggers.iter().any(|own| own.parent == Some(trigger.oid)) {
            continue;
        }
        let map = columns::by_name(parent, table);
        let copy = TriggerDescriptor {
            oid: editor.cx.new_oid().await?,
            columns: trigger.columns.iter().copied().map(&map).collect(),
            condition: trigger.condition.as_ref().map(|condition| condition.with_columns(&map)),
            constraint: if trigger.constraint.is_some() { Some(editor.cx.new_oid().await?) } else { None },
            parent: Some(trigger.oid),
            ..trigger.clone()
        };
        insert(table, copy)?;
    }
    Ok(())
}

/// ENABLE and DISABLE TRIGGER. ALL includes the table's foreign keys, which PostgreSQL enforces with triggers.
pub fn set_state(
    editor: &mut Editor<'_>,
    table: &Table,
    selection: &TriggerSelection,
    state: TriggerFiring,
    only_inherited: bool,
) -> SqlResult<()> {
    let only = match selection {
        TriggerSelection::Named(name) => Some(named(table, name.as_str())?.oid),
        TriggerSelection::All | TriggerSelection::User => None,
    };
    let mut table = TableDescriptor::clone(table);
    for trigger in table.triggers.iter_mut().filter(|trigger| only.is_none_or(|only| only == trigger.oid)) {
        if !only_inherited || trigger.parent.is_some() {
            trigger.firing = state;
        }
    }
    if matches!(selection, TriggerSelection::All) {
        table.foreign_keys_disabled = state == TriggerFiring::Disabled;
        table.foreign_keys.iter_mut().for_each(|key| key.enabled_on_table = false);
    }
    let table = editor.save_table(table);
    if matches!(selection, TriggerSelection::All) && table.foreign_keys_disabled {
        disable_referencing_keys(editor, &table);
    }
    Ok(())
}

fn disable_referencing_keys(editor: &mut Editor<'_>, target: &Table) {
    let is_enabled = |key: &catalog::ForeignKeyDescriptor| key.target == target.oid && key.enabled_on_target;
    for oid in &target.referenced_by {
        if editor.table(*oid).foreign_keys.iter().any(is_enabled) {
            let mut child = editor.edit_table(*oid);
            child.foreign_keys.iter_mut().for_each(|key| key.enabled_on_target &= key.target != target.oid);
            editor.save_table(child);
        }
    }
}
