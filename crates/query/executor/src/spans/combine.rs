//! Unions and intersections of index scans, as the primary keys of a superset of the wanted rows.
//!
//! Where the keys do not fit into memory, the result is a larger superset, and at worst the whole table.

use env::Reservation;
use keyspace::Key;
use planner::plan::{KeyRanges, Scan};
use sqlstate::SqlResult;
use types::Datum;

use super::{Entries, Targets, Versions, inverted, targets};
use crate::Context;
use crate::row_format::{TableFormat, missing_index};

pub(super) async fn union(ctx: &Context, table: &TableFormat, scans: &[Scan]) -> SqlResult<Targets> {
    let whole_table = Targets::of_index(table.primary());
    for scan in scans {
        if reads_whole_index(ctx, &scan.ranges).await? {
            return Ok(whole_table);
        }
    }
    let (mut keys, mut held) = (Vec::new(), ctx.reservation());
    for scan in scans {
        let Some(found) = row_keys(ctx, table, scan, &mut held).await? else { return Ok(whole_table) };
        keys.extend(found);
    }
    Ok(Targets::of(table.primary(), keys, Vec::new()))
}

pub(super) async fn intersection(ctx: &Context, table: &TableFormat, scans: &[Scan]) -> SqlResult<Targets> {
    let (mut common, mut charges): (Option<Vec<Key>>, _) = (None, Vec::new());
    for scan in scans {
        if common.as_ref().is_some_and(Vec::is_empty) {
            break;
        }
        let mut held = ctx.reservation();
        let Some(mut keys) = row_keys(ctx, table, scan, &mut held).await? else { continue };
        charges.push(held);
        if let Some(earlier) = &common {
            keys.retain(|key| earlier.binary_search(key).is_ok());
        }
        keys.sort_unstable();
        common = Some(keys);
    }
    Ok(common.map_or_else(|| Targets::of_index(table.primary()), |keys| Targets::of(table.primary(), keys, Vec::new())))
}

/// The primary keys of the rows that the scan finds; `None` if they do not fit into memory, or the index cannot tell.
async fn row_keys(
    ctx: &Context,
    table: &TableFormat,
    scan: &Scan,
    held: &mut Reservation,
) -> SqlResult<Option<Vec<Key>>> {
    if let KeyRanges::Inverted(search) = &scan.ranges {
        let Some(keys) = Box::pin(inverted::candidates(ctx, table, search)).await? else { return Ok(None) };
        let bytes: usize = keys.iter().map(|key| size_of::<Key>() + key.len()).sum();
        return Ok(held.grow(bytes).is_ok().then_some(keys));
    }
    let index = table.index(scan.index).ok_or_else(missing_index)?;
    let (locator, mut keys) = (table.locator(index)?, Vec::new());
    let mut entries = Entries::new(targets(ctx, index, &scan.ranges, Versions::OfSnapshot).await?, false);
    while let Some(page) = entries.next(ctx).await? {
        if held.grow(page.iter().map(|(key, _)| size_of::<Key>() + key.len()).sum()).is_err() {
            return Ok(None);
        }
        for (entry, value) in page {
            keys.push(locator.row_key(&entry, &value)?);
        }
    }
    Ok(Some(keys))
}

/// Whether a range is bounded only by a pattern without a fixed prefix.
async fn reads_whole_index(ctx: &Context, ranges: &KeyRanges) -> SqlResult<bool> {
    let KeyRanges::Some(ranges) = ranges else { return Ok(false) };
    for range in ranges {
        if let ([], [bound]) = (&range.equal[..], &range.bounds[..])
            && let Some(pattern) = bound.pattern()
            && matches!(ctx.value(pattern, &[]).await?, Datum::Text(pattern) if bound.prefix(&pattern).is_empty())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
