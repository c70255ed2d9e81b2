//! Refuses a statement that drops a column from only some of the tables that must share it.
//!
//! A parent and its children can have different generation expressions, so CASCADE may reach the column in only one of them.

use catalog::{DescriptorKind, Table};
use sqlstate::{SqlError, SqlResult};

use super::Editor;

impl Editor<'_> {
    /// Fails with 2BP01 if a table has lost a column that one of its parents or partitions still has.
    pub(super) fn check_dropped_columns(&self) -> SqlResult<()> {
        for id in self.edited.iter().filter(|id| id.0 == DescriptorKind::Relation) {
            let (Some(old), Some(table)) = (self.cx.catalog.table(id.1), self.catalog.table(id.1)) else { continue };
            for column in table.columns.iter().filter(|it| it.dropped) {
                if let Some(lost) = old.column(column.id).filter(|it| !it.dropped && !it.hidden)
                    && table.column_named(&lost.name).is_none()
                {
                    self.check_not_shared(table, &lost.name)?;
                }
            }
        }
        Ok(())
    }

    fn check_not_shared(&self, table: &Table, column: &str) -> SqlResult<()> {
        let partitions = self.catalog.child_tables(table).into_iter().filter(|child| child.partition_of.is_some());
        let mut related = self.catalog.parent_tables(table).into_iter().chain(partitions);
        let Some(other) = related.find(|other| other.column_named(column).is_some()) else { return Ok(()) };
        let message =
            format!("cannot drop column {column} of table {} because table {} requires it", table.name, other.name);
        Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_hint("Drop the column from the parent table first, or detach the child table."))
    }
}
