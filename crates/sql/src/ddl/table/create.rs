//! CREATE TABLE.

use crate::ddl::Editor;
use crate::ddl::options;
use crate::ddl::table::columns;
use crate::ddl::table::constraints::{self, KeySpec};
use crate::ddl::table::like;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{DescriptorKind, RelationKind, Table, TableDescriptor};
use syntax::ast::{
    ColumnConstraintKind, ColumnDefinition, CreateTable, Name, ObjectName, Persistence, TableConstraint,
    TableConstraintKind, TableElement, TableStorage,
};

pub async fn create(editor: &mut Editor<'_>, create: &CreateTable) -> SqlResult<()> {
    if create.partition_by.is_some() || create.partition_of.is_some() {
        return Err(SqlError::not_supported("partitioning"));
    }
    if !create.inherits.is_empty() {
        return Err(SqlError::not_supported("INHERITS"));
    }
    let Some(mut table) =
        start(editor, &create.name, create.if_not_exists, create.persistence, &create.storage).await?
    else {
        return Ok(());
    };
    for element in &create.elements {
        match element {
            TableElement::Column(column) => {
                columns::add(editor, &mut table, column).await?;
            }
            TableElement::Like { table: source, options } => {
                like::copy(editor, &mut table, source, options).await?;
            }
            TableElement::Constraint(_) => {}
        }
    }
    add_constraints(editor, &mut table, &create.elements).await?;
    finish(editor, table);
    Ok(())
}

/// Validates the storage clauses of a new table, and returns the parameters that its descriptor keeps.
fn storage_options(storage: &TableStorage) -> SqlResult<Vec<(String, String)>> {
    options::check_table_access_method(storage.access_method.as_ref())?;
    options::check_tablespace(storage.tablespace.as_ref())?;
    options::of_table(&storage.options)
}

/// A table without columns, unless one of that name is there and may be.
pub async fn start(
    editor: &mut Editor<'_>,
    name: &ObjectName,
    if_not_exists: bool,
    persistence: Persistence,
    storage: &TableStorage,
) -> SqlResult<Option<TableDescriptor>> {
    if persistence == Persistence::Temporary {
        return Err(SqlError::not_supported("a temporary table"));
    }
    if storage.on_commit.is_some() {
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            "ON COMMIT can only be used on temporary tables",
        ));
    }
    let schema = editor.creation_schema(name)?;
    let name = &name.name.text;
    if if_not_exists && editor.catalog.name_in(schema, name).is_some() {
        editor.notice(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists, skipping"));
        return Ok(None);
    }
    editor.check_free(schema, name)?;
    editor.rely_on((DescriptorKind::Schema, schema));
    let kind = RelationKind::Table { storage: editor.table_storage().await? };
    let mut table = TableDescriptor::empty(editor.oid().await?, editor.database(), schema, name, kind);
    table.owner = editor.cx.user;
    table.options = storage_options(storage)?;
    Ok(Some(table))
}

/// A table without a primary key keeps its rows under a hidden row id.
pub fn finish(editor: &mut Editor<'_>, mut table: TableDescriptor) -> Table {
    if !table.indexes.iter().any(|index| index.primary) {
        table.add_row_id();
    }
    editor.save_table(table)
}

/// Keys first, then checks, then references: a table may refer to its own key.
async fn add_constraints(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    elements: &[TableElement],
) -> SqlResult<()> {
    for spec in distinct_keys(elements.iter().flat_map(key_specs).collect()) {
        constraints::add_key(editor, table, spec, false).await?;
    }
    for element in elements {
        match element {
            TableElement::Column(column) => add_column_checks(editor, table, column).await?,
            TableElement::Constraint(constraint) => add_table_check(editor, table, constraint).await?,
            TableElement::Like { .. } => {}
        }
    }
    for element in elements {
        match element {
            TableElement::Column(column) => add_column_references(editor, table, column, true).await?,
            TableElement::Constraint(constraint) => add_table_reference(editor, table, constraint, true).await?,
            TableElement::Like { .. } => {}
        }
    }
    Ok(())
}

fn key_specs(element: &TableElement) -> Vec<KeySpec<'_>> {
    match element {
        TableElement::Column(column) => column_keys(column),
        TableElement::Constraint(constraint) => table_key(constraint).into_iter().collect(),
        TableElement::Like { .. } => Vec::new(),
    }
}

pub fn column_keys(column: &ColumnDefinition) -> Vec<KeySpec<'_>> {
    let mut keys = Vec::new();
    for constraint in &column.constraints {
        let (primary, nulls_not_distinct, options) = match &constraint.kind {
            ColumnConstraintKind::PrimaryKey { options } => (true, false, options),
            ColumnConstraintKind::Unique { nulls_not_distinct, options } => (false, *nulls_not_distinct, options),
            _ => continue,
        };
        keys.push(KeySpec {
            name: constraint.name.as_ref(),
            primary,
            columns: vec![column.name.as_str()],
            include: Vec::new(),
            nulls_not_distinct,
            options,
            tablespace: constraint.tablespace.as_ref(),
            deferral: constraint.deferral,
        });
    }
    keys
}

pub fn table_key(constraint: &TableConstraint) -> Option<KeySpec<'_>> {
    let (primary, columns, include, nulls_not_distinct, options) = match &constraint.kind {
        TableConstraintKind::PrimaryKey { columns, include, options } => (true, columns, include, false, options),
        TableConstraintKind::Unique { columns, include, nulls_not_distinct, options } => {
            (false, columns, include, *nulls_not_distinct, options)
        }
        _ => return None,
    };
    Some(KeySpec {
        name: constraint.name.as_ref(),
        primary,
        columns: columns.iter().map(Name::as_str).collect(),
        include: include.iter().map(Name::as_str).collect(),
        nulls_not_distinct,
        options,
        tablespace: constraint.tablespace.as_ref(),
        deferral: constraint.deferral,
    })
}

/// The keys of one definition, primary key first. As in PostgreSQL, a UNIQUE that repeats an earlier key
/// (`a int PRIMARY KEY UNIQUE`) is dropped, and gives that key its name if it has none.
pub fn distinct_keys(mut specs: Vec<KeySpec<'_>>) -> Vec<KeySpec<'_>> {
    specs.sort_by_key(|spec| !spec.primary);
    let mut keys: Vec<KeySpec<'_>> = Vec::new();
    for spec in specs {
        let repeated = keys.iter_mut().find(|key| {
            !spec.primary
                && key.columns == spec.columns
                && key.include == spec.include
                && key.nulls_not_distinct == spec.nulls_not_distinct
                && key.deferral.deferrable == spec.deferral.deferrable
        });
        match repeated {
            Some(key) => key.name = key.name.or(spec.name),
            None => keys.push(spec),
        }
    }
    keys
}

pub async fn add_column_checks(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    column: &ColumnDefinition,
) -> SqlResult<()> {
    for constraint in &column.constraints {
        if let ColumnConstraintKind::Check { condition, .. } = &constraint.kind {
            constraints::add_check(editor, table, constraint.name.as_ref(), condition, true).await?;
        }
    }
    Ok(())
}

async fn add_table_check(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    constraint: &TableConstraint,
) -> SqlResult<()> {
    match &constraint.kind {
        TableConstraintKind::Check { condition, .. } => {
            constraints::add_check(editor, table, constraint.name.as_ref(), condition, true).await?;
            Ok(())
        }
        TableConstraintKind::Exclude(_) => Err(SqlError::not_supported("an exclusion constraint")),
        TableConstraintKind::UsingIndex { .. } => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "cannot use an existing index in CREATE TABLE"))
        }
        _ => Ok(()),
    }
}

pub async fn add_column_references(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    column: &ColumnDefinition,
    validated: bool,
) -> SqlResult<()> {
    for constraint in &column.constraints {
        if let ColumnConstraintKind::References(references) = &constraint.kind {
            let (name, columns) = (constraint.name.as_ref(), [column.name.as_str()]);
            let deferral = constraint.deferral;
            constraints::add_foreign_key(editor, table, name, &columns, references, deferral, validated).await?;
        }
    }
    Ok(())
}

async fn add_table_reference(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    constraint: &TableConstraint,
    validated: bool,
) -> SqlResult<()> {
    if let TableConstraintKind::ForeignKey { columns, references } = &constraint.kind {
        let columns: Vec<&str> = columns.iter().map(Name::as_str).collect();
        let (name, deferral) = (constraint.name.as_ref(), constraint.deferral);
        constraints::add_foreign_key(editor, table, name, &columns, references, deferral, validated).await?;
    }
    Ok(())
}
