//! Not-null constraints that have a name, or are NOT VALID or NO INHERIT.
//!
//! These are checks with [`CheckDescriptor::not_null`]. The flag of the column stays the only thing that plans rely on, and is
//! set once the constraint is valid and inheritable. Any other NOT NULL is only that flag, which implies a constraint
//! ([`catalog::NotNull`]).

use catalog::{CheckDescriptor, ColumnDescriptor, ColumnId, ServerVersion, StoredExpr, TableDescriptor};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnConstraint, ColumnConstraintKind, Name, ObjectKind, ObjectReference};

use crate::relation::checks::CheckSpec;
use crate::relation::{checks, columns, rewrite};
use crate::{Editor, names};

/// Adds a constraint to the descriptor, unless the column has an equal one. The caller validates existing rows.
pub async fn add(editor: &Editor<'_>, table: &mut TableDescriptor, column: &str, spec: CheckSpec<'_>) -> SqlResult<()> {
    if spec.no_inherit && table.partition_scheme().is_some() {
        let message = "not-null constraints on partitioned tables cannot be NO INHERIT";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let &ColumnDescriptor { id, ty, not_null, .. } = columns::named(table, column)?;
    check_compatible(editor, table, id, spec)?;
    let validated = spec.validated || not_null;
    let is_plain = validated && !spec.no_inherit;
    columns::column_mut(table, id).not_null |= is_plain;
    if on_column(table, id).is_some() || is_plain && spec.name.is_none() {
        return Ok(());
    }
    let name = match spec.name {
        Some(name) => checks::check_constraint_name(table, name.as_str()).map(|()| name.text.clone())?,
        None => names::choose_constraint(&editor.catalog, table, Some(column), "not_null"),
    };
    let index = table.visible_columns().take_while(|other| other.id != id).count();
    let mut condition = rewrite::is_null(Expr::Column { index, ty });
    if let Expr::IsNull { negated, .. } = &mut condition {
        *negated = true;
    }
    let check = CheckDescriptor::new(editor.cx.new_oid().await?, &name, StoredExpr::of_row(table, condition));
    table.checks.push(CheckDescriptor { not_null: true, no_inherit: spec.no_inherit, validated, ..check });
    Ok(())
}

/// Adds the not-null constraints among those of a column. PostgreSQL 15 accepts any name for them, so a name that cannot be
/// kept is no error.
pub async fn add_of_column(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    column: &Name,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    for constraint in constraints {
        let ColumnConstraintKind::NotNull { no_inherit } = constraint.kind else { continue };
        let is_first = on_column(table, columns::named(table, column.as_str())?.id).is_none();
        let name = constraint.name.as_ref().filter(|name| is_first && !names::has_constraint(table, name.as_str()));
        if no_inherit || name.is_some() {
            add(editor, table, column.as_str(), CheckSpec { name, no_inherit, validated: true, not_enforced: false })
                .await?;
        }
    }
    Ok(())
}

/// Which name a constraint gets from [`declare_own`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OwnName {
    /// The name under which the table lists it, which may be that of a parent's constraint.
    Listed,
    /// A name that is made of those of the table and the column.
    Generated,
}

/// Records at version 18 that a table declares the NOT NULL of a column itself, although a parent passes one on. The constraint
/// is stored, because an implied one counts as inherited, and is dropped with that of the parent.
pub async fn declare_own(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    column: &str,
    naming: OwnName,
) -> SqlResult<()> {
    let Some(id) = table.column_named(column).filter(|it| it.not_null).map(|it| it.id) else { return Ok(()) };
    if editor.path.version < ServerVersion::V18 {
        return Ok(());
    }
    if let Some(check) = table.checks.iter_mut().find(|check| check.not_null_column() == Some(id)) {
        check.inherited = false;
        return Ok(());
    }
    let listed = editor.catalog.not_null_constraints(table).into_iter().find(|it| it.column.id == id).map(|it| it.name);
    let text = match listed.filter(|_| naming == OwnName::Listed) {
        Some(text) => text,
        None => names::choose_constraint(&editor.catalog, table, Some(column), "not_null"),
    };
    let name = Name::new(text, 0);
    add(editor, table, column, CheckSpec { name: Some(&name), no_inherit: false, validated: true, not_enforced: false })
        .await
}

/// True if the table keeps the NOT NULL of a column when its parents drop theirs.
pub fn is_own(editor: &Editor<'_>, table: &TableDescriptor, column: &str) -> bool {
    let stored = table.column_named(column).and_then(|it| on_column(table, it.id));
    editor.path.version >= ServerVersion::V18 && stored.is_some_and(|check| !check.inherited)
}

/// True if the table has a column of this name that is flagged NOT NULL.
pub fn is_flagged(table: &TableDescriptor, column: &str) -> bool {
    table.column_named(column).is_some_and(|it| it.not_null)
}

pub fn on_column(table: &TableDescriptor, column: ColumnId) -> Option<&CheckDescriptor> {
    table.checks.iter().find(|check| check.not_null_column() == Some(column))
}

/// The NOT NULL column whose constraint has this name. An unnamed constraint matches the name that PostgreSQL 18 would choose.
pub fn column_flagged_by<'t>(
    editor: &Editor<'_>,
    table: &'t TableDescriptor,
    constraint: &str,
) -> Option<&'t ColumnDescriptor> {
    if editor.path.version >= ServerVersion::V18
        && let Some(listed) = editor.catalog.not_null_constraints(table).into_iter().find(|it| it.name == constraint)
    {
        return Some(listed.column).filter(|column| column.not_null);
    }
    table.visible_columns().filter(|column| column.not_null).find(|column| match on_column(table, column.id) {
        Some(check) => check.name == constraint,
        None => default_name(table, &column.name) == constraint && !names::has_constraint(table, constraint),
    })
}

/// Stores the implied constraint that a RENAME or COMMENT names, if it names one. The statement reports any other error.
pub async fn store_implied(editor: &mut Editor<'_>, object: &ObjectReference) -> SqlResult<()> {
    let Some(name) = object.member.as_ref().filter(|_| object.kind == ObjectKind::Constraint) else { return Ok(()) };
    let Ok(table) = editor.lookup().user_relation(&object.name) else { return Ok(()) };
    let column = column_flagged_by(editor, &table, name.as_str());
    let Some(column) = column.filter(|column| table.implied_not_null(column).is_some()) else { return Ok(()) };
    store(editor, &table, &column.name, name).await
}

/// Stores the implied constraint that would take over the name of a dropped constraint. A check of that name often precedes
/// SET NOT NULL, and a second DROP CONSTRAINT IF EXISTS must not make the column nullable.
pub async fn keep_name(editor: &mut Editor<'_>, table: &TableDescriptor, dropped: &Name) -> SqlResult<()> {
    if !names::has_constraint(table, dropped.as_str()) {
        return Ok(());
    }
    let listed = editor.catalog.not_null_constraints(table);
    let heir = listed.iter().find(|it| it.stored.is_none() && default_name(table, &it.column.name) == dropped.text);
    let Some(heir) = heir else { return Ok(()) };
    store(editor, table, &heir.column.name, &Name::new(heir.name.clone(), dropped.at)).await
}

async fn store(editor: &mut Editor<'_>, table: &TableDescriptor, column: &str, name: &Name) -> SqlResult<()> {
    let mut changed = table.clone();
    let spec = CheckSpec { name: Some(name), no_inherit: false, validated: true, not_enforced: false };
    add(editor, &mut changed, column, spec).await?;
    editor.save_table(changed);
    Ok(())
}

/// Makes the flags of the columns and the constraints agree, after a statement has strengthened either.
pub fn reconcile(table: &mut TableDescriptor) {
    for check in table.checks.iter_mut().filter(|check| check.not_null) {
        for column in table.columns.iter_mut().filter(|column| check.columns == [column.id]) {
            column.not_null |= check.validated && !check.no_inherit;
            if column.not_null {
                (check.validated, check.no_inherit) = (true, false);
            }
        }
    }
}

fn default_name(table: &TableDescriptor, column: &str) -> String {
    names::make(&table.name, Some(column), "not_null")
}

/// A column has at most one not-null constraint.
fn check_compatible(editor: &Editor<'_>, table: &TableDescriptor, id: ColumnId, spec: CheckSpec<'_>) -> SqlResult<()> {
    let (existing, column, relation) = (on_column(table, id), table.column_name(id), &table.name);
    let (name, no_inherit, validated) = match existing {
        Some(check) => (check.name.clone(), check.no_inherit, check.validated),
        None if table.column(id).is_some_and(|it| it.not_null) => (default_name(table, column), false, true),
        None => return Ok(()),
    };
    let message = if no_inherit != spec.no_inherit && editor.catalog.table(table.oid).is_none() {
        let message = format!("conflicting NO INHERIT declaration for not-null constraint on column \"{column}\"");
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
    } else if no_inherit != spec.no_inherit {
        format!("cannot change NO INHERIT status of NOT NULL constraint \"{name}\" on relation \"{relation}\"")
    } else if spec.validated && !validated {
        format!("incompatible NOT VALID constraint \"{name}\" on relation \"{relation}\"")
    } else if let Some(other) = spec.name.filter(|other| existing.is_some_and(|it| !it.inherited) && other.text != name)
    {
        format!("cannot create not-null constraint \"{other}\" on column \"{column}\" of table \"{relation}\"")
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}
