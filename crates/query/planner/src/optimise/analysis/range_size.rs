//! Estimates of the number of entries in key ranges of an index.

use catalog::IndexDescriptor;
use smallvec::SmallVec;
use types::range_keys;

use super::indexes::is_unique;
use super::selectivity::{Estimator, key_statistics, of_dependent_columns, table_rows};
use crate::plan::index::Shards;
use crate::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Scan};

/// A scan of more rows than this gains from running in columns.
pub const COLUMNAR_ROWS_MIN: f64 = 20_000.0;

/// Without statistics, a list counts as no longer than this when indexes are compared. The table's size is a guess, and a
/// long list is a sign of a large table.
const KEYS_COSTED_MAX: f64 = 20.0;

/// The size of some key ranges of an index.
#[derive(Clone, Copy)]
pub struct RangeSize {
    /// The positions at which reading starts, in all shards together.
    pub seeks: f64,
    pub rows: f64,
}

impl Estimator<'_> {
    pub fn size_of_scan(self, scan: &Scan) -> RangeSize {
        match (&scan.ranges, scan.table.index(scan.index)) {
            (KeyRanges::Some(ranges), Some(index)) => self.size_of(scan, index, ranges).0,
            _ => RangeSize { seeks: 1.0, rows: table_rows(scan) },
        }
    }

    /// The size by which indexes are compared.
    pub fn size_for_costing(self, scan: &Scan, index: &IndexDescriptor, ranges: &[KeyRange]) -> RangeSize {
        if ranges.iter().any(KeyRange::is_whole) {
            return RangeSize { seeks: 1.0, rows: table_rows(scan) };
        }
        let (size, keys) = self.cautious().size_of(scan, index, ranges);
        let part = if scan.statistics.is_some() { 1.0 } else { (KEYS_COSTED_MAX / keys).min(1.0) };
        RangeSize { seeks: size.seeks * part, rows: (size.rows * part).min(table_rows(scan)) }
    }

    /// Also returns the number of key prefixes.
    fn size_of(self, scan: &Scan, index: &IndexDescriptor, ranges: &[KeyRange]) -> (RangeSize, f64) {
        let column = |part: usize| key_statistics(scan, index, index.columns.get(part)?.column);
        let mut size = RangeSize { seeks: 0.0, rows: 0.0 };
        let mut all_keys = 0.0;
        for range in ranges {
            let (mut keys, mut fraction) = (1.0, self.of_key_bounds(column(range.equal.len()), &range.bounds));
            let mut analysed: SmallVec<[_; 4]> = SmallVec::new();
            for (part, values) in range.equal.iter().enumerate() {
                keys *= self.key_count(values, column(part).is_some());
                let own = self.of_key_match(column(part), values);
                match column(part).filter(|_| !matches!(values, KeyMatch::Any)) {
                    Some(known) => analysed.push((known.column, own)),
                    None => fraction *= own,
                }
            }
            fraction *= of_dependent_columns(scan, &analysed);
            let windows = match range.bounds.first() {
                Some(KeyBound::Range { .. }) => range_keys::CLASSES,
                // One key range for each possible length of an IPv4 prefix.
                Some(KeyBound::Supernets { .. }) => 33,
                _ => 1,
            };
            let shards = f64::from(Shards::of(index, range).seeks());
            all_keys += keys;
            size.seeks += keys * shards * f64::from(windows);
            size.rows += if is_points(index, range) { keys } else { (table_rows(scan) * fraction).max(keys) };
        }
        (size, all_keys)
    }
}

/// Whether each key of a range identifies at most one entry.
pub fn is_points(index: &IndexDescriptor, range: &KeyRange) -> bool {
    is_unique(index)
        && range.equal.len() == index.columns.len()
        && !range.equal.iter().any(|part| matches!(part, KeyMatch::Null | KeyMatch::Any))
}
