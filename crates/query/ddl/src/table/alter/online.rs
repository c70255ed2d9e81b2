//! The parts of ALTER TABLE that differ under CONCURRENTLY: what it admits, and how a table gets its new storage.

use std::sync::Arc;

use catalog::{ColumnId, Descriptor, IndexState, RelationKind, StoredExpr, Table, TableDescriptor};
use functions::Expr;
use keyspace::{IndexId, TableId};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, ColumnChange, ObjectKind};
use types::{Oid, SqlType};

use crate::Editor;
use crate::editor::rewrites::{self, OnlineRewrite, PlannedRewrite};
use crate::editor::{kinds, storage};
use crate::relation::{foreign_keys, whole_row};
use crate::table::alter::alteration::{Alteration, Scope};

pub fn check_statement(editor: &Editor<'_>, table: &Table, actions: &[AlterTableAction]) -> SqlResult<()> {
    use AlterTableAction::{AddColumn, AddConstraint, AlterColumn, DropColumn, DropConstraint};
    if !table.is_table() {
        return Err(kinds::is_not(&table.name, ObjectKind::Table));
    }
    let is_admitted = |action: &AlterTableAction| match action {
        AlterColumn { change, .. } => {
            !matches!(change, ColumnChange::AddIdentity { .. } | ColumnChange::SetIdentity { .. })
        }
        AddColumn { .. } | DropColumn { .. } | AddConstraint(_) | DropConstraint { .. } => true,
        _ => false,
    };
    if !actions.iter().all(is_admitted) {
        return Err(not_supported("this subcommand").with_hint("Run it in a plain ALTER TABLE."));
    }
    for member in editor.catalog.with_descendants(table) {
        if member.is_temporary() {
            return Err(not_supported("a temporary table"));
        }
        if let Some(rewrite) = &member.rewrite {
            return Err(rewrites::in_use(member, rewrite.job));
        }
    }
    Ok(())
}

/// Fails if the statement has dropped the unique index of a foreign key, and has left no other on those columns.
pub fn check_referenced_indexes(editor: &Editor<'_>, table: &Table) -> SqlResult<()> {
    for parent in editor.catalog.with_descendants(table) {
        for child in parent.referenced_by.iter().chain([&parent.oid]).filter_map(|oid| editor.catalog.table(*oid)) {
            let mut keys = child.foreign_keys.iter().filter(|key| key.target == parent.oid);
            if let Some(key) = keys.find(|key| parent.referenced_index(key).is_none()) {
                let message =
                    format!("cannot drop a key of table \"{}\" because other objects depend on it", parent.name);
                return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_detail(format!("Constraint \"{}\" on table \"{}\" references it.", key.name, child.name))
                    .with_hint("Add a unique constraint on the referenced columns in the same statement."));
            }
        }
    }
    Ok(())
}

impl Alteration {
    /// Saves the new descriptor, with other storage if the rows need any work. The job does that work.
    pub(super) async fn finish_online(self, editor: &mut Editor<'_>, table: TableDescriptor) -> SqlResult<()> {
        let must_rewrite = self.must_rewrite && table.stores_rows();
        let saved = match &mut editor.online {
            Some(OnlineRewrite::Ending { targets, .. }) => match targets.remove(&table.oid) {
                Some(target) => self.take_over(editor, table, &target).await?,
                None if must_rewrite => return Err(rewrites::outdated(&table)),
                None => editor.save_table(table),
            },
            _ if must_rewrite => self.plan(editor, table).await?,
            _ => editor.save_table(table),
        };
        self.check_foreign_keys(editor, &saved)
    }

    async fn plan(&self, editor: &mut Editor<'_>, table: TableDescriptor) -> SqlResult<Table> {
        self.check_copyable(editor, &table)?;
        let storage = editor.cx.ids.storage().await?;
        let table = editor.save_table(with_storage(table, storage));
        let values = self.values.iter().map(|(id, value)| (*id, StoredExpr::of_row(&self.original, value.clone())));
        if let Some(OnlineRewrite::Planning { planned, .. }) = &mut editor.online {
            let target = Arc::new(target_of(&self.keeping_generated_values(&table)));
            planned.push(PlannedRewrite { target, values: values.collect() });
        }
        Ok(table)
    }

    async fn take_over(&self, editor: &mut Editor<'_>, mut table: TableDescriptor, target: &Table) -> SqlResult<Table> {
        let (old, new) = table.storage().zip(target.storage()).expect("only tables with rows are rewritten");
        table.indexes.iter_mut().zip(&target.indexes).for_each(|(index, filled)| index.id = filled.id);
        table.next_index = table.next_index.max(target.next_index);
        let mut table = with_storage(table, new);
        for column in &mut table.columns {
            // The column may have been added while the rows were copied.
            column.missing = target.column(column.id).and_then(|filled| filled.missing.clone());
            table.next_column = table.next_column.max(ColumnId(column.id.0 + 1));
        }
        let table = editor.save_table(table);
        if stored_form(&self.keeping_generated_values(&table)) != stored_form(target) {
            return Err(rewrites::outdated(&table));
        }
        storage::drop_rows(editor, old);
        storage::drop_index(editor, new, IndexId::REWRITE_LINKS);
        let changed = self.values.keys().copied().collect::<Vec<ColumnId>>();
        let rows = editor.cx.statistics.of_table(&self.original).await?.map_or(0, |statistics| statistics.rows as u64);
        editor.cx.statistics.inherit(&self.original, &table, rows, changed).await?;
        Ok(table)
    }

    fn check_copyable(&self, editor: &Editor<'_>, table: &TableDescriptor) -> SqlResult<()> {
        // The statement's expressions will run as this role.
        if self.scope != Scope::Tenants {
            editor.current_role().require_owner(table.owner, || format!("table {}", table.name))?;
        }
        // Until the end, functions see the old row type.
        if whole_row::is_checked_or_indexed(&editor.catalog, table) {
            return Err(not_supported("a check or an index on the whole row"));
        }
        if let Some(index) = table.indexes.iter().find(|index| index.state == IndexState::WriteOnly) {
            let message = format!("index \"{}\" is not valid", index.name);
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Wait until it is built, or drop it."));
        }
        for index in table.indexes.iter().filter(|index| index.deferrable) {
            let keeps =
                |id: ColumnId| !self.retyped.contains(&id) || index.is_plain() && self.keeps_equality(table, id);
            if self.original.index(index.id).is_none() || !index.used_columns().into_iter().all(keeps) {
                return Err(not_supported(&format!("checking deferrable constraint \"{}\"", index.name)));
            }
        }
        Ok(())
    }

    /// A foreign key stays valid only if that follows from its having been valid before.
    fn check_foreign_keys(&self, editor: &Editor<'_>, table: &Table) -> SqlResult<()> {
        let unproven = |name: &str| {
            not_supported(&format!("validating foreign key \"{name}\""))
                .with_hint("Define the foreign key as NOT VALID, and run VALIDATE CONSTRAINT afterwards.")
        };
        for key in table.foreign_keys.iter().filter(|key| key.validated) {
            if self.original.foreign_key(key.oid).is_none_or(|old| !old.validated) {
                return Err(unproven(&key.name));
            }
        }
        for column in &self.retyped {
            for (child, key) in foreign_keys::on_column(&editor.catalog, table.oid, *column) {
                let target = editor.table(key.target);
                foreign_keys::check_comparable(editor, child, key, &target)?;
                let has_cast = !foreign_keys::pairs_needing_casts(child, key, &target).is_empty();
                if key.validated && (has_cast || !self.keeps_equality(table, *column)) {
                    return Err(unproven(&key.name));
                }
            }
        }
        Ok(())
    }

    /// True if each new value of a column equals the old one, unless its conversion fails.
    fn keeps_equality(&self, table: &TableDescriptor, id: ColumnId) -> bool {
        let Some(value) = self.values.get(&id) else { return true };
        let old = self.original.visible_columns().enumerate().find(|(_, column)| column.id == id);
        old.zip(table.column(id)).is_some_and(|((position, old), new)| {
            new.generated.is_none() && old.collation == new.collation && is_exact_cast(value, position)
        })
    }
}

/// True for the column at `position` under casts that neither round nor truncate.
fn is_exact_cast(value: &Expr, position: usize) -> bool {
    let is_integer = |ty: SqlType| matches!(ty.base(), SqlType::INT2 | SqlType::INT4 | SqlType::INT8);
    let is_text = |ty: SqlType| matches!(ty.base(), SqlType::TEXT | SqlType::VARCHAR);
    match value {
        Expr::Column { index, .. } => *index == position,
        Expr::CheckDomain { arg, .. } => is_exact_cast(arg, position),
        Expr::Cast { arg, ty, .. } => {
            let (from, to) = (arg.ty(), *ty);
            let is_wide = to.typmod < 0 || (0..=to.typmod).contains(&from.typmod);
            let keeps_number = is_integer(from) && (is_integer(to) || to == SqlType::NUMERIC);
            (keeps_number || is_text(from) && is_text(to) && is_wide) && is_exact_cast(arg, position)
        }
        _ => false,
    }
}

fn with_storage(mut table: TableDescriptor, storage: TableId) -> TableDescriptor {
    table.columns.iter_mut().for_each(|column| (column.missing, column.was_timestamp) = (None, false));
    TableDescriptor { kind: RelationKind::Table { storage }, ..table }
}

/// The parts of a table that decide how a row is stored, and whether it is valid by itself.
fn target_of(table: &TableDescriptor) -> TableDescriptor {
    let mut target = TableDescriptor {
        owner: table.owner,
        columns: table.columns.clone(),
        indexes: table.indexes.clone(),
        next_index: table.next_index,
        checks: table.checks.clone(),
        tenancy: table.tenancy.clone(),
        ..TableDescriptor::empty(table.oid, table.database, table.schema, &table.name, table.kind.clone())
    };
    target.columns.iter_mut().for_each(|column| (column.default, column.identity) = (None, None));
    target
}

/// Equal for two runs of a statement that have the same effect on rows. Each run allocates OIDs and chooses names.
pub fn stored_form(table: &TableDescriptor) -> Vec<u8> {
    let mut form = target_of(table);
    for index in &mut form.indexes {
        (index.oid, index.name, index.constraint, index.parent) = (Oid(0), String::new(), None, None);
    }
    for check in &mut form.checks {
        (check.oid, check.name) = (Oid(0), String::new());
    }
    Descriptor::from(form).encode()
}

fn not_supported(what: &str) -> SqlError {
    SqlError::not_supported(format!("{what} in ALTER TABLE CONCURRENTLY"))
}
