//! The columns that a transaction has added to a table which it also rewrote.
//!
//! A consumer adds such a column by itself, and so has its default in every row. A row with another value must be sent. The
//! stream cannot compute a default such as `nextval`, and takes any value but NULL for a result of it.

use types::{Datum, Row};

use super::source::TableSource;

pub(super) struct Additions<'a> {
    table: &'a TableSource,
    /// In a new row. Generated columns are left out.
    positions: Vec<usize>,
}

impl<'a> Additions<'a> {
    pub fn between(old: &TableSource, new: &'a TableSource) -> Additions<'a> {
        let added = new.table.visible_columns().enumerate().filter(|(_, column)| {
            column.generated.is_none() && old.table.visible_columns().all(|it| it.id != column.id)
        });
        Additions { table: new, positions: added.map(|(position, _)| position).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// True if one of the columns has another value than its default.
    pub fn are_written(&self, row: &Row) -> bool {
        self.positions.iter().any(|&position| match self.table.default_of(position) {
            Some(default) => self.table.text_of(position, default) != self.table.text_of(position, &row[position]),
            None => row[position].is_null(),
        })
    }

    /// Gives the columns of a written row the values that they had before.
    pub fn reset(&self, row: &mut Row) {
        // Otherwise a column was filled first, and got its default afterwards.
        let is_explained = self.are_written(row);
        if !is_explained {
            self.positions.iter().for_each(|&position| row[position] = Datum::Null);
        }
        self.set_defaults(row);
    }

    /// Gives the columns with a constant default that value.
    pub fn set_defaults(&self, row: &mut Row) {
        for &position in &self.positions {
            if let Some(default) = self.table.default_of(position) {
                row[position].clone_from(default);
            }
        }
    }
}
