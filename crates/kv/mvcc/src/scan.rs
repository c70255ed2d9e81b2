//! Scans of a span at a timestamp, in either direction, without copying rows.
//!
//! A scan reads the [`leaves`] of the span cache where it can, and otherwise the engine through a [`cursor`].

mod cursor;
mod leaves;

use keyspace::{Key, Span, Timestamp, TxnId};
use storage::Snapshot;

use self::cursor::Scan;
use crate::Error;
use crate::deleted::{DeletedRun, RunFinder};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Reverse,
}

/// The version of a key that is visible, and not a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub at: Timestamp,
    pub writer: TxnId,
}

/// The limits of a scan. Zero means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    pub rows: u64,
    pub bytes: usize,
}

/// A visitor's decision about a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visit {
    /// The row counts towards the limits, as one row and this many bytes.
    Take { bytes: usize },
    /// The row is filtered out, and does not count towards the limits.
    Drop,
    /// The scan stops, and the resume span begins with this row.
    StopBefore,
}

/// Calls `visit` with each row. Returns the rest of the span if it stopped early.
pub fn scan<E: From<Error>>(
    snapshot: &dyn Snapshot,
    span: &Span,
    at: Timestamp,
    direction: Direction,
    limits: Limits,
    visit: impl FnMut(Row<'_>) -> std::result::Result<Visit, E>,
) -> std::result::Result<Option<Span>, E> {
    Ok(scan_parts(snapshot, span, [span.clone()], at, direction, limits, visit)?.0)
}

/// What a scan has stepped over.
#[derive(Default)]
pub struct Skipped {
    pub deleted: Vec<DeletedRun>,
    /// In a forward scan: keys that have a version above the read timestamp, each with the timestamp of its newest. These are
    /// all if there are fewer than [`NEWER_KEYS_MAX`].
    pub newer: Vec<(Key, Timestamp)>,
}

pub const NEWER_KEYS_MAX: usize = 1024;

/// [`scan`] for a caller that knows that all rows of `span` are in `parts`, which are in scan order.
pub fn scan_parts<E: From<Error>>(
    snapshot: &dyn Snapshot,
    span: &Span,
    parts: impl IntoIterator<Item = Span>,
    at: Timestamp,
    direction: Direction,
    limits: Limits,
    visit: impl FnMut(Row<'_>) -> std::result::Result<Visit, E>,
) -> std::result::Result<(Option<Span>, Skipped), E> {
    let (mut visitor, mut skipped) = (Visitor::new(visit, limits), Skipped::default());
    for part in parts {
        let mut finder = RunFinder::default();
        finder.newer = skipped.newer;
        let stop = match leaves::scan(snapshot, &part, at, direction, &mut finder, &mut visitor)? {
            leaves::End::Reached => None,
            leaves::End::Stopped(stop) => Some(stop),
            leaves::End::Declined(left) => Scan::new(snapshot, left, at, direction, &mut finder).run(&mut visitor)?,
        };
        if stop.is_none() {
            finder.finish(&part, direction, span.start < part.start && part.end < span.end);
        }
        skipped.deleted.append(&mut finder.runs);
        skipped.newer = finder.newer;
        if let Some(Stop { key, keeps_row }) = stop {
            return Ok((Some(rest_of(span, direction, key, keeps_row)).filter(|rest| !rest.is_empty()), skipped));
        }
    }
    Ok((None, skipped))
}

/// The caller's function, and what is left of the limits.
struct Visitor<V> {
    visit: V,
    rows_left: u64,
    bytes_left: usize,
}

/// The row at which a scan has stopped, and whether it belongs to the rest.
struct Stop {
    key: Key,
    keeps_row: bool,
}

impl<V> Visitor<V> {
    fn new(visit: V, Limits { rows, bytes }: Limits) -> Visitor<V> {
        let rows_left = if rows == 0 { u64::MAX } else { rows };
        Visitor { visit, rows_left, bytes_left: if bytes == 0 { usize::MAX } else { bytes } }
    }

    #[inline(always)]
    fn step<E>(&mut self, row: Row<'_>) -> std::result::Result<Option<Stop>, E>
    where
        V: FnMut(Row<'_>) -> std::result::Result<Visit, E>,
    {
        let keeps_row = match (self.visit)(row)? {
            Visit::Drop => return Ok(None),
            Visit::StopBefore => true,
            Visit::Take { bytes } if self.rows_left > 1 && self.bytes_left > bytes => {
                self.rows_left -= 1;
                self.bytes_left -= bytes;
                return Ok(None);
            }
            Visit::Take { .. } => false,
        };
        Ok(Some(Stop { key: row.key.into(), keeps_row }))
    }
}

/// The part of `span` that a scan visits after `here`, or from it on.
fn rest_of(span: &Span, direction: Direction, here: Key, keeps_row: bool) -> Span {
    match (direction, keeps_row) {
        (Direction::Forward, true) => Span::new(here, span.end.clone()),
        (Direction::Forward, false) => Span::new(here.successor(), span.end.clone()),
        (Direction::Reverse, true) => Span::new(span.start.clone(), here.successor()),
        (Direction::Reverse, false) => Span::new(span.start.clone(), here),
    }
}
