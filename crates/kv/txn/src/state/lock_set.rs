//! The row locks that a transaction holds.
//!
//! Locks are kept in the memory of range leaders and can be lost with a leader. The transaction therefore records each
//! lock with the timestamp up to which it knows the key's versions, and the commit validates it (rule 19). It also
//! records the lock table that granted it, because a decision made under a lock is valid only if the lock was held
//! continuously. Finally it records where it *requested* locks, so that queued requests and grants with lost responses
//! are released at the end.
//!
//! The locks of a statement that takes many at once are packed, and have no entries in the journal.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use keyspace::{Block, Key, PackedMap, SmallMap, Span, SpanSet, Timestamp, index_prefix};
use rpc::range::{LockMode, LockTableId, LockedKey};
use smallvec::SmallVec;

use crate::CommandId;
use crate::lazy::Lazy;
use crate::state::vacancies::Vacancies;

#[derive(Clone, Copy, Debug, PartialEq)]
struct Grant {
    since: CommandId,
    mode: LockMode,
    /// No version above this timestamp existed when the lock was granted.
    seen: Timestamp,
    /// The lock table that must still have the lock at commit.
    table: LockTableId,
    /// False if the statement that took the lock was restarted and has not requested it again. The lock still blocks
    /// others, but needs no validation.
    counts: bool,
    /// True if the statement read the latest data instead of the transaction's snapshot.
    reads_latest: bool,
}

impl Grant {
    fn table_to_be_found(&self) -> LockTableId {
        if self.counts && self.mode != LockMode::KeyShare { self.table } else { LockTableId::NONE }
    }
}

/// Oldest first. A later grant has a stronger mode or a higher `seen`.
type Grants = SmallVec<[Grant; 1]>;

/// A command packs its locks from its first response with this many.
const PACKED_KEYS_MIN: usize = 64;

/// It also does once it has taken this many in smaller responses.
const JOURNALED_KEYS_MAX: usize = 1024;

/// The memory of a lock that is not packed: a half-full node of the map, and the journal.
const UNPACKED_LOCK_BYTES: usize = 2 * size_of::<(Key, Grants)>() + size_of::<(CommandId, Key)>();

#[derive(Debug, Default)]
pub(crate) struct LockSet {
    keys: SmallMap<Key, Grants>,
    /// None of these is in `keys`.
    packed: Lazy<PackedMap<Grants>>,
    /// The last command that has added a grant to `packed`.
    last_packing: Option<CommandId>,
    /// The command and key of each grant in `keys`, in order, so that a rollback visits only the locks that it affects.
    journal: Vec<(CommandId, Key)>,
    /// The spans in which locks were requested. Beyond [`REQUESTED_SPANS_MAX`], adjacent spans are merged.
    requested_spans: Vec<Span>,
    /// The spans of lock requests that failed or are outstanding. They may have granted locks that are not in `keys`.
    unanswered: Vec<Span>,
    /// The keys for which [`crate::Locks::hold`] waits, or has stopped waiting. Their leaders may still have
    /// the requests queued.
    pub awaited: Lazy<BTreeSet<Key>>,
    /// The subset of `awaited` with table locks that a rollback to a savepoint must release, since they may have been
    /// granted.
    pub awaited_tables: Lazy<BTreeSet<Key>>,
    /// True while a statement reads the latest data ([`crate::Transaction::read_now`]).
    pub reads_latest: bool,
    /// The spans into which keys can be inserted without a lock and without a request.
    pub vacancies: Vacancies,
    /// The last rows that foreign key checks have found and locked. All are forgotten when any lock may stop counting.
    pub parents: Vec<Key>,
}

const PARENTS_MAX: usize = 32;

const REQUESTED_SPANS_MAX: usize = 64;

/// The size of a page of [`LockSet::next_known`]. It is so small that the router sends each range a single request.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// The bytes that a key adds to a page besides its own.
const LISTED_KEY_BYTES: usize = 16;

/// The locks that a rollback to a savepoint changes, each with the mode that is left.
#[derive(Debug, Default)]
pub(crate) struct Undone(PackedMap<Option<LockMode>>);

impl Undone {
    /// The keys to unlock, in order.
    pub fn released(&self) -> impl Iterator<Item = Key> + Send {
        self.0.with_values(Option::is_none).map(|(key, _)| key.into())
    }

    /// The keys to keep locked in a weaker mode, in order.
    pub fn weakened(&self) -> impl Iterator<Item = (Key, LockMode)> + Send {
        self.0.with_values(Option::is_some).filter_map(|(key, mode)| Some((key.into(), (*mode)?)))
    }

    /// Keeps `key` locked in `mode` if it would be released.
    pub fn keep(&mut self, key: &[u8], mode: LockMode) {
        if self.0.get(key).is_some_and(Option::is_none) {
            self.0.insert(key, &Some(mode));
        }
    }

    pub fn changes(&self, key: &[u8]) -> bool {
        self.0.get(key).is_some()
    }

    /// Makes the lock that remains on `key` include `mode`.
    pub fn keep_at_least(&mut self, key: &[u8], mode: LockMode) {
        if let Some(left) = self.0.get(key).copied() {
            self.0.insert(key, &Some(left.unwrap_or(mode).with(mode)));
        }
    }

    /// Records the mode that remains of a lock without its grants from the command `from` on.
    fn add(&mut self, key: &[u8], grants: &[Grant], from: CommandId) {
        let left = grants.iter().filter(|grant| grant.since < from).map(|grant| grant.mode).reduce(LockMode::with);
        if left != strongest(grants) {
            self.0.insert(key, &left);
        }
    }
}

/// Adds a further grant of a key. Returns false, without a change, if an earlier one was lost in between and the commit
/// would therefore fail.
fn add_grant(grants: &mut Grants, new: Grant) -> bool {
    // KEY SHARE lets others update non-key columns. Every stronger mode has kept the row unchanged.
    let guard = grants.iter().rev().find(|grant| grant.counts && grant.mode != LockMode::KeyShare).copied();
    if let Some(lost) = guard.filter(|guard| guard.table != new.table) {
        // The commit validates the earlier grant, and may be able to reacquire it.
        return lost.mode == LockMode::NoKeyUpdate && lost.mode.includes(new.mode);
    }
    let last = grants.last_mut().expect("a key without a grant is not in the set");
    let new = Grant { mode: last.mode.with(new.mode), seen: guard.map_or(new.seen, |guard| guard.seen), ..new };
    if last.counts && last.mode == new.mode {
        // The lock was held throughout, so the first grant is the one to validate.
    } else if last.since == new.since {
        *last = new;
    } else {
        grants.push(new);
    }
    true
}

fn table_of(grants: &[Grant]) -> Option<(LockTableId, Timestamp)> {
    let grant = grants.iter().rev().find(|grant| grant.counts)?;
    let table = grant.table_to_be_found();
    (table != LockTableId::NONE).then_some((table, grant.seen))
}

fn to_validate(key: Key, grants: &[Grant]) -> Option<LockedKey> {
    let grant = grants.iter().rev().find(|grant| grant.counts)?;
    Some(LockedKey { key, mode: grant.mode, seen: grant.seen, lock_table: grant.table_to_be_found() })
}

fn strongest(grants: &[Grant]) -> Option<LockMode> {
    grants.iter().map(|grant| grant.mode).reduce(LockMode::with)
}

/// What the commit of a write needs to know of its key's lock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteLock {
    /// See [`LockSet::table_of`].
    pub table: Option<(LockTableId, Timestamp)>,
    /// The timestamp up to which the key's versions are known, if it was locked by a statement that read the latest data.
    pub seen_latest: Option<Timestamp>,
    /// True if it is the lock of an update that keeps the row's keys, and no stronger one.
    pub is_no_key_update: bool,
}

impl LockSet {
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && self.requested_spans.is_empty()
    }

    /// The count of locked keys.
    pub fn len(&self) -> usize {
        self.keys.len() + self.packed.len()
    }

    pub fn bytes(&self) -> usize {
        self.keys.len() * UNPACKED_LOCK_BYTES + self.packed.bytes()
    }

    /// Records that a request for locks in `span` is about to be sent.
    pub fn ask(&mut self, span: Span) {
        if self.requested_spans.iter().any(|requested_spans| requested_spans.contains_span(&span)) {
            return;
        }
        self.requested_spans.push(span);
        if self.requested_spans.len() > REQUESTED_SPANS_MAX {
            self.requested_spans.sort_by(|a, b| a.start.cmp(&b.start));
            // A span that reaches into the next index would send the release to all ranges in between.
            let indexes = self.requested_spans.chunk_by(|a, b| index_prefix(&a.start) == index_prefix(&b.start));
            let mut joined: Vec<Span> = indexes.flat_map(|spans| spans.chunks(2)).map(hull).collect();
            if joined.len() > REQUESTED_SPANS_MAX * 3 / 4 {
                joined = self.requested_spans.chunks(2).map(hull).collect();
            }
            self.requested_spans = joined;
        }
    }

    /// Like [`LockSet::ask`] for row locks, which are recorded with [`LockSet::grant`] when the response arrives.
    pub fn ask_for_rows(&mut self, span: Span) {
        self.unanswered.push(span.clone());
        self.ask(span);
    }

    /// Records that all grants of the request for `span` are known.
    pub fn answered(&mut self, span: &Span) {
        if let Some(at) = self.unanswered.iter().rposition(|unanswered| unanswered == span) {
            self.unanswered.swap_remove(at);
        }
    }

    /// The spans that may contain unknown locks, ordered and disjoint.
    pub fn take_unanswered(&mut self) -> Vec<Span> {
        without_overlaps(std::mem::take(&mut self.unanswered))
    }

    /// Removes a page from the front of `spans`, and returns it with the known locks in it. Only a span that is alone in its
    /// page is split, or may exceed the size of a page.
    pub fn next_known(&self, spans: &mut VecDeque<Span>) -> (Vec<Span>, Vec<(Key, LockMode)>) {
        let (mut page, mut known, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(span) = spans.pop_front() {
            let (mut locks, mut split_key) = (Vec::new(), None);
            for (key, grants) in self.within(&span) {
                bytes += key.len() + LISTED_KEY_BYTES;
                if bytes > PAGE_BYTES_MAX && !locks.is_empty() {
                    split_key = Some(key);
                    break;
                }
                locks.extend(strongest(grants).map(|mode| (key, mode)));
            }
            bytes += span.start.len() + span.end.len() + LISTED_KEY_BYTES;
            if bytes > PAGE_BYTES_MAX && !page.is_empty() {
                spans.push_front(span);
                break;
            }
            if let Some(key) = split_key {
                spans.push_front(Span::new(key.clone(), span.end));
                return (vec![Span::new(span.start, key)], locks);
            }
            page.push(span);
            known.append(&mut locks);
        }
        (page, known)
    }

    /// Records the locks of a response. Returns a key whose earlier grant was lost.
    pub fn grant_page<'k>(
        &mut self,
        mut keys: impl DoubleEndedIterator<Item = &'k Key> + Clone,
        mode: LockMode,
        seen: Timestamp,
        since: CommandId,
        table: LockTableId,
    ) -> Option<&'k Key> {
        if keys.clone().count() >= PACKED_KEYS_MIN {
            self.last_packing = self.last_packing.max(Some(since));
            let is_unlocked = |keys: &Block| self.within(&keys.span()).next().is_none();
            if let Some(keys) = Block::of_monotonic_keys(keys.clone()).filter(is_unlocked) {
                let grant = Grant { since, mode, seen, table, counts: true, reads_latest: self.reads_latest };
                self.packed.insert_all(&keys, &SmallVec::from_buf([grant]));
                return None;
            }
        }
        keys.find(|key| !self.grant(key, mode, seen, since, table))
    }

    fn packs(&self, command: CommandId) -> bool {
        self.last_packing == Some(command)
            || self.journal.iter().nth_back(JOURNALED_KEYS_MAX - 1).is_some_and(|(since, _)| *since == command)
    }

    fn grants(&self, key: &[u8]) -> Option<&[Grant]> {
        self.packed.get(key).or_else(|| self.keys.get(key)).map(|grants| &grants[..])
    }

    /// The locked keys of `span` with their grants, in key order.
    fn within<'s>(&'s self, span: &Span) -> impl Iterator<Item = (Key, &'s [Grant])> + use<'s> {
        let single = self.keys.range::<Key, _>(&span.start..&span.end);
        let mut single = single.map(|(key, grants)| (key.clone(), &grants[..])).peekable();
        let mut packed = self.packed.within(span).map(|(key, grants)| (Key::from(key), &grants[..])).peekable();
        std::iter::from_fn(move || match single.peek() {
            Some((next, _)) => packed.next_if(|(key, _)| key < next).or_else(|| single.next()),
            None => packed.next(),
        })
    }

    /// Records a granted lock. Returns false if an earlier grant of the key was lost in between.
    #[must_use]
    pub fn grant(&mut self, key: &Key, mode: LockMode, seen: Timestamp, since: CommandId, table: LockTableId) -> bool {
        let new = Grant { since, mode, seen, table, counts: true, reads_latest: self.reads_latest };
        if let Some(grants) = self.keys.get_mut(key) {
            let (before, was_held) = (grants.len(), add_grant(grants, new));
            if grants.len() > before {
                self.journal.push((since, key.clone()));
            }
            return was_held;
        }
        let grants = match self.packed.get(key) {
            Some(before) => {
                let mut grants = before.clone();
                let was_held = add_grant(&mut grants, new);
                if grants == *before {
                    return was_held;
                }
                grants
            }
            None if self.packs(since) => SmallVec::from_buf([new]),
            None => {
                self.keys.get_or_insert_with(key.clone(), || SmallVec::from_buf([new]));
                self.journal.push((since, key.clone()));
                return true;
            }
        };
        self.packed.insert(key, &grants);
        self.last_packing = self.last_packing.max(Some(since));
        true
    }

    /// The lock table that must still have a write-blocking lock on `key`, and the timestamp up to which the key's
    /// versions are known. `None` if no such lock needs validation.
    pub fn table_of(&self, key: impl AsRef<[u8]>) -> Option<(LockTableId, Timestamp)> {
        table_of(self.grants(key.as_ref())?)
    }

    /// True if `key` was locked in a lock table other than `current`, and the transaction has not seen its version at
    /// `at`.
    pub fn was_lost_before(&self, key: &Key, current: LockTableId, at: Timestamp) -> bool {
        self.table_of(key).is_some_and(|(table, seen)| table != current && seen < at)
    }

    pub fn write_lock(&self, key: &Key) -> WriteLock {
        let Some(grants) = self.keys.get(key).or_else(|| self.packed.get(key)) else { return WriteLock::default() };
        let counting = grants.iter().rev().find(|grant| grant.counts);
        WriteLock {
            table: table_of(grants),
            seen_latest: counting.filter(|grant| grant.reads_latest).map(|grant| grant.seen),
            is_no_key_update: strongest(grants) == Some(LockMode::NoKeyUpdate),
        }
    }

    /// [`LockSet::table_of`] for strictly ascending keys, with fewer searches.
    pub fn tables(&self) -> impl FnMut(&[u8]) -> Option<(LockTableId, Timestamp)> {
        let mut packed = self.packed.ascending_lookup();
        move |key| table_of(packed(key).or_else(|| self.keys.get(key))?)
    }

    /// Exempts the row locks taken at or after `from` from validation. They are still held. Table locks stay validated, because
    /// the restarted statement does not request them again.
    pub fn restart(&mut self, from: CommandId) {
        self.parents.clear();
        let exempt = |grants: &mut Grants| {
            grants
                .iter_mut()
                .for_each(|grant| grant.counts &= grant.since < from || grant.mode >= LockMode::AccessShare)
        };
        for (_, key) in self.journal.iter().rev().take_while(|(since, _)| *since >= from) {
            self.keys.get_mut(key).into_iter().for_each(exempt);
        }
        if self.last_packing >= Some(from) {
            self.packed.retain_values(|grants| {
                exempt(grants);
                true
            });
        }
    }

    /// Counts all grants as made before the first statement.
    pub fn backdate(&mut self) {
        let backdate = |grants: &mut Grants| {
            grants.iter_mut().for_each(|grant| grant.since = CommandId::FIRST);
            true
        };
        for (since, key) in &mut self.journal {
            *since = CommandId::FIRST;
            self.keys.get_mut(key).map(backdate);
        }
        if let Some(last) = &mut self.last_packing {
            *last = CommandId::FIRST;
            self.packed.retain_values(backdate);
        }
    }

    /// Removes the grants made at or after `from`.
    pub fn undo(&mut self, from: CommandId) -> Undone {
        self.parents.clear();
        let mut undone = Undone::default();
        let keep_earlier = |grants: &mut Grants| {
            grants.retain(|grant| grant.since < from);
            !grants.is_empty()
        };
        let kept = self.journal.iter().rposition(|(since, _)| *since < from).map_or(0, |last| last + 1);
        for (_, key) in self.journal.drain(kept..).rev() {
            let Some(grants) = self.keys.get_mut(&key) else { continue };
            undone.add(&key, grants, from);
            if !keep_earlier(grants) {
                self.keys.remove(&key);
            }
        }
        if self.last_packing >= Some(from) {
            let affected = self.packed.with_values(|grants| grants.iter().any(|grant| grant.since >= from));
            affected.for_each(|(key, grants)| undone.add(key, grants, from));
            self.packed.retain_values(keep_earlier);
        }
        undone
    }

    /// Adds the table locks whose waits were abandoned to `undone`. Each keeps the modes of its known grants and of
    /// `unvalidated`.
    pub fn undo_awaited(&mut self, undone: &mut Undone, unvalidated: &BTreeMap<Key, LockMode>) {
        for key in self.awaited_tables.if_used().map(std::mem::take).unwrap_or_default() {
            if !undone.changes(&key) {
                let known = self.grants(&key).and_then(strongest).into_iter().chain(unvalidated.get(&key).copied());
                undone.0.insert(&key, &known.reduce(LockMode::with));
            }
        }
    }

    pub fn forget(&mut self, key: &Key) {
        self.parents.clear();
        if let Some(packed) = self.packed.if_used() {
            packed.remove(key);
        }
        self.keys.remove(key);
        if self.journal.len() > 2 * self.keys.len() {
            let keys = &self.keys;
            self.journal.retain(|(since, key)| keys.get(key).is_some_and(|grants| grants[0].since <= *since));
        }
    }

    /// The locks to validate from `start` on, in key order.
    pub fn counting(&self, start: &Key) -> impl Iterator<Item = LockedKey> + use<'_> {
        self.within(&Span::new(start.clone(), Key::MAX)).filter_map(|(key, grants)| to_validate(key, grants))
    }

    /// True if the locks are few enough not to be packed, and all those to validate pass `test`.
    pub fn are_few_and_all(&self, test: impl FnMut(LockedKey) -> bool) -> bool {
        self.packed.is_empty()
            && self.keys.iter().filter_map(|(key, grants)| to_validate(key.clone(), grants)).all(test)
    }

    /// Adds a row to [`LockSet::parents`], if the commit will validate its lock.
    pub fn note_parent(&mut self, key: &Key) {
        let counts = self.grants(key).is_some_and(|grants| grants.iter().any(|grant| grant.counts));
        if counts && !self.parents.contains(key) {
            if self.parents.len() == PARENTS_MAX {
                self.parents.remove(0);
            }
            self.parents.push(key.clone());
        }
    }

    pub fn holds(&self, key: &Key) -> bool {
        self.grants(key).is_some()
    }

    /// True if `key` is locked in a mode below `mode`, and no command before `since` relies on that.
    pub fn is_weaker_since(&self, key: &Key, mode: LockMode, since: CommandId) -> bool {
        let is_weaker = |grant: &Grant| !grant.mode.includes(mode) && (grant.since >= since || !grant.counts);
        self.grants(key).is_some_and(|grants| grants.iter().all(is_weaker))
    }

    pub fn list(&self) -> Vec<(Key, LockMode)> {
        self.list_within(&Span::all())
    }

    pub fn list_within(&self, span: &Span) -> Vec<(Key, LockMode)> {
        self.within(span).filter_map(|(key, grants)| Some((key, strongest(grants)?))).collect()
    }

    /// Forgets the requests for single keys that need no release.
    pub fn forget_requests(&mut self, is_released: impl Fn(&Key) -> bool) {
        self.requested_spans.retain(|span| !span.as_point().is_some_and(&is_released));
    }

    pub fn touches_only<'s>(&self, ranges: impl Iterator<Item = &'s SpanSet> + Clone) -> bool {
        self.requested_spans
            .iter()
            .all(|requested_spans| ranges.clone().any(|range| range.contains_span(requested_spans)))
    }

    /// The spans whose ranges may have locks of this transaction, ordered and disjoint.
    pub fn touched(&self) -> Vec<Span> {
        without_overlaps(self.requested_spans.clone())
    }
}

pub(crate) fn without_overlaps(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    let mut apart: Vec<Span> = Vec::with_capacity(spans.len());
    for span in spans {
        match apart.last_mut() {
            Some(last) if span.start <= last.end => *last = hull(&[last.clone(), span]),
            _ => apart.push(span),
        }
    }
    apart
}

pub(crate) fn hull(spans: &[Span]) -> Span {
    let start = spans.iter().map(|span| &span.start).min().cloned().unwrap_or_default();
    let end = spans.iter().map(|span| &span.end).max().cloned().unwrap_or_default();
    Span::new(start, end)
}
