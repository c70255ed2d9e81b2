//! CREATE TABLE.

use catalog::{Persistence, RelationKind, Table, TableDescriptor};
use keyspace::IndexId;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    ColumnConstraint, ColumnConstraintKind, CreateTable, Name, TableConstraint, TableConstraintKind, TableElement,
    TableStorage,
};

use crate::editor::creation::Destination;
use crate::editor::{creation, storage};
use crate::relation::checks::CheckSpec;
use crate::relation::index::spec::IndexSpec;
use crate::relation::index::{define, spec};
use crate::relation::{checks, columns, foreign_keys, generated, inheritance, not_null, tenant_layout};
use crate::table::like::LikeSource;
use crate::table::partition::{attach, scheme};
use crate::table::{alter, derived_keys, parents};
use crate::{Editor, options};

pub async fn create(editor: &mut Editor<'_>, create: &CreateTable) -> SqlResult<()> {
    let destination = creation::destination(editor, &create.name, create.persistence).await?;
    if creation::skips_existing(editor, destination.schema, create.name.name.as_str(), create.if_not_exists)? {
        return Ok(());
    }
    let kind = match &create.partition_by {
        Some(clause) => RelationKind::Partitioned(scheme::without_key(clause)?),
        None => RelationKind::Table { storage: storage::allocate(editor).await? },
    };
    let mut table = start(editor, destination, &create.name.name, kind, &create.storage).await?;
    let parent = create.partition_of.as_ref().map(|clause| attach::parent_named(editor, &clause.parent)).transpose()?;
    if let Some((parent, clause)) = parent.as_ref().zip(create.partition_of.as_ref()) {
        attach::copy_columns(editor, &mut table, parent, &clause.columns).await?;
    }
    let ambiguous = parents::copy_columns(editor, &mut table, &create.inherits)?;
    let sources = add_columns(editor, &mut table, &create.elements).await?;
    parents::check_resolved(&table, create, &ambiguous)?;
    if let Some(clause) = &create.partition_by {
        scheme::set_key(editor, &mut table, clause)?;
    }
    add_constraints(editor, &mut table, create, &sources).await?;
    let all_parents: Vec<Table> =
        table.inherits.iter().map(|oid| editor.table(*oid)).chain(parent.iter().cloned()).collect();
    for (column, naming) in own_not_nulls(&table, create, &sources, &all_parents) {
        not_null::declare_own(editor, &mut table, &column, naming).await?;
    }
    options::colocation::check_keys(editor, &table, &create.storage.options)?;
    if parent.is_none() {
        tenant_layout::follow_definition(editor, &mut table, true)?;
    }
    let table = finish(editor, table);
    for source in &sources {
        source.copy_comments(editor, &table);
        source.copy_statistics(editor, &table).await?;
    }
    derived_keys::update(editor, table.oid).await?;
    if !table.inherits.is_empty() {
        table.inherits.iter().for_each(|parent| inheritance::add_child(editor, *parent, &table));
        Box::pin(alter::adopt(editor, table.oid)).await?;
    }
    match parent.zip(create.partition_of.as_ref()) {
        Some((parent, clause)) => attach::link(editor, parent.oid, table.oid, &clause.bound).await,
        None => Ok(()),
    }
}

/// A table or materialized view without columns, with its storage clauses applied.
pub async fn start(
    editor: &Editor<'_>,
    mut destination: Destination,
    name: &Name,
    kind: RelationKind,
    storage: &TableStorage,
) -> SqlResult<TableDescriptor> {
    if let Some(action) = storage.on_commit {
        let Persistence::Temporary(on_commit) = &mut destination.persistence else {
            return Err(SqlError::new(
                sqlstate::INVALID_TABLE_DEFINITION,
                "ON COMMIT can only be used on temporary tables",
            ));
        };
        *on_commit = action;
    }
    options::check_table_access_method(storage.access_method.as_ref())?;
    options::check_tablespace(storage.tablespace.as_ref())?;
    let options = options::table::of_table(&kind, destination.persistence, &storage.options)?;
    let mut table =
        TableDescriptor { options, ..creation::new_relation(editor, &destination, name.as_str(), kind).await? };
    options::colocation::declare(editor, &mut table, &storage.options)?;
    Ok(table)
}

/// Saves a new table. Without a primary key, its rows are stored under a hidden row id.
pub fn finish(editor: &mut Editor<'_>, mut table: TableDescriptor) -> Table {
    if table.index(IndexId::PRIMARY).is_none() {
        table.add_row_id();
    }
    editor.save_table(table)
}

/// Returns the LIKE clauses, whose constraints and indexes are still to be copied.
async fn add_columns<'a>(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    elements: &'a [TableElement],
) -> SqlResult<Vec<LikeSource<'a>>> {
    let (mut sources, mut definitions) = (Vec::new(), Vec::new());
    for element in elements {
        match element {
            TableElement::Column(column) => {
                columns::add(editor, table, column).await?;
                definitions.push(column);
            }
            TableElement::Like { table: name, options } => {
                let source = LikeSource::new(editor, name, options)?;
                source.copy_columns(editor, table).await?;
                sources.push(source);
            }
            TableElement::Constraint(_) => {}
        }
    }
    definitions.iter().try_for_each(|column| generated::add(editor, table, &column.name, &column.constraints))?;
    Ok(sources)
}

/// The constraints of a column or of the table, in the order in which they were written.
#[derive(Clone, Copy)]
enum Constraints<'a> {
    Column(&'a Name, &'a [ColumnConstraint]),
    Table(&'a TableConstraint),
}

fn constraints_of(create: &CreateTable) -> Vec<Constraints<'_>> {
    let inherited = create.partition_of.iter().flat_map(|clause| &clause.columns);
    let own = create.elements.iter().filter_map(|element| match element {
        TableElement::Column(column) => Some(Constraints::Column(&column.name, &column.constraints)),
        TableElement::Constraint(constraint) => Some(Constraints::Table(constraint)),
        TableElement::Like { .. } => None,
    });
    inherited.map(|column| Constraints::Column(&column.name, &column.constraints)).chain(own).collect()
}

/// The columns that are NOT NULL both in a parent and by the statement itself.
fn own_not_nulls(
    table: &TableDescriptor,
    create: &CreateTable,
    sources: &[LikeSource<'_>],
    parents: &[Table],
) -> Vec<(String, not_null::OwnName)> {
    let (all, mut found) = (constraints_of(create), Vec::new());
    let implies_not_null = |it: &ColumnConstraint| {
        matches!(it.kind, ColumnConstraintKind::NotNull { .. } | ColumnConstraintKind::Identity { .. })
    };
    for own in table.visible_columns().filter(|it| parents.iter().any(|parent| not_null::is_flagged(parent, &it.name)))
    {
        let is_written = all.iter().any(|constraints| match *constraints {
            Constraints::Column(name, list) => name.text == own.name && list.iter().any(implies_not_null),
            Constraints::Table(constraint) => {
                matches!(&constraint.kind, TableConstraintKind::NotNull { column, .. } if column.text == own.name)
            }
        });
        let mut keys = table.indexes.iter().filter(|index| index.primary);
        if sources.iter().any(|source| source.forbids_null(&own.name)) {
            found.push((own.name.clone(), not_null::OwnName::Listed));
        } else if is_written || keys.any(|key| key.columns.iter().any(|part| part.column == own.id)) {
            found.push((own.name.clone(), not_null::OwnName::Generated));
        }
    }
    found
}

/// Foreign keys come last, because they can reference the table's own keys.
async fn add_constraints(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    create: &CreateTable,
    sources: &[LikeSource<'_>],
) -> SqlResult<()> {
    let all = constraints_of(create);
    let mut indexes = Vec::new();
    for constraints in &all {
        match *constraints {
            Constraints::Column(name, constraints) => {
                checks::add_of_column(editor, table, constraints).await?;
                indexes.extend(IndexSpec::of_column(name, constraints));
            }
            Constraints::Table(constraint) => match &constraint.kind {
                TableConstraintKind::Check { condition, no_inherit } => {
                    checks::add(editor, table, condition, CheckSpec::of(constraint, *no_inherit, true)).await?;
                }
                TableConstraintKind::UsingIndex { .. } => {
                    return Err(SqlError::new(
                        sqlstate::FEATURE_NOT_SUPPORTED,
                        "cannot use an existing index in CREATE TABLE",
                    ));
                }
                _ => indexes.extend(IndexSpec::of_constraint(constraint)),
            },
        }
    }
    for spec in spec::distinct(indexes) {
        define::add(editor, table, &spec, false).await?;
    }
    for source in sources {
        source.copy_constraints(editor, table).await?;
    }
    for constraints in all.iter().copied() {
        match constraints {
            Constraints::Column(name, constraints) => {
                foreign_keys::add_of_column(editor, table, name, constraints).await?
            }
            Constraints::Table(TableConstraint {
                name,
                kind: TableConstraintKind::ForeignKey { columns, references },
                deferral,
                enforced,
                ..
            }) => {
                foreign_keys::add(editor, table, name.as_ref(), columns, references, *deferral, *enforced).await?;
            }
            Constraints::Table(_) => {}
        }
    }
    add_not_null_constraints(editor, table, &all).await
}

async fn add_not_null_constraints(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    all: &[Constraints<'_>],
) -> SqlResult<()> {
    for constraints in all {
        match *constraints {
            Constraints::Column(name, constraints) => not_null::add_of_column(editor, table, name, constraints).await?,
            Constraints::Table(constraint) => {
                if let TableConstraintKind::NotNull { column, no_inherit } = &constraint.kind {
                    not_null::add(editor, table, column.as_str(), CheckSpec::of(constraint, *no_inherit, true)).await?;
                }
            }
        }
    }
    not_null::reconcile(table);
    Ok(())
}
