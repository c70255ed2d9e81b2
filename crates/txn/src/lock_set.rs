//! The row locks that a transaction holds.
//!
//! Locks are kept in the memory of range leaders and can be lost with a leader. The transaction therefore records each
//! lock with the timestamp up to which it knows the key's versions, and the commit validates it (rule 19). It also
//! records the lock table that granted it, because a decision made under a lock is valid only if the lock was held
//! continuously. Finally it records where it *requested* locks, so that queued requests and grants with lost responses
//! are released at the end.

use std::collections::BTreeMap;

use keyspace::{Key, Span, Timestamp};
use rpc::range::{LockMode, LockTableId, LockedKey};
use smallvec::SmallVec;

use crate::CommandId;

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

#[derive(Debug, Default)]
pub(crate) struct LockSet {
    keys: BTreeMap<Key, Grants>,
    /// The command and key of each grant in order, so that a rollback visits only the locks that it affects.
    journal: Vec<(CommandId, Key)>,
    /// The spans in which locks were requested. Beyond [`ASKED_MAX`], adjacent spans are merged.
    asked: Vec<Span>,
    /// The spans of lock requests that failed or are outstanding. They may have granted locks that are not in `keys`.
    unanswered: SmallVec<[Span; 1]>,
    /// True while a statement reads the latest data ([`crate::Transaction::read_now`]).
    pub reads_latest: bool,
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

fn strongest(grants: &Grants) -> Option<LockMode> {
    grants.iter().map(|grant| grant.mode).reduce(LockMode::with)
}

impl LockSet {
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.asked.is_empty()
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
        let within = spans.iter().flat_map(|span| self.keys.range(span.start.clone()..span.end.clone()));
        let known = within.filter_map(|(key, grants)| Some((key.clone(), strongest(grants)?)));
        let known: Vec<(Key, LockMode)> = known.take(KEPT_MAX + 1).collect();
        (!spans.is_empty() && known.len() <= KEPT_MAX).then_some((spans, known))
    }

    /// Records a granted lock. Returns false if an earlier grant of the key was lost in between.
    #[must_use]
    pub fn grant(&mut self, key: &Key, mode: LockMode, seen: Timestamp, since: CommandId, table: LockTableId) -> bool {
        let new = Grant { since, mode, seen, table, counts: true, reads_latest: self.reads_latest };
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
    pub fn table_of(&self, key: &Key) -> Option<(LockTableId, Timestamp)> {
        let grant = self.keys.get(key)?.iter().rev().find(|grant| grant.counts)?;
        let table = grant.table_to_be_found();
        (table != LockTableId::NONE).then_some((table, grant.seen))
    }

    /// The timestamp up to which the key's versions are known, if it was locked by a statement that read the latest
    /// data.
    pub fn seen_latest(&self, key: &Key) -> Option<Timestamp> {
        let grant = self.keys.get(key)?.iter().rev().find(|grant| grant.counts)?;
        grant.reads_latest.then_some(grant.seen)
    }

    /// Exempts the locks taken at or after `from` from validation. They are still held.
    pub fn restart(&mut self, from: CommandId) {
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
        undone.released.sort_unstable();
        undone.weakened.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        undone
    }

    pub fn forget(&mut self, key: &Key) {
        self.keys.remove(key);
        if self.journal.len() > 2 * self.keys.len() {
            let keys = &self.keys;
            self.journal.retain(|(since, key)| keys.get(key).is_some_and(|grants| grants[0].since <= *since));
        }
    }

    /// The locks to validate, in key order.
    pub fn counting(&self) -> impl Iterator<Item = LockedKey> {
        self.keys.iter().filter_map(|(key, grants)| {
            let grant = grants.iter().rev().find(|grant| grant.counts)?;
            Some(LockedKey {
                key: key.clone(),
                mode: grant.mode,
                seen: grant.seen,
                lock_table: grant.table_to_be_found(),
            })
        })
    }

    pub fn holds(&self, key: &Key) -> bool {
        self.keys.contains_key(key)
    }

    pub fn list(&self) -> Vec<(Key, LockMode)> {
        self.keys.iter().filter_map(|(key, grants)| Some((key.clone(), strongest(grants)?))).collect()
    }

    pub fn touches_only(&self, range: &Span) -> bool {
        self.asked.iter().all(|asked| range.contains_span(asked))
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
