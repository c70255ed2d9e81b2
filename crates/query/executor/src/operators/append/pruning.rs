//! Partition pruning. It happens when a scan starts, so that it also works with parameters.
//!
//! The wanted values and the bounds of range and list partitions are encoded as spans of keys, and tested for overlap.

use catalog::{PartitionBound, PartitionScheme, PartitionStrategy, RangeDatum};
use keyspace::{Key, Span};
use planner::plan::{KeyMatch, KeyRange, KeyRanges, Partitioning};
use sqlstate::SqlResult;
use types::keys::{self, KeyColumn};
use types::{Datum, Oid};

use crate::Context;
use crate::partition_key::PartitionKey;
use crate::spans::{bounds_of, combinations, disjoint};

/// Every encoded key begins with this, so that the end of the key space can be expressed.
const PREFIX: u8 = 0;

/// The partitions that cannot have a wanted row, sorted.
pub async fn pruned_partitions(ctx: &Context, partitioning: &Partitioning) -> SqlResult<Vec<Oid>> {
    let table = &partitioning.table;
    let (KeyRanges::Some(ranges), Some(scheme)) = (&partitioning.ranges, table.partition_scheme()) else {
        return Ok(Vec::new());
    };
    let key = PartitionKey::of(&ctx.shared.catalog, table, scheme);
    let mut pruned = match scheme.strategy {
        PartitionStrategy::Hash => pruned_by_hash(ctx, scheme, &key, ranges).await?,
        PartitionStrategy::List | PartitionStrategy::Range => pruned_by_bounds(ctx, scheme, &key, ranges).await?,
    };
    pruned.sort_unstable();
    Ok(pruned)
}

async fn pruned_by_hash(
    ctx: &Context,
    scheme: &PartitionScheme,
    key: &PartitionKey,
    ranges: &[KeyRange],
) -> SqlResult<Vec<Oid>> {
    let mut hashes = Vec::new();
    for range in ranges {
        if range.equal.len() < key.columns.len() {
            return Ok(Vec::new());
        }
        for values in combinations(ctx, &key.columns, range, &[]).await? {
            // A value that was converted to a key may not be represented as the column's own values are.
            let Some(values) = key
                .columns
                .iter()
                .zip(&values)
                .map(|(column, value)| as_stored(value, column))
                .collect::<Option<Vec<_>>>()
            else {
                return Ok(Vec::new());
            };
            hashes.push(key.hash(&values)?);
        }
    }
    let is_wanted = |bound: &PartitionBound| match bound {
        PartitionBound::Hash { modulus, remainder } => {
            hashes.iter().any(|hash| hash % u64::from(*modulus) == u64::from(*remainder))
        }
        _ => true,
    };
    Ok(scheme
        .partitions
        .iter()
        .filter(|partition| !is_wanted(&partition.bound))
        .map(|partition| partition.table)
        .collect())
}

/// The value of the column's type that has the same key.
fn as_stored(value: &Datum, column: &KeyColumn) -> Option<Datum> {
    let mut encoded = Vec::new();
    keys::put(&mut encoded, value, column).ok().filter(|()| keys::restores(column.ty))?;
    keys::take(&mut &encoded[..], column)
}

async fn pruned_by_bounds(
    ctx: &Context,
    scheme: &PartitionScheme,
    key: &PartitionKey,
    ranges: &[KeyRange],
) -> SqlResult<Vec<Oid>> {
    let wanted = wanted_spans(ctx, key, ranges).await?;
    let (mut pruned, mut covered) = (Vec::new(), Vec::new());
    for partition in scheme.partitions.iter().filter(|partition| partition.bound != PartitionBound::Default) {
        let spans = bound_spans(key, &partition.bound)?;
        if !spans.iter().any(|span| overlaps(&wanted, span)) {
            pruned.push(partition.table);
        }
        covered.extend(spans);
    }
    // A key with a NULL belongs to no range partition, wherever its encoding sorts.
    let is_covered = scheme.strategy == PartitionStrategy::List
        || ranges.iter().all(|range| excludes_nulls(range, key.columns.len()));
    let covered = disjoint(covered);
    if is_covered && wanted.iter().all(|span| covered.iter().any(|all| all.start <= span.start && span.end <= all.end))
    {
        pruned.extend(scheme.default_partition());
    }
    Ok(pruned)
}

/// Sorted and disjoint.
async fn wanted_spans(ctx: &Context, key: &PartitionKey, ranges: &[KeyRange]) -> SqlResult<Vec<Span>> {
    let mut spans = Vec::new();
    for range in ranges {
        let bounds = bounds_of(ctx, range, key.columns.get(range.equal.len()), &[]).await?;
        if bounds.as_ref().is_some_and(|(interval, _)| interval.is_empty) {
            continue;
        }
        for values in combinations(ctx, &key.columns, range, &[]).await? {
            let prefix = encode(key, &values)?;
            spans.push(match &bounds {
                Some((interval, column)) => interval.span(prefix, column)?,
                None => Span::prefix(prefix.into()),
            });
        }
    }
    spans.retain(|span| !span.is_empty());
    Ok(disjoint(spans))
}

fn bound_spans(key: &PartitionKey, bound: &PartitionBound) -> SqlResult<Vec<Span>> {
    let edge = |datums: &[RangeDatum]| -> SqlResult<Key> {
        let values: Vec<&Datum> = datums
            .iter()
            .map_while(|datum| if let RangeDatum::Value(value) = datum { value.value() } else { None })
            .collect();
        let is_maximum = datums.get(values.len()) == Some(&RangeDatum::MaxValue);
        let prefix = Key::from(encode(key, values)?);
        Ok(if is_maximum { prefix.prefix_end() } else { prefix })
    };
    match bound {
        PartitionBound::List(values) => {
            values.iter().map(|value| Ok(Span::prefix(encode(key, value.value())?.into()))).collect()
        }
        PartitionBound::Range { from, to } => Ok(vec![Span::new(edge(from)?, edge(to)?)]),
        PartitionBound::Default | PartitionBound::Hash { .. } => Ok(vec![Span::prefix(vec![PREFIX].into())]),
    }
}

fn encode<'v>(key: &PartitionKey, values: impl IntoIterator<Item = &'v Datum>) -> SqlResult<Vec<u8>> {
    let mut encoded = vec![PREFIX];
    values.into_iter().enumerate().try_for_each(|(part, value)| key.put(&mut encoded, part, value))?;
    Ok(encoded)
}

fn overlaps(sorted: &[Span], span: &Span) -> bool {
    sorted.get(sorted.partition_point(|other| other.end <= span.start)).is_some_and(|other| other.start < span.end)
}

fn excludes_nulls(range: &KeyRange, key_width: usize) -> bool {
    range.equal.len() + usize::from(!range.bounds.is_empty()) == key_width
        && !range.equal.iter().any(|part| matches!(part, KeyMatch::Null))
}
