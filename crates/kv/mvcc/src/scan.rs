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
    let (rest, _runs) = scan_parts(snapshot, span, [span.clone()], at, direction, limits, visit)?;
    Ok(rest)
}

/// [`scan`] for a caller that knows that all rows of `span` are in `parts`, which are in scan order. Also returns the runs of
/// deleted keys that the scan stepped over.
pub fn scan_parts<E: From<Error>>(
    snapshot: &dyn Snapshot,
    span: &Span,
    parts: impl IntoIterator<Item = Span>,
    at: Timestamp,
    direction: Direction,
    limits: Limits,
    mut visit: impl FnMut(Row<'_>) -> std::result::Result<Visit, E>,
) -> std::result::Result<(Option<Span>, Vec<DeletedRun>), E> {
    let (mut rows, mut bytes, mut runs) = (0, 0, Vec::new());
    let mut step = |row: Row<'_>| -> Step<E> {
        let keeps_row = match visit(row)? {
            Visit::Drop => return Ok(None),
            Visit::StopBefore => true,
            Visit::Take { bytes: taken } => {
                rows += 1;
                bytes += taken;
                if (limits.rows == 0 || rows < limits.rows) && (limits.bytes == 0 || bytes < limits.bytes) {
                    return Ok(None);
                }
                false
            }
        };
        Ok(Some(rest_of(span, direction, row.key, keeps_row)))
    };
    for part in parts {
        let mut finder = RunFinder::default();
        let rest = match leaves::scan(snapshot, &part, at, direction, &mut finder, &mut step)? {
            leaves::End::Reached => None,
            leaves::End::Stopped(rest) => Some(rest),
            leaves::End::Declined(left) => Scan::new(snapshot, left, at, direction, &mut finder).run(&mut step)?,
        };
        if rest.is_none() {
            finder.finish(&part, direction, span.start < part.start && part.end < span.end);
        }
        runs.append(&mut finder.runs);
        if rest.is_some() {
            return Ok((rest.filter(|rest| !rest.is_empty()), runs));
        }
    }
    Ok((None, runs))
}

/// The outcome of visiting a row: the rest of the span if the scan stops there.
type Step<E> = std::result::Result<Option<Span>, E>;

/// The part of `span` that a scan visits after `key`, or from it on.
fn rest_of(span: &Span, direction: Direction, key: &[u8], keeps_row: bool) -> Span {
    let here = Key::from(key);
    match (direction, keeps_row) {
        (Direction::Forward, true) => Span::new(here, span.end.clone()),
        (Direction::Forward, false) => Span::new(here.successor(), span.end.clone()),
        (Direction::Reverse, true) => Span::new(span.start.clone(), here.successor()),
        (Direction::Reverse, false) => Span::new(span.start.clone(), here),
    }
}
