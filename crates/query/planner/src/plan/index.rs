//! What the entries of an index hold.

use super::{KeyMatch, KeyRange, KeyRanges, Scan};
use catalog::{ColumnId, IndexColumn, IndexDescriptor, TableDescriptor};

/// The columns of an index and, where it alone does not identify a row, those of the primary key.
pub fn key_columns<'t>(table: &'t TableDescriptor, index: &'t IndexDescriptor) -> Vec<&'t IndexColumn> {
    let mut out: Vec<&IndexColumn> = index.columns.iter().collect();
    for part in table.entry_suffix() {
        if !out.iter().any(|known| known.column == part.column) {
            out.push(part);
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

/// The hash shards or buckets in which one combination of the values of a range is searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shards {
    One,
    /// Those that the directory of the index lists.
    Listed,
    All(u32),
}

impl Shards {
    pub fn of(index: &IndexDescriptor, range: &KeyRange) -> Shards {
        let Some(count) = index.shard_count() else { return Shards::One };
        let is_fixed = match index.buckets {
            Some(_) => range.home.is_some() || index.bucket_part().is_some_and(|part| part < range.equal.len()),
            None => range.equal.len() >= index.columns.len(),
        };
        match range.equal.first() {
            _ if is_fixed => Shards::One,
            Some(KeyMatch::Value(_) | KeyMatch::OneOf(_) | KeyMatch::AnyOf(_)) if index.has_directory() => {
                Shards::Listed
            }
            _ => Shards::All(count),
        }
    }

    /// An estimate of the positions at which reading starts. A value mostly has one listed bucket, besides its own.
    pub fn seeks(self) -> u32 {
        match self {
            Shards::One => 1,
            Shards::Listed => 3,
            Shards::All(count) => count,
        }
    }
}

impl Scan {
    /// The estimated rows that the ranges could process in columns. It is 0 if the scan locks, or soon reaches a limit.
    pub fn bulk_rows(&self) -> usize {
        let is_bounded = matches!(self.limit_hint, Some(functions::Expr::Const { .. })) && !self.has_rare_matches;
        if self.lock.is_none() && !is_bounded { self.rows_read.ceil() as usize } else { 0 }
    }

    /// The shards in which its widest range is searched.
    pub fn shards(&self) -> Shards {
        let Some(index) = self.table.index(self.index) else { return Shards::One };
        match &self.ranges {
            KeyRanges::All if self.ordered => index.shard_count().map_or(Shards::One, Shards::All),
            KeyRanges::Some(ranges) => ranges.iter().map(|range| Shards::of(index, range)).max().unwrap_or(Shards::One),
            // Where the order does not matter, the whole index is one span.
            KeyRanges::All
            | KeyRanges::Union(_)
            | KeyRanges::Intersection(_)
            | KeyRanges::Inverted(_)
            | KeyRanges::Nearest(_)
            | KeyRanges::Ctids(_) => Shards::One,
        }
    }

    /// Whether its spans may be in several shards, so that their order is not that of the index.
    pub fn reads_several_shards(&self) -> bool {
        let is_list = |part: &KeyMatch| matches!(part, KeyMatch::OneOf(_) | KeyMatch::AnyOf(_));
        let has_several_keys = match &self.ranges {
            KeyRanges::Some(ranges) => ranges.len() > 1 || ranges.iter().flat_map(|range| &range.equal).any(is_list),
            _ => false,
        };
        let is_sharded = self.table.index(self.index).is_some_and(|index| index.shard_count().is_some());
        is_sharded && (self.shards() != Shards::One || self.ordered && has_several_keys)
    }

    /// Whether the entries of the index have all columns of the scan.
    pub fn is_covered(&self) -> bool {
        self.table.index(self.index).is_none_or(|index| covers(&self.table, index, &self.columns))
    }
}
