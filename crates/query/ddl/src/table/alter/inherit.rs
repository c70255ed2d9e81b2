//! Keeps partitions in step with their partitioned table.

use catalog::{CheckDescriptor, ForeignKeyDescriptor, IndexDescriptor, IndexState, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, ColumnChange, TableConstraint, TableConstraintKind, TriggerSelection};

use crate::relation::index::define;
use crate::relation::{checks, columns, foreign_keys, partitions, row_type, triggers, whole_row};
use crate::table::alter::alteration::{AddedColumns, Alteration};
use crate::{Editor, names};

/// Rejects a subcommand that would make a partition differ from its partitioned table.
pub(super) fn check_action(table: &TableDescriptor, action: &AlterTableAction, only: bool) -> SqlResult<()> {
    let is_partition = table.partition_of.is_some();
    let skips_partitions = only && partitions::has_partitions(table);
    match action {
        AlterTableAction::AddColumn { .. } if is_partition => {
            Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot add column to a partition"))
        }
        AlterTableAction::DropColumn { name, .. } if is_partition && table.column_named(name.as_str()).is_some() => {
            Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, format!("cannot drop inherited column \"{name}\"")))
        }
        AlterTableAction::AlterColumn {
            name,
            change: ColumnChange::SetType { .. } | ColumnChange::DropExpression { .. },
        } if is_partition => {
            Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, format!("cannot alter inherited column \"{name}\"")))
        }
        AlterTableAction::DropConstraint { name, .. } if is_inherited(table, name.as_str()) => Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name),
        )),
        AlterTableAction::DropConstraint { name, .. }
            if skips_partitions && table.checks.iter().any(|it| it.name == name.text) =>
        {
            Err(needs_recursion())
        }
        AlterTableAction::AddColumn { .. }
        | AlterTableAction::DropColumn { .. }
        | AlterTableAction::AlterColumn {
            change:
                ColumnChange::SetType { .. }
                | ColumnChange::SetNotNull
                | ColumnChange::DropNotNull
                | ColumnChange::DropExpression { .. },
            ..
        }
        | AlterTableAction::ValidateConstraint { .. }
        | AlterTableAction::AddConstraint(TableConstraint {
            kind: TableConstraintKind::Check { .. } | TableConstraintKind::ForeignKey { .. },
            ..
        }) if skips_partitions => Err(needs_recursion()),
        _ => Ok(()),
    }
}

fn needs_recursion() -> SqlError {
    SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, "cannot alter only the partitioned table when partitions exist")
        .with_hint("Do not specify the ONLY keyword.")
}

fn is_inherited(table: &TableDescriptor, constraint: &str) -> bool {
    table.checks.iter().any(|check| check.inherited && check.name == constraint)
        || table.foreign_keys.iter().any(|key| key.parent.is_some() && key.name == constraint)
        || table.indexes.iter().any(|index| index.parent.is_some() && index.name == constraint)
}

impl Alteration {
    /// Repeats a subcommand of the partitioned table on a partition. Additions are left to [`Alteration::inherit`].
    pub(super) async fn apply_inherited(
        &mut self,
        editor: &mut Editor<'_>,
        action: &AlterTableAction,
    ) -> SqlResult<()> {
        let table = editor.table(self.original.oid);
        let applies = match action {
            AlterTableAction::AlterColumn {
                change:
                    ColumnChange::AddIdentity { .. } | ColumnChange::SetIdentity { .. } | ColumnChange::DropIdentity { .. },
                ..
            } => false,
            AlterTableAction::DropColumn { name, .. } | AlterTableAction::AlterColumn { name, .. } => {
                table.column_named(name.as_str()).is_some()
            }
            AlterTableAction::ValidateConstraint { name } => is_inherited(&table, name.as_str()),
            AlterTableAction::SetTriggerState { triggers: TriggerSelection::Named(name), .. } => {
                table.trigger_named(name.as_str()).is_some_and(|trigger| trigger.parent.is_some())
            }
            other => matches!(other, AlterTableAction::SetTriggerState { .. }),
        };
        if applies { self.apply(editor, action).await } else { Ok(()) }
    }

    /// Gives a partition what its partitioned table has and it lacks.
    pub(super) async fn inherit(&mut self, editor: &mut Editor<'_>, added: &AddedColumns) -> SqlResult<()> {
        let mut table = self.table(editor);
        let parent = editor.table(table.partition_of.expect("only a partition inherits"));
        let missing = partitions::add_missing_columns(editor, &mut table, &parent)?;
        for &id in &missing {
            let column = columns::column_mut(&mut table, id);
            let current = column.default.clone();
            column.default = added.get(&column.name).unwrap_or(&current).clone();
            self.fill_new_column(editor, column).await?;
            column.default = current;
            whole_row::add_column(&editor.catalog, &mut table, id);
        }
        inherit_checks(editor, &parent, &mut table).await?;
        self.inherit_indexes(editor, &parent, &mut table).await?;
        inherit_foreign_keys(editor, &parent, &mut table).await?;
        triggers::inherit(editor, &parent, &mut table).await?;
        editor.save_table(table);
        if missing.is_empty() { Ok(()) } else { row_type::follow_added_fields(editor, self.original.oid) }
    }

    /// An equivalent index that the partition has already is attached instead of building another.
    async fn inherit_indexes(
        &self,
        editor: &Editor<'_>,
        parent: &TableDescriptor,
        table: &mut TableDescriptor,
    ) -> SqlResult<()> {
        // An index that was created ON ONLY the partitioned table is invalid, and waits for ALTER INDEX … ATTACH from
        // the partitions that it had then. A table that becomes a partition later gets its part at once.
        let is_new = editor.cx.catalog.table(table.oid).is_none_or(|old| old.partition_of != table.partition_of);
        for index in parent.named_indexes().filter(|index| is_new || index.state != IndexState::WriteOnly) {
            if table.indexes.iter().any(|own| own.parent == Some(index.oid)) {
                continue;
            }
            let wanted = define::mapped(index, parent, table);
            let is_usable = |own: &IndexDescriptor| {
                own.parent.is_none() && own.state == IndexState::Public && define::serves_as(own, &wanted)
            };
            let own = match table.indexes.iter().position(is_usable) {
                Some(position) => &mut table.indexes[position],
                None => define::install(editor, table, wanted, None, !self.is_empty).await?,
            };
            own.parent = Some(index.oid);
        }
        Ok(())
    }
}

async fn inherit_checks(editor: &Editor<'_>, parent: &TableDescriptor, table: &mut TableDescriptor) -> SqlResult<()> {
    let map = columns::by_name(parent, table);
    for check in &parent.checks {
        let is_same = |own: &&mut CheckDescriptor| {
            own.name == check.name && (own.inherited || own.condition == check.condition.with_columns(&map))
        };
        match table.checks.iter_mut().find(is_same) {
            Some(own) => (own.inherited, own.validated) = (true, own.validated || check.validated),
            None => {
                let copy = checks::copy(editor, check, parent, table).await?;
                table.checks.push(CheckDescriptor { inherited: true, validated: check.validated, ..copy });
            }
        }
    }
    Ok(())
}

async fn inherit_foreign_keys(
    editor: &mut Editor<'_>,
    parent: &TableDescriptor,
    table: &mut TableDescriptor,
) -> SqlResult<()> {
    let map = columns::by_name(parent, table);
    for key in parent.foreign_keys.iter().filter(|key| !parent.is_derived_key(key)) {
        if let Some(own) = table.foreign_keys.iter_mut().find(|own| own.parent == Some(key.oid)) {
            // ALTER CONSTRAINT reaches the copy here, because the copy may have another name.
            (own.deferrable, own.initially_deferred) = (key.deferrable, key.initially_deferred);
            continue;
        }
        let [columns, delete_set_columns] =
            [&key.columns, &key.delete_set_columns].map(|ids| ids.iter().copied().map(&map).collect());
        let wanted = ForeignKeyDescriptor { columns, delete_set_columns, parent: None, ..key.clone() };
        let is_same = |own: &&mut ForeignKeyDescriptor| {
            **own == ForeignKeyDescriptor { oid: own.oid, name: own.name.clone(), ..wanted.clone() }
        };
        if let Some(own) = table.foreign_keys.iter_mut().find(is_same) {
            own.parent = Some(key.oid);
            continue;
        }
        let name = match names::has_constraint(table, &key.name) {
            true => foreign_keys::choose_name(editor, table, &wanted.columns),
            false => key.name.clone(),
        };
        let copy = ForeignKeyDescriptor { oid: editor.oid().await?, name, parent: Some(key.oid), ..wanted };
        foreign_keys::install(editor, table, copy);
    }
    Ok(())
}
