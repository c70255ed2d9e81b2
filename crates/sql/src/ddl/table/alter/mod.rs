//! ALTER TABLE: its actions on the descriptor, in PostgreSQL's order, then what they ask of the rows, once.

mod column;
mod order;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use expr::{Expr, Oid};
use keyspace::IndexId;

use crate::ddl::AfterCommit;
use crate::ddl::Editor;
use crate::ddl::index::create as index;
use crate::ddl::object::dependencies::{Object, foreign_keys_on};
use crate::ddl::object::drop::drop_all;
use crate::ddl::object::rename;
use crate::ddl::options;
use crate::ddl::options::index as index_options;
use crate::ddl::role;
use crate::ddl::table::alter::order::Step;
use crate::ddl::table::columns;
use crate::ddl::table::constraints::{self, KeySpec};
use crate::ddl::table::create::{self as create_table, table_key};
use crate::ddl::table::replica_identity;
use crate::ddl::table::rewrite;
use crate::ddl::table::split;
use crate::ddl::view::create as view;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{
    ColumnId, DescriptorKind, ForeignKeyDescriptor, IndexState, RelationKind, SystemColumn, Table, TableDescriptor,
};
use planner::plan::Check;
use planner::plan::expression::is_volatile;
use syntax::ast::{
    AlterTable, AlterTableAction, ColumnChange, ColumnConstraintKind, ColumnDefinition, DropBehavior, Name, ObjectKind,
    Setting, TableConstraint, TableConstraintKind,
};

pub async fn alter(editor: &mut Editor<'_>, alter: &AlterTable) -> SqlResult<()> {
    if matches!(alter.kind, ObjectKind::Index | ObjectKind::Table)
        && editor.find_relation(&alter.name).is_none()
        && editor.find_index(&alter.name)?.is_some()
    {
        for action in &alter.actions {
            index::alter(editor, &alter.name.name, action).await?;
        }
        return Ok(());
    }
    let Some(table) = rename::find_or_skip(editor, &alter.name, alter.if_exists)? else { return Ok(()) };
    check_kind(&table, alter.kind)?;
    editor.lock_with_dependents((DescriptorKind::Relation, table.oid));
    if !only_validates(editor, &table, alter).await? {
        rewrite::keep_rows(editor, &table);
    }
    let is_empty = rewrite::is_empty(editor, &table).await?;
    let mut alteration = Alteration::new(table, is_empty);
    // The positions of ADD COLUMN IF NOT EXISTS subcommands whose column exists: their constraints are skipped too.
    let mut skipped = BTreeSet::new();
    for (position, step) in order::steps(&alter.actions) {
        match step {
            _ if skipped.contains(&position) => {}
            Step::Action(AlterTableAction::AddColumn { if_not_exists: true, column })
                if alteration.table(editor).column_named(column.name.as_str()).is_some() =>
            {
                editor.notice(
                    sqlstate::DUPLICATE_COLUMN,
                    format!("{}, skipping", column_exists(&alteration.original, &column.name)),
                );
                skipped.insert(position);
            }
            Step::Action(action) => alteration.apply(editor, action).await?,
            Step::ColumnKeys(column) => alteration.add_column_keys(editor, column).await?,
            Step::ColumnConstraints(column) => alteration.add_column_constraints(editor, column).await?,
        }
    }
    alteration.finish(editor).await
}

/// Does it only look whether rows obey what was there before this transaction? Whoever writes meanwhile checks that himself:
/// only rows that are seen can break it.
async fn only_validates(editor: &Editor<'_>, table: &TableDescriptor, alter: &AlterTable) -> SqlResult<bool> {
    let is_other = |action: &AlterTableAction| !matches!(action, AlterTableAction::ValidateConstraint { .. });
    if alter.actions.iter().any(is_other) {
        return Ok(false);
    }
    let committed = editor.cx.used.cache().at(editor.cx.txn.stamp(), None).await?;
    let Some(committed) = committed.table(table.oid) else { return Ok(false) };
    let is_known = |constraint| committed.constraint_oids().any(|known| known == constraint);
    Ok(table.constraint_oids().all(is_known))
}

fn check_kind(table: &TableDescriptor, kind: ObjectKind) -> SqlResult<()> {
    let is_table = matches!(table.kind, RelationKind::Table { .. });
    let (fits, wanted) = match kind {
        ObjectKind::View => (matches!(table.kind, RelationKind::View { .. }), "a view"),
        ObjectKind::Sequence => (matches!(table.kind, RelationKind::Sequence(_)), "a sequence"),
        ObjectKind::Index => (false, "an index"),
        _ => (true, "a table"),
    };
    if fits && (is_table || kind != ObjectKind::Table) {
        return Ok(());
    }
    if kind == ObjectKind::Table {
        // PostgreSQL lets ALTER TABLE change the owner, among others, of views and sequences.
        return Ok(());
    }
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not {wanted}", table.name)))
}

/// One ALTER TABLE under way.
pub struct Alteration {
    /// As it was before the statement.
    original: Table,
    is_empty: bool,
    /// The rows have to be written anew.
    must_rewrite: bool,
    /// To be built, unless the rows are written again anyway.
    new_indexes: Vec<IndexId>,
    /// New values of columns over the original's visible columns.
    values: BTreeMap<ColumnId, Expr>,
    /// Constraints and columns that rows which exist must be seen to obey.
    unchecked: BTreeSet<Oid>,
    unchecked_not_null: BTreeSet<ColumnId>,
    /// Columns with a new type or new values.
    retyped: BTreeSet<ColumnId>,
}

impl Alteration {
    fn new(original: Table, is_empty: bool) -> Alteration {
        Alteration {
            original,
            is_empty,
            must_rewrite: false,
            new_indexes: Vec::new(),
            values: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            unchecked_not_null: BTreeSet::new(),
            retyped: BTreeSet::new(),
        }
    }

    pub fn original(&self) -> &Table {
        &self.original
    }

    /// The table with the actions so far.
    pub fn table(&self, editor: &Editor<'_>) -> TableDescriptor {
        let table = editor.catalog.table(self.original.oid);
        TableDescriptor::clone(table.expect("an altered table is in the catalog"))
    }

    pub fn set_value(&mut self, column: ColumnId, value: Expr) {
        self.values.insert(column, value);
        self.must_rewrite = true;
    }

    pub fn check_not_null(&mut self, column: ColumnId) {
        self.unchecked_not_null.insert(column);
    }

    pub fn retyped(&mut self, column: ColumnId) {
        self.retyped.insert(column);
    }

    async fn apply(&mut self, editor: &mut Editor<'_>, action: &AlterTableAction) -> SqlResult<()> {
        if !matches!(self.original.kind, RelationKind::Table { .. }) {
            return self.apply_to_other(editor, action).await;
        }
        match action {
            AlterTableAction::AddColumn { column, .. } => self.add_column(editor, column).await,
            AlterTableAction::DropColumn { name, if_exists, behavior } => {
                self.drop_column(editor, name, *if_exists, *behavior)
            }
            AlterTableAction::AlterColumn { name, change } => column::apply(self, editor, name, change).await,
            AlterTableAction::AddConstraint(constraint) => self.add_constraint(editor, constraint).await,
            AlterTableAction::DropConstraint { name, if_exists, behavior } => {
                self.drop_constraint(editor, name, *if_exists, *behavior)
            }
            AlterTableAction::ValidateConstraint { name } => self.validate_constraint(editor, name),
            AlterTableAction::AlterConstraint { name, deferral } => {
                let mut table = self.table(editor);
                let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == name.text) else {
                    return Err(wrong_constraint(&table, name, "a foreign key constraint"));
                };
                key.deferrable = deferral.deferrable;
                key.initially_deferred = deferral.initially_deferred;
                editor.save_table(table);
                Ok(())
            }
            AlterTableAction::SetOptions(settings) => self.set_options(editor, settings),
            AlterTableAction::ResetOptions(settings) => self.reset_options(editor, settings),
            AlterTableAction::SplitAt(rows) => {
                let table = Arc::new(self.table(editor));
                let points = split::points(editor, &table, rows)?;
                editor.after_commit(AfterCommit::SplitAt(points));
                Ok(())
            }
            AlterTableAction::ReplicaIdentity(clause) => {
                let mut table = self.table(editor);
                replica_identity::set(&mut table, clause)?;
                editor.save_table(table);
                Ok(())
            }
            AlterTableAction::SetTablespace(name) => options::check_tablespace(Some(name)),
            AlterTableAction::SetAccessMethod(name) => options::check_table_access_method(Some(name)),
            AlterTableAction::ClusterOn(name) => index::of_table(&self.table(editor), name).map(drop),
            AlterTableAction::SetLogged(_) | AlterTableAction::SetWithout => Ok(()),
            AlterTableAction::SetTriggerState { .. }
            | AlterTableAction::AttachPartition { .. }
            | AlterTableAction::DetachPartition { .. }
            | AlterTableAction::AttachIndex(_) => Err(SqlError::not_supported("this ALTER TABLE action")),
            AlterTableAction::OwnerTo(_) | AlterTableAction::NotSupported(_) => {
                self.apply_to_other(editor, action).await
            }
        }
    }

    /// What can be said of views and sequences too.
    async fn apply_to_other(&mut self, editor: &mut Editor<'_>, action: &AlterTableAction) -> SqlResult<()> {
        let is_view = matches!(self.original.kind, RelationKind::View { .. });
        match action {
            AlterTableAction::OwnerTo(owner) => {
                let owner = role::find(editor, owner)?.oid;
                editor.rely_on((DescriptorKind::Role, owner));
                let table = Arc::new(self.table(editor));
                rename::set_table_owner(editor, &table, owner)
            }
            AlterTableAction::SetOptions(settings) if is_view => self.set_options(editor, settings),
            AlterTableAction::ResetOptions(settings) if is_view => self.reset_options(editor, settings),
            AlterTableAction::SetLogged(_) if !is_view => Ok(()),
            AlterTableAction::NotSupported(what) => Err(SqlError::not_supported(what)),
            AlterTableAction::AlterColumn {
                name,
                change: change @ (ColumnChange::SetDefault(_) | ColumnChange::DropDefault),
            } if is_view => column::apply(self, editor, name, change).await,
            _ => Err(not_on_this_kind(&self.original, action)),
        }
    }

    fn set_options(&self, editor: &mut Editor<'_>, settings: &[Setting]) -> SqlResult<()> {
        let mut table = self.table(editor);
        let options = match table.kind {
            RelationKind::View { .. } => options::of_view(settings)?,
            _ => options::of_table(settings)?,
        };
        for (name, value) in options {
            table.options.retain(|(known, _)| *known != name);
            table.options.push((name, value));
        }
        editor.save_table(table);
        Ok(())
    }

    fn reset_options(&self, editor: &mut Editor<'_>, settings: &[Setting]) -> SqlResult<()> {
        if settings.iter().any(|setting| setting.value.is_some()) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "RESET must not include values for parameters"));
        }
        let is_reset = |name: &str| settings.iter().any(|it| it.namespace.is_none() && it.name.text == name);
        let mut table = self.table(editor);
        table.options.retain(|(name, _)| !is_reset(name));
        editor.save_table(table);
        Ok(())
    }

    // ---- columns ----

    async fn add_column(&mut self, editor: &mut Editor<'_>, definition: &ColumnDefinition) -> SqlResult<()> {
        let mut table = self.table(editor);
        if table.column_named(definition.name.as_str()).is_some() {
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, column_exists(&table, &definition.name)));
        }
        view::hide_new_column(editor, &table, definition.name.as_str())?;
        let id = columns::add(editor, &mut table, definition).await?;
        self.fill_new_column(editor, &mut table, id)?;
        editor.save_table(table);
        Ok(())
    }

    async fn add_column_keys(&mut self, editor: &mut Editor<'_>, definition: &ColumnDefinition) -> SqlResult<()> {
        let mut table = self.table(editor);
        for spec in create_table::distinct_keys(create_table::column_keys(definition)) {
            self.add_key(editor, &mut table, spec).await?;
        }
        editor.save_table(table);
        Ok(())
    }

    async fn add_column_constraints(
        &mut self,
        editor: &mut Editor<'_>,
        definition: &ColumnDefinition,
    ) -> SqlResult<()> {
        let mut table = self.table(editor);
        for constraint in &definition.constraints {
            if let ColumnConstraintKind::Check { condition, .. } = &constraint.kind {
                let oid = constraints::add_check(editor, &mut table, constraint.name.as_ref(), condition, true).await?;
                self.unchecked.insert(oid);
            }
        }
        let before = table.foreign_keys.len();
        create_table::add_column_references(editor, &mut table, definition, true).await?;
        self.unchecked.extend(table.foreign_keys[before..].iter().map(|key| key.oid));
        editor.save_table(table);
        Ok(())
    }

    /// Rows that exist get the default: noted once if it is one value, computed for each of them if it is not.
    fn fill_new_column(&mut self, editor: &Editor<'_>, table: &mut TableDescriptor, id: ColumnId) -> SqlResult<()> {
        let column = table.column(id).expect("it was just added").clone();
        let default = editor.bind_default(&column)?;
        if is_volatile(&default) {
            self.set_value(id, default);
            return Ok(());
        }
        let value = editor.cx.host.evaluate(&default)?;
        if self.is_empty {
            return Ok(());
        }
        if value.is_null() {
            if column.not_null {
                self.unchecked_not_null.insert(id);
            }
            return Ok(());
        }
        columns::column_mut(table, id).missing = Some(editor.cx.host.to_text(&value, column.ty)?);
        // For the case that the rows are written again after all: something later may ask for it.
        self.values.insert(id, Expr::Const { value, ty: column.ty });
        Ok(())
    }

    fn drop_column(
        &mut self,
        editor: &mut Editor<'_>,
        name: &Name,
        if_exists: bool,
        behavior: DropBehavior,
    ) -> SqlResult<()> {
        let table = self.table(editor);
        let Some(column) = table.column_named(&name.text) else {
            if SystemColumn::named(name.as_str()).is_some() {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    format!("cannot drop system column \"{name}\""),
                ));
            }
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
            if if_exists {
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
                return Ok(());
            }
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
        };
        drop_all(editor, &[Object::Column { table: table.oid, column: column.id }], behavior)
    }

    // ---- constraints ----

    async fn add_constraint(&mut self, editor: &mut Editor<'_>, constraint: &TableConstraint) -> SqlResult<()> {
        let mut table = self.table(editor);
        let name = constraint.name.as_ref();
        match &constraint.kind {
            TableConstraintKind::PrimaryKey { .. } | TableConstraintKind::Unique { .. } => {
                let spec = table_key(constraint).expect("it is a key");
                self.add_key(editor, &mut table, spec).await?;
            }
            TableConstraintKind::UsingIndex { primary, index } => {
                return self.use_index(editor, name, *primary, index).await;
            }
            TableConstraintKind::Check { condition, .. } => {
                let valid = !constraint.not_valid;
                let oid = constraints::add_check(editor, &mut table, name, condition, valid).await?;
                if valid {
                    self.unchecked.insert(oid);
                }
            }
            TableConstraintKind::ForeignKey { columns, references } => {
                let columns: Vec<&str> = columns.iter().map(Name::as_str).collect();
                let (deferral, valid) = (constraint.deferral, !constraint.not_valid);
                let oid = constraints::add_foreign_key(editor, &mut table, name, &columns, references, deferral, valid)
                    .await?;
                if valid {
                    self.unchecked.insert(oid);
                }
            }
            TableConstraintKind::Exclude(_) => return Err(SqlError::not_supported("an exclusion constraint")),
        }
        editor.save_table(table);
        Ok(())
    }

    async fn add_key(&mut self, editor: &Editor<'_>, table: &mut TableDescriptor, spec: KeySpec<'_>) -> SqlResult<()> {
        let is_primary = spec.primary;
        let id = constraints::add_key(editor, table, spec, !self.is_empty).await?;
        if is_primary {
            self.must_rewrite = true;
            let key = table.indexes[0].columns.iter().map(|key| key.column);
            self.unchecked_not_null.extend(key);
        } else {
            self.new_indexes.push(id);
        }
        Ok(())
    }

    /// `ADD CONSTRAINT … UNIQUE USING INDEX`: the index becomes the constraint's.
    async fn use_index(
        &mut self,
        editor: &mut Editor<'_>,
        name: Option<&Name>,
        primary: bool,
        index: &Name,
    ) -> SqlResult<()> {
        let mut table = self.table(editor);
        let Some(at) = table.named_indexes().position(|known| known.name == index.text) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("index \"{index}\" does not exist")));
        };
        let at = at + table.indexes.iter().take_while(|index| index.oid == Oid(0)).count();
        let found = table.indexes[at].clone();
        if !found.unique {
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{index}\" is not a unique index"))
                .with_detail("Cannot create a primary key or unique constraint using such an index."));
        }
        if found.state != IndexState::Public {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("index \"{index}\" is not valid"),
            ));
        }
        if found.constraint.is_some() {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("index \"{index}\" is already associated with a constraint"),
            ));
        }
        if let Some(at) = found.columns.iter().position(|key| key.descending || key.nulls_first) {
            let message = format!("index \"{index}\" column number {} does not have default sorting behavior", at + 1);
            return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
        }
        constraints::check_constraint_name(&table, name.unwrap_or(index).as_str())?;
        if primary {
            return self.use_primary(editor, table, at, name).await;
        }
        let constraint = editor.oid().await?;
        let index = &mut table.indexes[at];
        index.constraint = Some(constraint);
        if let Some(name) = name.filter(|name| name.text != index.name) {
            let old = std::mem::replace(&mut index.name, name.text.clone());
            renaming_notice(editor, &old, &name.text);
            editor.check_free(self.original.schema, &name.text)?;
        }
        editor.save_table(table);
        Ok(())
    }

    async fn use_primary(
        &mut self,
        editor: &mut Editor<'_>,
        mut table: TableDescriptor,
        at: usize,
        name: Option<&Name>,
    ) -> SqlResult<()> {
        let index = table.indexes.remove(at);
        let own = Name::new(index.name.clone(), 0);
        let name = name.unwrap_or(&own);
        if name.text != index.name {
            renaming_notice(editor, &index.name, &name.text);
        }
        // The index gives its name up before the key takes it.
        let saved = editor.save_table(table.clone());
        let options = index_options::of(&index);
        let spec = KeySpec { name: Some(name), primary: true, ..KeySpec::like(&saved, &index, &options) };
        self.add_key(editor, &mut table, spec).await?;
        editor.save_table(table);
        Ok(())
    }

    fn drop_constraint(
        &mut self,
        editor: &mut Editor<'_>,
        name: &Name,
        if_exists: bool,
        behavior: DropBehavior,
    ) -> SqlResult<()> {
        let table = self.table(editor);
        let found = table.constraint_oids().find(|oid| table.constraint_name(*oid) == Some(name.as_str()));
        match found {
            Some(constraint) => {
                let is_primary = table.primary().is_some_and(|index| index.constraint == Some(constraint));
                drop_all(editor, &[Object::Constraint { table: table.oid, constraint }], behavior)?;
                if is_primary { view::drop_users_of_primary_key(editor, &table, name, behavior) } else { Ok(()) }
            }
            None if if_exists => {
                let message = format!("constraint \"{name}\" of relation \"{}\" does not exist, skipping", table.name);
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, message);
                Ok(())
            }
            None => Err(no_constraint(&table, &name.text)),
        }
    }

    fn validate_constraint(&mut self, editor: &mut Editor<'_>, name: &Name) -> SqlResult<()> {
        let mut table = self.table(editor);
        let checks = table.checks.iter_mut().map(|check| (&check.name, check.oid, &mut check.validated));
        let keys = table.foreign_keys.iter_mut().map(|key| (&key.name, key.oid, &mut key.validated));
        let Some((_, oid, validated)) = checks.chain(keys).find(|(known, ..)| **known == name.text) else {
            return Err(wrong_constraint(&table, name, "a foreign key or check constraint"));
        };
        if !*validated {
            *validated = true;
            self.unchecked.insert(oid);
            editor.save_table(table);
        }
        Ok(())
    }

    // ---- rows ----

    async fn finish(mut self, editor: &mut Editor<'_>) -> SqlResult<()> {
        let mut table = self.table(editor);
        let RelationKind::Table { storage } = table.kind else { return Ok(()) };
        if table.primary().is_some_and(|index| index.constraint.is_none()) && table.row_id().is_none() {
            // The primary key was dropped.
            table.indexes.remove(0);
            table.add_row_id();
            self.must_rewrite = true;
        }
        let form = |table: &TableDescriptor| table.primary().map(|index| (index.columns.clone(), index.shards));
        let has_new_form = form(&self.original) != form(&table);
        let must_copy = self.must_rewrite && !self.is_empty;
        if must_copy || has_new_form {
            editor.drop_storage(storage);
            table.kind = RelationKind::Table { storage: editor.table_storage().await? };
            if must_copy {
                table.columns.iter_mut().for_each(|column| column.missing = None);
            }
        }
        if *self.original != table {
            editor.save_table(table.clone());
        }
        let table = Arc::new(table);
        let checks = self.checks_to_validate(editor, &table)?;
        let keys = self.foreign_keys_to_validate(editor, &table)?;
        if self.is_empty {
            return Ok(());
        }
        editor.flush().await?;
        if must_copy {
            rewrite::copy_rows(editor, &self.original, &table, &self.values, checks).await?;
        } else {
            for index in &self.new_indexes {
                rewrite::build_index(editor, &table, *index).await?;
            }
            for column in &self.unchecked_not_null {
                rewrite::check_not_null(editor, &table, *column).await?;
            }
            for check in checks {
                rewrite::check_condition(editor, &table, &check.name, check.condition).await?;
            }
        }
        let catalog = editor.snapshot();
        for (child, key) in &keys {
            if child.oid != table.oid {
                rewrite::keep_rows(editor, child);
            }
            editor.cx.host.validate_foreign_key(&catalog, child, key).await?;
        }
        Ok(())
    }

    /// The CHECK constraints that are new, or are on a column with a new type. All of them must still be valid expressions.
    fn checks_to_validate(&self, editor: &Editor<'_>, table: &Table) -> SqlResult<Vec<Check>> {
        let mut checks = Vec::new();
        for check in &table.checks {
            if self.unchecked.contains(&check.oid) || check.columns.iter().any(|id| self.retyped.contains(id)) {
                let condition = editor.bind_check(table, &check.condition)?;
                checks.extend(check.validated.then(|| Check { name: check.name.as_str().into(), condition }));
            }
        }
        Ok(checks)
    }

    /// The foreign keys that are new, or have a rewritten column on either side, each with its referencing table.
    fn foreign_keys_to_validate(
        &self,
        editor: &Editor<'_>,
        table: &Table,
    ) -> SqlResult<Vec<(Table, ForeignKeyDescriptor)>> {
        let mut keys = BTreeMap::new();
        for key in table.foreign_keys.iter().filter(|key| self.unchecked.contains(&key.oid)) {
            keys.insert(key.oid, (table.clone(), key.clone()));
        }
        for column in &self.retyped {
            for (child, key) in foreign_keys_on(&editor.catalog, table, *column) {
                let parent = editor.catalog.table(key.target).expect("a foreign key's target is in the catalog");
                constraints::check_comparable(child, &key.columns, parent, &key.target_columns, &key.name)?;
                if key.validated && self.values.contains_key(column) {
                    keys.insert(key.oid, (child.clone(), key.clone()));
                }
            }
        }
        Ok(keys.into_values().collect())
    }
}

fn not_on_this_kind(table: &TableDescriptor, action: &AlterTableAction) -> SqlError {
    let action = match action {
        AlterTableAction::AddColumn { .. } => "ADD COLUMN",
        AlterTableAction::DropColumn { .. } => "DROP COLUMN",
        AlterTableAction::AlterColumn { .. } => "ALTER COLUMN",
        AlterTableAction::AddConstraint(_) => "ADD CONSTRAINT",
        AlterTableAction::DropConstraint { .. } => "DROP CONSTRAINT",
        AlterTableAction::ValidateConstraint { .. } => "VALIDATE CONSTRAINT",
        AlterTableAction::AlterConstraint { .. } => "ALTER CONSTRAINT",
        AlterTableAction::SplitAt(_) => "SPLIT AT",
        AlterTableAction::ReplicaIdentity(_) => "REPLICA IDENTITY",
        AlterTableAction::ClusterOn(_) => "CLUSTER ON",
        _ => "SET",
    };
    let message = format!("ALTER action {action} cannot be performed on relation \"{}\"", table.name);
    let kinds = if matches!(table.kind, RelationKind::View { .. }) { "views" } else { "sequences" };
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
        .with_detail(format!("This operation is not supported for {kinds}."))
}

fn column_exists(table: &TableDescriptor, name: &Name) -> String {
    format!("column \"{name}\" of relation \"{}\" already exists", table.name)
}

/// The error for a constraint that does not exist, or is not of the kind `wanted`.
fn wrong_constraint(table: &TableDescriptor, name: &Name, wanted: &str) -> SqlError {
    if !crate::ddl::names::has_constraint(table, name.as_str()) {
        return no_constraint(table, name.as_str());
    }
    SqlError::new(
        sqlstate::WRONG_OBJECT_TYPE,
        format!("constraint \"{name}\" of relation \"{}\" is not {wanted}", table.name),
    )
}

fn no_constraint(table: &TableDescriptor, name: &str) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name),
    )
}

fn renaming_notice(editor: &Editor<'_>, from: &str, to: &str) {
    let message = format!("ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{from}\" to \"{to}\"");
    editor.notice(sqlstate::SUCCESSFUL_COMPLETION, message);
}
