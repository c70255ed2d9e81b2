//! A scan of the span cache's leaves, which have only the newest versions. A row that is too new costs a seek in the engine.

use keyspace::{Span, Timestamp};
use storage::{Newest, Snapshot};

use super::{Direction, Row, Stop, Visit, Visitor, rest_of};
use crate::Error;
use crate::deleted::RunFinder;
use crate::version::{HEADER_LEN, decode_head, suffix_timestamp};

/// A seek costs as much as this many steps of the engine's iterator.
const STEPS_PER_SEEK: usize = 12;

/// The seeks that any scan may make.
const SEEKS_MIN: usize = 8;

pub(super) enum End {
    Reached,
    Stopped(Stop),
    /// This part of the span is left to the engine, because it is not to be cached or too many rows are too new.
    Declined(Span),
}

pub(super) fn scan<E: From<Error>>(
    snapshot: &dyn Snapshot,
    span: &Span,
    at: Timestamp,
    direction: Direction,
    finder: &mut RunFinder,
    visitor: &mut Visitor<impl FnMut(Row<'_>) -> Result<Visit, E>>,
) -> Result<End, E> {
    let Some(mut leaves) = snapshot.leaves(span) else { return Ok(End::Declined(span.clone())) };
    let (is_forward, mut left) = (direction == Direction::Forward, span.clone());
    let (mut steps, mut seeks) = (0, 0);
    while !left.is_empty() {
        if is_forward && leaves.declines(&left.start) {
            return Ok(End::Declined(left));
        }
        let leaf = if is_forward { leaves.at(&left.start) } else { leaves.below(&left.end) }?;
        let mut positions = leaf.within(&left);
        while let Some(position) = if is_forward { positions.next() } else { positions.next_back() } {
            let Newest { key, suffix, value } = leaf.entry(position);
            let head = decode_head(suffix_timestamp(suffix), value)?;
            steps += 1;
            if head.deleted && head.at <= at {
                finder.note_deleted(key, head.at);
                continue;
            }
            finder.note_row(span, direction);
            let stop = if head.at <= at {
                visitor.step(Row { key, value: &value[HEADER_LEN..], at: head.at, writer: head.writer })?
            } else if seeks >= SEEKS_MIN + steps / STEPS_PER_SEEK {
                return Ok(End::Declined(rest_of(span, direction, key.into(), true)));
            } else {
                seeks += 1;
                finder.note_newer(key, head.at);
                let Some(older) = crate::get(snapshot, key, at)? else { continue };
                visitor.step(Row { key, value: &older.value, at: older.at, writer: older.writer })?
            };
            if let Some(stop) = stop {
                return Ok(End::Stopped(stop));
            }
        }
        if is_forward {
            left.start = leaf.span().end.clone();
        } else {
            left.end = leaf.span().start.clone();
        }
    }
    Ok(End::Reached)
}
