//! Computes the statistics of a column from a random sample of its values.

use catalog::ColumnId;
use types::{Datum, SqlType, compare, keys};

use super::ColumnStatistics;

/// Larger values are assumed to be unique, and are kept out of the lists.
pub(super) const VALUE_BYTES_MAX: usize = 256;

/// In a partial sample, a value is common only if its count exceeds the average by this many standard deviations.
const SIGNIFICANCE: f64 = 3.0;

/// A sampled value and its position in the sample.
type Sampled<'v> = (usize, &'v Datum);

/// `sample` is in primary key order, and comes from a table of so many `rows`. The lists get about `target` entries.
pub fn summarise(column: ColumnId, ty: SqlType, sample: &[Datum], rows: f64, target: usize) -> ColumnStatistics {
    let mut values: Vec<Sampled<'_>> = sample.iter().enumerate().filter(|(_, value)| !value.is_null()).collect();
    let (size, present) = (sample.len().max(1) as f64, values.len() as f64);
    let mut statistics = ColumnStatistics {
        column,
        ty,
        null_fraction: 1.0 - present / size,
        width: values.iter().map(|(_, value)| width(value, ty)).sum::<f64>() / present.max(1.0),
        distinct: 0.0,
        common: Vec::new(),
        histogram: Vec::new(),
        correlation: None,
        expression: None,
        examples: Vec::new(),
        terms: None,
        floor: 0.0,
        common_keys: Default::default(),
    };
    // The fields of a composite value can change while the column's type stays the same.
    if !keys::is_sortable(ty) || ty.element().unwrap_or(ty).is_row() {
        return statistics;
    }
    values.retain(|(_, value)| value.heap_bytes() <= VALUE_BYTES_MAX);
    values.sort_by(|(_, a), (_, b)| compare(a, b, ty));
    let groups: Vec<&[Sampled<'_>]> = values.chunk_by(|(_, a), (_, b)| compare(a, b, ty).is_eq()).collect();
    let wide = present - values.len() as f64;
    let singles = groups.iter().filter(|group| group.len() == 1).count() as f64 + wide;
    statistics.distinct = distinct(groups.len() as f64 + wide, singles, present, rows * present / size);
    let common = common_groups(&groups, size >= rows, target);
    statistics.common = common.iter().map(|at| (groups[*at][0].1.clone(), groups[*at].len() as f64 / size)).collect();
    (statistics.histogram, statistics.examples) = histogram(&groups, common, target);
    statistics.correlation = correlation(&values);
    statistics
}

/// The size that the value has in PostgreSQL, roughly.
fn width(value: &Datum, ty: SqlType) -> f64 {
    let bytes = match (value, ty.entry()) {
        (_, Some(entry)) if entry.len > 0 => entry.len as usize,
        (Datum::Text(text), _) => text.len() + 1,
        (Datum::Bytea(bytes), _) => bytes.len() + 1,
        _ => value.heap_bytes().max(6),
    };
    bytes as f64
}

/// Haas and Stokes's estimator: of `sampled` values among `total`, `seen` are different and `singles` occur only once.
pub(super) fn distinct(seen: f64, singles: f64, sampled: f64, total: f64) -> f64 {
    if seen == 0.0 {
        return 0.0;
    }
    (sampled * seen / (sampled - singles + singles * sampled / total)).min(total).max(seen).round()
}

/// The indexes of the groups whose frequency is worth recording, the largest first.
fn common_groups(groups: &[&[Sampled<'_>]], is_whole_table: bool, target: usize) -> Vec<usize> {
    let average = groups.iter().map(|group| group.len()).sum::<usize>() as f64 / groups.len().max(1) as f64;
    let least = if is_whole_table || groups.len() <= target { 1.0 } else { average + SIGNIFICANCE * average.sqrt() };
    let mut common: Vec<usize> = (0..groups.len()).filter(|at| groups[*at].len() as f64 > least).collect();
    common.sort_by_key(|at| std::cmp::Reverse(groups[*at].len()));
    common.truncate(target);
    common
}

/// The bounds of the values that are not common, and as many examples of them.
fn histogram(groups: &[&[Sampled<'_>]], mut common: Vec<usize>, target: usize) -> (Vec<Datum>, Vec<Datum>) {
    let bounds = (groups.len() - common.len()).min(target + 1);
    common.sort_unstable();
    let others = groups.iter().enumerate().filter(|(at, _)| common.binary_search(at).is_err());
    let values: Vec<&Datum> = others.flat_map(|(_, group)| group.iter().map(|(_, value)| *value)).collect();
    let example = |part: usize| {
        let part_values = &values[part * values.len() / bounds..(part + 1) * values.len() / bounds];
        part_values[scrambled(part) % part_values.len()].clone()
    };
    let bound = |bound: usize| values[bound * (values.len() - 1) / (bounds - 1)].clone();
    (if bounds < 2 { Vec::new() } else { (0..bounds).map(bound).collect() }, (0..bounds).map(example).collect())
}

/// A repeatable substitute for a random number, by the mixing steps of SplitMix64.
pub(super) fn scrambled(number: usize) -> usize {
    let mix = |bits: u64, factor: u64| (bits ^ (bits >> 30)).wrapping_mul(factor);
    let factors = [0x9e37_79b9_7f4a_7c15, 0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb];
    (factors.into_iter().fold(number as u64 + 1, mix) >> 32) as usize
}

/// Spearman's coefficient between the positions in the sample and those in `sorted`.
fn correlation(sorted: &[Sampled<'_>]) -> Option<f64> {
    let mut ranks: Vec<usize> = (0..sorted.len()).collect();
    ranks.sort_unstable_by_key(|rank| sorted[*rank].0);
    let squares: f64 = ranks.iter().enumerate().map(|(position, rank)| (position.abs_diff(*rank) as f64).powi(2)).sum();
    let count = sorted.len() as f64;
    (count > 1.0).then(|| 1.0 - 6.0 * squares / (count * (count * count - 1.0)))
}
