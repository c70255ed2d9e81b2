//! Keeps partitions and inheritance children in step with their parents, which the statement has changed already.

use catalog::{CheckDescriptor, ForeignKeyDescriptor, IndexDescriptor, IndexState, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, ColumnChange, ColumnHint, TriggerSelection};

use crate::relation::index::define;
use crate::relation::{
    checks, columns, foreign_keys, generated, inheritance, not_null, partitions, row_type, triggers, whole_row,
};
use crate::table::alter::alteration::{AddedColumns, Alteration};
use crate::table::alter::column::parent_forbids_null;
use crate::{Editor, names};

impl Alteration {
    /// Repeats a subcommand of an ancestor. Additions are left to [`Alteration::inherit`].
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
            AlterTableAction::AlterColumn {
                change: ColumnChange::Hint(ColumnHint::Options(_) | ColumnHint::ResetOptions(_)),
                ..
            } if table.partition_of.is_none() => false,
            AlterTableAction::DropColumn { name, .. } => loses_column(editor, &table, name.as_str()),
            // The parent has run all subcommands, and a later one may have restored the constraint.
            AlterTableAction::AlterColumn { name, change: ColumnChange::DropNotNull }
                if parent_forbids_null(editor, &table, name.as_str()) =>
            {
                false
            }
            AlterTableAction::AlterColumn { name, change: ColumnChange::DropNotNull }
                if not_null::is_own(editor, &table, name.as_str()) =>
            {
                false
            }
            AlterTableAction::AlterColumn { name, .. } => table.column_named(name.as_str()).is_some(),
            _ if table.partition_of.is_none() => false,
            AlterTableAction::SetTriggerState { triggers: TriggerSelection::Named(name), .. } => {
                table.trigger_named(name.as_str()).is_some_and(|trigger| trigger.parent.is_some())
            }
            other => matches!(other, AlterTableAction::SetTriggerState { .. }),
        };
        if applies { self.apply(editor, action).await } else { Ok(()) }
    }

    /// Gives a child what its parents have and it lacks.
    pub(super) async fn inherit(&mut self, editor: &mut Editor<'_>, added: &AddedColumns) -> SqlResult<()> {
        let mut table = self.table(editor);
        let width = table.columns.len();
        inheritance::keep_orphans(editor, &mut table);
        for parent in editor.catalog.parent_tables(&table) {
            self.inherit_columns(editor, parent, &mut table, added).await?;
            inherit_checks(editor, parent, &mut table).await?;
        }
        let has_new_columns = table.columns.len() > width;
        if let Some(parent) = table.partition_of.map(|parent| editor.table(parent)) {
            self.inherit_indexes(editor, &parent, &mut table).await?;
            inherit_foreign_keys(editor, &parent, &mut table).await?;
            triggers::inherit(editor, &parent, &mut table).await?;
        }
        editor.save_table(table);
        if has_new_columns { row_type::follow_added_fields(editor, self.original.oid) } else { Ok(()) }
    }

    async fn inherit_columns(
        &mut self,
        editor: &Editor<'_>,
        parent: &TableDescriptor,
        table: &mut TableDescriptor,
        added: &AddedColumns,
    ) -> SqlResult<()> {
        let before = parent_before(editor, parent, table);
        let old_key = before.and_then(|before| before.primary()).and_then(|key| key.constraint);
        let new_key = parent.primary().filter(|key| key.primary && key.constraint != old_key);
        for wanted in parent.visible_columns() {
            let Some(own) = table.column_named(&wanted.name) else { continue };
            let (id, old) = (own.id, before.and_then(|before| before.column(wanted.id)));
            if old.is_none() {
                inheritance::check_column(table, own, wanted)?;
            }
            if old.is_none() && before.is_some() {
                let message = format!("merging definition of column \"{}\" for child \"{}\"", own.name, table.name);
                editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, message);
            }
            // An inheritance child may have dropped a NOT NULL, so only a new one or a new primary key is passed on.
            let is_new_key = new_key.is_some_and(|key| key.columns.iter().any(|part| part.column == wanted.id));
            columns::column_mut(table, id).not_null |=
                wanted.not_null && old.is_some_and(|old| !old.not_null || is_new_key);
            if before.is_some() && wanted.not_null && had_own_not_null(editor, table, &wanted.name) {
                not_null::declare_own(editor, table, &wanted.name, not_null::OwnName::Generated).await?;
            }
        }
        for id in partitions::add_missing_columns(editor, table, parent)? {
            let column = columns::column_mut(table, id);
            let current = column.default.clone();
            column.default = added.get(&column.name).unwrap_or(&current).clone();
            self.fill_new_column(editor, column).await?;
            column.default = current;
            whole_row::add_column(&editor.catalog, table, id);
        }
        generated::check(table)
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

/// The parent as it was before the statement; `None` if the table was not its child then.
fn parent_before<'a>(editor: &Editor<'a>, parent: &TableDescriptor, table: &TableDescriptor) -> Option<&'a Table> {
    let before = editor.cx.catalog;
    let was_child = before.table(table.oid)?.parents().any(|oid| oid == parent.oid);
    before.table(parent.oid).filter(|_| was_child)
}

/// Whether the column was NOT NULL before the statement, although no parent passed that on.
fn had_own_not_null(editor: &Editor<'_>, table: &TableDescriptor, column: &str) -> bool {
    let before = editor.cx.catalog;
    let Some(old) = before.table(table.oid).filter(|old| not_null::is_flagged(old, column)) else { return false };
    !before.parent_tables(old).into_iter().any(|parent| {
        let is_passed_on = |id| not_null::on_column(parent, id).is_some_and(|check| !check.no_inherit);
        parent.column_named(column).is_some_and(|it| it.not_null || is_passed_on(it.id))
    })
}

/// Whether the table has a column only from parents that have dropped it. They may have added another of that name.
fn loses_column(editor: &Editor<'_>, table: &TableDescriptor, name: &str) -> bool {
    let keeps = |parent: &Table| {
        let old = parent_before(editor, parent, table).and_then(|before| before.column_named(name));
        old.and_then(|old| parent.column(old.id)).is_some_and(|column| !column.dropped)
    };
    table.column_named(name).is_some_and(|column| column.inherited || table.partition_of.is_some())
        && !editor.catalog.parent_tables(table).into_iter().any(keeps)
}

async fn inherit_checks(editor: &Editor<'_>, parent: &TableDescriptor, table: &mut TableDescriptor) -> SqlResult<()> {
    let (map, before) = (columns::by_name(parent, table), parent_before(editor, parent, table));
    let is_created = editor.cx.catalog.table(table.oid).is_none();
    for check in parent.checks.iter().filter(|check| inheritance::is_copied(check)) {
        let is_not_null =
            |id| not_null::on_column(table, id).is_some() || table.column(id).is_some_and(|it| it.not_null);
        if check.not_null_column().map(&map).is_some_and(is_not_null) {
            continue;
        }
        if table.partition_of.is_none() {
            whole_row::check_copyable(&editor.catalog, parent, check)?;
        }
        let validated = check.validated || is_created && !check.not_enforced;
        let Some(position) = table.checks.iter().position(|own| own.name == check.name) else {
            let copy = checks::copy(editor, check, parent, table).await?;
            table.checks.push(CheckDescriptor { inherited: true, validated, ..copy });
            continue;
        };
        let own = &table.checks[position];
        if before.is_none_or(|before| before.constraint_name(check.oid).is_none()) {
            let is_of_other_parent = is_created && own.inherited;
            if !checks::is_same_condition(editor, table, &own.condition, &check.condition.with_columns(&map)) {
                let message = match is_of_other_parent {
                    true => format!(
                        "check constraint name \"{}\" appears multiple times but with different expressions",
                        own.name
                    ),
                    false => format!("constraint \"{}\" for relation \"{}\" already exists", own.name, table.name),
                };
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
            }
            // ATTACH PARTITION has made these checks, and gives no notice.
            if !is_of_other_parent && (is_created || before.is_some()) {
                inheritance::check_as_strict(own, check, &format!("relation \"{}\"", table.name))?;
                checks::notice_merge(editor, &own.name);
            }
        }
        let own = &mut table.checks[position];
        own.inherited |= table.partition_of.is_some();
        own.validated |= validated;
        own.not_enforced &= check.not_enforced;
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
            (own.not_enforced, own.validated) = (key.not_enforced, key.validated || own.validated && !key.not_enforced);
            continue;
        }
        let [columns, delete_set_columns] =
            [&key.columns, &key.delete_set_columns].map(|ids| ids.iter().copied().map(&map).collect());
        let wanted = ForeignKeyDescriptor { columns, delete_set_columns, parent: None, ..key.clone() };
        let is_same = |own: &&mut ForeignKeyDescriptor| {
            **own
                == ForeignKeyDescriptor {
                    oid: own.oid,
                    name: own.name.clone(),
                    validated: own.validated || key.validated,
                    enabled_on_table: own.enabled_on_table,
                    enabled_on_target: own.enabled_on_target,
                    ..wanted.clone()
                }
        };
        if let Some(own) = table.foreign_keys.iter_mut().find(is_same) {
            own.parent = Some(key.oid);
            continue;
        }
        let name = match names::has_constraint(table, &key.name) {
            true => foreign_keys::choose_name(editor, table, &wanted.columns),
            false => key.name.clone(),
        };
        let copy = ForeignKeyDescriptor { oid: editor.cx.new_oid().await?, name, parent: Some(key.oid), ..wanted };
        foreign_keys::install(editor, table, copy);
    }
    Ok(())
}
