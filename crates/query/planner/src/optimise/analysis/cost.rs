//! Estimates of the cost of a plan. The unit is reading one row in index order.

use catalog::IndexDescriptor;
use smallvec::SmallVec;
use types::range_keys;

use super::indexes::is_unique;
use super::selectivity::{EQUALITY, Estimator, key_statistics, of_dependent_columns, table_rows};
use crate::plan::index::shards_with;
use crate::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Node, Plan, Scan};

/// Fetching a row by its key. Many keys share one request.
pub const LOOKUP_COST: f64 = 4.0;

/// Reading a span for one outer row of a join, which takes a request of its own.
const REQUEST_COST: f64 = 20.0;

/// Running a subquery for one outer row: opening its operators, and a request.
pub const SUBQUERY_COST: f64 = 2.0 * REQUEST_COST;

/// For each row of a hash join's right and left input, and for each pair that a nested loop compares.
pub const BUILD_COST: f64 = 1.0;
pub const PROBE_COST: f64 = 0.5;
pub const PAIR_COST: f64 = 0.5;

/// The rows of a whole table between these two numbers are assumed to be in the column cache, where filtering one costs this
/// much. The first rows stay at full price, because the table may not be cached, and the last do not fit.
pub const COLUMNAR_ROWS_MIN: f64 = 20_000.0;
const COLUMNAR_ROWS_MAX: f64 = 30_000_000.0;
const COLUMNAR_ROW_COST: f64 = 0.008;

/// Reading a whole table costs at least this much. A small table may have grown since it was analysed, and a serializable
/// transaction that has read all of it conflicts with every write to it.
const WHOLE_TABLE_COST_MIN: f64 = 1000.0;

/// Without statistics, a list counts as no longer than this when indexes are compared. The table's size is a guess, and a
/// long list is a sign of a large table.
const KEYS_COSTED_MAX: f64 = 20.0;

/// Without statistics: the rows for one value of a join key that is not unique.
const FAN_OUT: f64 = 10.0;

/// The size of some key ranges of an index.
#[derive(Clone, Copy)]
pub struct RangeSize {
    /// The positions at which reading starts, in all shards together.
    pub seeks: f64,
    pub rows: f64,
    /// The most shards that one key range covers.
    pub shards: f64,
}

impl Estimator<'_> {
    pub fn size_of_scan(self, scan: &Scan) -> RangeSize {
        match (&scan.ranges, scan.table.index(scan.index)) {
            (KeyRanges::Some(ranges), Some(index)) => self.size_of(scan, index, ranges).0,
            _ => RangeSize { seeks: 1.0, rows: table_rows(scan), shards: 1.0 },
        }
    }

    /// The size by which indexes are compared.
    pub fn size_for_costing(self, scan: &Scan, index: &IndexDescriptor, ranges: &[KeyRange]) -> RangeSize {
        let (size, keys) = self.size_of(scan, index, ranges);
        if ranges.iter().any(KeyRange::is_whole) {
            return RangeSize { rows: whole_table_rows(scan), ..size };
        }
        let part = if scan.statistics.is_some() { 1.0 } else { (KEYS_COSTED_MAX / keys).min(1.0) };
        RangeSize { seeks: size.seeks * part, rows: (size.rows * part).min(table_rows(scan)), ..size }
    }

    /// Also returns the number of key prefixes.
    fn size_of(self, scan: &Scan, index: &IndexDescriptor, ranges: &[KeyRange]) -> (RangeSize, f64) {
        let column = |part: usize| key_statistics(scan, index, index.columns.get(part)?.column);
        let mut size = RangeSize { seeks: 0.0, rows: 0.0, shards: 1.0 };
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
            let windows =
                if matches!(range.bounds[..], [KeyBound::Range { .. }, ..]) { range_keys::CLASSES } else { 1 };
            let has_null = range.equal.iter().any(|part| matches!(part, KeyMatch::Null));
            let is_point = is_unique(index) && range.equal.len() == index.columns.len() && !has_null;
            let shards = f64::from(shards_with(index, range.equal.len()));
            all_keys += keys;
            size.seeks += keys * shards * f64::from(windows);
            size.rows += if is_point { keys } else { (table_rows(scan) * fraction).max(keys) };
            size.shards = size.shards.max(shards);
        }
        (size, all_keys)
    }

    /// The cost of finding the rows for one outer row, given values for the leading parts of an index key.
    pub fn lookup_cost(self, scan: &Scan, index: &IndexDescriptor, values: &[KeyMatch], is_covering: bool) -> f64 {
        let is_point = is_unique(index) && values.len() == index.columns.len();
        let (seek, rows) = match &scan.statistics {
            _ if is_point => (LOOKUP_COST, 1.0),
            None => (LOOKUP_COST, (FAN_OUT * EQUALITY.powi(values.len() as i32 - 1)).max(1.0)),
            Some(_) => {
                let range = KeyRange { equal: values.to_vec(), bounds: Vec::new() };
                (REQUEST_COST, self.size_of(scan, index, &[range]).0.rows)
            }
        };
        seek * f64::from(shards_with(index, values.len())) + rows * row_cost(is_covering)
    }

    fn scan_cost(self, scan: &Scan) -> f64 {
        match &scan.ranges {
            KeyRanges::Ctids(values) => values.len() as f64 * (1.0 + LOOKUP_COST),
            KeyRanges::Inverted(search) => {
                let size = self.inverted_size(scan, search);
                (size.requests + size.seeks + size.rows) * LOOKUP_COST + size.entries
            }
            KeyRanges::All => {
                let limit = scan.limit_hint.or(scan.rows_expected);
                limit.map_or(whole_table_rows(scan), |limit| limit as f64) * row_cost(scan.is_covered())
            }
            KeyRanges::Some(_) => {
                let size = self.size_of_scan(scan);
                size.seeks * LOOKUP_COST + size.rows * row_cost(scan.is_covered())
            }
            KeyRanges::Union(scans) => {
                scans.iter().map(|scan| self.scan_cost(scan) + self.size_of_scan(scan).rows * LOOKUP_COST).sum()
            }
            KeyRanges::Intersection(scans) => {
                let share: f64 = scans.iter().map(|part| self.size_of_scan(part).rows / table_rows(scan)).product();
                scans.iter().map(|part| self.scan_cost(part)).sum::<f64>() + share * table_rows(scan) * LOOKUP_COST
            }
        }
    }

    /// The cost of a node whose inputs have their estimates.
    pub fn cost_from_inputs(self, plan: &Plan) -> f64 {
        let inputs: f64 = plan.node.input_list().iter().map(|input| input.cost).sum();
        match &plan.node {
            Node::Scan(scan) => self.scan_cost(scan),
            Node::VirtualScan { .. } | Node::Values { .. } | Node::FunctionScan { .. } => plan.rows,
            Node::LookupJoin { input, scan, .. } => inputs + input.rows * self.scan_cost(scan),
            Node::Join(join) if join.equal.is_empty() => inputs + join.left.rows * join.right.rows * PAIR_COST,
            Node::Join(join) => inputs + join.left.rows * PROBE_COST + join.right.rows * BUILD_COST,
            Node::Apply(apply) if apply.bindings.is_empty() => inputs,
            Node::Apply(apply) => apply.outer.cost + apply.outer.rows * apply.inner.cost,
            Node::Sort { input, .. } => inputs + input.rows * input.rows.max(2.0).log2() * 0.2,
            Node::Aggregate { input, .. } | Node::Distinct { input, .. } | Node::Window { input, .. } => {
                inputs + input.rows * 0.5
            }
            Node::Modify(_) => inputs + plan.rows * LOOKUP_COST,
            _ => inputs + plan.rows * 0.1,
        }
    }
}

/// The cost of a scan as the input of a hash join, if it reads a large table in columns. The join's keys filter the rows at the
/// ranges, and the join is charged for those that are left.
pub fn columnar_cost(scan: &Scan) -> Option<f64> {
    let rows = scan.statistics.as_ref()?.rows;
    let is_whole = matches!(scan.ranges, KeyRanges::All) && scan.rows_expected.is_none() && scan.lock.is_none();
    let cached = rows.min(COLUMNAR_ROWS_MAX) - COLUMNAR_ROWS_MIN;
    (is_whole && cached > 0.0 && scan.is_covered()).then_some(rows - cached * (1.0 - COLUMNAR_ROW_COST))
}

fn whole_table_rows(scan: &Scan) -> f64 {
    if scan.statistics.is_some() { table_rows(scan).max(WHOLE_TABLE_COST_MIN) } else { table_rows(scan) }
}

/// The cost of reading the next entry, and of fetching its row unless the index covers the scan.
pub fn row_cost(is_covering: bool) -> f64 {
    if is_covering { 1.0 } else { 1.0 + LOOKUP_COST }
}

/// The price of not reading rows in the required order.
pub fn sort_cost(rows: f64) -> f64 {
    rows.max(1.0) * rows.max(2.0).log2() * 0.3
}
