//! PARTITION BY, and the rules that a partition key imposes on its table.

use catalog::{
    ColumnDescriptor, ColumnId, IndexColumn, IndexDescriptor, IndexMethod, Partition, PartitionScheme,
    PartitionStrategy, RelationKind, SqlError, SqlResult, StoredExpr, SystemColumn, Table, TableDescriptor, Volatility,
};
use expr::{Oid, SqlType, TypeCategory};
use planner::bind::Definition;
use syntax::ast::{self, IndexExpr, PartitionBy, TableStorage};

use crate::ddl::Editor;
use crate::ddl::index::{define, method};

const KEY_COLUMNS_MAX: usize = 32;

/// The scheme of a new table. [`set_key`] completes it once the table has columns.
pub fn without_key(clause: &PartitionBy, storage: &TableStorage) -> SqlResult<PartitionScheme> {
    if let Some(option) = storage.options.iter().find(|option| option.name.as_str() != "oids") {
        let message = format!("unrecognized parameter \"{}\"", option.name);
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    if clause.keys.len() > KEY_COLUMNS_MAX {
        let message = format!("cannot partition using more than {KEY_COLUMNS_MAX} columns");
        return Err(SqlError::new(sqlstate::TOO_MANY_COLUMNS, message));
    }
    let strategy = match clause.strategy {
        ast::PartitionStrategy::List if clause.keys.len() > 1 => {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "cannot use \"list\" partition strategy with more than one column",
            ));
        }
        ast::PartitionStrategy::List => PartitionStrategy::List,
        ast::PartitionStrategy::Range => PartitionStrategy::Range,
        ast::PartitionStrategy::Hash => PartitionStrategy::Hash,
    };
    Ok(PartitionScheme::new(strategy, Vec::new(), Vec::new()))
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
        let ty = define::key_type(table, &scheme.expressions, &part);
        method::check_key(editor, method, &part, ty)?;
        if method == IndexMethod::Hash && !executor::write::supports_hash_partitioning(ty) {
            return Err(SqlError::not_supported(format!("hash partitioning by type {}", editor.type_name(ty.oid))));
        }
        check_collation(table, &scheme, &part, ty)?;
        scheme.columns.push(part);
    }
    for expression in &scheme.expressions {
        if expression.to_expr()?.volatility() != Volatility::Immutable {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "functions in partition key expression must be marked IMMUTABLE",
            ));
        }
        if expression.ty().category() == TypeCategory::Pseudo || expression.ty() == SqlType::UNKNOWN {
            let message = format!("partition key column has pseudo-type {}", editor.type_name(expression.ty().oid));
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
    table.kind = RelationKind::Partitioned(scheme);
    Ok(())
}

/// Rows are routed under the collation of the key's value, and hashed by their bytes.
fn check_collation(
    table: &TableDescriptor,
    scheme: &PartitionScheme,
    part: &IndexColumn,
    ty: SqlType,
) -> SqlResult<()> {
    let own = table.key_type(part, scheme.expression(part)).collation;
    if own != ty.collation && (own.is_linguistic() || ty.collation.is_linguistic()) {
        return Err(SqlError::not_supported("changing to or from a linguistic collation in a partition key")
            .with_hint("Give the column that collation instead."));
    }
    if scheme.strategy == PartitionStrategy::Hash && !ty.collation.is_deterministic() {
        return Err(SqlError::not_supported("hash partitioning with a nondeterministic collation"));
    }
    Ok(())
}

/// The columns that the key reads.
pub fn key_columns(scheme: &PartitionScheme) -> Vec<ColumnId> {
    let plain = scheme.columns.iter().map(|part| part.column).filter(|id| id.expression_position().is_none());
    plain.chain(scheme.expressions.iter().flat_map(StoredExpr::columns)).collect()
}

pub fn check_not_in_key(table: &TableDescriptor, column: &ColumnDescriptor, verb: &str) -> SqlResult<()> {
    if table.partition_scheme().is_some_and(|scheme| key_columns(scheme).contains(&column.id)) {
        let (column, table) = (&column.name, &table.name);
        let message = format!(
            "cannot {verb} column \"{column}\" because it is part of the partition key of relation \"{table}\""
        );
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}

/// Each partition enforces uniqueness on its own, which suffices only if equal keys belong to the same partition.
pub fn check_index(table: &TableDescriptor, index: &IndexDescriptor) -> SqlResult<()> {
    let Some(scheme) = table.partition_scheme() else { return Ok(()) };
    if !index.exclusion.is_empty() {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "exclusion constraints are not supported on partitioned tables",
        ));
    }
    let kind = if index.primary { "PRIMARY KEY" } else { "UNIQUE" };
    for part in scheme.columns.iter().filter(|_| index.unique) {
        let Some(column) = table.column(part.column) else {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("unsupported {kind} constraint with partition key definition"),
            )
            .with_detail(format!("{kind} constraints cannot be used when partition keys include expressions.")));
        };
        if index.columns.iter().all(|key| key.column != column.id) {
            let (table, column) = (&table.name, &column.name);
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "unique constraint on partitioned table must include all partitioning columns",
            )
            .with_detail(format!(
                "{kind} constraint on table \"{table}\" lacks column \"{column}\" which is part of the partition key."
            )));
        }
    }
    Ok(())
}

pub fn has_partitions(table: &TableDescriptor) -> bool {
    table.partition_scheme().is_some_and(|scheme| !scheme.partitions.is_empty())
}

/// A table and its partitions at all levels, parents first.
pub fn tree(editor: &Editor<'_>, table: &Table) -> Vec<Table> {
    editor.catalog.partition_tree(table).into_iter().cloned().collect()
}

/// Changes the list of a partitioned table's partitions.
pub fn edit_partitions(editor: &mut Editor<'_>, parent: Oid, edit: impl FnOnce(&mut Vec<Partition>)) {
    let mut parent = editor.edit_table(parent);
    if let RelationKind::Partitioned(scheme) = &mut parent.kind {
        edit(&mut scheme.partitions);
    }
    editor.save_table(parent);
}
