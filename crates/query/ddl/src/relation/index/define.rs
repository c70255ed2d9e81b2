//! Adds an index to a table's descriptor. The caller builds it if the table has rows.

use std::collections::BTreeSet;

use catalog::{
    ColumnDescriptor, ColumnId, IndexColumn, IndexDescriptor, IndexMethod, IndexState, StoredExpr, SystemColumn,
    TableDescriptor,
};
use functions::Expr;
use functions::resolve::Resolver;
use keyspace::IndexId;
use keyspace::cluster_version::V10;
use planner::bind::Definition;
use planner::plan::write::scalar_lead;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Direction, IndexElement, IndexExpr, Name};
use types::{Collation, Oid};

use crate::relation::index::method;
use crate::relation::index::method::key_type;
use crate::relation::index::spec::{IndexSpec, Purpose};
use crate::relation::{checks, columns, generated, partitions, tenant_layout};
use crate::{Editor, names, options};

/// PostgreSQL's limit on the columns of an index.
const COLUMNS_MAX: usize = 32;

/// The constraint OID of an index that has yet to be installed.
const UNASSIGNED: Oid = Oid(0);

pub async fn add<'t>(
    editor: &Editor<'_>,
    table: &'t mut TableDescriptor,
    spec: &IndexSpec<'_>,
    has_rows: bool,
) -> SqlResult<&'t mut IndexDescriptor> {
    let index = bind(editor, table, spec)?;
    install(editor, table, index, spec.name, has_rows).await
}

/// The index of `table` with this name.
pub fn named<'t>(table: &'t TableDescriptor, name: &Name) -> SqlResult<&'t IndexDescriptor> {
    let found = table.named_indexes().find(|index| index.name == name.text);
    found.ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("index \"{name}\" for table \"{}\" does not exist", table.name),
        )
    })
}

/// The descriptor of an index, without its name and identifiers.
fn bind(editor: &Editor<'_>, table: &TableDescriptor, spec: &IndexSpec<'_>) -> SqlResult<IndexDescriptor> {
    if spec.keys.len() + spec.include.len() > COLUMNS_MAX {
        let message = format!("cannot use more than {COLUMNS_MAX} columns in an index");
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    options::check_tablespace(spec.tablespace)?;
    let method = method::of(editor, spec)?;
    let (shards, options) = options::index::parse(method, spec.options)?;
    let mut index = IndexDescriptor {
        method,
        unique: spec.is_key_constraint() || spec.purpose == Purpose::Index { unique: true },
        nulls_not_distinct: spec.nulls_not_distinct,
        primary: spec.purpose == Purpose::PrimaryKey,
        constraint: (!matches!(spec.purpose, Purpose::Index { .. })).then_some(UNASSIGNED),
        deferrable: spec.deferral.deferrable,
        initially_deferred: spec.deferral.initially_deferred,
        shards,
        options,
        ..IndexDescriptor::new(IndexId::PRIMARY, UNASSIGNED, "", Vec::new())
    };
    if spec.is_key_constraint() {
        check_key_columns(table, spec)?;
    }
    if let Some(predicate) = spec.predicate {
        let bound = editor.binder().bind_expr(&predicate.expr, Definition::IndexPredicate(table))?;
        index.predicate = Some(StoredExpr::of_row(table, bound));
    }
    for key in &spec.keys {
        let part = bind_key(editor, table, Definition::IndexKey(table), method, key, &mut index.expressions)?;
        index.columns.push(part);
    }
    if index.unique || matches!(spec.purpose, Purpose::Exclusion(_)) {
        compare_by_classes(editor, table, &mut index)?;
    }
    index.include = spec.include.iter().map(|name| Ok(column_named(table, name)?.id)).collect::<SqlResult<_>>()?;
    if let Purpose::Exclusion(operators) = &spec.purpose {
        index.exclusion = method::exclusion_operators(editor, table, &index, operators)?;
    }
    if spec.without_overlaps {
        exclude_overlaps(editor, table, &mut index)?;
    }
    check_keys(editor, table, &index)?;
    Ok(index)
}

/// Applies [`method::compare_by_class`] to each key part.
pub fn compare_by_classes(editor: &Editor<'_>, table: &TableDescriptor, index: &mut IndexDescriptor) -> SqlResult<()> {
    for (part, expression) in take_keys(index) {
        let part = with_expression(index, part, expression);
        let part = method::compare_by_class(editor, table, part, &mut index.expressions)?;
        index.columns.push(part);
    }
    Ok(())
}

/// The inverse of [`compare_by_classes`].
pub fn restore_written_keys(index: &mut IndexDescriptor) {
    for (part, expression) in take_keys(index) {
        let part = with_expression(index, part, expression);
        index.columns.push(part);
    }
}

/// Removes the key parts from an index, and returns them as they were written.
fn take_keys(index: &mut IndexDescriptor) -> Vec<(IndexColumn, Option<StoredExpr>)> {
    let keys = index.columns.iter().map(|part| part.as_written(index.expression(part))).collect();
    (index.columns, index.expressions) = (Vec::new(), Vec::new());
    keys
}

fn with_expression(index: &mut IndexDescriptor, part: IndexColumn, expression: Option<StoredExpr>) -> IndexColumn {
    IndexColumn { column: expression.map_or(part.column, |expression| index.add_expression(expression)), ..part }
}

/// Turns a key into the exclusion constraint that WITHOUT OVERLAPS stands for.
pub fn exclude_overlaps(editor: &Editor<'_>, table: &TableDescriptor, index: &mut IndexDescriptor) -> SqlResult<()> {
    (index.unique, index.without_overlaps) = (false, true);
    check_period(table, index)?;
    if index.columns.len() < 2 {
        return Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            "constraint using WITHOUT OVERLAPS needs at least two columns",
        ));
    }
    let definitions = editor.lookup().definitions();
    for (position, part) in index.columns.iter().enumerate() {
        let (symbol, ty) =
            (if position + 1 < index.columns.len() { "=" } else { "&&" }, table.key_type(part, None).oid);
        index
            .exclusion
            .push(Resolver::new(&definitions).operator(Some("pg_catalog"), symbol, Some(ty), ty)?.operator.oid);
    }
    Ok(())
}

fn check_period(table: &TableDescriptor, index: &IndexDescriptor) -> SqlResult<()> {
    match index.columns.last().filter(|_| index.without_overlaps) {
        Some(part) if !types::range_keys::is_range(table.key_type(part, None)) => {
            let name = table.column_name(part.column);
            let message = format!("column \"{name}\" in WITHOUT OVERLAPS is not a range or multirange type");
            Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message))
        }
        _ => Ok(()),
    }
}

/// One part of an index key or partition key. An expression is appended to `expressions`.
pub fn bind_key(
    editor: &Editor<'_>,
    table: &TableDescriptor,
    usage: Definition<'_>,
    method: IndexMethod,
    key: &IndexElement,
    expressions: &mut Vec<StoredExpr>,
) -> SqlResult<IndexColumn> {
    let (column, ty, collation) = match &key.expr {
        IndexExpr::Column(name) => column_named(table, name).map(|column| (column.id, column.ty, None))?,
        IndexExpr::Expr(written) => {
            let (bound, collation) = match editor.binder().bind_expr(&written.expr, usage)? {
                Expr::Collate { arg, ty } => (*arg, Some(ty.collation.id())),
                other => (other, None),
            };
            let (ty, is_column) = (bound.ty(), matches!(bound, Expr::Column { .. }));
            let stored = StoredExpr::of_row(table, bound);
            if is_column {
                (stored.columns()[0], ty, collation)
            } else {
                expressions.push(stored);
                (ColumnId::of_expression(expressions.len() - 1), ty, collation)
            }
        }
    };
    let descending = key.direction == Direction::Descending;
    let default = editor.catalog.default_collation(editor.database());
    let mut collation = match key.collation.as_deref() {
        Some(name) => Some(editor.binder().bind_collation(ty, Some(name))?.unwrap_or(default.id())),
        None => collation,
    };
    if collation.is_none() && ty.collation == Collation::CONFLICT {
        return Err(functions::indeterminate_collation("index expression"));
    }
    let operator_class = method::operator_class(editor, method, key, ty)?;
    // The pattern operators compare bytes. The key still shows as one with the default collation.
    if operator_class.and_then(catalog::OperatorClass::by_oid).is_some_and(|it| it.name.ends_with("_pattern_ops"))
        && matches!(ty.base(), types::SqlType::TEXT | types::SqlType::VARCHAR)
        && collation.map_or(ty.collation, Collation::from_oid).is_linguistic_default()
    {
        collation = Some(Collation::DEFAULT.id());
    }
    Ok(IndexColumn {
        descending,
        nulls_first: key.nulls_first.unwrap_or(descending),
        operator_class,
        collation: collation.filter(|collation| *collation != ty.collation.id()),
        ..IndexColumn::new(column)
    })
}

/// Checks that the expressions are immutable and that the access method can index each key.
pub fn check_keys(editor: &Editor<'_>, table: &TableDescriptor, index: &IndexDescriptor) -> SqlResult<()> {
    check_period(table, index)?;
    let keys = index.expressions.iter().map(|key| ("expression", key));
    for (what, expr) in index.predicate.iter().map(|predicate| ("predicate", predicate)).chain(keys) {
        if !editor.binder().is_immutable(expr.to_expr()?) {
            let message = format!("functions in index {what} must be marked IMMUTABLE");
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
    }
    for part in &index.columns {
        let ty = key_type(table, &index.expressions, part);
        if part.collation.is_some() {
            editor.binder().check_collatable(ty)?;
        }
        method::check_key(editor, index.method, part, ty)?;
        if index.method.is_vector() {
            method::check_dimensions(index.method, ty)?;
        }
    }
    Ok(())
}

fn column_named<'t>(table: &'t TableDescriptor, name: &Name) -> SqlResult<&'t ColumnDescriptor> {
    table.column_named(name.as_str()).ok_or_else(|| match SystemColumn::named(name.as_str()) {
        Some(_) => SqlError::not_supported("index creation on system columns"),
        None => SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")),
    })
}

fn check_key_columns(table: &TableDescriptor, spec: &IndexSpec<'_>) -> SqlResult<()> {
    let is_unknown =
        |name: &&Name| table.column_named(name.as_str()).is_none() && SystemColumn::named(name.as_str()).is_none();
    if let Some(name) = spec.key_columns().chain(spec.include).find(is_unknown) {
        let message = format!("column \"{name}\" named in key does not exist");
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
    }
    let mut seen = BTreeSet::new();
    if let Some(name) = spec.key_columns().find(|name| !seen.insert(name.as_str())) {
        let kind = if spec.purpose == Purpose::PrimaryKey { "primary key" } else { "unique" };
        let message = format!("column \"{name}\" appears twice in {kind} constraint");
        return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
    }
    Ok(())
}

/// An index of `source` over the columns of `target` that have the same names, ready for [`install`].
pub fn mapped(index: &IndexDescriptor, source: &TableDescriptor, target: &TableDescriptor) -> IndexDescriptor {
    let map = columns::by_name(source, target);
    IndexDescriptor {
        columns: index.columns.iter().map(|part| IndexColumn { column: map(part.column), ..*part }).collect(),
        expressions: index.expressions.iter().map(|key| key.with_columns(&map)).collect(),
        include: index.include.iter().copied().map(&map).collect(),
        predicate: index.predicate.as_ref().map(|predicate| predicate.with_columns(&map)),
        state: IndexState::Public,
        parent: None,
        clustered: false,
        marked_invalid: false,
        marked_unready: false,
        ..index.clone()
    }
}

/// True if `own` can be a partition's part of an index that is defined like `wanted`.
pub fn serves_as(own: &IndexDescriptor, wanted: &IndexDescriptor) -> bool {
    let definition = |it: &IndexDescriptor| (it.method, it.unique, it.nulls_not_distinct, it.deferrable);
    definition(own) == definition(wanted)
        && (&own.exclusion, own.without_overlaps) == (&wanted.exclusion, wanted.without_overlaps)
        && (&own.columns, &own.expressions, &own.include, &own.predicate)
            == (&wanted.columns, &wanted.expressions, &wanted.include, &wanted.predicate)
        && (own.constraint.is_some() || wanted.constraint.is_none())
        && own.oid != UNASSIGNED
}

/// Gives an index its name and identifiers, and adds it to the table.
pub async fn install<'t>(
    editor: &Editor<'_>,
    table: &'t mut TableDescriptor,
    mut index: IndexDescriptor,
    name: Option<&Name>,
    has_rows: bool,
) -> SqlResult<&'t mut IndexDescriptor> {
    check_one_primary_key(table, &index)?;
    partitions::check_index(table, &index)?;
    let kind = if index.primary {
        "primary keys"
    } else if index.constraint.is_some() {
        "unique constraints"
    } else {
        "indexes"
    };
    generated::check_stored(table, &index.used_columns(), kind)?;
    if index.shards.is_some() && (index.deferrable || !index.exclusion.is_empty()) {
        return Err(SqlError::not_supported("hash_shards on a deferrable or exclusion constraint"));
    }
    index.name = match name {
        Some(name) => check_name(editor, table, &index, name.as_str()).map(|()| name.text.clone())?,
        None => choose_name(editor, table, &index),
    };
    index.oid = editor.cx.new_oid().await?;
    if index.constraint.is_some() {
        index.constraint = Some(editor.cx.new_oid().await?);
    }
    if !stores_rows(&index) {
        index.id = new_id(editor, table, has_rows).await?;
    }
    index.buckets = tenant_layout::buckets_of(table, &index, &|oid| tenant_layout::is_member(&editor.catalog, oid));
    index.is_grouped = editor.cx.txn.cluster_version() >= V10 && begins_like_composite_key(table, &index);
    place(table, index)
}

/// Whether a GIN index begins with the first of several columns of the primary key, which is usually a tenant.
fn begins_like_composite_key(table: &TableDescriptor, index: &IndexDescriptor) -> bool {
    let Some([first, _, ..]) = table.primary().map(|primary| &primary.columns[..]) else { return false };
    scalar_lead(table, index) == Some(first.column)
}

/// Adds a finished index to the table. A primary key replaces the index on the hidden row id.
pub fn place(table: &mut TableDescriptor, index: IndexDescriptor) -> SqlResult<&mut IndexDescriptor> {
    check_one_primary_key(table, &index)?;
    for part in index.columns.iter().filter(|_| index.primary) {
        columns::column_mut(table, part.column).not_null = true;
    }
    if !stores_rows(&index) {
        table.indexes.push(index);
        return Ok(table.indexes.last_mut().expect("it was just pushed"));
    }
    table.columns.retain(|column| !column.hidden);
    table.indexes.retain(|old| old.id != IndexId::PRIMARY);
    table.indexes.insert(0, IndexDescriptor { id: IndexId::PRIMARY, ..index });
    table.next_index = table.next_index.max(IndexId(IndexId::PRIMARY.0 + 1));
    Ok(&mut table.indexes[0])
}

/// A deferrable primary key can hold duplicates for a while, so it cannot identify the rows. Neither can the
/// entries of an exclusion constraint.
fn stores_rows(index: &IndexDescriptor) -> bool {
    index.primary && !index.deferrable && !index.without_overlaps
}

fn check_one_primary_key(table: &TableDescriptor, index: &IndexDescriptor) -> SqlResult<()> {
    if index.primary && table.indexes.iter().any(|other| other.primary) {
        let message = format!("multiple primary keys for table \"{}\" are not allowed", table.name);
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}

/// The id of a new secondary index. Small ids make short keys. But if the table has rows, entries are written before the
/// commit, so the id must differ even from those of failed builds, and comes from the storage ids.
pub async fn new_id(editor: &Editor<'_>, table: &mut TableDescriptor, has_rows: bool) -> SqlResult<IndexId> {
    let id = table.next_index.max(IndexId(IndexId::PRIMARY.0 + 1));
    if has_rows || id.0 >= keyspace::FIRST_USER_TABLE.0 {
        return Ok(IndexId(editor.cx.ids.storage().await?.0));
    }
    table.next_index = IndexId(id.0 + 1);
    Ok(id)
}

/// True if the table, which may not be in the catalog yet, uses this relation name.
fn uses_name(table: &TableDescriptor, name: &str) -> bool {
    table.name == name || table.named_indexes().any(|index| index.name == name)
}

fn check_name(editor: &Editor<'_>, table: &TableDescriptor, index: &IndexDescriptor, name: &str) -> SqlResult<()> {
    if uses_name(table, name) {
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, format!("relation \"{name}\" already exists")));
    }
    editor.lookup().check_free(table.schema, name)?;
    index.constraint.map_or(Ok(()), |_| checks::check_constraint_name(table, name))
}

fn choose_name(editor: &Editor<'_>, table: &TableDescriptor, index: &IndexDescriptor) -> String {
    let label = match index.constraint {
        None => "idx",
        Some(_) if index.primary => "pkey",
        Some(_) if index.unique || index.without_overlaps => "key",
        Some(_) => "excl",
    };
    let part_name = |id: ColumnId| match id.expression_position() {
        Some(position) => index.expressions[position]
            .to_expr()
            .map_or_else(|_| String::new(), |key| names::of_expression(&key, table)),
        None => table.column(id).map_or_else(String::new, |column| column.name.clone()),
    };
    let parts: Vec<String> =
        index.columns.iter().map(|part| part.column).chain(index.include.iter().copied()).map(part_name).collect();
    let joined = (!index.primary).then(|| names::join_index_columns(parts.iter().map(String::as_str)));
    let is_taken = |name: &str| {
        uses_name(table, name)
            || (index.constraint.is_some() && names::is_constraint_in_schema(&editor.catalog, table, name))
    };
    names::choose_relation(&editor.catalog, table.schema, &table.name, joined.as_deref(), label, is_taken)
}
