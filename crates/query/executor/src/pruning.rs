//! Partition pruning: finds the partitions that may have keys in given ranges, during planning and when a scan starts.

use catalog::{Catalog, PartitionStrategy, Table};
use functions::Expr;
use keyspace::Span;
use planner::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Partitioning};
use sqlstate::SqlResult;
use types::keys::{self, KeyColumn};
use types::{Datum, EvalContext, Row};

use crate::partition_bounds::PartitionBounds;
use crate::spans::{Interval, Position};
use crate::{Context, may_wait};

/// More combinations of listed values than this are not worth looking up.
const COMBINATIONS_MAX: usize = 100_000;

/// The partitions that may have keys in the ranges, as ascending positions in the table's scheme. `None` means all.
///
/// A value that cannot be computed rules nothing out. The scans of the partitions report its error if they need it.
pub fn wanted_partitions(
    catalog: &Catalog,
    table: &Table,
    ranges: &[KeyRange],
    eval: &EvalContext<'_>,
) -> Option<Vec<usize>> {
    let bounds = PartitionBounds::of(catalog, table, table.partition_scheme()?).ok()?;
    let mut found = Vec::new();
    for range in ranges {
        match bounds.strategy {
            PartitionStrategy::Hash => find_by_hash(&bounds, range, eval, &mut found)?,
            PartitionStrategy::List | PartitionStrategy::Range => find_by_span(&bounds, range, eval, &mut found)?,
        }
    }
    found.sort_unstable();
    found.dedup();
    Some(found)
}

/// The inputs of an `Append` that may have wanted rows, in ascending order.
pub(crate) async fn wanted_inputs(ctx: &Context, partitioning: &Partitioning) -> SqlResult<Vec<usize>> {
    let computed = with_computed_values(ctx, &partitioning.ranges).await?;
    let wanted = match computed.as_ref().unwrap_or(&partitioning.ranges) {
        KeyRanges::Some(ranges) => wanted_partitions(&ctx.shared.catalog, &partitioning.table, ranges, &ctx.eval()),
        _ => None,
    };
    Ok(match wanted {
        Some(wanted) => wanted.iter().filter_map(|it| partitioning.partitions.binary_search(it).ok()).collect(),
        None => (0..partitioning.partitions.len()).collect(),
    })
}

/// A copy of the ranges with constants for the values that the synchronous evaluator cannot compute, if there are any.
async fn with_computed_values(ctx: &Context, ranges: &KeyRanges) -> SqlResult<Option<KeyRanges>> {
    let mut waiting: Vec<&Expr> = Vec::new();
    ranges.exprs(&mut |expr| waiting.extend(may_wait(expr).then_some(expr)));
    if waiting.is_empty() {
        return Ok(None);
    }
    let mut values = Vec::with_capacity(waiting.len());
    for expr in waiting {
        values.push(Expr::Const { value: ctx.value(expr, &[]).await?, ty: expr.ty() });
    }
    let (mut ranges, mut values) = (ranges.clone(), values.into_iter());
    ranges.exprs_mut(&mut |expr| {
        if may_wait(expr) {
            *expr = values.next().expect("the copy has the same expressions");
        }
    });
    Ok(Some(ranges))
}

fn find_by_hash(
    bounds: &PartitionBounds,
    range: &KeyRange,
    eval: &EvalContext<'_>,
    found: &mut Vec<usize>,
) -> Option<()> {
    let key = &bounds.key.columns;
    if range.equal.len() < key.len() {
        return None;
    }
    for values in leading_values(key, range, eval)? {
        let values: Row =
            values.iter().zip(key).map(|(value, column)| as_stored(value, column)).collect::<Option<_>>()?;
        found.extend(bounds.find(&values).ok()?);
    }
    Some(())
}

/// The value of the column's type that has the same key. A converted value may be represented in another way.
fn as_stored(value: &Datum, column: &KeyColumn) -> Option<Datum> {
    let mut encoded = Vec::new();
    keys::put(&mut encoded, value, column).ok().filter(|()| keys::restores(column.ty))?;
    keys::take(&mut &encoded[..], column)
}

fn find_by_span(
    bounds: &PartitionBounds,
    range: &KeyRange,
    eval: &EvalContext<'_>,
    found: &mut Vec<usize>,
) -> Option<()> {
    let key = &bounds.key.columns;
    let bounded = match key.get(range.equal.len()).filter(|_| !range.bounds.is_empty()) {
        Some(column) => Some((interval_of(&range.bounds, column, eval)?, column)),
        None => None,
    };
    // A key with a NULL belongs to no range partition, wherever its encoding sorts.
    let may_be_outside = bounds.strategy == PartitionStrategy::Range && !excludes_nulls(range, key.len());
    for values in leading_values(key, range, eval)? {
        let prefix = bounds.encode(&values).ok()?;
        let span = match &bounded {
            Some((interval, _)) if interval.is_empty => break,
            Some((interval, column)) => interval.span(prefix, column).ok()?,
            None => Span::prefix(prefix.into()),
        };
        if !span.is_empty() && (!bounds.find_overlapping(&span, found) || may_be_outside) {
            found.extend(bounds.default);
        }
    }
    Some(())
}

/// Each combination of the values that the range allows in the leading key parts.
fn leading_values(key: &[KeyColumn], range: &KeyRange, eval: &EvalContext<'_>) -> Option<Vec<Row>> {
    let mut all = vec![Row::new()];
    for (part, column) in range.equal.iter().zip(key) {
        let values = part_values(part, column, eval).filter(|values| all.len() * values.len() <= COMBINATIONS_MAX)?;
        all = all
            .iter()
            .flat_map(|row| values.iter().map(move |value| row.iter().chain([value]).cloned().collect::<Row>()))
            .collect();
    }
    Some(all)
}

fn part_values(part: &KeyMatch, column: &KeyColumn, eval: &EvalContext<'_>) -> Option<Vec<Datum>> {
    let typed = |expr: &Expr| Some((expr.eval(&[], eval).ok()?, expr.ty()));
    let values: Vec<_> = match part {
        KeyMatch::Any => return None,
        KeyMatch::Null => return Some(vec![Datum::Null]),
        KeyMatch::Value(value) => vec![typed(value)?],
        KeyMatch::OneOf(list) => list.iter().map(typed).collect::<Option<_>>()?,
        KeyMatch::AnyOf(array) => match typed(array)?.0 {
            Datum::Array(array) => array.elements.iter().map(|element| (element.clone(), array.element)).collect(),
            _ => Vec::new(),
        },
    };
    let positions = values
        .into_iter()
        .filter(|(value, _)| !value.is_null())
        .map(|(value, ty)| Position::of(value, ty, column.ty, eval));
    Some(positions.filter_map(|position| if let Position::At(value) = position { Some(value) } else { None }).collect())
}

fn interval_of(bounds: &[KeyBound], column: &KeyColumn, eval: &EvalContext<'_>) -> Option<Interval> {
    let mut interval = Interval::default();
    for bound in bounds {
        if let Some(expr) = Interval::operand(bound) {
            interval.restrict(bound, expr.eval(&[], eval).ok()?, expr.ty(), column, eval);
        }
    }
    Some(interval)
}

fn excludes_nulls(range: &KeyRange, key_width: usize) -> bool {
    range.equal.len() + usize::from(!range.bounds.is_empty()) == key_width
        && !range.equal.iter().any(|part| matches!(part, KeyMatch::Null))
}
