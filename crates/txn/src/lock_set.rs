//! # The row locks a transaction holds
//!
//! Locks live in the memory of range leaders and can be lost with one. The transaction therefore remembers each lock
//! with the number up to which it knows the key's versions, and the commit validates those it does not write
//! (rule 19). It also remembers in which table of locks each was granted: what a statement found out under a lock, and left
//! no trace of, counts only if the lock was held from then to the commit. And it remembers where it *asked* for locks: a
//! place in a queue, or a grant whose answer was lost, is given up at the end by asking those ranges to release everything
//! of the transaction.

use std::collections::BTreeMap;

use keyspace::{Key, Span, Timestamp};
use rpc::range::{LockMode, LockTableId, LockedKey};
use smallvec::SmallVec;

use crate::CommandId;

#[derive(Clone, Copy, Debug)]
struct Grant {
    since: CommandId,
    mode: LockMode,
    /// No version above it existed when the lock was granted.
    seen: Timestamp,
    /// Where it has to be found again.
    table: LockTableId,
    /// `false` for a lock that a statement took before it had to run again, and has not asked for since: it keeps others
    /// away, but nothing that was read under it is used.
    counts: bool,
    /// By a statement that did not look at the transaction's snapshot.
    of_now: bool,
}

impl Grant {
    fn table_to_be_found(&self) -> LockTableId {
        if self.counts && self.mode != LockMode::KeyShare { self.table } else { LockTableId::NONE }
    }
}

/// Oldest first: a later grant is stronger, or saw more.
type Grants = SmallVec<[Grant; 1]>;

#[derive(Debug, Default)]
pub(crate) struct LockSet {
    keys: BTreeMap<Key, Grants>,
    /// The command and key of each grant in order, so that a rollback visits only the locks that it affects.
    journal: Vec<(CommandId, Key)>,
    /// Where locks were asked for; merged into one span per neighbourhood beyond [`ASKED_MAX`].
    asked: Vec<Span>,
    /// Where locks were asked for without an answer, or in vain: what was granted before the failure is not known.
    unanswered: SmallVec<[Span; 1]>,
    /// The running statement does not look at the transaction's snapshot ([`crate::Transaction::read_now`]).
    pub of_now: bool,
}

const ASKED_MAX: usize = 64;

/// Locks listed in one request at most.
const KEPT_MAX: usize = 10_000;

/// What is left of locks after a savepoint was rolled back, in key order.
#[derive(Debug, Default)]
pub(crate) struct Undone {
    /// No longer locked at all.
    pub released: Vec<Key>,
    /// Locked in this mode only.
    pub weakened: Vec<(Key, LockMode)>,
}

fn strongest(grants: &Grants) -> Option<LockMode> {
    grants.iter().map(|grant| grant.mode).reduce(LockMode::with)
}

impl LockSet {
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.asked.is_empty()
    }

    /// A request that locks in `span` is about to be sent.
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

    /// The same for a statement's rows: what is granted of them is listed here, when the answer comes.
    pub fn ask_for_rows(&mut self, span: Span) {
        self.unanswered.push(span.clone());
        self.ask(span);
    }

    /// What was granted in `span` is known.
    pub fn answered(&mut self, span: &Span) {
        if let Some(at) = self.unanswered.iter().rposition(|unanswered| unanswered == span) {
            self.unanswered.swap_remove(at);
        }
    }

    /// Where there may be locks that the transaction does not know of, and those there that it knows, if they are not too many to
    /// be listed: then what is not known goes with the transaction.
    pub fn take_unanswered(&mut self) -> Option<(Vec<Span>, Vec<(Key, LockMode)>)> {
        let spans = without_overlaps(std::mem::take(&mut self.unanswered).into_vec());
        let within = spans.iter().flat_map(|span| self.keys.range(span.start.clone()..span.end.clone()));
        let known = within.filter_map(|(key, grants)| Some((key.clone(), strongest(grants)?)));
        let known: Vec<(Key, LockMode)> = known.take(KEPT_MAX + 1).collect();
        (!spans.is_empty() && known.len() <= KEPT_MAX).then_some((spans, known))
    }

    /// `false`: the lock had been lost since it was granted before.
    #[must_use]
    pub fn grant(&mut self, key: &Key, mode: LockMode, seen: Timestamp, since: CommandId, table: LockTableId) -> bool {
        let new = Grant { since, mode, seen, table, counts: true, of_now: self.of_now };
        let Some(grants) = self.keys.get_mut(key) else {
            self.keys.insert(key.clone(), SmallVec::from_buf([new]));
            self.journal.push((since, key.clone()));
            return true;
        };
        let last = grants.last_mut().expect("a key without a grant is not in the set");
        let mode = last.mode.with(mode);
        let (last_since, is_the_same) = (last.since, last.counts && last.mode == mode);
        // Under KEY SHARE others were free to write, short of the key; under anything else the row stood still.
        let guard = grants.iter().rev().find(|grant| grant.counts && grant.mode != LockMode::KeyShare).copied();
        if guard.is_some_and(|guard| guard.table != table) {
            return false;
        }
        if is_the_same {
            // The lock was held all along: it still guards from the first grant on, and that is what is validated.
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

    /// Where a lock on `key` that keeps others from writing it must be found again; none if there is no such lock, or nothing
    /// was found out under it.
    /// With it, up to where the key's versions are known.
    pub fn table_of(&self, key: &Key) -> Option<(LockTableId, Timestamp)> {
        let grant = self.keys.get(key)?.iter().rev().find(|grant| grant.counts)?;
        let table = grant.table_to_be_found();
        (table != LockTableId::NONE).then_some((table, grant.seen))
    }

    /// Up to where the key's versions are known to a statement that locked it as it held then, whatever the snapshot
    /// is.
    pub fn seen_now(&self, key: &Key) -> Option<Timestamp> {
        let grant = self.keys.get(key)?.iter().rev().find(|grant| grant.counts)?;
        grant.of_now.then_some(grant.seen)
    }

    /// Locks taken at or after `from` stop counting, and are still held.
    pub fn restart(&mut self, from: CommandId) {
        for (_, key) in self.journal.iter().rev().take_while(|(since, _)| *since >= from) {
            let Some(grants) = self.keys.get_mut(key) else { continue };
            for grant in grants.iter_mut().filter(|grant| grant.since >= from) {
                grant.counts = false;
            }
        }
    }

    /// Forgets what was granted at or after `from`.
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

    /// Locks that something was read under, in key order.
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

    /// Spans whose ranges may know locks of this transaction, in key order, without overlaps.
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
