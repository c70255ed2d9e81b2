//! What the entries of an index hold.

use super::{KeyRanges, Scan};
use catalog::{ColumnId, IndexColumn, IndexDescriptor, TableDescriptor};

/// The columns of an index and, where it alone does not identify a row, those of the primary key.
pub fn key_columns<'t>(table: &'t TableDescriptor, index: &'t IndexDescriptor) -> Vec<&'t IndexColumn> {
    let mut out: Vec<&IndexColumn> = index.columns.iter().collect();
    if let Some(primary) = table.primary() {
        for part in &primary.columns {
            if !out.iter().any(|known| known.column == part.column) {
                out.push(part);
            }
        }
    }
    out
}

/// Whether an entry of the index has all these columns.
pub fn covers(table: &TableDescriptor, index: &IndexDescriptor, columns: &[ColumnId]) -> bool {
    let is_primary = table.primary().is_some_and(|primary| primary.id == index.id);
    let key = key_columns(table, index);
    is_primary
        || columns.iter().all(|column| key.iter().any(|part| part.column == *column) || index.include.contains(column))
}

/// The number of shards to search if the first `fixed` key parts are given.
pub fn shards_with(index: &IndexDescriptor, fixed: usize) -> u32 {
    index.shards.filter(|_| fixed < index.columns.len()).unwrap_or(1)
}

impl Scan {
    /// The estimated rows that the ranges could process in columns. It is 0 if the scan locks, or soon reaches a limit.
    pub fn bulk_rows(&self) -> usize {
        let is_bounded = matches!(self.limit_hint, Some(functions::Expr::Const { .. })) && !self.has_rare_matches;
        if self.lock.is_none() && !is_bounded { self.rows_read.ceil() as usize } else { 0 }
    }

    /// The number of shards in which each range is searched, if there are several.
    pub fn shards_read(&self) -> Option<u32> {
        let index = self.table.index(self.index)?;
        let shards = match &self.ranges {
            KeyRanges::All if self.ordered => shards_with(index, 0),
            KeyRanges::Some(ranges) => ranges.iter().map(|range| shards_with(index, range.equal.len())).max()?,
            // Where the order does not matter, the whole index is one span.
            KeyRanges::All
            | KeyRanges::Union(_)
            | KeyRanges::Intersection(_)
            | KeyRanges::Inverted(_)
            | KeyRanges::Nearest(_)
            | KeyRanges::Ctids(_) => 1,
        };
        Some(shards).filter(|shards| *shards > 1)
    }

    /// Whether the entries of the index have all columns of the scan.
    pub fn is_covered(&self) -> bool {
        self.table.index(self.index).is_none_or(|index| covers(&self.table, index, &self.columns))
    }
}
