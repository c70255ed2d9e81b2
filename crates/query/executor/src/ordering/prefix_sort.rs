//! A stable sort by abbreviated keys, which visits each row about once for each column that it needs.
//!
//! Rows with equal abbreviations get new ones, from the next bytes of a text or from the next column. Rows are compared only in
//! small groups, and where abbreviations cannot tell values apart.

use std::ops::Range;

use super::{Entry, RowOrder};
use crate::Batch;

/// So few rows are sorted by comparisons.
const COMPARED_MAX: usize = 8;

/// Texts that agree in so many bytes are compared.
const OFFSET_MAX: usize = 64;

/// The part of the keys that abbreviations are made of.
#[derive(Clone, Copy)]
struct Level {
    column: usize,
    offset: usize,
}

/// The entries have the [abbreviations](RowOrder::abbreviation) of their rows. Those have no meaning afterwards.
pub fn sort(order: &RowOrder, rows: &Batch, entries: &mut [Entry]) {
    let (mut pending, mut next) = (Vec::new(), Some((0..entries.len(), Level { column: 0, offset: 0 })));
    while let Some((range, level)) = next.take().or_else(|| pending.pop()).filter(|_| !order.0.is_empty()) {
        let Range { mut start, .. } = range;
        let group = &mut entries[range];
        group.sort_unstable();
        for ties in group.chunk_by_mut(|a, b| a.0 == b.0) {
            let range = start..start + ties.len();
            start = range.end;
            if ties.len() > 1 {
                pending.extend(break_ties(order, rows, ties, level).map(|level| (range, level)));
            }
        }
    }
}

/// Gives rows with equal abbreviations new ones, and returns their level. `None` if the rows are in order instead.
fn break_ties(order: &RowOrder, rows: &Batch, ties: &mut [Entry], Level { column, offset }: Level) -> Option<Level> {
    let own = &order.0[column];
    let value = |entry: &Entry| &rows.row(entry.1)[own.position];
    let (is_large, offset) = (ties.len() > COMPARED_MAX, offset + size_of::<u64>());
    let is_longer = |entry: &Entry| own.bytes(value(entry)).is_some_and(|bytes| bytes.len() > offset);
    let next = if is_large && offset < OFFSET_MAX && ties.iter().any(is_longer) {
        Level { column, offset }
    } else if is_large && ties[1..].iter().all(|entry| own.compare(value(entry), value(&ties[0])).is_eq()) {
        Level { column: column + 1, offset: 0 }
    } else {
        ties.sort_by(|a, b| order.compare_from(column, rows.row(a.1), rows.row(b.1)));
        return None;
    };
    let column = order.0.get(next.column)?;
    ties.iter_mut().for_each(|entry| entry.0 = column.abbreviation(&rows.row(entry.1)[column.position], next.offset));
    Some(next)
}
