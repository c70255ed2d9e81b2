//! Which subcommands of ALTER TABLE reach the children of a table, and which would make a child differ from its parents.

use std::collections::BTreeSet;

use catalog::{ObjectId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, ColumnChange, TableConstraintKind};

use crate::relation::{columns, inheritance, not_null};
use crate::{DroppedObject, Editor};

/// Whether a subcommand can change the tables that inherit from the named one. Partitions follow in more respects.
pub fn is_inherited(action: &AlterTableAction) -> bool {
    use AlterTableAction as Action;
    use TableConstraintKind as Kind;
    match action {
        Action::AddConstraint(constraint) => match constraint.kind {
            Kind::Check { no_inherit, .. } | Kind::NotNull { no_inherit, .. } => !no_inherit,
            // Its columns become NOT NULL.
            Kind::PrimaryKey { .. } | Kind::UsingIndex { primary: true, .. } => true,
            Kind::Unique { .. } | Kind::UsingIndex { .. } | Kind::ForeignKey { .. } | Kind::Exclude(_) => false,
        },
        Action::AlterConstraint { change, .. } => change.inherit.is_some(),
        Action::AddColumn { .. }
        | Action::DropColumn { .. }
        | Action::AlterColumn { .. }
        | Action::DropConstraint { .. }
        | Action::ValidateConstraint { .. } => true,
        _ => false,
    }
}

/// Whether the partitions or children of the table may have to follow a subcommand.
pub fn reaches_descendants(table: &TableDescriptor, action: &AlterTableAction) -> bool {
    use AlterTableAction as Action;
    match action {
        Action::AddColumn { column, .. } => table.column_named(column.name.as_str()).is_none(),
        Action::DropColumn { name, .. } => table.column_named(name.as_str()).is_some(),
        Action::AttachPartition { .. }
        | Action::DetachPartition { .. }
        | Action::AttachIndex(_)
        | Action::OwnerTo(_)
        | Action::ReplicaIdentity(_)
        | Action::SetRowSecurity(_)
        | Action::ForceRowSecurity(_) => false,
        _ => !table.stores_rows() || is_inherited(action),
    }
}

pub(super) fn check_action(editor: &Editor<'_>, table: &Table, action: &AlterTableAction, only: bool) -> SqlResult<()> {
    check_against_parents(editor, table, action)?;
    if only && inheritance::has_children(editor, table) {
        check_without_children(editor, table, action)
    } else {
        Ok(())
    }
}

fn check_against_parents(editor: &Editor<'_>, table: &Table, action: &AlterTableAction) -> SqlResult<()> {
    use AlterTableAction as Action;
    let inherits_column = |name: &str| editor.catalog.parents_with_column(table, name) > 0;
    let message = match action {
        Action::AddColumn { .. } if table.partition_of.is_some() => {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot add column to a partition"));
        }
        Action::DropColumn { name, .. } if inherits_column(name.as_str()) => {
            format!("cannot drop inherited column \"{name}\"")
        }
        Action::AlterColumn { name, change: ColumnChange::DropExpression { .. } } if inherits_column(name.as_str()) => {
            "cannot drop generation expression from inherited column".to_owned()
        }
        Action::AlterColumn { name, change: ColumnChange::SetType { .. } } => {
            let tree = inheritance::tree(editor, table);
            match inheritance::first_with_other_source(editor, &tree, &|parent| {
                parent.column_named(name.as_str()).is_some()
            }) {
                Some(heir) if heir.oid == table.oid => format!("cannot alter inherited column \"{name}\""),
                Some(heir) => format!("cannot alter inherited column \"{name}\" of relation \"{}\"", heir.name),
                None => return Ok(()),
            }
        }
        Action::DropConstraint { name, .. } if inherits_constraint(editor, table, name.as_str()) => {
            format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name)
        }
        Action::AlterConstraint { name, change }
            if change.inherit == Some(false) && inherits_constraint(editor, table, name.as_str()) =>
        {
            let message = format!("cannot alter inherited constraint \"{name}\" on relation \"{}\"", table.name);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        _ => return Ok(()),
    };
    Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message))
}

/// Checks a subcommand for ONLY a table that has children.
fn check_without_children(editor: &Editor<'_>, table: &Table, action: &AlterTableAction) -> SqlResult<()> {
    use AlterTableAction as Action;
    let is_partitioned = table.partition_scheme().is_some();
    let is_nullable_below = |name: &str| {
        let children = editor.catalog.child_tables(table);
        children.iter().any(|child| child.column_named(name).is_some_and(|column| !column.not_null))
    };
    let message = match action {
        Action::DropColumn { name, .. } if is_partitioned && table.column_named(name.as_str()).is_some() => {
            "cannot drop column from only the partitioned table when partitions exist".to_owned()
        }
        Action::AlterColumn { name, change } => match change {
            ColumnChange::SetType { .. } => {
                format!("type of inherited column \"{name}\" must be changed in child tables too")
            }
            ColumnChange::DropExpression { .. } => {
                let message = "ALTER TABLE / DROP EXPRESSION must be applied to child tables too";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            ColumnChange::SetNotNull if is_partitioned && is_nullable_below(name.as_str()) => ADDED_BELOW.to_owned(),
            ColumnChange::DropNotNull if is_partitioned => REMOVED_BELOW.to_owned(),
            _ => return Ok(()),
        },
        Action::AddConstraint(constraint) => match &constraint.kind {
            TableConstraintKind::Check { no_inherit: false, .. }
            | TableConstraintKind::NotNull { no_inherit: false, .. } => ADDED_BELOW.to_owned(),
            TableConstraintKind::PrimaryKey { columns, .. }
                if is_partitioned && columns.iter().any(|name| is_nullable_below(name.as_str())) =>
            {
                ADDED_BELOW.to_owned()
            }
            TableConstraintKind::ForeignKey { .. } if is_partitioned => {
                let message = format!("cannot use ONLY for foreign key on partitioned table \"{}\"", table.name);
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
            }
            _ => return Ok(()),
        },
        Action::DropConstraint { name, .. } if is_partitioned && table.check_named(name.as_str()).is_some() => {
            REMOVED_BELOW.to_owned()
        }
        Action::AlterConstraint { .. } if is_partitioned => "constraint must be altered in child tables too".to_owned(),
        Action::ValidateConstraint { name }
            if is_partitioned || table.check_named(name.as_str()).is_some_and(|it| !it.no_inherit && !it.validated) =>
        {
            "constraint must be validated on child tables too".to_owned()
        }
        _ => return Ok(()),
    };
    Err(needs_children(message))
}

/// Checks a new column for ONLY a table. Whether a column is new is known only after the statement's drops.
pub(super) fn check_new_column(editor: &Editor<'_>, table: &Table) -> SqlResult<()> {
    if inheritance::has_children(editor, table) {
        return Err(needs_children("column must be added to child tables too".to_owned()));
    }
    Ok(())
}

fn needs_children(message: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message).with_hint("Do not specify the ONLY keyword.")
}

const ADDED_BELOW: &str = "constraint must be added to child tables too";
const REMOVED_BELOW: &str = "cannot remove constraint from only the partitioned table when partitions exist";

fn inherits_constraint(editor: &Editor<'_>, table: &TableDescriptor, name: &str) -> bool {
    if let Some(column) = not_null::column_flagged_by(editor, table, name) {
        let parents = editor.catalog.parent_tables(table);
        return parents.iter().any(|parent| parent.column_named(&column.name).is_some_and(|it| it.not_null));
    }
    editor.catalog.parents_with_check(table, name) > 0
        || table.foreign_keys.iter().any(|key| key.parent.is_some() && key.name == name)
        || table.indexes.iter().any(|index| index.parent.is_some() && index.name == name)
}

/// Descendants lose a column after their parents. Until then their defaults would keep a sequence that the column owns from
/// being dropped with it, so the defaults go first.
pub(super) fn drop_inherited_defaults(editor: &mut Editor<'_>, root: &Table, actions: &[AlterTableAction]) {
    for action in actions {
        let AlterTableAction::DropColumn { name, .. } = action else { continue };
        let (name, mut losers) = (name.as_str(), BTreeSet::from([root.oid]));
        for child in inheritance::tree(editor, root).into_iter().skip(1) {
            let column = child.column_named(name).filter(|it| it.inherited || child.partition_of.is_some());
            let keeps = |parent: &Table| !losers.contains(&parent.oid) && parent.column_named(name).is_some();
            let is_kept = editor.catalog.parent_tables(&child).into_iter().any(keeps);
            let Some(column) = column.filter(|_| !is_kept) else { continue };
            losers.insert(child.oid);
            if column.default.is_some() && column.identity.is_none() {
                let mut changed = TableDescriptor::clone(&child);
                columns::column_mut(&mut changed, column.id).default = None;
                editor.save_table(changed);
                let object = ObjectId::Default { table: child.oid, column: column.id };
                editor.effects.report.dropped.push(DroppedObject { object, is_original: false, is_normal: false });
            }
        }
    }
}

/// Marks the columns and constraints that were dropped from ONLY the parent as local to its children. `parent` is the
/// descriptor from before the statement.
pub(super) fn leave_to_children(editor: &mut Editor<'_>, parent: &TableDescriptor, actions: &[AlterTableAction]) {
    let children = editor.catalog.child_tables(parent).into_iter().filter(|child| !child.inherits.is_empty());
    for old in children.cloned().collect::<Vec<Table>>() {
        let mut child = TableDescriptor::clone(&old);
        for action in actions {
            match action {
                AlterTableAction::DropColumn { name, .. } if parent.column_named(name.as_str()).is_some() => {
                    child.columns.iter_mut().for_each(|column| column.inherited &= column.name != name.text);
                }
                AlterTableAction::DropConstraint { name, .. } if parent.check_named(name.as_str()).is_some() => {
                    child.checks.iter_mut().for_each(|check| check.inherited &= check.name != name.text);
                }
                _ => {}
            }
        }
        inheritance::keep_orphans(editor, &mut child);
        if child != *old {
            editor.save_table(child);
        }
    }
}
