//! Comparing and sorting rows by their sort keys.

mod merge_sort;
mod radix_sort;
mod sort_keys;
mod sorter;

use std::cmp::Ordering;

use functions::SortKey;
use planner::plan::{Node, Plan};
use sqlstate::SqlResult;
use types::{Datum, SqlType, compare, without_padding};

pub use self::sort_keys::SortKeys;
pub use self::sorter::{Sorted, Sorter};
use crate::{Batch, Context};

/// So many rows fit into the processor's cache, and are sorted without a check for cancellation.
const CACHED_ROWS: usize = 1024;

/// The abbreviated key of a row, and the index of the row or of its cursor.
pub type Entry = (u64, usize);

/// Whether the optimiser may have removed a sort above `plan`, because its rows have the order.
pub fn may_be_sorted(plan: &Plan) -> bool {
    plan.nodes().any(|node| matches!(node, Node::Sort { .. }) || node.scan().is_some_and(|scan| scan.ordered))
}

/// Whether the rows [may be sorted](may_be_sorted), or have the order in which the query generates them.
pub fn may_be_ordered(plan: &Plan) -> bool {
    let generates_order = |node: &Node| match node {
        Node::Window { .. } | Node::CteScan { .. } | Node::Recursive { .. } => true,
        Node::FunctionScan { .. } | Node::ProjectSet { .. } => true,
        Node::Values { rows } => rows.len() > 1,
        _ => false,
    };
    may_be_sorted(plan) || plan.nodes().any(generates_order)
}

/// Compares rows by some of their columns.
#[derive(Clone)]
pub struct RowOrder(Vec<ColumnOrder>);

#[derive(Clone)]
struct ColumnOrder {
    position: usize,
    ty: SqlType,
    descending: bool,
    nulls_first: bool,
}

impl RowOrder {
    /// For rows that begin with the values of `keys`.
    pub fn new<'k>(keys: impl IntoIterator<Item = &'k SortKey>) -> RowOrder {
        RowOrder::at(keys.into_iter().zip(0..))
    }

    /// For rows that have the value of each key at the given position.
    pub fn at<'k>(keys: impl IntoIterator<Item = (&'k SortKey, usize)>) -> RowOrder {
        let column = |(key, position): (&SortKey, usize)| ColumnOrder {
            position,
            ty: key.expr.ty(),
            descending: key.descending,
            nulls_first: key.nulls_first,
        };
        RowOrder(keys.into_iter().map(column).collect())
    }

    /// The ascending order of one column.
    pub fn by_column(position: usize, ty: SqlType) -> RowOrder {
        RowOrder(vec![ColumnOrder { position, ty, descending: false, nulls_first: false }])
    }

    /// This order, with its ties broken by `next`.
    pub fn then(mut self, next: RowOrder) -> RowOrder {
        self.0.extend(next.0);
        self
    }

    pub fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        self.compare_from(0, a, b)
    }

    /// For rows that are equal in the columns before `first`.
    #[inline]
    fn compare_from(&self, first: usize, a: &[Datum], b: &[Datum]) -> Ordering {
        let mut columns = self.0[first..].iter().map(|column| column.compare(&a[column.position], &b[column.position]));
        columns.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// A number that orders rows as [`RowOrder::compare`] does wherever it differs. It spares most visits to the rows.
    fn abbreviation(&self, row: &[Datum]) -> u64 {
        self.0.first().map_or(0, |column| column.abbreviation(&row[column.position]))
    }

    /// An entry for each row, in order. The sort is stable and can be cancelled.
    pub async fn sort(&self, ctx: &Context, rows: &Batch) -> SqlResult<Vec<Entry>> {
        let mut entries: Vec<Entry> =
            (0..rows.len()).map(|index| (self.abbreviation(rows.row(index)), index)).collect();
        if rows.len() > CACHED_ROWS {
            return Box::pin(self.sort_in_stages(ctx, rows, entries)).await;
        }
        entries.sort_unstable();
        for ties in entries.chunk_by_mut(|a, b| a.0 == b.0).filter(|ties| ties.len() > 1) {
            ties.sort_by(|a, b| self.compare(rows.row(a.1), rows.row(b.1)));
        }
        Ok(entries)
    }

    /// Sorts by the abbreviations alone, and then each group of ties. The rows of a group thus enter the processor's cache once,
    /// and not in each pass of the merge.
    async fn sort_in_stages(&self, ctx: &Context, rows: &Batch, entries: Vec<Entry>) -> SqlResult<Vec<Entry>> {
        let mut entries = radix_sort::sorted(ctx, entries).await?;
        let mut start = 0;
        while let Some(&(abbreviation, _)) = entries.get(start) {
            let count = entries[start..].iter().take_while(|entry| entry.0 == abbreviation).count();
            let ties = &mut entries[start..start + count];
            start += count;
            if count == 1 {
                continue;
            }
            ctx.step().await?;
            let Some(differing) = self.abbreviate_ties(rows, ties) else { continue };
            let of_rows = |a: &Entry, b: &Entry| self.compare_from(differing, rows.row(a.1), rows.row(b.1));
            let compare = |a: &Entry, b: &Entry| a.0.cmp(&b.0).then_with(|| of_rows(a, b));
            if count <= CACHED_ROWS {
                ties.sort_by(compare);
            } else {
                let sorted = merge_sort::sorted(ctx, ties.to_vec(), compare).await?;
                ties.copy_from_slice(&sorted);
            }
        }
        Ok(entries)
    }

    /// Computes abbreviated keys for the first column in which the rows differ, and returns its index.
    fn abbreviate_ties(&self, rows: &Batch, ties: &mut [Entry]) -> Option<usize> {
        for (number, column) in self.0.iter().enumerate() {
            let value = |entry: &Entry| &rows.row(entry.1)[column.position];
            if ties[1..].iter().any(|entry| column.compare(value(entry), value(&ties[0])).is_ne()) {
                if number > 0 {
                    ties.iter_mut().for_each(|entry| entry.0 = column.abbreviation(value(entry)));
                }
                return Some(number);
            }
        }
        None
    }
}

impl ColumnOrder {
    fn compare(&self, a: &Datum, b: &Datum) -> Ordering {
        // `compare` puts NULL last.
        let is_reversed = if a.is_null() || b.is_null() { self.nulls_first } else { self.descending };
        if is_reversed { compare(b, a, self.ty) } else { compare(a, b, self.ty) }
    }

    fn abbreviation(&self, value: &Datum) -> u64 {
        let of_integer = |number: i64| number.cast_unsigned() ^ 1 << 63;
        let of_text = |text: &str| match self.ty.collation {
            collation if collation.is_linguistic() => collation.abbreviation(text),
            _ => of_bytes(text.as_bytes()),
        };
        let ascending = match value {
            Datum::Null => return if self.nulls_first { 0 } else { u64::MAX },
            Datum::Int2(number) => of_integer((*number).into()),
            Datum::Int4(number) | Datum::Date(number) => of_integer((*number).into()),
            Datum::Int8(number) | Datum::Timestamp(number) | Datum::TimestampTz(number) => of_integer(*number),
            // Rounding to the nearest double keeps the order.
            Datum::Numeric(number) => of_float(number.to_f64_lossy()),
            Datum::Float4(number) => of_float((*number).into()),
            Datum::Float8(number) => of_float(*number),
            Datum::Text(text) if matches!(self.ty.base(), SqlType::TEXT | SqlType::VARCHAR) => of_text(text),
            Datum::Text(text) if self.ty.base() == SqlType::BPCHAR => of_text(without_padding(text)),
            Datum::Bytea(bytes) => of_bytes(bytes),
            _ => 1,
        };
        if self.descending { !ascending } else { ascending }
    }
}

/// The two zeros are equal, and so are all NaNs, which sort last.
fn of_float(number: f64) -> u64 {
    match number {
        _ if number.is_nan() => u64::MAX,
        _ if number < 0.0 => !number.to_bits(),
        _ => number.to_bits() | 1 << 63,
    }
}

fn of_bytes(bytes: &[u8]) -> u64 {
    let (mut first, length) = ([0; 8], bytes.len().min(8));
    first[..length].copy_from_slice(&bytes[..length]);
    u64::from_be_bytes(first)
}
