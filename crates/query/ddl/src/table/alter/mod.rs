//! ALTER TABLE. Its subcommands change the descriptor in PostgreSQL's order, and then existing rows are processed once.

mod alteration;
mod column;
mod column_type;
mod constraint;
mod dependents;
mod existing_rows;
pub mod index;
mod inherit;
mod online;
mod order;
mod recursion;
mod settings;
pub mod tenants;

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};

use catalog::{ObjectId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    AlterTable, AlterTableAction, ColumnChange, ColumnConstraintKind, Name, ObjectKind, ObjectReference,
};
use types::Oid;

use self::alteration::{AddedColumns, Alteration, Scope};
pub use self::online::stored_form;
use self::order::Step;
pub use self::recursion::{is_inherited, reaches_descendants};
use crate::access::{authorize_subcommand, ownership};
use crate::editor::{kinds, lookup, roles};
use crate::relation::{columns, inheritance, not_null, partitions, triggers};
use crate::table::partition::attach;
use crate::table::{parents, split};
use crate::{AfterCommit, AtRewrite, Editor, address};

/// Breaks if the statement has stopped before a rewrite, as do the functions below that take `at_rewrite`.
pub async fn alter(editor: &mut Editor<'_>, alter: &AlterTable, at_rewrite: AtRewrite) -> SqlResult<ControlFlow<()>> {
    let object = ObjectReference::new(alter.kind, alter.name.clone());
    match address::resolve_for_alter(editor, &object, alter.if_exists)? {
        None => Ok(Continue(())),
        Some(ObjectId::Index { .. }) if alter.concurrently => {
            Err(kinds::is_not(alter.name.name.as_str(), ObjectKind::Table))
        }
        Some(ObjectId::Index { table, index }) => index::alter(editor, table, index, &alter.actions).map(Continue),
        Some(_) if alter.kind == ObjectKind::Index => Err(kinds::is_not(alter.name.name.as_str(), ObjectKind::Index)),
        Some(found) => {
            let table = editor.table(found.oid());
            if alter.actions.iter().any(tenants::is_tenant_action) {
                return Box::pin(tenants::run(editor, &table, &alter.actions)).await.map(Continue);
            }
            if alter.concurrently {
                online::check_statement(editor, &table, &alter.actions)?;
            }
            for group in order::groups(&alter.actions) {
                if alter_tree(editor, table.oid, &group, alter.only, at_rewrite).await?.is_break() {
                    return Ok(Break(()));
                }
            }
            if alter.concurrently {
                dependents::follow_types(editor)?;
                return online::check_referenced_indexes(editor, &editor.table(table.oid)).map(Continue);
            }
            schedule_splits(editor, table.oid, &alter.actions).map(Continue)
        }
    }
}

/// Runs the SPLIT AT subcommands, on the storage that the others have left. They need no [`Alteration`], which reads and pins the
/// table's rows, and so wakes all its ranges.
fn schedule_splits(editor: &mut Editor<'_>, table: Oid, actions: &[AlterTableAction]) -> SqlResult<()> {
    for action in actions {
        let AlterTableAction::SplitAt(rows) = action else { continue };
        editor.cx.check_cancellation()?;
        let table = editor.table(table);
        check_applies(&table, action)?;
        editor.lock_with_dependents(ObjectId::Relation(table.oid));
        editor.effects.after_commit.push(AfterCommit::SplitAt(split::keys(editor, &table, rows)?));
    }
    Ok(())
}

/// Applies a group of subcommands to a table and, unless `only` is set, to its descendants.
async fn alter_tree(
    editor: &mut Editor<'_>,
    table: Oid,
    actions: &[&AlterTableAction],
    only: bool,
    at_rewrite: AtRewrite,
) -> SqlResult<ControlFlow<()>> {
    let table = editor.table(table);
    for action in actions {
        check_applies(&table, action)?;
        recursion::check_action(editor, &table, action, only)?;
    }
    let actions: Vec<_> = actions.iter().map(|action| by_column(editor, &table, action)).collect();
    for action in &actions {
        if let AlterTableAction::DropConstraint { name, .. } = action {
            let current = editor.table(table.oid);
            not_null::keep_name(editor, &current, name).await?;
        }
    }
    if !only {
        recursion::drop_inherited_defaults(editor, &table, &actions);
    }
    let mut added = AddedColumns::new();
    if alter_one(editor, table.oid, &actions, Scope::Named { only }, &mut added, at_rewrite).await?.is_break() {
        return Ok(Break(()));
    }
    if only {
        recursion::leave_to_children(editor, &table, &actions);
    } else if actions.iter().any(|action| reaches_descendants(&table, action))
        && alter_descendants(editor, table.oid, &actions, added, at_rewrite).await?.is_break()
    {
        return Ok(Break(()));
    }
    existing_rows::check_foreign_keys(editor, true).await.map(Continue)
}

/// Turns the drop of a plain not-null constraint into DROP NOT NULL.
fn by_column(editor: &Editor<'_>, table: &TableDescriptor, action: &AlterTableAction) -> AlterTableAction {
    if let AlterTableAction::DropConstraint { name, .. } = action
        && let Some(column) = not_null::column_flagged_by(editor, table, name.as_str())
    {
        return AlterTableAction::AlterColumn {
            name: Name::new(column.name.clone(), name.at),
            change: ColumnChange::DropNotNull,
        };
    }
    action.clone()
}

/// Gives the partitions of a table, at all levels, the columns, constraints, indexes and triggers that they lack.
pub async fn propagate(editor: &mut Editor<'_>, table: Oid) -> SqlResult<()> {
    alter_descendants(editor, table, &[], AddedColumns::new(), AtRewrite::Proceed).await.map(drop)
}

/// [`propagate`] for a table that has just become a partition, or was created as an inheritance child.
pub async fn adopt(editor: &mut Editor<'_>, partition: Oid) -> SqlResult<()> {
    alter_one(editor, partition, &[], Scope::Child, &mut AddedColumns::new(), AtRewrite::Proceed).await.map(drop)?;
    propagate(editor, partition).await
}

/// Rewrites the tables whose keys a DROP … CASCADE has changed. One without its primary key gets a hidden row id, and its
/// partitioned table follows.
pub async fn rewrite_outdated_storage(editor: &mut Editor<'_>, at_rewrite: AtRewrite) -> SqlResult<ControlFlow<()>> {
    while let Some(table) = editor.pending.outdated_storage.pop() {
        if editor.catalog.table(table.oid).is_some() {
            let alteration = Alteration::begin(editor, table, Scope::Named { only: true }, true).await?;
            if alteration.finish(editor, at_rewrite).await?.is_break() {
                return Ok(Break(()));
            }
        }
    }
    partitions::follow_row_ids(editor);
    Ok(Continue(()))
}

async fn alter_descendants(
    editor: &mut Editor<'_>,
    table: Oid,
    actions: &[AlterTableAction],
    mut added: AddedColumns,
    at_rewrite: AtRewrite,
) -> SqlResult<ControlFlow<()>> {
    let table = editor.table(table);
    if table.stores_rows() && actions.is_empty() {
        return Ok(Continue(()));
    }
    for child in inheritance::tree(editor, &table).iter().skip(1) {
        editor.cx.check_cancellation()?;
        check_not_dropped(editor, child)?;
        inheritance::require_owner(editor, child)?;
        if alter_one(editor, child.oid, actions, Scope::Child, &mut added, at_rewrite).await?.is_break() {
            return Ok(Break(()));
        }
    }
    Ok(Continue(()))
}

async fn alter_one(
    editor: &mut Editor<'_>,
    table: Oid,
    actions: &[AlterTableAction],
    scope: Scope,
    added: &mut AddedColumns,
    at_rewrite: AtRewrite,
) -> SqlResult<ControlFlow<()>> {
    let lost = editor.pending.outdated_storage.iter().position(|lost| lost.oid == table);
    let original =
        lost.map(|position| editor.pending.outdated_storage.remove(position)).unwrap_or_else(|| editor.table(table));
    let must_keep_rows = !allows_writers(editor, &original, actions).await?;
    let txn = editor.cx.txn;
    let reads = (!must_keep_rows).then(|| txn.reads().snapshot_reads());
    if Box::pin(run_steps(editor, original, actions, scope, added, must_keep_rows, at_rewrite)).await?.is_break() {
        return Ok(Break(()));
    }
    // Writers preserve a successful validation, but they can remove a violation.
    if let Some(reads) = reads {
        existing_rows::check_foreign_keys(editor, false).await?;
        reads.validated();
    }
    Ok(Continue(()))
}

async fn run_steps(
    editor: &mut Editor<'_>,
    original: Table,
    actions: &[AlterTableAction],
    scope: Scope,
    added: &mut AddedColumns,
    must_keep_rows: bool,
    at_rewrite: AtRewrite,
) -> SqlResult<ControlFlow<()>> {
    let table = original.oid;
    let mut alteration = Alteration::begin(editor, original, scope, must_keep_rows).await?;
    // The positions of ADD COLUMN IF NOT EXISTS subcommands whose column exists. Their constraints are skipped too.
    let mut skipped = BTreeSet::new();
    for (position, step) in order::steps(actions) {
        editor.cx.check_cancellation()?;
        if scope != Scope::Child {
            authorize_subcommand(editor, &editor.table(table), &actions[position])?;
        }
        match step {
            _ if skipped.contains(&position) => {}
            Step::Action(action) if scope == Scope::Child => alteration.apply_inherited(editor, action).await?,
            _ if scope == Scope::Child => {}
            Step::Action(AlterTableAction::AddColumn { if_not_exists, column }) => {
                if let Err(error) = columns::check_not_taken(&editor.table(table), column.name.as_str()) {
                    editor.notices().skip_or_fail(*if_not_exists, error)?;
                    skipped.insert(position);
                } else {
                    if matches!(scope, Scope::Named { only: true }) {
                        recursion::check_new_column(editor, &editor.table(table))?;
                    }
                    let default = alteration.add_column(editor, column).await?;
                    added.insert(column.name.as_str().to_owned(), default);
                }
            }
            Step::Action(action) => alteration.apply(editor, action).await?,
            Step::ColumnKeys(column) => alteration.add_column_keys(editor, column).await?,
            Step::ColumnConstraints(column) => alteration.add_column_constraints(editor, column).await?,
        }
        check_not_dropped(editor, &alteration.original)?;
    }
    if scope == Scope::Child {
        alteration.inherit(editor, added).await?;
    }
    alteration.finish(editor, at_rewrite).await
}

/// A CASCADE can reach a table that the statement alters, through a function in its partition key.
fn check_not_dropped(editor: &Editor<'_>, table: &TableDescriptor) -> SqlResult<()> {
    if editor.catalog.table(table.oid).is_none() {
        let message = format!("cannot drop table \"{}\" while it is being altered", table.name);
        return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
    }
    Ok(())
}

/// True if the statement only sets options, adds columns without constraints and validates committed constraints. The rows of
/// concurrent writers stay valid, so they need not conflict with it.
async fn allows_writers(editor: &Editor<'_>, table: &TableDescriptor, actions: &[AlterTableAction]) -> SqlResult<bool> {
    use AlterTableAction as Action;
    let keeps_rows_valid = |action: &Action| match action {
        Action::AddColumn { column, .. } => {
            column.constraints.iter().all(|it| matches!(it.kind, ColumnConstraintKind::Null))
        }
        Action::AlterColumn { change, .. } => matches!(change, ColumnChange::Hint(_)),
        Action::ValidateConstraint { .. }
        | Action::SetOptions(_)
        | Action::ResetOptions(_)
        | Action::ClusterOn(_)
        | Action::SetWithoutCluster => true,
        _ => false,
    };
    if actions.is_empty() || !actions.iter().all(keeps_rows_valid) {
        return Ok(false);
    }
    let committed = editor.cx.used.cache().at(editor.cx.txn.timestamp(), None).await?;
    let Some(committed) = committed.table(table.oid) else { return Ok(false) };
    Ok(table.constraint_oids().all(|constraint| committed.constraint_name(constraint).is_some()))
}

/// Fails unless the subcommand applies to this kind of relation.
fn check_applies(table: &TableDescriptor, action: &AlterTableAction) -> SqlResult<()> {
    use AlterTableAction as Action;
    use ObjectKind::{MaterializedView, Sequence, View};
    let (name, also): (&str, &[ObjectKind]) = match action {
        Action::NotSupported(what) => return Err(SqlError::not_supported(what)),
        Action::OwnerTo(_) => return Ok(()),
        Action::AddColumn { .. } => ("ADD COLUMN", &[]),
        Action::DropColumn { .. } => ("DROP COLUMN", &[]),
        Action::AlterColumn { change, .. } => match change {
            ColumnChange::SetDefault(_) | ColumnChange::DropDefault => ("ALTER COLUMN ... SET DEFAULT", &[View]),
            ColumnChange::Hint(_) => ("ALTER COLUMN ... SET", &[MaterializedView]),
            ColumnChange::SetNotNull => ("ALTER COLUMN ... SET NOT NULL", &[]),
            ColumnChange::DropNotNull => ("ALTER COLUMN ... DROP NOT NULL", &[]),
            ColumnChange::SetType { .. } => ("ALTER COLUMN ... SET DATA TYPE", &[]),
            _ => ("ALTER COLUMN", &[]),
        },
        Action::AddConstraint(_) => ("ADD CONSTRAINT", &[]),
        Action::DropConstraint { .. } => ("DROP CONSTRAINT", &[]),
        Action::ValidateConstraint { .. } => ("VALIDATE CONSTRAINT", &[]),
        Action::AlterConstraint { .. } => ("ALTER CONSTRAINT", &[]),
        Action::Inherit(_) => ("INHERIT", &[]),
        Action::NoInherit(_) => ("NO INHERIT", &[]),
        Action::SetOptions(_) => ("SET", &[View, MaterializedView]),
        Action::ResetOptions(_) => ("RESET", &[View, MaterializedView]),
        Action::SetLogged(_) => ("SET LOGGED", &[Sequence]),
        Action::SetTablespace(_) | Action::SetAccessMethod(_) | Action::SetWithoutCluster => {
            ("SET", &[MaterializedView])
        }
        Action::SetWithoutOids => ("SET WITHOUT OIDS", &[]),
        Action::ClusterOn(_) => ("CLUSTER ON", &[MaterializedView]),
        Action::ReplicaIdentity(_) => ("REPLICA IDENTITY", &[MaterializedView]),
        Action::SetRowSecurity(_) => ("ENABLE ROW SECURITY", &[]),
        Action::ForceRowSecurity(_) => ("FORCE ROW SECURITY", &[]),
        Action::SplitAt(_) => ("SPLIT AT", &[]),
        Action::SetTenants(_) | Action::SetWithoutTenants => ("SET TENANTS", &[]),
        Action::SetTriggerState { .. } => ("ENABLE TRIGGER", &[]),
        Action::AttachPartition { .. } | Action::AttachIndex(_) => ("ATTACH PARTITION", &[]),
        Action::DetachPartition { .. } => ("DETACH PARTITION", &[]),
    };
    if !table.is_table() && !also.contains(&kinds::kind_of(table)) {
        let message = format!("ALTER action {name} cannot be performed on relation \"{}\"", table.name);
        return Err(lookup::wrong_relation_kind(message, table));
    }
    Ok(())
}

impl Alteration {
    async fn apply(&mut self, editor: &mut Editor<'_>, action: &AlterTableAction) -> SqlResult<()> {
        let table = editor.table(self.original.oid);
        match action {
            AlterTableAction::DropColumn { name, if_exists, behavior } => {
                column::drop(editor, &table, name, *if_exists, *behavior)
            }
            AlterTableAction::AlterColumn { name, change } => self.alter_column(editor, name, change).await,
            AlterTableAction::AddConstraint(constraint) => self.add_constraint(editor, constraint).await,
            AlterTableAction::DropConstraint { name, if_exists, behavior } => {
                constraint::drop(editor, &table, name, *if_exists, *behavior, self.scope == Scope::Named { only: true })
            }
            AlterTableAction::ValidateConstraint { name } => constraint::validate(editor, &table, name),
            AlterTableAction::AlterConstraint { name, change } => {
                if change.deferral.is_some() || change.enforced.is_some() {
                    constraint::alter_foreign_key(editor, &table, name, *change)?;
                }
                let Some(inherit) = change.inherit else { return Ok(()) };
                constraint::set_inherit(editor, &table, name, inherit).await
            }
            AlterTableAction::Inherit(parent) => parents::add(editor, &table, parent).await,
            AlterTableAction::NoInherit(parent) => parents::remove(editor, &table, parent),
            AlterTableAction::OwnerTo(role) => ownership::of_relation(editor, &table, roles::find(editor, role)?.oid),
            AlterTableAction::SetTriggerState { triggers, state } => {
                triggers::set_state(editor, &table, triggers, *state, self.scope == Scope::Child)
            }
            AlterTableAction::AttachPartition { partition, bound } => {
                Box::pin(attach::attach(editor, &table, partition, bound)).await
            }
            AlterTableAction::DetachPartition { partition, concurrently } => {
                attach::detach(editor, &table, partition, *concurrently).await
            }
            other => settings::apply(editor, TableDescriptor::clone(&table), other),
        }
    }
}
