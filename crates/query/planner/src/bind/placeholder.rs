//! Placeholder columns, for values that a later phase of a SELECT computes.
//!
//! A placeholder is a column whose index is at least [`FIRST`]: the high bits hold its kind and the low bits a counter.
//! Each phase replaces its own placeholders, so a finished plan has none.

use functions::Expr;
use types::SqlType;

/// The ids of real columns are below this.
pub(super) const FIRST: usize = 1 << 40;

const KIND: u32 = 40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placeholder {
    Aggregate(usize),
    Window(usize),
    Subquery(usize),
    Set(usize),
    /// A bit of `GROUPING(…)`.
    Grouping(usize),
}

impl Placeholder {
    pub fn column(self) -> usize {
        let (kind, number) = match self {
            Placeholder::Aggregate(number) => (1, number),
            Placeholder::Window(number) => (2, number),
            Placeholder::Subquery(number) => (3, number),
            Placeholder::Set(number) => (4, number),
            Placeholder::Grouping(number) => (5, number),
        };
        assert!(number < FIRST, "a statement has fewer placeholders than 2^40");
        kind << KIND | number
    }

    pub fn expr(self, ty: SqlType) -> Expr {
        Expr::Column { index: self.column(), ty }
    }

    pub fn of(column: usize) -> Option<Placeholder> {
        let number = column & (FIRST - 1);
        match column >> KIND {
            1 => Some(Placeholder::Aggregate(number)),
            2 => Some(Placeholder::Window(number)),
            3 => Some(Placeholder::Subquery(number)),
            4 => Some(Placeholder::Set(number)),
            5 => Some(Placeholder::Grouping(number)),
            _ => None,
        }
    }
}
