//! PARTITION OF, ATTACH PARTITION and DETACH PARTITION.

use std::collections::BTreeSet;

use catalog::{ObjectId, PartitionScheme, RelationKind, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, ColumnConstraint, ColumnConstraintKind, ObjectKind, ObjectName, PartitionColumn};
use types::Oid;

use crate::editor::kinds;
use crate::relation::partitions::add_missing_columns;
use crate::relation::{columns, generated, inheritance, not_null, partitions, proof, rewrite};
use crate::removal::cascade;
use crate::table::derived_keys;
use crate::table::partition::bound;
use crate::{Editor, table};

pub fn parent_named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Table> {
    let parent = editor.lookup().user_relation(name)?;
    match parent.kind {
        RelationKind::Partitioned(_) => Ok(parent),
        RelationKind::Table { .. } => {
            Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, format!("\"{}\" is not partitioned", parent.name)))
        }
        _ => Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("inherited relation \"{}\" is not a table or foreign table", parent.name),
        )),
    }
}

/// Gives a new partition the columns of its parent, with the constraints that it adds to them.
pub async fn copy_columns(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    parent: &TableDescriptor,
    additions: &[PartitionColumn],
) -> SqlResult<()> {
    check_persistence(parent, table, "create")?;
    add_missing_columns(editor, table, parent)?;
    let mut seen = BTreeSet::new();
    for addition in additions {
        if !seen.insert(addition.name.as_str()) {
            let message = format!("column \"{}\" specified more than once", addition.name);
            return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
        }
        let Some(column) = table.column_named(addition.name.as_str()) else {
            let message = format!("column \"{}\" does not exist", addition.name);
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
        };
        let is_computed = |it: &ColumnConstraint| {
            matches!(it.kind, ColumnConstraintKind::Identity { .. })
                || matches!(it.kind, ColumnConstraintKind::Generated { .. }) && column.generated.is_none()
        };
        if addition.constraints.iter().any(is_computed) {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "identity and generated columns are not supported on partitions",
            ));
        }
        columns::apply_constraints(editor, table, column.id, &addition.constraints).await?;
        generated::add(editor, table, &addition.name, &addition.constraints)?;
    }
    Ok(())
}

pub async fn attach(
    editor: &mut Editor<'_>,
    parent: &Table,
    name: &ObjectName,
    bound: &ast::PartitionBound,
) -> SqlResult<()> {
    check_partitioned(parent)?;
    let table = kinds::relation(editor, ObjectKind::Table, name)?;
    if table.partition_of.is_some() {
        let message = format!("\"{}\" is already a partition", table.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    if !table.inherits.is_empty() || table.stores_rows() && inheritance::has_children(editor, &table) {
        let role = if table.inherits.is_empty() { "parent" } else { "child" };
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot attach inheritance {role} as partition"),
        ));
    }
    check_persistence(parent, &table, "attach")?;
    check_columns(parent, &table)?;
    if editor.path.version >= catalog::ServerVersion::V18
        && let Some(column) = table.visible_columns().find(|column| column.identity.is_some())
    {
        let message =
            format!("table \"{}\" being attached contains an identity column \"{}\"", table.name, column.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("The new partition may not contain an identity column."));
    }
    inheritance::check_child(editor, parent, &table)?;
    // The not-null constraints that the parent has too become inherited ones.
    let mut changed = TableDescriptor::clone(&table);
    for check in &mut changed.checks {
        if check.not_null_column().is_some_and(|id| not_null::is_flagged(parent, table.column_name(id))) {
            check.inherited = true;
        }
    }
    if changed != *table {
        editor.save_table(changed);
    }
    link(editor, parent.oid, table.oid, bound).await
}

/// Makes a saved table a partition, and checks that its rows and those of the default partition are where they belong.
pub async fn link(editor: &mut Editor<'_>, parent: Oid, table: Oid, written: &ast::PartitionBound) -> SqlResult<()> {
    let mut partition = editor.edit_table(table);
    let bound = Box::pin(bound::bind(editor, &editor.table(parent), &partition.name, written)).await?;
    let default = editor.table(parent).partition_scheme().and_then(PartitionScheme::default_partition);
    editor.lock_with_dependents(ObjectId::Relation(parent));
    partitions::add(editor, parent, &mut partition, bound);
    editor.save_table(partition);
    table::alter::adopt(editor, table).await?;
    derived_keys::follow_attach(editor, parent).await?;
    validate(editor, table).await?;
    let Some(default) = default else { return Ok(()) };
    validate(editor, default).await.map_err(|error| match error.state() {
        sqlstate::CHECK_VIOLATION => {
            let default = &editor.table(default).name;
            SqlError::new(
                sqlstate::CHECK_VIOLATION,
                format!(
                    "updated partition constraint for default partition \"{default}\" would be violated by some row"
                ),
            )
        }
        _ => error,
    })
}

async fn validate(editor: &mut Editor<'_>, partition: Oid) -> SqlResult<()> {
    let partition = editor.table(partition);
    for member in partitions::tree(editor, &partition) {
        rewrite::keep_rows(editor, &member);
        rewrite::abort_stale_writers(editor, member.oid);
    }
    editor.flush().await?;
    let context = editor.executor();
    for member in partitions::tree(editor, &editor.table(partition.oid)) {
        // The plan of a validation examines all partitions.
        if member.stores_rows()
            && !proof::is_within_bounds(editor, &member)
            && !rewrite::is_empty(editor, &member).await?
        {
            let _as_owner = rewrite::run_as_owner(editor, &author_of_keys(editor, &member));
            executor::verify::validate_partition(&context, &member).await?;
        }
    }
    Ok(())
}

/// The ancestor as whose owner a partition's keys are computed: the nearest one that no superuser owns, or else its parent.
fn author_of_keys(editor: &Editor<'_>, partition: &Table) -> Table {
    let parent_of = |table: &Table| table.partition_of.map(|parent| editor.table(parent));
    let ancestors = std::iter::successors(parent_of(partition), parent_of);
    ancestors.min_by_key(|table| editor.catalog.is_superuser(table.owner)).unwrap_or_else(|| partition.clone())
}

/// The table keeps its indexes and constraints as its own, and loses the triggers that it inherited.
pub async fn detach(editor: &mut Editor<'_>, parent: &Table, name: &ObjectName, concurrently: bool) -> SqlResult<()> {
    check_partitioned(parent)?;
    if concurrently && parent.partition_scheme().and_then(PartitionScheme::default_partition).is_some() {
        return Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "cannot detach partitions concurrently when a default partition exists",
        ));
    }
    let old = editor.lookup().user_relation(name)?;
    if old.partition_of != Some(parent.oid) {
        let message = format!("relation \"{}\" is not a partition of relation \"{}\"", old.name, parent.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
    }
    partitions::remove(editor, parent.oid, &old);
    let mut table = TableDescriptor { partition_of: None, own_bound: None, ..TableDescriptor::clone(&old) };
    table.indexes.iter_mut().for_each(|index| index.parent = None);
    table.checks.iter_mut().for_each(|check| check.inherited = false);
    table.foreign_keys.iter_mut().filter(|key| !old.is_derived_key(key)).for_each(|key| key.parent = None);
    editor.save_table(table);
    let inherited = old.triggers.iter().filter(|trigger| trigger.parent.is_some());
    let inherited: Vec<ObjectId> =
        inherited.map(|trigger| ObjectId::Trigger { table: old.oid, trigger: trigger.oid }).collect();
    cascade::drop_silently(editor, &inherited)?;
    derived_keys::follow_detach(editor, parent, &old).await
}

fn check_partitioned(table: &TableDescriptor) -> SqlResult<()> {
    match table.partition_scheme() {
        Some(_) => Ok(()),
        None => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("table \"{}\" is not partitioned", table.name),
        )),
    }
}

fn check_persistence(parent: &TableDescriptor, table: &TableDescriptor, verb: &str) -> SqlResult<()> {
    let [own, other] = [table, parent].map(|it| if it.is_temporary() { "temporary" } else { "permanent" });
    if own != other {
        let message = format!("cannot {verb} a {own} relation as partition of {other} relation \"{}\"", parent.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    Ok(())
}

fn check_columns(parent: &TableDescriptor, table: &TableDescriptor) -> SqlResult<()> {
    let child = &table.name;
    if let Some(extra) = table.visible_columns().find(|column| parent.column_named(&column.name).is_none()) {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("table \"{child}\" contains column \"{}\" not found in parent \"{}\"", extra.name, parent.name),
        )
        .with_detail("The new partition may contain only the columns present in parent."));
    }
    Ok(())
}
