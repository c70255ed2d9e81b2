//! Keys, checks and references: made parts of a table's descriptor. ALTER TABLE validates existing rows.

use std::collections::BTreeSet;

use expr::casts::CastContext;
use expr::{Oid, SqlType, types};
use keyspace::IndexId;

use crate::ddl::Editor;
use crate::ddl::editor::no_relation;
use crate::ddl::names;
use crate::ddl::object::dependencies::unique_index_on;
use crate::ddl::options;
use crate::ddl::options::index as index_options;
use crate::ddl::table::columns;
use crate::ddl::text;
use crate::ddl::time_literals;
use crate::ddl::walk;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{
    CheckDescriptor, ColumnId, DescriptorKind, ForeignKeyDescriptor, IndexColumn, IndexDescriptor, IndexState,
    RelationKind, SystemColumn, Table, TableDescriptor,
};
use syntax::ast::{self, Deferral, Name, ObjectName, References, Setting, SourceExpr};

/// A PRIMARY KEY or UNIQUE constraint as written.
pub struct KeySpec<'a> {
    pub name: Option<&'a Name>,
    pub primary: bool,
    pub columns: Vec<&'a str>,
    pub include: Vec<&'a str>,
    pub nulls_not_distinct: bool,
    pub options: &'a [Setting],
    pub tablespace: Option<&'a Name>,
    pub deferral: Deferral,
}

impl<'a> KeySpec<'a> {
    /// An unnamed key on the columns of an existing index.
    pub fn like(table: &'a TableDescriptor, index: &IndexDescriptor, options: &'a [Setting]) -> KeySpec<'a> {
        let name_of = |id: ColumnId| table.column(id).map(|column| column.name.as_str());
        KeySpec {
            name: None,
            primary: index.primary,
            columns: index.columns.iter().filter_map(|key| name_of(key.column)).collect(),
            include: index.include.iter().copied().filter_map(name_of).collect(),
            nulls_not_distinct: false,
            options,
            tablespace: None,
            deferral: Deferral::default(),
        }
    }
}

/// PostgreSQL's limit on the columns of an index or a foreign key.
const KEY_COLUMNS_MAX: usize = 32;

pub fn check_index_width(columns: usize) -> SqlResult<()> {
    if columns > KEY_COLUMNS_MAX {
        return Err(SqlError::new(
            sqlstate::TOO_MANY_COLUMNS,
            format!("cannot use more than {KEY_COLUMNS_MAX} columns in an index"),
        ));
    }
    Ok(())
}

pub fn check_not_system_column(name: &str) -> SqlResult<()> {
    match SystemColumn::named(name) {
        Some(_) => {
            Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "index creation on system columns is not supported"))
        }
        None => Ok(()),
    }
}

/// Adds the constraint with its index. A primary key becomes the index that holds the rows, in place of the one on the
/// hidden row id; if rows exist, the caller moves them, or builds the index.
pub async fn add_key(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    spec: KeySpec<'_>,
    has_rows: bool,
) -> SqlResult<IndexId> {
    if spec.deferral.deferrable {
        return Err(SqlError::not_supported("a deferrable unique constraint"));
    }
    if spec.nulls_not_distinct {
        return Err(SqlError::not_supported("NULLS NOT DISTINCT"));
    }
    if spec.primary && table.indexes.iter().any(|index| index.primary) {
        let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    options::check_tablespace(spec.tablespace)?;
    check_index_width(spec.columns.len() + spec.include.len())?;
    let shards = index_options::shards(editor, spec.options).await?;
    let what = if spec.primary { "primary key constraint" } else { "unique constraint" };
    let keys = key_columns(table, &spec.columns, what)?;
    let include = included_columns(table, &spec.include)?;
    let name = key_name(editor, table, &spec)?;
    let (oid, constraint) = (editor.oid().await?, editor.oid().await?);
    if spec.primary {
        for column in &keys {
            columns::column_mut(table, *column).not_null = true;
        }
    }
    let columns = keys.into_iter().map(|column| IndexColumn { column, descending: false, nulls_first: false });
    let mut index = IndexDescriptor {
        id: IndexId::PRIMARY,
        oid,
        name,
        unique: true,
        primary: spec.primary,
        columns: columns.collect(),
        include,
        constraint: Some(constraint),
        state: IndexState::Public,
        shards,
    };
    if spec.primary {
        set_primary(table, index);
        return Ok(IndexId::PRIMARY);
    }
    index.id = index_id(editor, table, has_rows).await?;
    let id = index.id;
    table.indexes.push(index);
    Ok(id)
}

/// The index holds the rows from now on; a hidden row id is no longer needed.
fn set_primary(table: &mut TableDescriptor, index: IndexDescriptor) {
    table.columns.retain(|column| !column.hidden);
    match table.indexes.first_mut().filter(|first| first.id == IndexId::PRIMARY) {
        Some(first) => *first = index,
        None => table.indexes.insert(0, index),
    }
    table.next_index = table.next_index.max(IndexId(IndexId::PRIMARY.0 + 1));
}

/// The id of a new index. Where rows exist it is one that no other index, not even one whose CREATE INDEX failed, ever
/// has: entries are then written ahead of the commit. Otherwise a small number will do, and makes short keys.
pub async fn index_id(editor: &Editor<'_>, table: &mut TableDescriptor, has_rows: bool) -> SqlResult<IndexId> {
    let id = table.next_index.max(IndexId(IndexId::PRIMARY.0 + 1));
    // The two kinds do not meet: storage ids begin there.
    if has_rows || id.0 >= keyspace::FIRST_USER_TABLE.0 {
        return Ok(IndexId(editor.storage().await?.0));
    }
    table.next_index = IndexId(id.0 + 1);
    Ok(id)
}

fn key_columns(table: &TableDescriptor, names: &[&str], what: &str) -> SqlResult<Vec<ColumnId>> {
    let mut keys = Vec::with_capacity(names.len());
    for name in names {
        let Some(column) = table.column_named(name) else {
            check_not_system_column(name)?;
            return Err(SqlError::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{name}\" named in key does not exist"),
            ));
        };
        if keys.contains(&column.id) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column \"{name}\" appears twice in {what}"),
            ));
        }
        check_indexable(column.ty)?;
        keys.push(column.id);
    }
    Ok(keys)
}

pub fn included_columns(table: &TableDescriptor, names: &[&str]) -> SqlResult<Vec<ColumnId>> {
    let find = |name: &&str| {
        let column = table.column_named(name);
        column.map(|column| column.id).ok_or_else(|| {
            SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" named in key does not exist"))
        })
    };
    names.iter().map(find).collect()
}

/// Types without an order cannot be in an index.
pub fn check_indexable(ty: SqlType) -> SqlResult<()> {
    if expr::resolve::operator("<", Some(ty.oid), ty.oid).is_ok() {
        return Ok(());
    }
    let ty = types::format_type(ty.oid, None);
    Err(SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("data type {ty} has no default operator class for access method \"btree\""),
    )
    .with_hint(
        "You must specify an operator class for the index or define a default operator class for the data type.",
    ))
}

fn key_name(editor: &Editor<'_>, table: &TableDescriptor, spec: &KeySpec<'_>) -> SqlResult<String> {
    let taken = |name: &str| table.name == name || names::has_constraint(table, name) || has_index(table, name);
    if let Some(name) = spec.name {
        if table.name == name.text || has_index(table, &name.text) {
            return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
        }
        editor.check_free(table.schema, &name.text)?;
        check_constraint_name(table, &name.text)?;
        return Ok(name.text.clone());
    }
    let joined = names::join_index_columns(spec.columns.iter().chain(&spec.include).copied());
    let (second, label) = if spec.primary { (None, "pkey") } else { (Some(joined.as_str()), "key") };
    Ok(names::choose_relation(&editor.catalog, table.schema, &table.name, second, label, taken))
}

pub fn has_index(table: &TableDescriptor, name: &str) -> bool {
    table.named_indexes().any(|index| index.name == name)
}

pub fn check_constraint_name(table: &TableDescriptor, name: &str) -> SqlResult<()> {
    if names::has_constraint(table, name) {
        let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    Ok(())
}

pub async fn add_check(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    name: Option<&Name>,
    condition: &SourceExpr,
    validated: bool,
) -> SqlResult<Oid> {
    let source =
        time_literals::freeze_expression(editor, &condition.text, &editor.bind_check(table, &condition.text)?)?;
    let columns = columns_in(table, &condition.expr);
    let name = match name {
        Some(name) => {
            if editor.catalog.table(table.oid).is_none() && names::has_constraint(table, &name.text) {
                return Err(SqlError::new(
                    sqlstate::DUPLICATE_OBJECT,
                    format!("check constraint \"{name}\" already exists"),
                ));
            }
            check_constraint_name(table, &name.text)?;
            name.text.clone()
        }
        None => {
            let only = match &columns[..] {
                [column] => table.column(*column).map(|column| column.name.as_str()),
                _ => None,
            };
            names::choose(&table.name, only, "check", |name| names::has_constraint(table, name))
        }
    };
    let oid = editor.oid().await?;
    let condition = text::unqualify_columns(&source)?;
    table.checks.push(CheckDescriptor { oid, name, condition, columns, validated });
    Ok(oid)
}

/// The table's columns that an expression names, each once.
pub fn columns_in(table: &TableDescriptor, expr: &ast::Expr) -> Vec<ColumnId> {
    let mut names = BTreeSet::new();
    walk::column_names(expr, &mut |name| {
        names.insert(name.text.clone());
    });
    let used = table.visible_columns().filter(|column| names.contains(&column.name));
    used.map(|column| column.id).collect()
}

/// Adds a reference of `table` to another table, or to itself; the other one's descriptor learns of it.
pub async fn add_foreign_key(
    editor: &mut Editor<'_>,
    table: &mut TableDescriptor,
    name: Option<&Name>,
    columns: &[&str],
    references: &References,
    deferral: Deferral,
    validated: bool,
) -> SqlResult<Oid> {
    let target = referenced_table(editor, table, &references.table)?;
    let own = referencing_columns(table, columns)?;
    let theirs = referenced_columns(&target, &references.columns)?;
    if own.len() != theirs.len() {
        let message = "number of referencing and referenced columns for foreign key disagree";
        return Err(SqlError::new(sqlstate::INVALID_FOREIGN_KEY, message));
    }
    if theirs.iter().collect::<BTreeSet<_>>().len() != theirs.len() {
        return Err(SqlError::new(
            sqlstate::INVALID_FOREIGN_KEY,
            "foreign key referenced-columns list must not contain duplicates",
        ));
    }
    if unique_index_on(&target, &theirs).is_none() {
        let message =
            format!("there is no unique constraint matching given keys for referenced table \"{}\"", target.name);
        return Err(SqlError::new(sqlstate::INVALID_FOREIGN_KEY, message));
    }
    let name = foreign_key_name(table, name, columns)?;
    check_comparable(table, &own, &target, &theirs, &name)?;
    let oid = editor.oid().await?;
    table.foreign_keys.push(ForeignKeyDescriptor {
        oid,
        name,
        columns: own,
        target: target.oid,
        target_columns: theirs,
        on_delete: references.on_delete,
        on_update: references.on_update,
        match_full: references.match_full,
        deferrable: deferral.deferrable,
        initially_deferred: deferral.initially_deferred,
        validated,
    });
    if target.oid == table.oid {
        if !table.referenced_by.contains(&table.oid) {
            table.referenced_by.push(table.oid);
        }
    } else if !target.referenced_by.contains(&table.oid) {
        let mut target = TableDescriptor::clone(&target);
        target.referenced_by.push(table.oid);
        editor.save_table(target);
    } else {
        editor.lock((DescriptorKind::Relation, target.oid));
    }
    Ok(oid)
}

fn referenced_table(editor: &Editor<'_>, table: &TableDescriptor, name: &ObjectName) -> SqlResult<Table> {
    editor.check_database(name)?;
    // The table itself may not be in the catalog yet.
    let schema = match &name.schema {
        Some(schema) => Some(editor.schema_named(&schema.text)?),
        None => None,
    };
    let found = editor.find_relation(name);
    let is_self = name.name.text == table.name
        && match (schema, &found) {
            (Some(schema), _) => schema == table.schema,
            (None, Some(found)) => found.oid == table.oid,
            (None, None) => true,
        };
    if is_self {
        return Ok(std::sync::Arc::new(table.clone()));
    }
    let target = found.ok_or_else(|| no_relation(name))?;
    if !matches!(target.kind, RelationKind::Table { .. }) {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("referenced relation \"{}\" is not a table", target.name),
        ));
    }
    Ok(target)
}

fn referencing_columns(table: &TableDescriptor, names: &[&str]) -> SqlResult<Vec<ColumnId>> {
    find_key_columns(table, names.iter().copied())
}

fn referenced_columns(target: &TableDescriptor, names: &[Name]) -> SqlResult<Vec<ColumnId>> {
    if !names.is_empty() {
        return find_key_columns(target, names.iter().map(Name::as_str));
    }
    match target.indexes.iter().find(|index| index.primary) {
        Some(index) => Ok(index.columns.iter().map(|column| column.column).collect()),
        None => {
            let message = format!("there is no primary key for referenced table \"{}\"", target.name);
            Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message))
        }
    }
}

fn find_key_columns<'a>(table: &TableDescriptor, names: impl Iterator<Item = &'a str>) -> SqlResult<Vec<ColumnId>> {
    let find = |name: &str| {
        let missing = || {
            SqlError::new(
                sqlstate::UNDEFINED_COLUMN,
                format!("column \"{name}\" referenced in foreign key constraint does not exist"),
            )
        };
        table.column_named(name).map(|column| column.id).ok_or_else(missing)
    };
    names.map(find).collect()
}

fn foreign_key_name(table: &TableDescriptor, name: Option<&Name>, columns: &[&str]) -> SqlResult<String> {
    match name {
        Some(name) => {
            check_constraint_name(table, &name.text)?;
            Ok(name.text.clone())
        }
        None => {
            let joined = names::join_columns(columns.iter().copied());
            Ok(names::choose(&table.name, Some(&joined), "fkey", |name| names::has_constraint(table, name)))
        }
    }
}

/// PostgreSQL's rule: the referenced column's index compares the two types, or the referencing type is implicitly cast.
fn can_reference(own: SqlType, referenced: SqlType) -> bool {
    const FAMILIES: [&[SqlType]; 3] = [
        &[SqlType::INT2, SqlType::INT4, SqlType::INT8],
        &[SqlType::FLOAT4, SqlType::FLOAT8],
        &[SqlType::DATE, SqlType::TIMESTAMP, SqlType::TIMESTAMPTZ],
    ];
    FAMILIES.iter().any(|family| family.contains(&own.base()) && family.contains(&referenced.base()))
        || expr::resolve::can_coerce(own.oid, referenced.oid, CastContext::Implicit)
}

/// 42804 unless each column can reference its counterpart.
pub fn check_comparable(
    table: &TableDescriptor,
    own: &[ColumnId],
    target: &TableDescriptor,
    theirs: &[ColumnId],
    constraint: &str,
) -> SqlResult<()> {
    for (own, theirs) in own.iter().zip(theirs) {
        let own = table.column(*own).expect("found above");
        let theirs = target.column(*theirs).expect("found above");
        if can_reference(own.ty, theirs.ty) {
            continue;
        }
        let type_name = |ty: SqlType| types::format_type(ty.oid, None);
        let message = format!("foreign key constraint \"{constraint}\" cannot be implemented");
        let detail = format!(
            "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
            own.name,
            theirs.name,
            type_name(own.ty),
            type_name(theirs.ty)
        );
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message).with_detail(detail));
    }
    Ok(())
}
