//! A scan of the engine's entries. A key with many versions costs a few steps and then a seek.

use keyspace::{Span, Timestamp, TxnId, compare_keys};
use storage::{Family, Iter, SUFFIX_LEN, Snapshot, after_entries, entries_end};

use super::{Direction, Row, Stop, Visit, Visitor};
use crate::deleted::RunFinder;
use crate::version::{HEADER_LEN, data_key, decode_head, split_data_key};
use crate::{Error, Result, VersionHead};

/// After this many steps over the versions of one key, a seek is cheaper.
const STEPS_MAX: usize = 8;

/// A cursor over visible rows.
pub(super) struct Scan<'s> {
    iter: Box<dyn Iter + 's>,
    span: Span,
    at: Timestamp,
    direction: Direction,
    started: bool,
    /// The key that the cursor is at, or has just left.
    key: Vec<u8>,
    /// In a reverse scan: a copy of the visible version, which is known to be the newest only after the iterator has
    /// passed it.
    stored: Vec<u8>,
    head: VersionHead,
    finder: &'s mut RunFinder,
}

impl<'s> Scan<'s> {
    pub fn new(
        snapshot: &'s dyn Snapshot,
        span: Span,
        at: Timestamp,
        direction: Direction,
        finder: &'s mut RunFinder,
    ) -> Scan<'s> {
        let iter = snapshot.iter(Family::Data, &span.start, &entries_end(&span.end));
        let head = VersionHead { at, writer: TxnId::default(), deleted: false, changes_key: false };
        Scan { iter, span, at, direction, started: false, key: Vec::new(), stored: Vec::new(), head, finder }
    }

    /// Visits rows until the visitor stops the scan.
    pub fn run<E: From<Error>>(
        mut self,
        visitor: &mut Visitor<impl FnMut(Row<'_>) -> std::result::Result<Visit, E>>,
    ) -> std::result::Result<Option<Stop>, E> {
        while let Some(row) = self.next()? {
            if let Some(stop) = visitor.step(row)? {
                return Ok(Some(stop));
            }
        }
        Ok(None)
    }

    #[inline]
    fn next(&mut self) -> Result<Option<Row<'_>>> {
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

    /// `is_deleted`: the newest version of the current key is the deletion in `head`.
    #[inline]
    fn note_key(&mut self, is_deleted: bool) {
        if is_deleted {
            self.finder.note_deleted(&self.key, self.head.at);
        } else {
            self.finder.note_row(&self.span, self.direction);
        }
    }

    #[inline]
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
            if compare_keys(key, &self.span.end).is_ge() {
                return Ok(false);
            }
            let is_newest = !std::mem::take(&mut has_skipped_versions) || key != self.key;
            self.key.clear();
            self.key.extend_from_slice(key);
            if compare_keys(key, &self.span.start).is_lt() {
                self.skip_key()?;
            } else if at > self.at {
                self.note_key(false);
                self.finder.note_newer(&self.key, at);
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

    /// Moves past all versions of the current key.
    #[inline]
    fn skip_key(&mut self) -> Result<()> {
        for _ in 0..STEPS_MAX {
            self.iter.next()?;
            if !self.iter.valid() || compare_keys(split_data_key(self.iter.key())?.0, &self.key).is_ne() {
                return Ok(());
            }
        }
        self.iter.seek(&after_entries(&self.key))
    }

    /// Moves past the versions of the current key that are above the read timestamp.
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

    /// Seeks to the last entry whose key is below the end of the span. It first tries the widened bound, which includes
    /// the entries of `k` if the end is the successor of `k`. If that overshoots, the end is not a successor and is
    /// used as it is.
    fn seek_to_end(&mut self) -> Result<()> {
        self.iter.seek_for_prev(&entries_end(&self.span.end))?;
        if self.iter.valid() && split_data_key(self.iter.key())?.0 >= &self.span.end[..] {
            self.iter.seek_for_prev(&self.span.end)?;
        }
        Ok(())
    }

    /// Steps through the key's versions from the oldest, and copies the newest visible one. Returns false if none is
    /// visible.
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
