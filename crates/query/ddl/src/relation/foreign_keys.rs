//! FOREIGN KEY constraints. The referenced table lists the referencing ones in `referenced_by`.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    Catalog, ColumnDescriptor, ColumnId, Dependency, DescriptorKind, ForeignKeyDescriptor, IndexDescriptor, ObjectId,
    Persistence, Privileges, Securable, Table, TableDescriptor,
};
use executor::write::needs_user_cast;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnConstraint, ColumnConstraintKind, Deferral, Name, ObjectName, References, ReferentialAction};
use types::Oid;
use types::casts::CastContext;

use crate::relation::{checks, generated};
use crate::{Editor, names};

/// Adds a constraint to the descriptor. It is marked as validated if it is enforced. The caller checks existing rows.
pub async fn add<'t>(
    editor: &mut Editor<'_>,
    table: &'t mut TableDescriptor,
    name: Option<&Name>,
    columns: &[Name],
    references: &References,
    deferral: Deferral,
    enforced: Option<bool>,
) -> SqlResult<&'t mut ForeignKeyDescriptor> {
    let target = referenced_table(editor, table, &references.table)?;
    let own = find_key_columns(table, columns)?;
    let theirs = referenced_columns(&target, &references.columns)?;
    if target.oid != table.oid && !editor.principal().has_on_columns(&target, &theirs, Privileges::REFERENCES) {
        return Err(editor.principal().denied(&Securable::Relation(target.oid)));
    }
    generated::check_stored(table, &own, "foreign key constraints")?;
    check_actions(table, &own, references)?;
    if own.len() != theirs.len() {
        return Err(SqlError::new(
            sqlstate::INVALID_FOREIGN_KEY,
            "number of referencing and referenced columns for foreign key disagree",
        ));
    }
    check_unique(&target, &theirs, references.period)?;
    let not_enforced = enforced == Some(false);
    let name = match name {
        Some(name) => checks::check_constraint_name(table, name.as_str()).map(|()| name.text.clone())?,
        None => choose_name(editor, table, &own),
    };
    let key = ForeignKeyDescriptor {
        on_delete: references.on_delete,
        delete_set_columns: delete_set_columns(table, &own, &references.delete_set_columns)?,
        on_update: references.on_update,
        match_full: references.match_full,
        period: references.period,
        not_enforced,
        validated: !not_enforced,
        deferrable: deferral.deferrable,
        initially_deferred: deferral.initially_deferred,
        ..ForeignKeyDescriptor::new(editor.cx.new_oid().await?, &name, own, target.oid, theirs)
    };
    check_comparable(editor, table, &key, &target)?;
    Ok(install(editor, table, key))
}

/// Adds the REFERENCES constraints among those of a column.
pub async fn add_of_column(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    column: &Name,
    constraints: &[ColumnConstraint],
) -> SqlResult<()> {
    for constraint in constraints {
        if let ColumnConstraintKind::References(references) = &constraint.kind {
            add(
                editor,
                table,
                constraint.name.as_ref(),
                std::slice::from_ref(column),
                references,
                constraint.deferral,
                constraint.enforced,
            )
            .await?;
        }
    }
    Ok(())
}

/// Adds a finished constraint to `table`, and records it in the referenced table.
pub fn install<'t>(
    editor: &mut Editor<'_>,
    table: &'t mut TableDescriptor,
    mut key: ForeignKeyDescriptor,
) -> &'t mut ForeignKeyDescriptor {
    key.enabled_on_table = table.foreign_keys_disabled;
    // A partition's copy shares the actions of its table's key.
    if key.parent.is_none() || table.is_derived_key(&key) {
        key.enabled_on_target = editor.catalog.table(key.target).is_some_and(|it| it.foreign_keys_disabled);
    }
    if key.target == table.oid {
        if !table.referenced_by.contains(&table.oid) {
            table.referenced_by.push(table.oid);
        }
    } else if editor.table(key.target).referenced_by.contains(&table.oid) {
        editor.lock((DescriptorKind::Relation, key.target));
    } else {
        let mut target = editor.edit_table(key.target);
        target.referenced_by.push(table.oid);
        editor.save_table(target);
    }
    table.foreign_keys.push(key);
    table.foreign_keys.last_mut().expect("it was just pushed")
}

/// Records that `referencing` no longer has a foreign key to `target`.
pub fn forget_reference(editor: &mut Editor<'_>, target: Oid, referencing: Oid) {
    if editor.catalog.table(target).is_some_and(|target| target.referenced_by.contains(&referencing)) {
        let mut target = editor.edit_table(target);
        target.referenced_by.retain(|oid| *oid != referencing);
        editor.save_table(target);
    }
}

/// The foreign keys that have this column on either side, each with its referencing table.
pub fn on_column(catalog: &Catalog, table: Oid, column: ColumnId) -> Vec<(&Table, &ForeignKeyDescriptor)> {
    let key_of = |edge: Dependency| {
        let ObjectId::Constraint { table, constraint } = edge.dependent else { return None };
        let table = catalog.table(table)?;
        Some((table, table.foreign_keys.iter().find(|key| key.oid == constraint)?))
    };
    catalog.dependents(ObjectId::Column { table, column }).into_iter().filter_map(key_of).collect()
}

/// True if `referenced` may mean the new table `created`, which can hide another one. Such a name is neither authorized nor
/// locked before [`add`] has resolved it.
pub fn may_be_self_reference(created: &ObjectName, referenced: &ObjectName) -> bool {
    referenced.schema.is_none() && referenced.name.text == created.name.text
}

fn referenced_table(editor: &Editor<'_>, table: &TableDescriptor, name: &ObjectName) -> SqlResult<Table> {
    // A new table is not in the catalog yet, and can hide one that is later in the search path.
    let is_self = name.name.text == table.name
        && match editor.lookup().qualifier(name)? {
            Some(schema) => editor.lookup().schema_named(schema)? == table.schema,
            None => {
                let rank = |schema| editor.path.schemas.iter().position(|known| *known == schema);
                let is_first = |found: Table| {
                    table.is_temporary() || rank(table.schema).is_some_and(|own| Some(own) <= rank(found.schema))
                };
                editor.lookup().find_relation(name).is_none_or(is_first)
            }
        };
    let target = if is_self { Arc::new(table.clone()) } else { editor.lookup().user_relation(name)? };
    if !target.is_table() {
        let message = format!("referenced relation \"{}\" is not a table", target.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    let rule = match (table.persistence, target.persistence) {
        (Persistence::Permanent, Persistence::Permanent)
        | (Persistence::Unlogged, Persistence::Permanent | Persistence::Unlogged)
        | (Persistence::Temporary(_), Persistence::Temporary(_)) => return Ok(target),
        (Persistence::Permanent, _) => "permanent tables may reference only permanent",
        (Persistence::Unlogged, _) => "unlogged tables may reference only permanent or unlogged",
        (Persistence::Temporary(_), _) => "temporary tables may reference only temporary",
    };
    Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, format!("constraints on {rule} tables")))
}

fn referenced_columns(target: &TableDescriptor, names: &[Name]) -> SqlResult<Vec<ColumnId>> {
    if !names.is_empty() {
        return find_key_columns(target, names);
    }
    let Some(index) = target.indexes.iter().find(|index| index.primary) else {
        let message = format!("there is no primary key for referenced table \"{}\"", target.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
    };
    if index.deferrable {
        let message = format!("cannot use a deferrable primary key for referenced table \"{}\"", target.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Ok(index.columns.iter().map(|part| part.column).collect())
}

fn find_key_columns(table: &TableDescriptor, names: &[Name]) -> SqlResult<Vec<ColumnId>> {
    let find = |name: &Name| {
        let column = table.column_named(name.as_str()).map(|column| column.id);
        column.ok_or_else(|| {
            SqlError::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{name}\" referenced in foreign key constraint does not exist"),
            )
        })
    };
    names.iter().map(find).collect()
}

fn delete_set_columns(table: &TableDescriptor, key: &[ColumnId], names: &[Name]) -> SqlResult<Vec<ColumnId>> {
    let mut columns = Vec::new();
    for (id, name) in find_key_columns(table, names)?.into_iter().zip(names) {
        if !key.contains(&id) {
            let message = format!("column \"{name}\" referenced in ON DELETE SET action must be part of foreign key");
            return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
        }
        if !columns.contains(&id) {
            columns.push(id);
        }
    }
    Ok(columns)
}

fn check_unique(target: &TableDescriptor, columns: &[ColumnId], has_period: bool) -> SqlResult<()> {
    let distinct: BTreeSet<ColumnId> = columns.iter().copied().collect();
    if distinct.len() != columns.len() {
        return Err(SqlError::new(
            sqlstate::INVALID_FOREIGN_KEY,
            "foreign key referenced-columns list must not contain duplicates",
        ));
    }
    // Parents are looked up in the index, which must not find a row that the column's own collation tells apart.
    let mut collations =
        target.unique_index_on(columns).into_iter().flat_map(|index| &index.columns).filter_map(|part| part.collation);
    if collations.any(|oid| !types::Collation::from_oid(oid).is_deterministic()) {
        return Err(SqlError::not_supported(
            "a foreign key to an index with a nondeterministic collation that its column lacks",
        ));
    }
    let is_temporal = target.temporal_key_on(columns).is_some();
    let has_key = if has_period { is_temporal } else { target.unique_index_on(columns).is_some() };
    if has_key {
        return Ok(());
    }
    if is_temporal {
        let message = "foreign key must use PERIOD when referencing a primary key using WITHOUT OVERLAPS";
        return Err(SqlError::new(sqlstate::INVALID_FOREIGN_KEY, message));
    }
    let covers =
        |index: &IndexDescriptor| index.columns.iter().map(|part| part.column).collect::<BTreeSet<_>>() == distinct;
    if target.indexes.iter().any(|index| index.unique && index.deferrable && covers(index)) {
        let message = format!("cannot use a deferrable unique constraint for referenced table \"{}\"", target.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    Err(SqlError::new(
        sqlstate::INVALID_FOREIGN_KEY,
        format!("there is no unique constraint matching given keys for referenced table \"{}\"", target.name),
    ))
}

/// No action may assign to a generated column, and a key with a PERIOD has none.
fn check_actions(table: &TableDescriptor, columns: &[ColumnId], references: &References) -> SqlResult<()> {
    use ReferentialAction::{Cascade, NoAction, SetDefault, SetNull};
    for (event, action) in [("ON UPDATE", references.on_update), ("ON DELETE", references.on_delete)] {
        if references.period && action != NoAction {
            let message = format!("unsupported {event} action for foreign key constraint using PERIOD");
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
    }
    if columns.iter().filter_map(|id| table.column(*id)).all(|column| column.generated.is_none()) {
        return Ok(());
    }
    let event = match (references.on_update, references.on_delete) {
        (Cascade | SetNull | SetDefault, _) => "ON UPDATE",
        (_, SetNull | SetDefault) => "ON DELETE",
        _ => return Ok(()),
    };
    Err(SqlError::new(
        sqlstate::SYNTAX_ERROR,
        format!("invalid {event} action for foreign key constraint containing generated column"),
    ))
}

pub fn choose_name(editor: &Editor<'_>, table: &TableDescriptor, columns: &[ColumnId]) -> String {
    let columns = columns.iter().filter_map(|id| table.column(*id)).map(|column| column.name.as_str());
    names::choose_constraint(&editor.catalog, table, Some(&names::join_columns(columns)), "fkey")
}

/// The referencing and referenced columns that only a user-defined cast can make comparable.
pub fn pairs_needing_casts<'t>(
    table: &'t TableDescriptor,
    key: &ForeignKeyDescriptor,
    target: &'t TableDescriptor,
) -> Vec<(&'t ColumnDescriptor, &'t ColumnDescriptor)> {
    let pairs = key.columns.iter().zip(&key.target_columns);
    let pairs = pairs.filter_map(|(own, theirs)| table.column(*own).zip(target.column(*theirs)));
    pairs.filter(|(own, theirs)| needs_user_cast(own.ty, theirs.ty)).collect()
}

/// Fails with 42P21 unless both sides of the key agree on which values are equal.
fn check_collations(table: &TableDescriptor, key: &ForeignKeyDescriptor, target: &TableDescriptor) -> SqlResult<()> {
    let pairs = key.columns.iter().zip(&key.target_columns);
    let mut pairs = pairs.filter_map(|(own, theirs)| table.column(*own).zip(target.column(*theirs)));
    let Some((own, theirs)) =
        pairs.find(|(own, theirs)| own.ty.for_equality().collation != theirs.ty.for_equality().collation)
    else {
        return Ok(());
    };
    let message = format!("foreign key constraint \"{}\" cannot be implemented", key.name);
    let detail = format!(
        "Key columns \"{}\" and \"{}\" have different collations, and one is nondeterministic.",
        own.name, theirs.name
    );
    Err(SqlError::new(sqlstate::COLLATION_MISMATCH, message).with_detail(detail))
}

/// Fails with 42804 unless each column can reference its counterpart.
pub fn check_comparable(
    editor: &Editor<'_>,
    table: &TableDescriptor,
    key: &ForeignKeyDescriptor,
    target: &TableDescriptor,
) -> SqlResult<()> {
    if editor.path.version >= catalog::ServerVersion::V18 {
        check_collations(table, key, target)?;
    }
    let pairs = pairs_needing_casts(table, key, target);
    if pairs.is_empty() {
        return Ok(());
    }
    let mut pairs = pairs.into_iter();
    let Some((own, theirs)) =
        pairs.find(|(own, theirs)| !editor.binder().can_convert(own.ty.oid, theirs.ty.oid, CastContext::Implicit))
    else {
        // A cast runs as the owner of the referencing table, so the owner of the referenced one may not choose it.
        return editor.current_role().require_owner(table.owner, || format!("table {}", table.name));
    };
    let [own_type, their_type] = [own, theirs].map(|column| editor.lookup().type_name(column.declared_type().oid));
    Err(SqlError::new(
        sqlstate::DATATYPE_MISMATCH,
        format!("foreign key constraint \"{}\" cannot be implemented", key.name),
    )
    .with_detail(format!(
        "Key columns \"{}\" and \"{}\" are of incompatible types: {own_type} and {their_type}.",
        own.name, theirs.name
    )))
}
