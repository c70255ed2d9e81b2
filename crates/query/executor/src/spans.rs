//! Evaluates the key ranges of a scan to spans of keys.

mod combine;
mod convert;
mod directory;
mod entries;
mod interval;
mod inverted;
mod point;
mod range;
mod scans;
mod skip;
mod spatial;

use functions::Expr;
use keyspace::{Key, Span};
use smallvec::{SmallVec, smallvec};
use txn::ScanSpec;
use types::keys::KeyColumn;
use types::{Datum, EvalContext, Row, SqlType};

pub use self::convert::Position;
pub use self::directory::listed_buckets;
pub use self::entries::Entries;
pub use self::interval::Interval;
pub use self::point::PointKey;
pub use self::range::RangeKey;
pub use self::scans::SpanScans;
pub use self::skip::SkipScan;
pub use self::spatial::{SpatialSearch, SpatialSpan};
use super::row_format::IndexFormat;
use crate::Context;
pub use crate::span_sets::disjoint;
use planner::plan::{KeyBound, KeyMatch, KeyRange, KeyRanges, Scan};
use sqlstate::SqlResult;

/// The disjoint parts of an index that a scan reads.
#[derive(Clone, Debug, PartialEq)]
pub enum Targets {
    /// Keys that identify at most one entry each, in the order of the index.
    Points(Vec<Key>),
    /// In the order of keys: shard after shard.
    Spans(Vec<Span>),
}

impl Targets {
    pub fn of_index(index: &IndexFormat) -> Targets {
        Targets::Spans(vec![index.span()])
    }

    pub fn count(&self) -> usize {
        match self {
            Targets::Points(keys) => keys.len(),
            Targets::Spans(spans) => spans.len(),
        }
    }

    pub fn first_key(&self) -> Option<&Key> {
        match self {
            Targets::Points(keys) => keys.first(),
            Targets::Spans(spans) => spans.first().map(|span| &span.start),
        }
    }

    pub fn key_bytes(&self) -> usize {
        match self {
            Targets::Points(keys) => keys.iter().map(|key| key.len()).sum(),
            Targets::Spans(spans) => spans.iter().map(|span| span.start.len() + span.end.len()).sum(),
        }
    }

    fn of(index: &IndexFormat, mut points: Vec<Key>, mut spans: Vec<Span>) -> Targets {
        if spans.is_empty() {
            points.sort_unstable_by(|a, b| index.order_of(a).cmp(index.order_of(b)));
            points.dedup();
            return Targets::Points(points);
        }
        spans.extend(points.into_iter().map(Span::point));
        Targets::Spans(disjoint(spans))
    }
}

/// The part of `index` that the ranges of `scan` describe. Their expressions are over the row `outer`.
pub async fn scan_targets(ctx: &Context, scan: &Scan, index: &IndexFormat, outer: &[Datum]) -> SqlResult<Targets> {
    if let Some(filter) = &scan.filter
        && !ctx.passes_one_time_conditions(filter).await?
    {
        return Ok(Targets::Points(Vec::new()));
    }
    key_targets(ctx, scan, index, outer).await
}

/// Like [`scan_targets`], for a scan whose conditions without columns are known to hold.
pub async fn key_targets(ctx: &Context, scan: &Scan, index: &IndexFormat, outer: &[Datum]) -> SqlResult<Targets> {
    let table = || ctx.shared.formats.get(&scan.table, &ctx.shared.catalog);
    match &scan.ranges {
        KeyRanges::All => Ok(Targets::of_index(index)),
        KeyRanges::Some(ranges) => range_targets(ctx, index, ranges, outer, Versions::OfSnapshot).await,
        KeyRanges::Union(scans) => Box::pin(combine::union(ctx, &*table()?, scans)).await,
        KeyRanges::Intersection(scans) => Box::pin(combine::intersection(ctx, &*table()?, scans)).await,
        KeyRanges::Ctids(values) => Box::pin(ctid_targets(ctx, index, values, outer)).await,
        // The scan finds its keys as it goes.
        KeyRanges::Nearest(_) => Ok(Targets::Points(Vec::new())),
        KeyRanges::Inverted(search) => {
            let keys = Box::pin(inverted::candidates(ctx, &*table()?, search)).await?;
            Ok(keys.map_or_else(|| Targets::of_index(index), |keys| Targets::of(index, keys, Vec::new())))
        }
    }
}

/// The entries that targets must contain.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Versions {
    /// Those that the statement's snapshot sees. They can be found through the directory of an index.
    OfSnapshot,
    All,
}

/// Like [`scan_targets`], but ranges that only preselect rows for the filter give the whole index.
pub async fn targets(ctx: &Context, index: &IndexFormat, ranges: &KeyRanges, versions: Versions) -> SqlResult<Targets> {
    match ranges {
        KeyRanges::Some(ranges) => range_targets(ctx, index, ranges, &[], versions).await,
        KeyRanges::All
        | KeyRanges::Union(_)
        | KeyRanges::Intersection(_)
        | KeyRanges::Inverted(_)
        | KeyRanges::Nearest(_)
        | KeyRanges::Ctids(_) => Ok(Targets::of_index(index)),
    }
}

async fn ctid_targets(ctx: &Context, primary: &IndexFormat, values: &[Expr], outer: &[Datum]) -> SqlResult<Targets> {
    let (span, mut keys) = (primary.span(), Vec::new());
    for value in ctx.compute(values, outer).await? {
        keys.extend(ctx.shared.ctids.resolve(&value, &ctx.shared.catalog)?);
    }
    // Keys outside this span belong to other tables or partitions.
    keys.retain(|key| span.contains(key));
    Ok(Targets::of(primary, keys, Vec::new()))
}

async fn range_targets(
    ctx: &Context,
    index: &IndexFormat,
    list: &[KeyRange],
    outer: &[Datum],
    versions: Versions,
) -> SqlResult<Targets> {
    let key: SmallVec<[KeyColumn; 4]> = index.key.iter().map(|(column, _)| *column).collect();
    let (mut points, mut spans) = (Vec::new(), Vec::new());
    for range in list {
        // Only a `SkipScan` uses what follows a skipped part.
        let leading = skip::leading_parts(range);
        let range = leading.as_ref().unwrap_or(range);
        if let [KeyBound::Range { relation, value }, ..] = &range.bounds[..] {
            debug_assert!(index.is_range_part(range.equal.len()));
            let windows = relation.windows(&ctx.value(value, outer).await?);
            for values in combinations(ctx, &key, range, outer).await? {
                for prefix in index.prefixes_of(&values)? {
                    spans.extend(windows.iter().map(|window| IndexFormat::window_span(&prefix, window)));
                }
            }
            continue;
        }
        let bounds = bounds_of(ctx, range, key.get(range.equal.len()), outer).await?;
        if bounds.as_ref().is_some_and(|(interval, _)| interval.is_empty) {
            continue;
        }
        let all = combinations(ctx, &key, range, outer).await?;
        let buckets = match index.has_buckets() {
            true => Box::pin(buckets_of(ctx, index, range, outer, &all, versions)).await?,
            false => Vec::new(),
        };
        for (number, values) in all.iter().enumerate() {
            if let Some(key) = index.point(values)? {
                points.push(key);
                continue;
            }
            let prefixes = match buckets.get(number) {
                Some(buckets) => buckets.iter().map(|bucket| index.prefix_in(*bucket, values)).collect(),
                None => index.prefixes_of(values),
            };
            for prefix in prefixes? {
                match &bounds {
                    Some((interval, column)) => interval.add_spans(prefix, column, &mut spans)?,
                    None => spans.push(Span::prefix(prefix.into())),
                }
            }
        }
    }
    let targets = Targets::of(index, points, spans);
    ctx.shared.pace.count_key_bytes(targets.key_bytes());
    Ok(targets)
}

/// The buckets to search for each of the `combinations` of a range. It is empty if their values alone decide that.
async fn buckets_of(
    ctx: &Context,
    index: &IndexFormat,
    range: &KeyRange,
    outer: &[Datum],
    combinations: &[Row],
    versions: Versions,
) -> SqlResult<Vec<directory::Buckets>> {
    if let Some(home) = &range.home {
        let bucket = home_bucket(index, ctx.value(home, outer).await?, home.ty(), &ctx.eval());
        return Ok(vec![directory::Buckets::from_iter(bucket); combinations.len()]);
    }
    if versions == Versions::All {
        return Ok(Vec::new());
    }
    listed_buckets(ctx, index, combinations, ScanSpec::new(ctx.snapshot().with_own_writes(), Span::default())).await
}

/// The bucket of the rows whose home equals `value`, which has the type `ty`. `None` if no home can.
fn home_bucket(index: &IndexFormat, value: Datum, ty: SqlType, eval: &EvalContext<'_>) -> Option<u32> {
    let column = index.bucket_type().filter(|_| !value.is_null())?;
    match Position::of(value, ty, column, eval) {
        Position::At(home) => index.bucket_of(&home),
        Position::Between { .. } => None,
    }
}

/// The values that the range's leading columns may have, in the key encodings of those columns.
pub async fn combinations(
    ctx: &Context,
    key: &[KeyColumn],
    range: &KeyRange,
    outer: &[Datum],
) -> SqlResult<SmallVec<[Row; 1]>> {
    let mut all: SmallVec<[Row; 1]> = smallvec![Row::with_capacity(range.equal.len())];
    for (part, column) in range.equal.iter().zip(key) {
        let (values, ty): (SmallVec<[Datum; 1]>, SqlType) = match part {
            KeyMatch::Any => unreachable!("a skipped part has no values"),
            KeyMatch::Null => {
                all.iter_mut().for_each(|values| values.push(Datum::Null));
                continue;
            }
            KeyMatch::Value(value) => (smallvec![ctx.value(value, outer).await?], value.ty()),
            KeyMatch::OneOf(list) => (ctx.compute(list, outer).await?.into(), list.first().map_or(column.ty, Expr::ty)),
            KeyMatch::AnyOf(array) => match ctx.value(array, outer).await? {
                Datum::Array(array) => (array.elements.iter().cloned().collect(), array.element),
                _ => return Ok(SmallVec::new()),
            },
        };
        let key = |value: Datum| match Position::of(value, ty, column.ty, &ctx.eval()) {
            Position::At(key) => Some(key),
            Position::Between { .. } => None,
        };
        let keys: SmallVec<[Datum; 1]> = values.into_iter().filter(|value| !value.is_null()).filter_map(key).collect();
        if let [key] = &keys[..] {
            all.iter_mut().for_each(|values| values.push(key.clone()));
        } else {
            let extended = |values: &Row, key: &Datum| values.iter().chain([key]).cloned().collect();
            all = all.iter().flat_map(|values| keys.iter().map(move |key| extended(values, key))).collect();
        }
    }
    Ok(all)
}

/// The values that the range allows in `column`, which follows its equalities; `None` if it has no bounds.
pub async fn bounds_of<'k>(
    ctx: &Context,
    range: &KeyRange,
    column: Option<&'k KeyColumn>,
    outer: &[Datum],
) -> SqlResult<Option<(Interval, &'k KeyColumn)>> {
    let Some(column) = column.filter(|_| !range.bounds.is_empty()) else { return Ok(None) };
    let mut interval = Interval::default();
    for bound in &range.bounds {
        if let Some(expr) = Interval::operand(bound) {
            let value = ctx.value(expr, outer).await?;
            interval.restrict(bound, value, expr.ty(), column, &ctx.eval());
        }
    }
    Ok(Some((interval, column)))
}
