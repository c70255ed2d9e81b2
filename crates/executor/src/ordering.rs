//! Comparing and sorting rows by their sort keys.

mod merge_sort;

use std::cmp::Ordering;

use catalog::SqlResult;
use expr::{Datum, Row, SortKey, SqlType, compare};

use crate::context::Context;

/// Compares rows that hold the values of a list of sort keys.
pub struct RowOrder(Vec<ColumnOrder>);

struct ColumnOrder {
    ty: SqlType,
    descending: bool,
    nulls_first: bool,
}

impl RowOrder {
    pub fn new<'k>(keys: impl IntoIterator<Item = &'k SortKey>) -> RowOrder {
        let column =
            |key: &SortKey| ColumnOrder { ty: key.expr.ty(), descending: key.descending, nulls_first: key.nulls_first };
        RowOrder(keys.into_iter().map(column).collect())
    }

    pub fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let mut columns = self.0.iter().zip(a).zip(b).map(|((column, a), b)| column.compare(a, b));
        columns.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// Sorts `(key, item)` pairs by key. The sort is stable and can be cancelled.
    pub async fn sort<T: Send>(&self, ctx: &Context, entries: Vec<(Row, T)>) -> SqlResult<Vec<(Row, T)>> {
        merge_sort::sorted(ctx, entries, |(a, _), (b, _)| self.compare(a, b)).await
    }
}

impl ColumnOrder {
    fn compare(&self, a: &Datum, b: &Datum) -> Ordering {
        let null_to_value = if self.nulls_first { Ordering::Less } else { Ordering::Greater };
        match (a.is_null(), b.is_null()) {
            (true, true) => Ordering::Equal,
            (true, false) => null_to_value,
            (false, true) => null_to_value.reverse(),
            (false, false) if self.descending => compare(b, a, self.ty),
            (false, false) => compare(a, b, self.ty),
        }
    }
}
