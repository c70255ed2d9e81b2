//! Refuses a statement that drops a column from only some of the tables that must share it.
//!
//! A parent and its children can have different generation expressions, so CASCADE may reach the column in only one of them.

use catalog::{DescriptorKind, Table};
use sqlstate::{SqlError, SqlResult};

use super::changes::Changes;

/// Fails with 2BP01 if a table has lost a column that one of its parents or partitions still has.
pub fn check(changes: Changes<'_>) -> SqlResult<()> {
    for id in changes.edited.iter().filter(|id| id.0 == DescriptorKind::Relation) {
        let (Some(old), Some(table)) = (changes.before.table(id.1), changes.after.table(id.1)) else { continue };
        for column in table.columns.iter().filter(|it| it.dropped) {
            if let Some(lost) = old.column(column.id).filter(|it| !it.dropped && !it.hidden)
                && table.column_named(&lost.name).is_none()
            {
                check_not_shared(changes, table, &lost.name)?;
            }
        }
    }
    Ok(())
}

fn check_not_shared(changes: Changes<'_>, table: &Table, column: &str) -> SqlResult<()> {
    let partitions = changes.after.child_tables(table).into_iter().filter(|child| child.partition_of.is_some());
    let mut related = changes.after.parent_tables(table).into_iter().chain(partitions);
    let Some(other) = related.find(|other| other.column_named(column).is_some()) else { return Ok(()) };
    let message =
        format!("cannot drop column {column} of table {} because table {} requires it", table.name, other.name);
    Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_hint("Drop the column from the parent table first, or detach the child table."))
}
