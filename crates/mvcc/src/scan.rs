//! Scans of a span at a timestamp, in either direction, without copying rows.
//!
//! [`Scan`] is a cursor that lends each row; [`scan`] runs it with limits and says where to resume. A key
//! with many versions costs a few steps and then a seek: [`STEPS_MAX`].

use keyspace::{Key, Span, Timestamp, TxnId};
use storage::{Family, Iter, SUFFIX_LEN, Snapshot};

use crate::bounds::{after_entries, entries_end};
use crate::deleted::{DeletedRun, RunFinder};
use crate::version::{HEADER_LEN, data_key, decode_head, split_data_key};
use crate::{Error, Result, VersionHead};

/// Steps over versions of one key before a seek is cheaper.
const STEPS_MAX: usize = 8;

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

/// What to do with a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visit {
    /// It was taken and counts as one row and this many bytes.
    Take { bytes: usize },
    /// It was not wanted and counts as nothing.
    Drop,
    /// Stop before it; the rest begins with it.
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
    let (rest, _runs) = scan_parts(snapshot, span, vec![span.clone()], at, direction, limits, visit)?;
    Ok(rest)
}

/// [`scan`] for a caller that knows that all rows of `span` are in `parts`, which are in key order. Also returns the runs of
/// deleted keys that the scan stepped over.
pub fn scan_parts<E: From<Error>>(
    snapshot: &dyn Snapshot,
    span: &Span,
    mut parts: Vec<Span>,
    at: Timestamp,
    direction: Direction,
    limits: Limits,
    mut visit: impl FnMut(Row<'_>) -> std::result::Result<Visit, E>,
) -> std::result::Result<(Option<Span>, Vec<DeletedRun>), E> {
    if direction == Direction::Reverse {
        parts.reverse();
    }
    let (mut rows, mut bytes, mut runs) = (0, 0, Vec::new());
    for part in parts {
        let is_hole = span.start < part.start && part.end < span.end;
        let mut scan = Scan::new(snapshot, part, at, direction);
        while let Some(row) = scan.next()? {
            let rest = match visit(row)? {
                Visit::Drop => continue,
                Visit::StopBefore => Rest::WithRow,
                Visit::Take { bytes: taken } => {
                    rows += 1;
                    bytes += taken;
                    if (limits.rows == 0 || rows < limits.rows) && (limits.bytes == 0 || bytes < limits.bytes) {
                        continue;
                    }
                    Rest::WithoutRow
                }
            };
            runs.append(&mut scan.finder.runs);
            return Ok((Some(scan.rest(span, rest)).filter(|rest| !rest.is_empty()), runs));
        }
        scan.finder.finish(&scan.span, direction, is_hole);
        runs.append(&mut scan.finder.runs);
    }
    Ok((None, runs))
}

/// Whether the rest of a scan includes the current row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rest {
    WithRow,
    WithoutRow,
}

/// A cursor over visible rows.
pub struct Scan<'s> {
    iter: Box<dyn Iter + 's>,
    span: Span,
    at: Timestamp,
    direction: Direction,
    started: bool,
    /// The key the cursor stands on or has just left.
    key: Vec<u8>,
    /// In a reverse scan: a copy of the visible version, which is known to be the newest only after the iterator has
    /// passed it.
    stored: Vec<u8>,
    head: VersionHead,
    finder: RunFinder,
}

impl<'s> Scan<'s> {
    pub fn new(snapshot: &'s dyn Snapshot, span: Span, at: Timestamp, direction: Direction) -> Scan<'s> {
        let iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
        let head = VersionHead { at, writer: TxnId::default(), deleted: false, changes_key: false };
        let finder = RunFinder::default();
        Scan { iter, span, at, direction, started: false, key: Vec::new(), stored: Vec::new(), head, finder }
    }

    /// The next row, until there is none. Not to be called again after an error.
    #[expect(clippy::should_implement_trait, reason = "it may fail and it lends")]
    pub fn next(&mut self) -> Result<Option<Row<'_>>> {
        let found = match self.direction {
            Direction::Forward => self.advance()?,
            Direction::Reverse => self.retreat()?,
        };
        if !found {
            return Ok(None);
        }
        let stored = match self.direction {
            Direction::Forward => self.iter.value(),
            Direction::Reverse => &self.stored,
        };
        Ok(Some(Row { key: &self.key, value: &stored[HEADER_LEN..], at: self.head.at, writer: self.head.writer }))
    }

    /// The rest of `span`, from the last row that was visited.
    fn rest(&self, span: &Span, rest: Rest) -> Span {
        let here = Key::from(&self.key[..]);
        match (self.direction, rest) {
            (Direction::Forward, Rest::WithRow) => Span::new(here, span.end.clone()),
            (Direction::Forward, Rest::WithoutRow) => Span::new(here.successor(), span.end.clone()),
            (Direction::Reverse, Rest::WithRow) => Span::new(span.start.clone(), here.successor()),
            (Direction::Reverse, Rest::WithoutRow) => Span::new(span.start.clone(), here),
        }
    }

    /// `is_deleted`: the newest version of the current key is the deletion in `head`.
    fn note_key(&mut self, is_deleted: bool) {
        if is_deleted {
            self.finder.note_deleted(&self.key, self.head.at);
        } else {
            self.finder.note_row(&self.span, self.direction);
        }
    }

    fn advance(&mut self) -> Result<bool> {
        if self.started {
            self.skip_key()?;
        } else {
            self.started = true;
            self.iter.seek(&self.span.start)?;
        }
        let mut has_skipped_versions = false;
        while self.iter.valid() {
            let (key, at) = split_data_key(self.iter.key())?;
            if key >= &self.span.end[..] {
                return Ok(false);
            }
            let is_newest = !std::mem::take(&mut has_skipped_versions) || key != self.key;
            self.key.clear();
            self.key.extend_from_slice(key);
            if self.key[..] < self.span.start[..] {
                self.skip_key()?;
            } else if at > self.at {
                self.note_key(false);
                self.skip_invisible()?;
                has_skipped_versions = true;
            } else {
                self.head = decode_head(at, self.iter.value())?;
                self.note_key(is_newest && self.head.deleted);
                if !self.head.deleted {
                    return Ok(true);
                }
                self.skip_key()?;
            }
        }
        Ok(false)
    }

    /// Past all versions of the current key.
    fn skip_key(&mut self) -> Result<()> {
        for _ in 0..STEPS_MAX {
            self.iter.next()?;
            if !self.iter.valid() || split_data_key(self.iter.key())?.0 != self.key {
                return Ok(());
            }
        }
        self.iter.seek(&after_entries(&self.key))
    }

    /// Past the versions of the current key that are too new.
    fn skip_invisible(&mut self) -> Result<()> {
        for _ in 0..STEPS_MAX {
            self.iter.next()?;
            if !self.iter.valid() {
                return Ok(());
            }
            let (key, at) = split_data_key(self.iter.key())?;
            if key != self.key || at <= self.at {
                return Ok(());
            }
        }
        self.iter.seek(&data_key(&self.key, self.at))
    }

    fn retreat(&mut self) -> Result<bool> {
        if !self.started {
            self.started = true;
            self.seek_to_end()?;
        }
        while self.iter.valid() {
            let (key, _) = split_data_key(self.iter.key())?;
            if key < &self.span.start[..] {
                return Ok(false);
            }
            self.key.clear();
            self.key.extend_from_slice(key);
            let found = self.collect_visible()?;
            let has_newer = self.leave_key_in_reverse()?;
            self.note_key(found && !has_newer && self.head.deleted);
            if found && !self.head.deleted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Seeks to the last entry of a key below the end. The widened bound includes the entries of `k` if the end is the
    /// successor of `k`. If it finds a key that is not below the end, the end is no successor.
    fn seek_to_end(&mut self) -> Result<()> {
        self.iter.seek_for_prev(&entries_end(&self.span.end))?;
        if self.iter.valid() && split_data_key(self.iter.key())?.0 >= &self.span.end[..] {
            self.iter.seek_for_prev(&self.span.end)?;
        }
        Ok(())
    }

    /// Oldest first, up to the newest visible version, which is copied. `false` if none is visible.
    fn collect_visible(&mut self) -> Result<bool> {
        let mut found = false;
        for _ in 0..STEPS_MAX {
            if !self.iter.valid() {
                return Ok(found);
            }
            let (key, at) = split_data_key(self.iter.key())?;
            if key != self.key || at > self.at {
                return Ok(found);
            }
            self.keep_entry(at)?;
            found = true;
            self.iter.prev()?;
        }
        if self.iter.valid() && split_data_key(self.iter.key())?.0 == self.key {
            self.iter.seek(&data_key(&self.key, self.at))?;
            assert!(self.iter.valid(), "a version at or below this timestamp was just seen");
            let at = split_data_key(self.iter.key())?.1;
            self.keep_entry(at)?;
        }
        Ok(found)
    }

    fn keep_entry(&mut self, at: Timestamp) -> Result<()> {
        let stored = self.iter.value();
        self.head = decode_head(at, stored)?;
        self.stored.clear();
        self.stored.extend_from_slice(stored);
        Ok(())
    }

    /// Returns true if the key has a version that is too new.
    fn leave_key_in_reverse(&mut self) -> Result<bool> {
        let mut has_newer = false;
        for _ in 0..STEPS_MAX {
            if !self.iter.valid() {
                return Ok(has_newer);
            }
            let (key, at) = split_data_key(self.iter.key())?;
            if key != self.key {
                return Ok(has_newer);
            }
            has_newer |= at > self.at;
            self.iter.prev()?;
        }
        if self.iter.valid() && split_data_key(self.iter.key())?.0 == self.key {
            let before_newest = [&self.key[..], &[0; SUFFIX_LEN]].concat();
            self.iter.seek_for_prev(&before_newest)?;
        }
        Ok(has_newer)
    }
}
