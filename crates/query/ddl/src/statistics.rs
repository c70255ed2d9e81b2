//! CREATE STATISTICS and ALTER STATISTICS. They change only the catalog: the next ANALYZE collects the data.

use std::sync::Arc;

use catalog::{ColumnId, StatisticsDescriptor, StatisticsKind, StoredExpr, SystemColumn, TableDescriptor, Volatility};
use functions::Expr;
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{CreateStatistics, IndexExpr, Name, ObjectName};
use types::{Oid, SqlType, keys};

use crate::editor::{creation, lookup};
use crate::relation::generated;
use crate::{Editor, names, options};

pub async fn create(editor: &mut Editor<'_>, create: &CreateStatistics) -> SqlResult<()> {
    let table = editor.lookup().user_relation(&create.table)?;
    if !table.is_table() && !table.stores_rows() {
        let message = format!("cannot define statistics for relation \"{}\"", table.name);
        return Err(lookup::wrong_relation_kind(message, &table));
    }
    let schema = match &create.name {
        Some(name) => creation::schema(editor, name).await?,
        None => editor.current_role().require_create(table.schema).map(|()| table.schema)?,
    };
    if let Some(name) = &create.name
        && let Err(error) = check_free(editor, schema, name.name.as_str())
    {
        return editor.notices().skip_or_fail(create.if_not_exists, error);
    }
    let (columns, expressions) = bind_keys(editor, &table, &create.keys)?;
    let mut object = StatisticsDescriptor {
        kinds: bind_kinds(create)?,
        oid: editor.cx.new_oid().await?,
        database: editor.database(),
        schema,
        name: String::new(),
        owner: editor.cx.user,
        table: table.oid,
        columns,
        expressions,
        target: None,
    };
    generated::check_stored(&table, &object.used_columns(), "statistics")?;
    object.name = create.name.as_ref().map_or_else(|| choose_name(editor, &table, &object), |it| it.name.text.clone());
    editor.save(object);
    Ok(())
}

/// Gives a new table a copy of another table's object. Returns its OID.
pub async fn copy(editor: &mut Editor<'_>, object: &StatisticsDescriptor, to: &TableDescriptor) -> SqlResult<Oid> {
    let (oid, owner) = (editor.cx.new_oid().await?, editor.cx.user);
    let mapped = object.mapped(&editor.table(object.table), to);
    let mut copy = StatisticsDescriptor { oid, owner, schema: to.schema, target: None, ..mapped };
    copy.name = choose_name(editor, to, &copy);
    editor.save(copy);
    Ok(oid)
}

pub fn named(editor: &Editor<'_>, name: &ObjectName) -> SqlResult<Arc<StatisticsDescriptor>> {
    let found = editor.catalog.resolve_statistics(&editor.path, editor.lookup().qualifier(name)?, name.name.as_str());
    found.cloned().ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("statistics object \"{}\" does not exist", lookup::shown(name)),
        )
    })
}

pub fn set_target(editor: &mut Editor<'_>, name: &ObjectName, if_exists: bool, target: i64) -> SqlResult<()> {
    let target = options::column::statistics_target(target)?;
    match named(editor, name) {
        Ok(old) => editor.save(StatisticsDescriptor { target, ..Arc::unwrap_or_clone(old) }),
        Err(error) => editor.notices().skip_or_fail(if_exists && lookup::is_missing(&error), error)?,
    }
    Ok(())
}

/// Saves an object under its new name or in its new schema.
pub fn save_moved(editor: &mut Editor<'_>, object: StatisticsDescriptor) -> SqlResult<()> {
    check_free(editor, object.schema, &object.name)
        .map_err(|error| lookup::in_schema(error, editor.catalog.schema_name(object.schema)))?;
    editor.save(object);
    Ok(())
}

/// Checks the objects on a column whose type changes, and binds their expressions again.
pub fn retype(
    editor: &mut Editor<'_>,
    before: &TableDescriptor,
    after: &TableDescriptor,
    id: ColumnId,
) -> SqlResult<()> {
    let objects = editor.catalog.statistics_on(before.oid).into_iter().filter(|it| it.used_columns().contains(&id));
    for mut object in objects.map(|it| StatisticsDescriptor::clone(it)).collect::<Vec<_>>() {
        object.columns.iter().try_for_each(|column| check_column(editor, after, *column))?;
        for stored in &mut object.expressions {
            let bound = editor.binder().rebind(stored, before, Definition::IndexKey(after))?;
            check_expression(&bound)?;
            *stored = StoredExpr::of_row(after, bound);
        }
        editor.save(object);
    }
    Ok(())
}

fn bind_keys(
    editor: &Editor<'_>,
    table: &TableDescriptor,
    keys: &[IndexExpr],
) -> SqlResult<(Vec<ColumnId>, Vec<StoredExpr>)> {
    if keys.len() > StatisticsDescriptor::KEYS_MAX {
        let message = format!("cannot have more than {} columns in statistics", StatisticsDescriptor::KEYS_MAX);
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    let (mut columns, mut expressions) = (Vec::new(), Vec::new());
    for key in keys {
        match key {
            IndexExpr::Column(name) => columns.push(column_named(table, name)?),
            IndexExpr::Expr(written) => match editor.binder().bind_expr(&written.expr, Definition::IndexKey(table))? {
                column @ Expr::Column { .. } => columns.extend(StoredExpr::of_row(table, column).columns()),
                bound => {
                    check_expression(&bound)?;
                    if keys.len() > 1 {
                        check_sortable(editor, bound.ty(), "expression cannot be used in multivariate statistics")?;
                    }
                    expressions.push(StoredExpr::of_row(table, bound));
                }
            },
        }
    }
    columns.iter().try_for_each(|column| check_column(editor, table, *column))?;
    if columns.len() < 2 && expressions.is_empty() {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "extended statistics require at least 2 columns",
        ));
    }
    check_distinct(&columns, "column name")?;
    check_distinct(&expressions, "expression")?;
    columns.sort_by_key(|id| table.column(*id).map(|column| column.attnum));
    Ok((columns, expressions))
}

fn bind_kinds(create: &CreateStatistics) -> SqlResult<Vec<StatisticsKind>> {
    let is_multivariate = create.keys.len() > 1;
    for name in &create.kinds {
        if !is_multivariate {
            let message = "when building statistics on a single expression, statistics kinds may not be specified";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if StatisticsKind::ALL.iter().all(|kind| kind.name() != name.as_str()) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized statistics kind \"{name}\"")));
        }
    }
    let is_named = |kind: &StatisticsKind| create.kinds.iter().any(|name| name.as_str() == kind.name());
    Ok(StatisticsKind::ALL
        .into_iter()
        .filter(|kind| is_multivariate && create.kinds.is_empty() || is_named(kind))
        .collect())
}

fn column_named(table: &TableDescriptor, name: &Name) -> SqlResult<ColumnId> {
    let own = table.column_named(name.as_str()).map(|column| column.id);
    own.or_else(|| SystemColumn::named(name.as_str()).map(|column| column.id()))
        .ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_COLUMN, format!("column \"{name}\" does not exist")))
}

fn check_column(editor: &Editor<'_>, table: &TableDescriptor, id: ColumnId) -> SqlResult<()> {
    let column = table.column(id).ok_or_else(|| SqlError::not_supported("statistics creation on system columns"))?;
    check_not_composite(column.ty)?;
    check_sortable(editor, column.ty, &format!("column \"{}\" cannot be used in statistics", column.name))
}

/// ANALYZE evaluates the expression without a session.
fn check_expression(expr: &Expr) -> SqlResult<()> {
    if matches!(expr, Expr::Routine { .. }) || expr.volatility() == Volatility::Volatile {
        return Err(SqlError::not_supported("a user-defined or volatile function in a statistics object"));
    }
    check_not_composite(expr.ty())?;
    expr.children().into_iter().try_for_each(check_expression)
}

fn check_not_composite(ty: SqlType) -> SqlResult<()> {
    match ty.element().unwrap_or(ty).is_row() {
        true => Err(SqlError::not_supported("a composite value in a statistics object")),
        false => Ok(()),
    }
}

fn check_sortable(editor: &Editor<'_>, ty: SqlType, problem: &str) -> SqlResult<()> {
    if keys::is_sortable(ty) {
        return Ok(());
    }
    let message =
        format!("{problem} because its type {} has no default btree operator class", editor.lookup().type_name(ty.oid));
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

fn check_distinct<T: PartialEq>(keys: &[T], what: &str) -> SqlResult<()> {
    match keys.iter().enumerate().any(|(at, key)| keys[..at].contains(key)) {
        true => Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, format!("duplicate {what} in statistics definition"))),
        false => Ok(()),
    }
}

fn check_free(editor: &Editor<'_>, schema: Oid, name: &str) -> SqlResult<()> {
    match editor.catalog.statistics_in(schema, name) {
        Some(_) => {
            Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("statistics object \"{name}\" already exists")))
        }
        None => Ok(()),
    }
}

fn choose_name(editor: &Editor<'_>, table: &TableDescriptor, object: &StatisticsDescriptor) -> String {
    let columns = object.columns.iter().filter_map(|id| table.column(*id)).map(|column| column.name.as_str());
    let keys = names::join_columns(columns.chain(object.expressions.iter().map(|_| "expr")));
    names::choose(&table.name, Some(&keys), "stat", |name| editor.catalog.statistics_in(object.schema, name).is_some())
}
