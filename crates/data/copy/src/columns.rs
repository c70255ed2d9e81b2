//! The columns of a table that COPY reads or writes.

use catalog::{ColumnDescriptor, Table};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Name;
use types::SqlType;

pub struct Column {
    pub name: Name,
    pub ty: SqlType,
    /// It may be a domain.
    pub declared: SqlType,
}

/// The named columns; without names, all that are not generated.
pub fn copied_columns(table: &Table, names: &[Name]) -> SqlResult<Vec<Column>> {
    if names.is_empty() {
        let is_given = |column: &&ColumnDescriptor| column.generated.is_none();
        let columns = table.visible_columns().filter(is_given);
        return Ok(columns
            .map(|column| Column {
                name: Name::new(column.name.clone(), 0),
                ty: column.ty,
                declared: column.declared_type(),
            })
            .collect());
    }
    let mut columns: Vec<Column> = Vec::with_capacity(names.len());
    for name in names {
        let Some(column) = table.column_named(name.as_str()) else {
            let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
            return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
        };
        if column.generated.is_some() {
            return Err(SqlError::new(
                sqlstate::INVALID_COLUMN_REFERENCE,
                format!("column \"{name}\" is a generated column"),
            )
            .with_detail("Generated columns cannot be used in COPY."));
        }
        if columns.iter().any(|known| known.name == *name) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_COLUMN,
                format!("column \"{name}\" specified more than once"),
            ));
        }
        columns.push(Column { name: name.clone(), ty: column.ty, declared: column.declared_type() });
    }
    Ok(columns)
}
