//! The last step of ALTER TABLE. It compares the new descriptor with the original, and does what the difference requires of
//! the existing rows.

use std::ops::ControlFlow;
use std::sync::Arc;

use catalog::{CheckDescriptor, ColumnId, ForeignKeyDescriptor, IndexDescriptor, Table, TableDescriptor};
use keyspace::IndexId;
use sqlstate::{SqlError, SqlResult};

use crate::editor::storage;
use crate::relation::{foreign_keys, not_null, proof, rewrite, tenant_layout, whole_row};
use crate::table::alter::alteration::{Alteration, Scope};
use crate::table::derived_keys;
use crate::{AtRewrite, Editor};

/// A blocking rewrite of this many rows gets a notice.
const LARGE_TABLE_ROWS: f64 = 100_000.0;

/// A pass over the rows of a table that keeps its storage.
enum Scan<'t> {
    Index(IndexId),
    NotNull(ColumnId),
    Check(&'t CheckDescriptor),
}

impl Alteration {
    /// Breaks if the table needs a rewrite and the statement must stop before that.
    pub(super) async fn finish(mut self, editor: &mut Editor<'_>, at_rewrite: AtRewrite) -> SqlResult<ControlFlow<()>> {
        derived_keys::update(editor, self.original.oid).await?;
        let mut table = self.table(editor);
        if !table.is_table() && !table.stores_rows() {
            return Ok(ControlFlow::Continue(()));
        }
        not_null::reconcile(&mut table);
        editor.pending.outdated_storage.retain(|lost| lost.oid != table.oid);
        self.must_rewrite |= tenant_layout::follow_definition(editor, &mut table, self.is_empty)?;
        let row_id = table.row_id().map(|column| column.id);
        let is_dropped_key = |index: &IndexDescriptor| index.constraint.is_none() && !index.is_home_storage();
        if table.primary().is_some_and(|index| is_dropped_key(index) && Some(index.columns[0].column) != row_id) {
            // The primary key was dropped.
            table.indexes.remove(0);
            table.columns.retain(|column| !column.hidden);
            table.add_row_id();
        }
        let key_format = |table: &TableDescriptor| {
            table.primary().map(|index| (index.columns.clone(), index.shards, index.include.clone()))
        };
        let has_new_key = key_format(&self.original) != key_format(&table);
        self.must_rewrite |= whole_row::changes_entries(&editor.catalog, &self.original, &table);
        if at_rewrite == AtRewrite::Stop && (self.must_rewrite || has_new_key) {
            return Ok(ControlFlow::Break(()));
        }
        self.process_rows(editor, table, has_new_key).await.map(ControlFlow::Continue)
    }

    /// Saves `table`, and brings the existing rows in line with it.
    pub(super) async fn process_rows(
        mut self,
        editor: &mut Editor<'_>,
        mut table: TableDescriptor,
        has_new_key: bool,
    ) -> SqlResult<()> {
        if editor.online.is_some() {
            self.must_rewrite |= has_new_key || !self.scans(&table).is_empty();
            return Box::pin(self.finish_online(editor, table)).await;
        }
        // An empty table needs new storage too. Older snapshots still see its deleted rows, and a vector index has entries.
        self.must_rewrite = self.must_rewrite && table.stores_rows() || has_new_key;
        if self.must_rewrite {
            if !self.keeps_rows {
                rewrite::keep_rows(editor, &self.original);
            }
            storage::replace(editor, &mut table).await?;
            table.columns.iter_mut().for_each(|column| (column.missing, column.was_timestamp) = (None, false));
        }
        let table = if table == *editor.table(table.oid) { editor.table(table.oid) } else { editor.save_table(table) };
        self.note_foreign_keys(editor, &table);
        if self.is_empty {
            return Ok(());
        }
        editor.flush().await?;
        if self.must_rewrite {
            self.authorize_rewrite(editor, &table)?;
            self.suggest_online_form(editor).await?;
            let target = Arc::new(self.keeping_generated_values(&table));
            rewrite::copy_rows(editor, &self.original, &target, &self.values).await?;
        } else {
            self.process_in_place(editor, &table).await?;
        }

        Ok(())
    }

    /// The descriptor by which a rewrite stores rows. The stored generated columns that the statement leaves alone or only
    /// converts are ordinary ones in it. Their functions may have been replaced, and a new value could break a foreign key or
    /// leave its partition.
    pub(super) fn keeping_generated_values(&self, table: &TableDescriptor) -> TableDescriptor {
        let mut target = table.clone();
        for column in target.columns.iter_mut().filter(|column| !column.is_virtual) {
            let Some(old) = self.original.column(column.id) else { continue };
            let is_same = old.generated == column.generated && !self.retyped.contains(&column.id);
            let is_converted = column.former_types.len() > old.former_types.len();
            let inputs = column.generated.as_ref().map(|generated| generated.columns()).unwrap_or_default();
            if (is_same || is_converted) && !inputs.iter().any(|id| self.retyped.contains(id)) {
                column.generated = None;
            }
        }
        target
    }

    /// A rewrite runs a partition's expressions as its owner, so only that role may have changed them.
    fn authorize_rewrite(&self, editor: &Editor<'_>, table: &Table) -> SqlResult<()> {
        let old = &self.original;
        let keeps_code = self.values.is_empty()
            && old.visible_columns().eq(table.visible_columns())
            && old.checks == table.checks
            && table.indexes.iter().all(|new| new.is_plain() || old.indexes.iter().any(|index| index.oid == new.oid));
        if keeps_code || self.scope != Scope::Child {
            return Ok(());
        }
        editor.current_role().require_owner(table.owner, || format!("table {}", table.name))
    }

    /// Tells the client of the online form if writers are about to wait for long.
    async fn suggest_online_form(&self, editor: &Editor<'_>) -> SqlResult<()> {
        let statistics = editor.cx.statistics.of_table(&self.original).await?;
        if !self.original.is_temporary() && statistics.is_some_and(|statistics| statistics.rows >= LARGE_TABLE_ROWS) {
            let message = format!("writes to table \"{}\" are blocked while it is rewritten", self.original.name);
            let notice = SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, message);
            editor.notices().notice_error(notice.with_hint("ALTER TABLE CONCURRENTLY lets them continue."));
        }
        Ok(())
    }

    async fn process_in_place(&self, editor: &mut Editor<'_>, table: &Table) -> SqlResult<()> {
        for scan in self.scans(table) {
            match scan {
                Scan::Index(index) => rewrite::build_index(editor, table, index).await?,
                Scan::NotNull(column) => rewrite::validate_not_null(editor, table, column).await?,
                Scan::Check(check) => rewrite::validate_check(editor, table, check).await?,
            }
        }
        Ok(())
    }

    fn scans<'t>(&self, table: &'t TableDescriptor) -> Vec<Scan<'t>> {
        let original = &self.original;
        let indexes = table.indexes.iter().filter(|index| original.index(index.id).is_none());
        let mut scans: Vec<Scan<'t>> = indexes.map(|index| Scan::Index(index.id)).collect();
        for column in table.visible_columns().filter(|column| column.not_null) {
            let is_proven = match original.column(column.id) {
                None => column.missing.is_some(),
                // The old constraints say nothing about the values of a new expression.
                Some(old) if column.is_virtual && old.generated != column.generated => false,
                Some(old) => proof::is_never_null(original, old.id),
            };
            if !is_proven {
                scans.push(Scan::NotNull(column.id));
            }
        }
        for check in table.listed_checks().filter(|check| check.validated) {
            if !original
                .checks
                .iter()
                .any(|old| old.oid == check.oid && old.validated && old.condition == check.condition)
            {
                scans.push(Scan::Check(check));
            }
        }
        scans
    }

    /// Notes the foreign keys that are newly valid, or have a retyped column on either side.
    fn note_foreign_keys(&self, editor: &mut Editor<'_>, table: &Table) {
        let was_valid = |key: &ForeignKeyDescriptor| {
            self.original.foreign_keys.iter().any(|old| old.oid == key.oid && old.validated)
        };
        for key in table.foreign_keys.iter().filter(|key| !self.is_empty && key.validated && !was_valid(key)) {
            editor.pending.unchecked_keys.insert((table.oid, key.oid), true);
        }
        for column in &self.retyped {
            let has_new_values = self.values.contains_key(column) && !(self.is_empty && table.stores_rows());
            for (child, key) in foreign_keys::on_column(&editor.catalog, table.oid, *column) {
                // A partition's generated column can change by itself, and then only a derived key uses it.
                *editor.pending.unchecked_keys.entry((child.oid, child.declared_key(key).oid)).or_default() |=
                    has_new_values;
            }
        }
    }
}

/// Checks the noted foreign keys. Their other end may be a partition or a child that the statement has altered later.
pub(super) async fn check_foreign_keys(editor: &mut Editor<'_>, must_keep_rows: bool) -> SqlResult<()> {
    for ((table, key), must_validate) in std::mem::take(&mut editor.pending.unchecked_keys) {
        let child = editor.table(table);
        let Some(key) = child.foreign_keys.iter().find(|it| it.oid == key) else { continue };
        let target = editor.table(key.target);
        foreign_keys::check_comparable(editor, &child, key, &target)?;
        // The same values may have another cast now.
        let must_validate = must_validate || !foreign_keys::pairs_needing_casts(&child, key, &target).is_empty();
        if must_validate && key.validated && child.stores_rows() && !child.is_derived_key(key) {
            if must_keep_rows {
                rewrite::keep_rows(editor, &child);
            }
            editor.flush().await?;
            let context = editor.executor();
            executor::verify::validate_foreign_key(&context, &child, key, None).await?;
        }
    }
    Ok(())
}
