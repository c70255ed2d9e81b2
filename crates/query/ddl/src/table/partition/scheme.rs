//! PARTITION BY: binds and checks the partition key.

use catalog::{
    IndexColumn, IndexMethod, OperatorClass, PartitionScheme, PartitionStrategy, RelationKind, SystemColumn,
    TableDescriptor,
};
use planner::bind::Definition;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{IndexExpr, PartitionBy};
use types::{KeyFormat, SqlType, TypeCategory};

use crate::Editor;
use crate::relation::index::{define, method};
use crate::relation::partitions::key_columns;

const KEY_COLUMNS_MAX: usize = 32;

/// The scheme of a new table. [`set_key`] completes it once the table has columns.
pub fn without_key(clause: &PartitionBy) -> SqlResult<PartitionScheme> {
    if clause.keys.len() > KEY_COLUMNS_MAX {
        let message = format!("cannot partition using more than {KEY_COLUMNS_MAX} columns");
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    if clause.strategy == PartitionStrategy::List && clause.keys.len() > 1 {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "cannot use \"list\" partition strategy with more than one column",
        ));
    }
    Ok(PartitionScheme::new(clause.strategy, Vec::new(), Vec::new()))
}

pub fn set_key(editor: &Editor<'_>, table: &mut TableDescriptor, clause: &PartitionBy) -> SqlResult<()> {
    let Some(mut scheme) = table.partition_scheme().cloned() else { return Ok(()) };
    let method = if scheme.strategy == PartitionStrategy::Hash { IndexMethod::Hash } else { IndexMethod::BTree };
    for key in &clause.keys {
        if let IndexExpr::Column(name) = &key.expr
            && table.column_named(name.as_str()).is_none()
        {
            return Err(match SystemColumn::named(name.as_str()) {
                Some(_) => SqlError::new(
                    sqlstate::INVALID_OBJECT_DEFINITION,
                    format!("cannot use system column \"{name}\" in partition key"),
                ),
                None => SqlError::new(
                    sqlstate::UNDEFINED_COLUMN,
                    format!("column \"{name}\" named in partition key does not exist"),
                ),
            });
        }
        let part =
            define::bind_key(editor, table, Definition::PartitionKey(table), method, key, &mut scheme.expressions)?;
        let part = method::compare_by_class(editor, table, part, &mut scheme.expressions)?;
        let ty = method::key_type(table, &scheme.expressions, &part);
        method::check_key(editor, method, &part, ty)?;
        if method == IndexMethod::Hash && !executor::write::supports_hash_partitioning(ty) {
            return Err(SqlError::not_supported(format!(
                "hash partitioning by type {}",
                editor.lookup().type_name(ty.oid)
            )));
        }
        check_collation(table, &scheme, &part, ty)?;
        if scheme.strategy == PartitionStrategy::Range {
            check_order(&part, ty)?;
        }
        scheme.columns.push(part);
    }
    for expression in &scheme.expressions {
        if !editor.binder().is_immutable(expression.to_expr()?) {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "functions in partition key expression must be marked IMMUTABLE",
            ));
        }
        if expression.ty().category() == TypeCategory::Pseudo || expression.ty() == SqlType::UNKNOWN {
            let message =
                format!("partition key column has pseudo-type {}", editor.lookup().type_name(expression.ty().oid));
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        if expression.columns().is_empty() {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "cannot use constant expression as partition key",
            ));
        }
    }
    if let Some(column) =
        key_columns(&scheme).into_iter().filter_map(|id| table.column(id)).find(|it| it.generated.is_some())
    {
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, "cannot use generated column in partition key")
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
    }
    scheme.key_format = KeyFormat::Typed;
    table.kind = RelationKind::Partitioned(scheme);
    Ok(())
}

/// Rows are routed in the order of the key's type, so its operator class must have that order.
fn check_order(part: &IndexColumn, ty: SqlType) -> SqlResult<()> {
    let has_own_order = |class: &&OperatorClass| match class.name {
        "oid_ops" => ty.base() == SqlType::INT4,
        "record_image_ops" => true,
        name => name.ends_with("_pattern_ops") && ty.collation.is_linguistic(),
    };
    match part.operator_class.and_then(OperatorClass::by_oid).filter(has_own_order) {
        Some(class) => Err(SqlError::not_supported(format!("range partitioning in the order of {}", class.name))),
        None => Ok(()),
    }
}

/// Rows are routed under the collation of the key's value, and hashed by their bytes.
fn check_collation(
    table: &TableDescriptor,
    scheme: &PartitionScheme,
    part: &IndexColumn,
    ty: SqlType,
) -> SqlResult<()> {
    let own = table.key_type(part, scheme.expression(part)).collation;
    let leaves_default = own.is_linguistic_default() && !ty.collation.is_linguistic();
    if own != ty.collation && !leaves_default && (own.is_linguistic() || ty.collation.is_linguistic()) {
        return Err(SqlError::not_supported("changing to or from a linguistic collation in a partition key")
            .with_hint("Give the column that collation instead."));
    }
    if scheme.strategy == PartitionStrategy::Hash && !ty.collation.is_deterministic() {
        return Err(SqlError::not_supported("hash partitioning with a nondeterministic collation"));
    }
    Ok(())
}
