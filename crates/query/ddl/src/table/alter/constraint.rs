//! ADD, DROP, ALTER and VALIDATE CONSTRAINT.

use std::collections::BTreeSet;

use catalog::{IndexColumn, IndexDescriptor, IndexState, ObjectId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    ColumnDefinition, ConstraintChange, Deferral, DropBehavior, Name, TableConstraint, TableConstraintKind,
};

use crate::relation::checks::CheckSpec;
use crate::relation::index::spec::IndexSpec;
use crate::relation::index::{define, spec};
use crate::relation::{checks, foreign_keys, inheritance, not_null, partitions, rewrite};
use crate::removal::cascade;
use crate::table::alter::alteration::{Alteration, Scope};
use crate::table::alter::column::{drop_not_null, parent_forbids_null};
use crate::{Editor, names};

impl Alteration {
    pub(super) async fn add_constraint(
        &mut self,
        editor: &mut Editor<'_>,
        constraint: &TableConstraint,
    ) -> SqlResult<()> {
        let mut table = self.table(editor);
        let name = constraint.name.as_ref();
        match &constraint.kind {
            TableConstraintKind::Check { condition, no_inherit } => {
                checks::add(editor, &mut table, condition, CheckSpec::of(constraint, *no_inherit, false)).await?;
            }
            TableConstraintKind::NotNull { column, no_inherit } => {
                not_null::add(editor, &mut table, column.as_str(), CheckSpec::of(constraint, *no_inherit, false))
                    .await?;
                if parent_forbids_null(editor, &table, column.as_str()) {
                    not_null::declare_own(editor, &mut table, column.as_str(), not_null::OwnName::Listed).await?;
                }
            }
            TableConstraintKind::ForeignKey { columns, references } => {
                foreign_keys::add(
                    editor,
                    &mut table,
                    name,
                    columns,
                    references,
                    constraint.deferral,
                    constraint.enforced,
                )
                .await?
                .validated &= !constraint.not_valid;
            }
            TableConstraintKind::UsingIndex { primary, index } => {
                self.use_index(editor, &mut table, constraint, *primary, index).await?;
            }
            _ => {
                self.add_indexes(editor, &mut table, IndexSpec::of_constraint(constraint).into_iter().collect()).await?
            }
        }
        editor.save_table(table);
        Ok(())
    }

    /// The PRIMARY KEY and UNIQUE constraints of an added column.
    pub(super) async fn add_column_keys(
        &mut self,
        editor: &mut Editor<'_>,
        column: &ColumnDefinition,
    ) -> SqlResult<()> {
        let mut table = self.table(editor);
        self.add_indexes(editor, &mut table, IndexSpec::of_column(&column.name, &column.constraints)).await?;
        editor.save_table(table);
        Ok(())
    }

    /// The CHECK and REFERENCES constraints of an added column.
    pub(super) async fn add_column_constraints(
        &mut self,
        editor: &mut Editor<'_>,
        column: &ColumnDefinition,
    ) -> SqlResult<()> {
        let mut table = self.table(editor);
        checks::add_of_column(editor, &mut table, &column.constraints).await?;
        foreign_keys::add_of_column(editor, &mut table, &column.name, &column.constraints).await?;
        not_null::add_of_column(editor, &mut table, &column.name, &column.constraints).await?;
        editor.save_table(table);
        Ok(())
    }

    async fn add_indexes(
        &mut self,
        editor: &Editor<'_>,
        table: &mut TableDescriptor,
        specs: Vec<IndexSpec<'_>>,
    ) -> SqlResult<()> {
        let lacks_partitions = self.scope == Scope::Named { only: true } && partitions::has_partitions(table);
        for spec in spec::distinct(specs) {
            let index = define::add(editor, table, &spec, !self.is_empty).await?;
            if lacks_partitions {
                index.state = IndexState::WriteOnly;
            }
        }
        Ok(())
    }

    /// `ADD CONSTRAINT … USING INDEX`: the index becomes the constraint's.
    async fn use_index(
        &mut self,
        editor: &Editor<'_>,
        table: &mut TableDescriptor,
        constraint: &TableConstraint,
        primary: bool,
        name: &Name,
    ) -> SqlResult<()> {
        let Some(position) = table.indexes.iter().position(|index| index.name == name.text) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("index \"{name}\" does not exist")));
        };
        check_usable(table, &table.indexes[position])?;
        if primary && table.indexes[position].nulls_not_distinct && editor.path.version >= catalog::ServerVersion::V18 {
            let message = "primary keys cannot use NULLS NOT DISTINCT indexes";
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        let to = constraint.name.as_ref().unwrap_or(name).as_str();
        checks::check_constraint_name(table, to)?;
        if to != name.as_str() {
            let message = format!("ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{name}\" to \"{to}\"");
            editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, message);
            editor.lookup().check_free(table.schema, to)?;
        }
        let Deferral { deferrable, initially_deferred } = constraint.deferral;
        let mut index = table.indexes.remove(position);
        if deferrable && index.shards.is_some() {
            return Err(SqlError::not_supported("hash_shards on a deferrable constraint"));
        }
        (index.name, index.constraint) = (to.to_owned(), Some(editor.cx.new_oid().await?));
        // The entries of a primary or deferrable index have another format.
        self.must_rewrite |= primary || deferrable;
        define::place(table, IndexDescriptor { primary, deferrable, initially_deferred, ..index })?;
        if deferrable { check_references_keep_index(editor, table) } else { Ok(()) }
    }
}

/// Fails if a foreign key to the table has no unique index left that is checked immediately.
fn check_references_keep_index(editor: &Editor<'_>, table: &TableDescriptor) -> SqlResult<()> {
    for child in table.referenced_by.iter().chain([&table.oid]).map(|oid| editor.table(*oid)) {
        for key in &child.foreign_keys {
            if key.target == table.oid && table.referenced_index(key).is_none() {
                let message =
                    format!("cannot use a deferrable unique constraint for referenced table \"{}\"", table.name);
                let detail = format!("Constraint \"{}\" on table \"{}\" uses the index.", key.name, child.name);
                return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(detail));
            }
        }
    }
    Ok(())
}

fn check_usable(table: &TableDescriptor, index: &IndexDescriptor) -> SqlResult<()> {
    let name = &index.name;
    if table.partition_scheme().is_some() {
        return Err(SqlError::not_supported("ALTER TABLE / ADD CONSTRAINT USING INDEX on a partitioned table"));
    }
    if index.constraint.is_some() {
        let message = format!("index \"{name}\" is already associated with a constraint");
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    if index.state != IndexState::Public {
        let message = format!("index \"{name}\" is not valid");
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    let is_special = |part: &IndexColumn| {
        part.descending || part.nulls_first || part.operator_class.is_some() || part.collation.is_some()
    };
    let message = match index.columns.iter().position(is_special) {
        _ if !index.unique => format!("\"{name}\" is not a unique index"),
        _ if !index.expressions.is_empty() => format!("index \"{name}\" contains expressions"),
        _ if index.predicate.is_some() => format!("\"{name}\" is a partial index"),
        Some(position) => {
            format!("index \"{name}\" column number {} does not have default sorting behavior", position + 1)
        }
        None => return Ok(()),
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message)
        .with_detail("Cannot create a primary key or unique constraint using such an index."))
}

pub(super) fn drop(
    editor: &mut Editor<'_>,
    table: &Table,
    name: &Name,
    if_exists: bool,
    behavior: DropBehavior,
    only: bool,
) -> SqlResult<()> {
    let Some((constraint, _)) = table.constraints().find(|(_, known)| *known == name.as_str()) else {
        return editor.notices().skip_or_fail(if_exists, no_constraint(table, name.as_str()));
    };
    // A partition's copies are found by the link to their parent, which is gone after the drop.
    let mut roots = vec![ObjectId::Constraint { table: table.oid, constraint }];
    let mut dropped = BTreeSet::from([constraint]);
    let is_check = !only && table.check_named(name.as_str()).is_some_and(inheritance::is_copied);
    for partition in inheritance::tree(editor, table).iter().skip(1) {
        let parents = editor.catalog.parent_tables(partition);
        let mut sources = parents.iter().filter_map(|parent| parent.check_named(name.as_str()));
        let is_orphan = is_check && sources.all(|source| source.no_inherit || dropped.contains(&source.oid));
        let check =
            partition.check_named(name.as_str()).filter(|check| is_orphan && check.inherited).map(|check| check.oid);
        let key = partition.foreign_keys.iter().find(|key| key.parent.is_some_and(|parent| dropped.contains(&parent)));
        if let Some(constraint) = check.or(key.map(|key| key.oid)) {
            dropped.insert(constraint);
            roots.push(ObjectId::Constraint { table: partition.oid, constraint });
        }
    }
    cascade::drop_all(editor, &roots, behavior)
}

pub(super) fn validate(editor: &mut Editor<'_>, table: &Table, name: &Name) -> SqlResult<()> {
    if not_null::column_flagged_by(editor, table, name.as_str()).is_some() {
        return Ok(());
    }
    let mut changed = TableDescriptor::clone(table);
    let checks = changed.checks.iter_mut().map(|check| (&check.name, check.not_enforced, &mut check.validated));
    let keys = changed.foreign_keys.iter_mut().map(|key| (&key.name, key.not_enforced, &mut key.validated));
    let Some((_, not_enforced, validated)) = checks.chain(keys).find(|(known, ..)| **known == name.text) else {
        return Err(wrong_constraint(table, name, "a foreign key or check constraint"));
    };
    if not_enforced {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "cannot validate NOT ENFORCED constraint",
        ));
    }
    if !std::mem::replace(validated, true) {
        editor.save_table(changed);
    }
    Ok(())
}

/// `ALTER CONSTRAINT … [NO] INHERIT`, which applies to not-null constraints. Children keep the NOT NULL that they have.
pub(super) async fn set_inherit(editor: &mut Editor<'_>, table: &Table, name: &Name, inherit: bool) -> SqlResult<()> {
    let mut changed = TableDescriptor::clone(table);
    if !inherit && table.partition_scheme().is_some() {
        let message =
            format!("not-null constraint \"{name}\" on partitioned table \"{}\" cannot be NO INHERIT", table.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    if let Some(column) = not_null::column_flagged_by(editor, table, name.as_str()) {
        if inherit {
            return Ok(());
        }
        let spec = CheckSpec { name: Some(name), no_inherit: false, validated: true, not_enforced: false };
        not_null::add(editor, &mut changed, &column.name, spec).await?;
        drop_not_null(editor, &mut changed, column)?;
    }
    let Some(check) = changed.checks.iter_mut().find(|check| check.not_null && check.name == name.text) else {
        return Err(wrong_constraint(table, name, "a not-null constraint"));
    };
    check.no_inherit = !inherit;
    editor.save_table(changed);
    Ok(())
}

pub(super) fn alter_foreign_key(
    editor: &mut Editor<'_>,
    table: &Table,
    name: &Name,
    change: ConstraintChange,
) -> SqlResult<()> {
    let mut changed = TableDescriptor::clone(table);
    let Some(key) = changed.foreign_keys.iter_mut().find(|key| key.name == name.text) else {
        return Err(wrong_constraint(table, name, "a foreign key constraint"));
    };
    if key.parent.is_some() {
        let message = format!("cannot alter constraint \"{name}\" on relation \"{}\"", table.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("You may alter the constraint it derives from, instead."));
    }
    if let Some(deferral) = change.deferral {
        (key.deferrable, key.initially_deferred) = (deferral.deferrable, deferral.initially_deferred);
    }
    let (target, toggled) = (key.target, change.enforced.filter(|enforced| *enforced == key.not_enforced));
    if let Some(enforced) = toggled {
        (key.not_enforced, key.validated) = (!enforced, enforced);
    }
    editor.save_table(changed);
    if toggled == Some(true) {
        // Open writers of the referenced table have not looked for children.
        for referenced in partitions::tree(editor, &editor.table(target)) {
            rewrite::abort_stale_writers(editor, referenced.oid);
        }
    }
    Ok(())
}

/// The error for a constraint that does not exist, or is not of the kind `wanted`.
fn wrong_constraint(table: &TableDescriptor, name: &Name, wanted: &str) -> SqlError {
    if !names::has_constraint(table, name.as_str()) {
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
