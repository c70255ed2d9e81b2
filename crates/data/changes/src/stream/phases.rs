//! Divides the writes of a transaction among its phases.
//!
//! A statement that changes how a written table is sent ends a *phase*, and copies its writes into change notes. The stream
//! treats each phase like a transaction of its own, and sends them together. A *moment* is the count of phases that have ended:
//!
//! ```text
//! moment         0 ── phase 0 ── 1 ── phase 1 ── 2 ── phase 2 ── 3
//! a row    before the commit    copy            copy       at the commit
//! ```
//!
//! A statement ends a phase if it changes the name, columns, types, persistence or publication of a table that the
//! transaction has written. So does the truncation of a new table, or of a partitioned one that is published through
//! its root. Each phase stores the earlier writes again, so hundreds of phases are slow.
//!
//! * A transaction that creates both a table and a publication sends all the table's rows under their last versions.
//! * A table that is created and dropped in one phase is not sent. Neither is one of a transaction that leaves no other
//!   schema change.
//! * The last replica identity applies to all changes. A table that had one for only a part of the transaction is sent
//!   with the full identity.

use std::collections::BTreeMap;

use bytes::Bytes;
use executor::change_notes::{CopiedWrite, Kind};
use keyspace::encoding::take_uint;
use keyspace::{Span, TableId, Timestamp};
use sqlstate::SqlResult;
use txn::{KeyChange, TxnClient};

use super::schema::Versions;
use super::sorter::{Entry, Record, Sorted, Sorter};
use super::source::TableSource;
use super::view::{Copies, View};

/// A marker in place of a moment, for a row that the storage's last phase is known to have written.
const NOTED: usize = usize::MAX;

/// One transaction that has changed the catalog.
pub(super) struct Phases<'a> {
    txn: &'a TxnClient,
    pub at: Timestamp,
    whole: Versions,
    pub all: Vec<Versions>,
    /// The storage that exists at the start of some phase and is followed in that phase. It is empty if there is one phase.
    kept: BTreeMap<TableId, Storage>,
}

struct Storage {
    rows: Span,
    lifetime: Lifetime,
}

#[derive(Clone, Copy)]
struct Lifetime {
    /// The transaction has created the storage, and may have written it ahead of the commit.
    is_new: bool,
    /// The last phase that begins with it, or else 0. After that phase it has the committed rows.
    last_phase: usize,
}

impl<'a> Phases<'a> {
    pub fn new(txn: &'a TxnClient, whole: Versions) -> Phases<'a> {
        let mut phases = Phases { txn, at: whole.after.since(), all: whole.phases(), whole, kept: BTreeMap::new() };
        let mut kept = BTreeMap::new();
        for phase in phases.all.iter().filter(|_| phases.are_several()) {
            for source in phase.sources().into_iter().filter(|source| phase.before.has_storage(source)) {
                let storage = || Storage { rows: source.span(), lifetime: phases.lifetime(source) };
                kept.entry(source.storage).or_insert_with(storage);
            }
        }
        phases.kept = kept;
        phases
    }

    pub fn are_several(&self) -> bool {
        self.all.len() > 1
    }

    /// The phase of the change note with this key.
    pub fn of_note(&self, key: &[u8]) -> usize {
        self.whole.phase_ends().partition_point(|(_, end)| end.next_note.as_slice() <= key)
    }

    pub fn view(&self, source: &TableSource, moment: usize) -> View<'_> {
        self.view_of(self.lifetime(source), moment)
    }

    fn lifetime(&self, source: &TableSource) -> Lifetime {
        let last_phase = self.all.iter().rposition(|phase| phase.before.has_storage(source)).unwrap_or_default();
        Lifetime { is_new: !self.whole.before.has_storage(source), last_phase }
    }

    fn view_of(&self, Lifetime { is_new, last_phase }: Lifetime, moment: usize) -> View<'_> {
        if moment > last_phase {
            return View::at(self.txn, self.at);
        }
        let end = self.whole.phase_ends()[..moment].last();
        let copies = end.map(|(_, end)| Copies { prefix: &end.copy_prefix, at: self.at, phases: moment });
        View { txn: self.txn, base: (!is_new).then_some(self.at.before()), copies }
    }

    /// `None` unless the key is a row in kept storage.
    fn lifetime_of(&self, key: &[u8]) -> Option<Lifetime> {
        let storage = self.kept.get(&TableId(take_uint(&mut { key })?))?;
        storage.rows.contains(key).then_some(storage.lifetime)
    }

    /// A row as it is stored at a moment. Such records sort by transaction, key and moment.
    fn version(&self, key: &[u8], moment: usize, value: Option<Bytes>) -> Record {
        let group = Bytes::copy_from_slice(key);
        let new = value.map(|value| Entry { key: group.clone(), value });
        Record { at: self.at.0, group, rank: moment as u64, new, ..Record::default() }
    }

    pub fn add_copy(&self, CopiedWrite { phase, key, value }: CopiedWrite, versions: &mut Sorter) -> SqlResult<()> {
        if self.lifetime_of(&key).is_some() {
            versions.push(self.version(&key, phase as usize + 1, value.map(Bytes::from)))?;
        }
        Ok(())
    }

    /// The last phase has no copies, so a row that it leaves as it was looks unwritten unless a note names it.
    pub fn mark_noted_rows(&self, note: &Kind, phase: usize, versions: &mut Sorter) -> SqlResult<()> {
        let keys: Vec<&Vec<u8>> = match note {
            Kind::RepeatedWrite(row) if self.lifetime_of(&row.key).is_some() => {
                return versions.push(self.version(&row.key, NOTED, None));
            }
            Kind::DeletedRow(row) => vec![&row.key],
            Kind::KeyChanges(changes) => changes.rows.iter().flat_map(|row| [&row.old_key, &row.new_key]).collect(),
            _ => Vec::new(),
        };
        for key in keys {
            if self.lifetime_of(key).is_some_and(|lifetime| lifetime.last_phase == phase) {
                versions.push(self.version(key, NOTED, None))?;
            }
        }
        Ok(())
    }

    pub fn add_net_effect(&self, KeyChange { key, old, new, .. }: KeyChange, versions: &mut Sorter) -> SqlResult<()> {
        if self.lifetime_of(&key).is_some_and(|lifetime| !lifetime.is_new) {
            versions.push(self.version(&key, 0, old))?;
            versions.push(self.version(&key, self.all.len(), new))?;
        }
        Ok(())
    }

    /// Adds the committed rows of the storage that an earlier phase has created.
    pub async fn add_new_rows(&self, versions: &mut Sorter) -> SqlResult<()> {
        let spans: Vec<Span> = self.kept.values().filter(|it| it.lifetime.is_new).map(|it| it.rows.clone()).collect();
        for span in spans {
            let mut scan = View::at(self.txn, self.at).scan(span);
            while let Some(Entry { key, value }) = scan.next_stored().await? {
                versions.push(self.version(&key, self.all.len(), Some(value)))?;
            }
        }
        Ok(())
    }

    /// Turns this transaction's row versions, from the front of `versions`, into the changes of its phases.
    pub async fn add_changes(&self, versions: &mut Sorted, changes: &mut Sorter) -> SqlResult<()> {
        while let Some(key) = versions.peek().filter(|next| next.at == self.at.0).map(|next| next.group.clone()) {
            let lifetime = self.lifetime_of(&key).expect("only the rows of kept storage have versions");
            let (mut row, mut committed, mut last_copy, mut is_noted) = (None, None, 0, false);
            while let Some(Record { rank, new, .. }) = versions.pop_if(|it| it.at == self.at.0 && it.group == key)? {
                match rank as usize {
                    0 => row = new,
                    NOTED => is_noted = true,
                    moment if moment == self.all.len() => committed = new,
                    moment => {
                        let change = Record::row(std::mem::replace(&mut row, new.clone()), new);
                        self.add_change(lifetime, moment - 1, change, changes).await?;
                        last_copy = moment;
                    }
                }
            }
            if row != committed || last_copy == 0 || is_noted && last_copy <= lifetime.last_phase {
                self.add_change(lifetime, lifetime.last_phase, Record::row(row, committed), changes).await?;
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(())
    }

    async fn add_change(
        &self,
        lifetime: Lifetime,
        phase: usize,
        mut change: Record,
        changes: &mut Sorter,
    ) -> SqlResult<()> {
        if change.old.is_none() && change.new.is_none() || !self.all[phase].keeps_storage(&change.key) {
            return Ok(());
        }
        for (row, moment) in [(&mut change.old, phase), (&mut change.new, phase + 1)] {
            if let Some(stored) = row.take() {
                *row = Some(self.view_of(lifetime, moment).inline(stored).await?);
            }
        }
        changes.push(change.in_round(self.at, phase))
    }
}
