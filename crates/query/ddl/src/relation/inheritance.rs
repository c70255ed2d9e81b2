//! The rules that tie a child to its parents. A child is a partition, or a table that INHERITS.
//!
//! A child has every column and inheritable check of each parent, under the same name. It records only whether it also
//! defines one itself. The number of parents that pass it on is computed when needed.

use std::collections::BTreeSet;

use catalog::{CheckDescriptor, ColumnDescriptor, ColumnId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::Editor;
use crate::relation::{checks, columns, not_null};

/// A table and its descendants. Each comes after all of its parents that are in the list.
pub fn tree(editor: &Editor<'_>, root: &Table) -> Vec<Table> {
    let mut pending = editor.catalog.with_descendants(root);
    let mut unlisted: BTreeSet<Oid> = pending.iter().map(|table| table.oid).collect();
    let mut ordered = Vec::with_capacity(pending.len());
    while !pending.is_empty() {
        let listed = ordered.len();
        pending.retain(|table| {
            let waits = table.parents().any(|parent| unlisted.contains(&parent));
            if !waits {
                unlisted.remove(&table.oid);
                ordered.push(Table::clone(table));
            }
            waits
        });
        assert!(ordered.len() > listed, "inheritance has no cycles");
    }
    ordered
}

pub fn has_children(editor: &Editor<'_>, table: &TableDescriptor) -> bool {
    !editor.catalog.child_tables(table).is_empty()
}

/// A change that reaches an inheritance child needs its owner.
pub fn require_owner(editor: &Editor<'_>, child: &TableDescriptor) -> SqlResult<()> {
    if child.inherits.is_empty() {
        Ok(())
    } else {
        editor.current_role().require_owner(child.owner, || format!("table {}", child.name))
    }
}

/// The first table of a [`tree`] that inherits something from a parent outside it, where a change would not reach.
pub fn first_with_other_source<'t>(
    editor: &Editor<'_>,
    tree: &'t [Table],
    passes_on: &dyn Fn(&TableDescriptor) -> bool,
) -> Option<&'t Table> {
    let inside: BTreeSet<Oid> = tree.iter().map(|table| table.oid).collect();
    let is_source = |parent: &Table| !inside.contains(&parent.oid) && passes_on(parent);
    tree.iter().find(|table| editor.catalog.parent_tables(table).into_iter().any(is_source))
}

/// Whether children have a copy of the check. A plain NOT NULL is inherited with its column.
pub fn is_copied(check: &CheckDescriptor) -> bool {
    !check.no_inherit && !check.is_plain_not_null()
}

/// Makes the columns and checks that no parent has any more the table's own.
pub fn keep_orphans(editor: &Editor<'_>, table: &mut TableDescriptor) {
    let parents = editor.catalog.parent_tables(table);
    for column in &mut table.columns {
        column.inherited &= parents.iter().any(|parent| parent.column_named(&column.name).is_some());
    }
    let required: Vec<ColumnId> = table
        .visible_columns()
        .filter(|column| parents.iter().any(|parent| not_null::is_flagged(parent, &column.name)))
        .map(|column| column.id)
        .collect();
    for check in &mut table.checks {
        // A not-null constraint is inherited by its column, under any name.
        let is_required = check.not_null_column().is_some_and(|id| required.contains(&id));
        check.inherited &= is_required
            || parents.iter().any(|parent| parent.check_named(&check.name).is_some_and(|it| !it.no_inherit));
    }
}

/// Adds a table to the children of `parent`. A stored descriptor does not list a temporary child.
pub fn add_child(editor: &mut Editor<'_>, parent: Oid, child: &TableDescriptor) {
    let mut changed = TableDescriptor { had_children: true, ..editor.edit_table(parent) };
    changed.children.extend((!child.is_temporary()).then_some(child.oid));
    if changed != *editor.table(parent) {
        editor.save_table(changed);
    }
}

pub fn remove_child(editor: &mut Editor<'_>, parent: Oid, child: Oid) {
    if editor.catalog.table(parent).is_some_and(|parent| parent.children.contains(&child)) {
        let mut changed = editor.edit_table(parent);
        changed.children.retain(|other| *other != child);
        editor.save_table(changed);
    }
}

/// Fails unless an existing table can become a child of `parent` as it is.
pub fn check_child(editor: &Editor<'_>, parent: &TableDescriptor, table: &TableDescriptor) -> SqlResult<()> {
    if parent.oid == table.oid || editor.catalog.ancestors(parent).iter().any(|ancestor| ancestor.oid == table.oid) {
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, "circular inheritance not allowed")
            .with_detail(format!("\"{}\" is already a child of \"{}\".", parent.name, table.name)));
    }
    let mut row_triggers = table.triggers.iter().filter(|trigger| trigger.for_each_row);
    if let Some(trigger) = row_triggers.find(|trigger| trigger.old_table.is_some() || trigger.new_table.is_some()) {
        let role = if parent.stores_rows() { "an inheritance child" } else { "a partition" };
        let message = format!("trigger \"{}\" prevents table \"{}\" from becoming {role}", trigger.name, table.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
            .with_detail("ROW triggers with transition tables are not supported in inheritance hierarchies."));
    }
    for wanted in parent.visible_columns() {
        let name = &wanted.name;
        let column =
            table.column_named(name).ok_or_else(|| mismatch(format!("child table is missing column \"{name}\"")))?;
        check_column(table, column, wanted)?;
        if wanted.not_null && !column.not_null {
            return Err(mismatch(format!("column \"{name}\" in child table must be marked NOT NULL")));
        }
        let must_match = !parent.stores_rows() || editor.path.version >= catalog::ServerVersion::V18;
        if must_match && column.generated.is_some() && wanted.generated.is_none() {
            return Err(mismatch(format!("column \"{name}\" in child table must not be a generated column")));
        }
    }
    for wanted in parent.checks.iter().filter(|check| is_copied(check) && !check.not_null) {
        let (child, name) = (&table.name, &wanted.name);
        let own =
            table.check_named(name).ok_or_else(|| mismatch(format!("child table is missing constraint \"{name}\"")))?;
        let condition = wanted.condition.with_columns(columns::by_name(parent, table));
        if !checks::is_same_condition(editor, table, &own.condition, &condition) {
            return Err(mismatch(format!(
                "child table \"{child}\" has different definition for check constraint \"{name}\""
            )));
        }
        check_as_strict(own, wanted, &format!("child table \"{child}\""))?;
    }
    Ok(())
}

/// Fails unless a column of `child` can stand for the parent's column `wanted`.
pub fn check_column(child: &TableDescriptor, column: &ColumnDescriptor, wanted: &ColumnDescriptor) -> SqlResult<()> {
    let (child, name) = (&child.name, &column.name);
    if (column.domain, column.ty.oid, column.ty.typmod) != (wanted.domain, wanted.ty.oid, wanted.ty.typmod) {
        return Err(mismatch(format!("child table \"{child}\" has different type for column \"{name}\"")));
    }
    if column.collation != wanted.collation {
        let message = format!("child table \"{child}\" has different collation for column \"{name}\"");
        return Err(SqlError::new(sqlstate::COLLATION_MISMATCH, message));
    }
    let problem = match (column.generated.is_some(), wanted.generated.is_some()) {
        (false, true) => "in child table must be a generated column",
        (true, false) if column.is_virtual => "in child table must not be a generated column",
        _ if column.is_virtual != wanted.is_virtual => "inherits from generated column of different kind",
        _ => return Ok(()),
    };
    Err(mismatch(format!("column \"{name}\" {problem}")))
}

/// Fails if the check `own` of `holder` promises less than the one that it is to be merged with.
pub fn check_as_strict(own: &CheckDescriptor, wanted: &CheckDescriptor, holder: &str) -> SqlResult<()> {
    let weakness = if own.no_inherit {
        "non-inherited"
    } else if own.not_enforced && !wanted.not_enforced {
        "NOT ENFORCED"
    } else if !own.validated && wanted.validated {
        "NOT VALID"
    } else {
        return Ok(());
    };
    let message = format!("constraint \"{}\" conflicts with {weakness} constraint on {holder}", own.name);
    Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
}

fn mismatch(message: String) -> SqlError {
    SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
}
