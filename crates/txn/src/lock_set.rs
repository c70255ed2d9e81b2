//! The row locks that a transaction holds.
//!
//! Locks are kept in the memory of range leaders and can be lost with a leader. The transaction therefore records each
//! lock with the timestamp up to which it knows the key's versions, and the commit validates it (rule 19). It also
//! records the lock table that granted it, because a decision made under a lock is valid only if the lock was held
//! continuously. Finally it records where it *requested* locks, so that queued requests and grants with lost responses
//! are released at the end.
//!
//! The locks of many ordered keys of one response are kept together as a *run*, until one of them changes.

use std::collections::BTreeMap;
use std::ops::Bound;

use keyspace::{Block, Key, Span, Timestamp};
use rpc::range::{LockMode, LockTableId, LockedKey};
use smallvec::SmallVec;

use crate::CommandId;
use crate::bulk::Vacancies;

#[derive(Clone, Copy, Debug)]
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

/// Keys with the same, single grant.
#[derive(Debug)]
struct Run {
    keys: Block,
    grant: Grant,
}

/// Fewer locks do not make a run.
const RUN_KEYS_MIN: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct LockSet {
    keys: BTreeMap<Key, Grants>,
    /// By their last keys. Their spans are disjoint, and none of their keys is in `keys`.
    runs: BTreeMap<Key, Run>,
    /// The count of keys in `runs`.
    run_keys: usize,
    /// The command and key of each grant in order, so that a rollback visits only the locks that it affects.
    journal: Vec<(CommandId, Key)>,
    /// The spans in which locks were requested. Beyond [`ASKED_MAX`], adjacent spans are merged.
    asked: Vec<Span>,
    /// The spans of lock requests that failed or are outstanding. They may have granted locks that are not in `keys`.
    unanswered: SmallVec<[Span; 1]>,
    /// True while a statement reads the latest data ([`crate::Transaction::read_now`]).
    pub reads_latest: bool,
    /// Where keys can be inserted without a lock and without a request.
    pub vacancies: Vacancies,
}

const ASKED_MAX: usize = 64;

/// The most locks that one request lists.
const KEPT_MAX: usize = 10_000;

/// The locks that a rollback to a savepoint changes, in key order.
#[derive(Debug, Default)]
pub(crate) struct Undone {
    /// Keys to unlock.
    pub released: Vec<Key>,
    /// Keys to keep locked in a weaker mode.
    pub weakened: Vec<(Key, LockMode)>,
}

fn strongest(grants: &[Grant]) -> Option<LockMode> {
    grants.iter().map(|grant| grant.mode).reduce(LockMode::with)
}

impl LockSet {
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && self.asked.is_empty()
    }

    /// The count of locked keys.
    pub fn len(&self) -> usize {
        self.keys.len() + self.run_keys
    }

    /// Records that a request for locks in `span` is about to be sent.
    pub fn ask(&mut self, span: Span) {
        if self.asked.iter().any(|asked| asked.contains_span(&span)) {
            return;
        }
        self.asked.push(span);
        if self.asked.len() > ASKED_MAX {
            self.asked.sort_by(|a, b| a.start.cmp(&b.start));
            self.asked = std::mem::take(&mut self.asked).chunks(2).map(hull).collect();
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

    /// The spans that may contain unknown locks, with the known locks in them. `None` if there are no such spans, or
    /// too many locks to list: the unknown locks are then released when the transaction ends.
    pub fn take_unanswered(&mut self) -> Option<(Vec<Span>, Vec<(Key, LockMode)>)> {
        let spans = without_overlaps(std::mem::take(&mut self.unanswered).into_vec());
        let within = spans.iter().flat_map(|span| self.within(span));
        let known = within.filter_map(|(key, grants)| Some((key, strongest(grants)?)));
        let known: Vec<(Key, LockMode)> = known.take(KEPT_MAX + 1).collect();
        (!spans.is_empty() && known.len() <= KEPT_MAX).then_some((spans, known))
    }

    /// Records the locks of a response. They can make a run if their keys ascend or descend. Returns a key whose earlier grant was lost.
    pub fn grant_page<'k>(
        &mut self,
        mut keys: impl DoubleEndedIterator<Item = &'k Key> + Clone,
        mode: LockMode,
        seen: Timestamp,
        since: CommandId,
        table: LockTableId,
    ) -> Option<&'k Key> {
        let run = match keys.clone().count() {
            ..RUN_KEYS_MIN => None,
            _ => Block::of_monotonic_keys(keys.clone()),
        };
        let Some(run) = run.filter(|run| self.is_unlocked(&run.span())) else {
            return keys.find(|key| !self.grant(key, mode, seen, since, table));
        };
        let grant = Grant { since, mode, seen, table, counts: true, reads_latest: self.reads_latest };
        self.run_keys += run.entries().len();
        self.runs.insert(run.last_key(), Run { keys: run, grant });
        None
    }

    /// True if the span has no locked key and overlaps no run.
    fn is_unlocked(&self, span: &Span) -> bool {
        self.runs_in(span).next().is_none() && self.keys.range::<Key, _>(&span.start..&span.end).next().is_none()
    }

    fn runs_in<'s>(&'s self, span: &Span) -> impl Iterator<Item = &'s Run> + use<'s> {
        let (runs, end) = (self.runs.range::<Key, _>(&span.start..), span.end.clone());
        runs.map(|(_, run)| run).take_while(move |run| *run.keys.entries().key(0) < *end)
    }

    fn run_of(&self, key: &[u8]) -> Option<&Run> {
        let (_, run) = self.runs.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).next()?;
        run.keys.entries().find(key).map(|_| run)
    }

    /// Gives each key of the run that has `key` an entry of its own.
    fn expand_run_of(&mut self, key: &[u8]) {
        let last = self.run_of(key).map(|run| run.keys.last_key());
        let Some(Run { keys, grant }) = last.and_then(|last| self.runs.remove(&last)) else { return };
        self.run_keys -= keys.entries().len();
        self.keys.extend(keys.keys().map(|key| (key, SmallVec::from_buf([grant]))));
        let position = self.journal.partition_point(|(since, _)| *since <= grant.since);
        self.journal.splice(position..position, keys.keys().map(|key| (grant.since, key)));
    }

    fn grants(&self, key: &[u8]) -> Option<&[Grant]> {
        let in_run = self.run_of(key).map(|run| std::slice::from_ref(&run.grant));
        in_run.or_else(|| self.keys.get(key).map(|grants| &grants[..]))
    }

    /// The locked keys of `span` with their grants, in key order.
    fn within<'s>(&'s self, span: &Span) -> impl Iterator<Item = (Key, &'s [Grant])> + use<'s> {
        let single = self.keys.range::<Key, _>(&span.start..&span.end);
        let mut single = single.map(|(key, grants)| (key.clone(), &grants[..])).peekable();
        let (runs, span) = (self.runs_in(span), span.clone());
        let keys_of = move |run: &'s Run| {
            run.keys.keys_at(run.keys.entries().within(&span)).map(|key| (key, std::slice::from_ref(&run.grant)))
        };
        let mut in_runs = runs.flat_map(keys_of).peekable();
        std::iter::from_fn(move || match single.peek() {
            Some((next, _)) => in_runs.next_if(|(key, _)| key < next).or_else(|| single.next()),
            None => in_runs.next(),
        })
    }

    /// Records a granted lock. Returns false if an earlier grant of the key was lost in between.
    #[must_use]
    pub fn grant(&mut self, key: &Key, mode: LockMode, seen: Timestamp, since: CommandId, table: LockTableId) -> bool {
        let new = Grant { since, mode, seen, table, counts: true, reads_latest: self.reads_latest };
        if let Some(Run { grant, .. }) = self.run_of(key) {
            if grant.counts && grant.table == table && grant.mode.includes(mode) {
                return true;
            }
            self.expand_run_of(key);
        }
        let Some(grants) = self.keys.get_mut(key) else {
            self.keys.insert(key.clone(), SmallVec::from_buf([new]));
            self.journal.push((since, key.clone()));
            return true;
        };
        let last = grants.last_mut().expect("a key without a grant is not in the set");
        let mode = last.mode.with(mode);
        let (last_since, is_the_same) = (last.since, last.counts && last.mode == mode);
        // KEY SHARE lets others update non-key columns. Every stronger mode has kept the row unchanged.
        let guard = grants.iter().rev().find(|grant| grant.counts && grant.mode != LockMode::KeyShare).copied();
        if guard.is_some_and(|guard| guard.table != table) {
            return false;
        }
        if is_the_same {
            // The lock was held throughout, so the first grant is the one to validate.
            return true;
        }
        let new = Grant { mode, seen: guard.map_or(seen, |guard| guard.seen), ..new };
        let last = grants.last_mut().expect("a key without a grant is not in the set");
        if last_since == since {
            *last = new;
        } else {
            grants.push(new);
            self.journal.push((since, key.clone()));
        }
        true
    }

    /// The lock table that must still have a write-blocking lock on `key`, and the timestamp up to which the key's
    /// versions are known. `None` if no such lock needs validation.
    pub fn table_of(&self, key: impl AsRef<[u8]>) -> Option<(LockTableId, Timestamp)> {
        let grant = self.grants(key.as_ref())?.iter().rev().find(|grant| grant.counts)?;
        let table = grant.table_to_be_found();
        (table != LockTableId::NONE).then_some((table, grant.seen))
    }

    /// [`LockSet::table_of`] for ascending keys. It needs no search for the key that follows the previous one in a run.
    pub fn tables(&self) -> impl FnMut(&[u8]) -> Option<(LockTableId, Timestamp)> {
        let mut next: Option<(&Run, usize)> = None;
        move |key| {
            let is_next =
                |(run, at): &(&Run, usize)| *at < run.keys.entries().len() && run.keys.entries().key(*at) == key;
            let found =
                next.filter(is_next).or_else(|| self.run_of(key).map(|it| (it, it.keys.entries().count_below(key))));
            let Some((run, position)) = found else { return self.table_of(key) };
            next = Some((run, position + 1));
            let table = run.grant.table_to_be_found();
            (table != LockTableId::NONE).then_some((table, run.grant.seen))
        }
    }

    /// The timestamp up to which the key's versions are known, if it was locked by a statement that read the latest
    /// data.
    pub fn seen_latest(&self, key: &Key) -> Option<Timestamp> {
        let grant = self.grants(key.as_ref())?.iter().rev().find(|grant| grant.counts)?;
        grant.reads_latest.then_some(grant.seen)
    }

    /// Exempts the locks taken at or after `from` from validation. They are still held.
    pub fn restart(&mut self, from: CommandId) {
        self.runs.values_mut().filter(|run| run.grant.since >= from).for_each(|run| run.grant.counts = false);
        for (_, key) in self.journal.iter().rev().take_while(|(since, _)| *since >= from) {
            let Some(grants) = self.keys.get_mut(key) else { continue };
            for grant in grants.iter_mut().filter(|grant| grant.since >= from) {
                grant.counts = false;
            }
        }
    }

    /// Removes the grants made at or after `from`.
    pub fn undo(&mut self, from: CommandId) -> Undone {
        let mut undone = Undone::default();
        while let Some((_, key)) = self.journal.pop_if(|(since, _)| *since >= from) {
            let Some(grants) = self.keys.get_mut(&key) else { continue };
            let before = strongest(grants);
            grants.retain(|grant| grant.since < from);
            match strongest(grants) {
                None => {
                    self.keys.remove(&key);
                    undone.released.push(key);
                }
                left if left == before => {}
                Some(left) => undone.weakened.push((key, left)),
            }
        }
        for (_, run) in self.runs.extract_if(.., |_, run| run.grant.since >= from) {
            self.run_keys -= run.keys.entries().len();
            undone.released.extend(run.keys.keys());
        }
        undone.released.sort_unstable();
        undone.weakened.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        undone
    }

    pub fn forget(&mut self, key: &Key) {
        self.expand_run_of(key);
        self.keys.remove(key);
        if self.journal.len() > 2 * self.keys.len() {
            let keys = &self.keys;
            self.journal.retain(|(since, key)| keys.get(key).is_some_and(|grants| grants[0].since <= *since));
        }
    }

    /// The locks to validate, in key order.
    pub fn counting(&self) -> impl Iterator<Item = LockedKey> {
        self.within(&Span::all()).filter_map(|(key, grants)| {
            let grant = grants.iter().rev().find(|grant| grant.counts)?;
            Some(LockedKey { key, mode: grant.mode, seen: grant.seen, lock_table: grant.table_to_be_found() })
        })
    }

    pub fn holds(&self, key: &Key) -> bool {
        self.grants(key).is_some()
    }

    pub fn list(&self) -> Vec<(Key, LockMode)> {
        self.within(&Span::all()).filter_map(|(key, grants)| Some((key, strongest(grants)?))).collect()
    }

    pub fn touches_only<'s>(&self, ranges: impl Iterator<Item = &'s Span> + Clone) -> bool {
        self.asked.iter().all(|asked| ranges.clone().any(|range| range.contains_span(asked)))
    }

    /// The spans whose ranges may have locks of this transaction, ordered and disjoint.
    pub fn touched(&self) -> Vec<Span> {
        without_overlaps(self.asked.clone())
    }
}

fn without_overlaps(mut spans: Vec<Span>) -> Vec<Span> {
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

fn hull(spans: &[Span]) -> Span {
    let start = spans.iter().map(|span| &span.start).min().cloned().unwrap_or_default();
    let end = spans.iter().map(|span| &span.end).max().cloned().unwrap_or_default();
    Span::new(start, end)
}
