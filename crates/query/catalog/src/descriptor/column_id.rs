//! The identity of a column, which survives changes to its table.

/// Identifies a column within its table. An id is never reused, not even after DROP COLUMN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ColumnId(pub u32);

impl ColumnId {
    /// The start of the ids that stand for the key expressions of an index or a partition key.
    const FIRST_EXPRESSION: u32 = 0x4000_0000;

    /// The id by which a key refers to its expression number `position`. No column has this id.
    pub fn of_expression(position: usize) -> ColumnId {
        ColumnId(ColumnId::FIRST_EXPRESSION + position as u32)
    }

    /// The inverse of [`ColumnId::of_expression`]; `None` for a real or system column.
    pub fn expression_position(self) -> Option<usize> {
        self.0
            .checked_sub(ColumnId::FIRST_EXPRESSION)
            .filter(|at| *at < ColumnId::FIRST_EXPRESSION)
            .map(|at| at as usize)
    }
}
