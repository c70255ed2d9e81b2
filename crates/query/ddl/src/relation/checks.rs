//! CHECK constraints.

use std::sync::Arc;

use catalog::{CheckDescriptor, Descriptor, StoredExpr, TableDescriptor};
use functions::Expr;
use planner::bind::{Definition, bind_definition, remove_own_casts_over};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnConstraint, ColumnConstraintKind, Name, SourceExpr, TableConstraint};

use crate::relation::columns;
use crate::{Editor, names};

/// The name and the attributes of a CHECK or NOT NULL constraint.
#[derive(Clone, Copy)]
pub struct CheckSpec<'a> {
    pub name: Option<&'a Name>,
    pub no_inherit: bool,
    pub validated: bool,
    pub not_enforced: bool,
}

impl<'a> CheckSpec<'a> {
    /// NOT VALID has no effect in CREATE TABLE, which passes `is_new_table`.
    pub fn of(constraint: &'a TableConstraint, no_inherit: bool, is_new_table: bool) -> CheckSpec<'a> {
        let not_enforced = constraint.enforced == Some(false);
        let validated = !not_enforced && (is_new_table || !constraint.not_valid);
        CheckSpec { name: constraint.name.as_ref(), no_inherit, validated, not_enforced }
    }
}

/// Adds a constraint to the descriptor, or merges it with an inherited one. The caller validates existing rows.
pub async fn add(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    condition: &SourceExpr,
    spec: CheckSpec<'_>,
) -> SqlResult<()> {
    let CheckSpec { name, no_inherit, validated, not_enforced } = spec;
    check_inheritable(table, no_inherit)?;
    let condition = StoredExpr::of_row(table, bind(editor, table, condition)?);
    let name = match name {
        Some(name) => {
            if editor.catalog.table(table.oid).is_none() && names::has_constraint(table, name.as_str()) {
                let message = format!("check constraint \"{name}\" already exists");
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
            }
            let is_same = |own: &CheckDescriptor| {
                own.inherited && own.name == name.text && is_same_condition(editor, table, &own.condition, &condition)
            };
            if let Some(position) = table.checks.iter().position(is_same).filter(|_| table.partition_of.is_none()) {
                return merge(editor, &mut table.checks[position], &table.name, spec);
            }
            check_constraint_name(table, name.as_str())?;
            name.text.clone()
        }
        None => {
            let only = match condition.columns()[..] {
                [column] => Some(table.column_name(column)),
                _ => None,
            };
            names::choose_constraint(&editor.catalog, table, only, "check")
        }
    };
    let check = CheckDescriptor::new(editor.cx.new_oid().await?, &name, condition);
    table.checks.push(CheckDescriptor { no_inherit, validated, not_enforced, ..check });
    Ok(())
}

/// Whether two conditions over the columns of `table` are the same. Earlier releases stored the same text with other casts to domains.
pub fn is_same_condition(editor: &Editor<'_>, table: &TableDescriptor, a: &StoredExpr, b: &StoredExpr) -> bool {
    let as_in_query = |stored: &StoredExpr| {
        let mut expr = stored.over(|id| table.row_columns().position(|column| column.id == id)).ok()?;
        remove_own_casts_over(&editor.catalog, table, &mut expr);
        Some(expr)
    };
    a == b || as_in_query(a).zip(as_in_query(b)).is_some_and(|(a, b)| a.same_as(&b))
}

/// Makes an inherited check the table's own too.
fn merge(editor: &Editor<'_>, own: &mut CheckDescriptor, table: &str, spec: CheckSpec<'_>) -> SqlResult<()> {
    let conflicts = [
        (spec.no_inherit, "inherited"),
        (spec.validated && !own.validated && !own.not_enforced, "NOT VALID"),
        (spec.not_enforced && !own.not_enforced, "NOT ENFORCED"),
    ];
    if let Some((_, kind)) = conflicts.into_iter().find(|(applies, _)| *applies) {
        let message = format!("constraint \"{}\" conflicts with {kind} constraint on relation \"{table}\"", own.name);
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    notice_merge(editor, &own.name);
    (own.inherited, own.not_enforced, own.validated) = (false, spec.not_enforced, own.validated || spec.validated);
    Ok(())
}

pub fn notice_merge(editor: &Editor<'_>, name: &str) {
    editor
        .notices()
        .notice(sqlstate::SUCCESSFUL_COMPLETION, format!("merging constraint \"{name}\" with inherited definition"));
}

/// The condition can name the table and its row type, even if the table is not saved yet.
fn bind(editor: &Editor<'_>, table: &TableDescriptor, condition: &SourceExpr) -> SqlResult<Expr> {
    let (written, usage) = (&condition.expr, Definition::Check(table));
    if editor.catalog.table(table.oid).is_some() {
        return editor.binder().bind_expr(written, usage);
    }
    let mut catalog = editor.catalog.clone();
    catalog.put_own(Descriptor::Relation(Arc::new(table.clone())));
    editor
        .binder()
        .bind_stored_in(&catalog, editor.cx.source, |environment| bind_definition(written, usage, environment))
}

/// Adds the CHECK constraints among those of a column.
pub async fn add_of_column(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    for constraint in constraints {
        if let ColumnConstraintKind::Check { condition, no_inherit } = &constraint.kind {
            let (name, not_enforced) = (constraint.name.as_ref(), constraint.enforced == Some(false));
            add(
                editor,
                table,
                condition,
                CheckSpec { name, no_inherit: *no_inherit, validated: !not_enforced, not_enforced },
            )
            .await?;
        }
    }
    Ok(())
}

/// A constraint of `source` with a new OID, over the columns of `target` that have the same names.
pub async fn copy(
    editor: &Editor<'_>,
    check: &CheckDescriptor,
    source: &TableDescriptor,
    target: &TableDescriptor,
) -> SqlResult<CheckDescriptor> {
    check_inheritable(target, check.no_inherit)?;
    check_constraint_name(target, &check.name)?;
    let condition = check.condition.with_columns(columns::by_name(source, target));
    Ok(CheckDescriptor {
        no_inherit: check.no_inherit,
        not_enforced: check.not_enforced,
        not_null: check.not_null,
        validated: !check.not_enforced,
        ..CheckDescriptor::new(editor.cx.new_oid().await?, &check.name, condition)
    })
}

/// Fails if the table has a constraint of any kind with this name.
pub fn check_constraint_name(table: &TableDescriptor, name: &str) -> SqlResult<()> {
    if names::has_constraint(table, name) {
        let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    Ok(())
}

fn check_inheritable(table: &TableDescriptor, no_inherit: bool) -> SqlResult<()> {
    if no_inherit && table.partition_scheme().is_some() {
        let message = format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}
