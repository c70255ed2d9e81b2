//! The storage parameter `colocate_with`, which puts a table into the colocation group of another.
//!
//! A declaration is checked when it is made. A later change of either table is not refused for it, and suspends it for as long
//! as their keys do not fit.

use std::collections::BTreeSet;

use catalog::quote::split_name;
use catalog::{LeadingColumn, Privileges, RelationKind, Securable, TableDescriptor};
use keyspace::PlacementRules;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, Setting};

use crate::Editor;
use crate::editor::lookup;
use crate::options::{invalid, value_of};

pub const PARAMETER: &str = "colocate_with";

fn find(settings: &[Setting]) -> Option<&Setting> {
    settings.iter().find(|setting| setting.namespace.is_none() && setting.name.as_str() == PARAMETER)
}

/// Stores the table that the parameter names, if it is among `settings`.
pub fn declare(editor: &Editor<'_>, table: &mut TableDescriptor, settings: &[Setting]) -> SqlResult<()> {
    let Some(setting) = find(settings) else { return Ok(()) };
    let names: Vec<Name> = split_name(&value_of(setting))?.into_iter().map(|part| Name::new(part, 0)).collect();
    if !(1..=3).contains(&names.len()) {
        return Err(SqlError::new(sqlstate::INVALID_NAME, "invalid name syntax"));
    }
    let name = lookup::object_name(&names);
    // A dump of some tables may lack the target. Its script turns this check off, and should not lose the table and its rows.
    if editor.lookup().find_relation(&name).is_none()
        && editor.cx.settings.current_setting("check_function_bodies")? == "off"
    {
        let message =
            format!("parameter \"{PARAMETER}\" is not set, because relation \"{}\" does not exist", name.name.as_str());
        editor.notices().warning(sqlstate::UNDEFINED_TABLE, message);
        return Ok(());
    }
    let target = editor.lookup().user_relation(&name)?;
    for relation in [&*table, &*target] {
        if relation.is_temporary() {
            return Err(SqlError::not_supported(format!("parameter \"{PARAMETER}\" with a temporary table")));
        }
        if !matches!(relation.kind, RelationKind::Table { .. }) {
            return Err(lookup::wrong_relation_kind(format!("cannot colocate \"{}\"", relation.name), relation));
        }
    }
    if !editor.principal().has_on_any_column(&target, Privileges::REFERENCES) {
        return Err(editor.principal().denied(&Securable::Relation(target.oid)));
    }
    // A dump could not order the tables of a cycle.
    let (mut visited, mut next) = (BTreeSet::from([table.oid]), Some(&target));
    while let Some(reached) = next {
        if !visited.insert(reached.oid) {
            return Err(cannot(table, &target, "The declarations would form a cycle.".to_owned()));
        }
        next = editor.catalog.colocation_target(reached);
    }
    table.colocate_with = Some(target.oid);
    Ok(())
}

/// Checks a declaration among `settings`, once the table has its key. A missing primary key is only noted, because a dump adds
/// the keys after it has created all tables.
pub fn check_keys(editor: &Editor<'_>, table: &TableDescriptor, settings: &[Setting]) -> SqlResult<()> {
    let Some(target) = find(settings).and(editor.catalog.colocation_target(table)) else { return Ok(()) };
    let both: [&TableDescriptor; 2] = [table, target];
    if let Some(keyless) = both.iter().find(|it| !it.indexes.iter().any(|index| index.primary)) {
        let message = format!("parameter \"{PARAMETER}\" takes effect when \"{}\" has a primary key", keyless.name);
        editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, message);
        return Ok(());
    }
    let leading = |one: &TableDescriptor| {
        if one.placement_rules() != PlacementRules::default() {
            return Err(cannot(table, target, format!("Table \"{}\" has placement rules.", one.name)));
        }
        if one.tenancy.is_some() {
            return Err(cannot(table, target, format!("Table \"{}\" is stored by tenant.", one.name)));
        }
        let detail = || format!("The primary key of \"{}\" is hash-sharded, or is not a B-tree.", one.name);
        LeadingColumn::of_table(one).ok_or_else(|| cannot(table, target, detail()))
    };
    if leading(table)?.encoding != leading(target)?.encoding {
        let detail = "The first columns of their primary keys differ in type, collation or direction.";
        return Err(cannot(table, target, detail.to_owned()));
    }
    Ok(())
}

pub fn reset(table: &mut TableDescriptor, settings: &[Setting]) {
    if find(settings).is_some() {
        table.colocate_with = None;
    }
}

fn cannot(table: &TableDescriptor, target: &TableDescriptor, detail: String) -> SqlError {
    invalid(format!("cannot colocate \"{}\" with \"{}\"", table.name, target.name)).with_detail(detail)
}
