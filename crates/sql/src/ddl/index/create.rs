//! CREATE INDEX.
//!
//! Built within the transaction: every row that exists gets an entry. With CONCURRENTLY it is only defined here, write-only, and
//! the session builds it (`session::online_index`).

use expr::casts::{self, CastContext};
use expr::{CastMethod, Oid, SqlType, types};

use crate::ddl::Editor;
use crate::ddl::editor::no_relation;
use crate::ddl::names;
use crate::ddl::object::dependencies::Object;
use crate::ddl::object::drop;
use crate::ddl::object::rename;
use crate::ddl::options;
use crate::ddl::options::index as index_options;
use crate::ddl::table::constraints;
use crate::ddl::table::rewrite;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::{DescriptorKind, IndexColumn, IndexDescriptor, IndexState, RelationKind, TableDescriptor};
use syntax::ast::{AlterTableAction, CreateIndex, Direction, DropBehavior, IndexElement, IndexExpr, Name};

pub async fn create(editor: &mut Editor<'_>, create: &CreateIndex) -> SqlResult<()> {
    check_supported(create)?;
    let Some(old) = rename::find_or_skip(editor, &create.table, false)? else { return Err(no_relation(&create.table)) };
    if !matches!(old.kind, RelationKind::Table { .. }) {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot create index on relation \"{}\"", old.name),
        )
        .with_detail("This operation is only supported for tables."));
    }
    if let Some(name) = &create.name
        && editor.catalog.name_in(old.schema, &name.text).is_some()
    {
        let message = format!("relation \"{name}\" already exists");
        if create.if_not_exists {
            editor.notice(sqlstate::DUPLICATE_TABLE, format!("{message}, skipping"));
            return Ok(());
        }
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, message));
    }
    let mut table = TableDescriptor::clone(&old);
    // To look for rows would be in the way of who writes some.
    if !create.concurrently {
        rewrite::keep_rows(editor, &old);
    }
    let is_empty = !create.concurrently && rewrite::is_empty(editor, &old).await?;
    let mut index = describe(editor, &mut table, create, !is_empty).await?;
    if create.concurrently {
        index.state = IndexState::WriteOnly;
        editor.unfinished = Some(index.oid);
    }
    let id = index.id;
    table.indexes.push(index);
    editor.lock((DescriptorKind::Relation, old.oid));
    let table = editor.save_table(table);
    if is_empty || create.concurrently { Ok(()) } else { rewrite::build_index(editor, &table, id).await }
}

pub fn end_build(editor: &mut Editor<'_>, oid: Oid, succeeded: bool) -> SqlResult<()> {
    let Some((table, _)) = editor.catalog.index(oid) else {
        return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, "the index was dropped while it was being built"));
    };
    let mut table = TableDescriptor::clone(table);
    if !succeeded {
        return drop::drop_all(editor, &[Object::Index { table: table.oid, index: oid }], DropBehavior::Restrict);
    }
    for index in table.indexes.iter_mut().filter(|index| index.oid == oid) {
        index.state = IndexState::Public;
    }
    editor.save_table(table);
    Ok(())
}

fn check_supported(create: &CreateIndex) -> SqlResult<()> {
    match create.method.as_ref().map(Name::as_str) {
        // A hash index finds equal values only; an ordered one does that too.
        Some("hash") => check_hash_index(create)?,
        None | Some("btree") => {}
        Some(method @ ("gin" | "gist" | "brin" | "spgist")) => {
            return Err(SqlError::not_supported(format!("access method \"{method}\"")).with_hint("Use btree."));
        }
        Some(method) => {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("access method \"{method}\" does not exist"),
            ));
        }
    }
    options::check_tablespace(create.tablespace.as_ref())?;
    constraints::check_index_width(create.columns.len() + create.include.len())?;
    if create.filter.is_some() {
        return Err(SqlError::not_supported("a partial index"));
    }
    if create.nulls_not_distinct {
        return Err(SqlError::not_supported("NULLS NOT DISTINCT"));
    }
    Ok(())
}

/// Refuses what PostgreSQL's hash indexes cannot do.
fn check_hash_index(create: &CreateIndex) -> SqlResult<()> {
    let is_ordered = |key: &IndexElement| key.direction != Direction::Default || key.nulls_first.is_some();
    let features = [
        (create.unique, "unique indexes"),
        (!create.include.is_empty(), "included columns"),
        (create.columns.len() > 1, "multicolumn indexes"),
        (create.columns.iter().any(is_ordered), "ASC/DESC options"),
    ];
    match features.into_iter().find(|(is_used, _)| *is_used) {
        Some((_, feature)) => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("access method \"hash\" does not support {feature}"),
        )),
        None => Ok(()),
    }
}

/// The index of `table` with this name.
pub fn of_table<'t>(table: &'t TableDescriptor, name: &Name) -> SqlResult<&'t IndexDescriptor> {
    let missing = || {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("index \"{name}\" for table \"{}\" does not exist", table.name),
        )
    };
    table.named_indexes().find(|index| index.name == name.text).ok_or_else(missing)
}

/// A subcommand of ALTER INDEX. Only physical hints apply to an index.
pub async fn alter(editor: &Editor<'_>, name: &Name, action: &AlterTableAction) -> SqlResult<()> {
    match action {
        AlterTableAction::SetOptions(settings) => {
            index_options::check_alterable(settings)?;
            index_options::shards(editor, settings).await.map(drop)
        }
        AlterTableAction::ResetOptions(settings) => index_options::check_alterable(settings),
        AlterTableAction::SetTablespace(tablespace) => options::check_tablespace(Some(tablespace)),
        AlterTableAction::NotSupported(what) => Err(SqlError::not_supported(what)),
        _ => Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("ALTER action cannot be performed on relation \"{name}\""),
        )
        .with_detail("This operation is not supported for indexes.")),
    }
}

async fn describe(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    create: &CreateIndex,
    has_rows: bool,
) -> SqlResult<IndexDescriptor> {
    let columns = create.columns.iter().map(|element| key(table, element)).collect::<SqlResult<Vec<_>>>()?;
    let include: Vec<&str> = create.include.iter().map(Name::as_str).collect();
    let included = include.iter().copied();
    let include = constraints::included_columns(table, &include)?;
    let shards = index_options::shards(editor, &create.options).await?;
    let name = match &create.name {
        Some(name) => name.text.clone(),
        None => {
            let keys = columns.iter().filter_map(|key| table.column(key.column)).map(|column| column.name.as_str());
            let joined = names::join_index_columns(keys.chain(included));
            let taken = |name: &str| constraints::has_index(table, name);
            names::choose_relation(&editor.catalog, table.schema, &table.name, Some(&joined), "idx", taken)
        }
    };
    Ok(IndexDescriptor {
        id: constraints::index_id(editor, table, has_rows).await?,
        oid: editor.oid().await?,
        name,
        unique: create.unique,
        primary: false,
        columns,
        include,
        constraint: None,
        state: IndexState::Public,
        shards,
    })
}

fn key(table: &TableDescriptor, element: &IndexElement) -> SqlResult<IndexColumn> {
    let IndexExpr::Column(name) = &element.expr else {
        return Err(SqlError::not_supported("an index on an expression"));
    };
    let Some(column) = table.column_named(&name.text) else {
        constraints::check_not_system_column(name.as_str())?;
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")));
    };
    constraints::check_indexable(column.ty)?;
    crate::ddl::table::columns::check_collation(column.ty, element.collation.as_deref())?;
    check_operator_class(element, column.ty)?;
    let descending = element.direction == Direction::Descending;
    Ok(IndexColumn { column: column.id, descending, nulls_first: element.nulls_first.unwrap_or(descending) })
}

/// Accepts the default operator class of a type and the pattern classes, which have the same order: text is compared
/// byte by byte in any case.
fn check_operator_class(element: &IndexElement, ty: SqlType) -> SqlResult<()> {
    let Some(name) = element.operator_class.as_ref().and_then(|names| names.last()) else { return Ok(()) };
    let accepts = |input: Oid| casts::pathway(ty.oid, input, CastContext::Implicit) == Some(CastMethod::Relabel);
    let is_accepted = match name.as_str() {
        "array_ops" => ty.element().is_some(),
        "varchar_ops" | "varchar_pattern_ops" | "text_pattern_ops" => accepts(SqlType::TEXT.oid),
        "bpchar_pattern_ops" => accepts(SqlType::BPCHAR.oid),
        other => {
            let input = other.strip_suffix("_ops").and_then(types::by_name).filter(|entry| !entry.is_array());
            let input = input.filter(|entry| constraints::check_indexable(SqlType::from(entry.oid)).is_ok());
            let message = format!("operator class \"{name}\" does not exist for access method \"btree\"");
            accepts(input.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, message))?.oid)
        }
    };
    if is_accepted {
        return Ok(());
    }
    let ty = types::format_type(ty.oid, None);
    Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, format!("operator class \"{name}\" does not accept data type {ty}")))
}
