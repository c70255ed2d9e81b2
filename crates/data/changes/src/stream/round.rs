//! One round of a stream: reads the changes in an interval, and returns them in commit order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use catalog::Catalog;
use executor::change_notes::{self, Kind as NoteKind};
use executor::large_values::inline_at;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Span, TableId, Timestamp};
use sqlstate::SqlResult;
use txn::{ChangesRequest, KeyChange, Scratch};
use types::Oid;

use super::phases::Phases;
use super::rewrite::Rewrite;
use super::schema::{Schema, Versions};
use super::sorter::{Entry, Kind, Record, Sorted, Sorter};
use super::source::TableSource;
use super::transaction::Transaction;
use super::{Change, Event};
use crate::service::Service;

/// The most ranges that are read at the same time.
const PARALLEL_MAX: usize = 8;

pub(super) struct RoundBuilder<'s> {
    service: &'s Service,
    /// The version at the start of the interval, and those within it.
    schemas: Vec<Arc<Schema>>,
    sorter: Sorter,
    /// The versions of the rows of transactions with several phases.
    versions: Sorter,
    /// The change notes that are read.
    notes: Option<Span>,
}

impl<'s> RoundBuilder<'s> {
    pub fn new(service: &'s Service, schemas: Vec<Arc<Schema>>, notes: Option<Oid>) -> RoundBuilder<'s> {
        let (sorter, notes) = (Sorter::new(service.txn.scratch()), notes.map(change_notes::span_of));
        RoundBuilder { service, schemas, sorter, versions: Sorter::new(service.txn.scratch()), notes }
    }

    pub async fn read(mut self, stream: u64, after: Timestamp, at: Timestamp) -> SqlResult<Round> {
        let (schemas, txn) = (self.schemas.clone(), &self.service.txn);
        let mut spans: BTreeMap<TableId, Span> =
            schemas[0].sources.values().map(|it| (it.storage, it.span())).collect();
        let mut schema_changes = BTreeMap::new();
        for schema in &schemas[1..] {
            let phases = Phases::new(txn, Versions::around(&schemas, schema.since()));
            spans.extend(phases.all.iter().flat_map(Versions::sources).map(|it| (it.storage, it.span())));
            schema_changes.insert(phases.at, phases);
        }
        // The spans must be sorted, because the notes follow the keys of ordinary tables but precede those of a branch.
        let mut spans: Vec<Span> = spans.into_values().chain(self.notes.clone()).collect();
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        let groups = txn.by_range(&spans).await?;
        let request = |spans| ChangesRequest { spans, after, at, first_key_at: at, stream };
        let mut requests: VecDeque<ChangesRequest> = groups.into_iter().map(request).collect();
        let mut pages = FuturesUnordered::new();
        loop {
            while pages.len() < PARALLEL_MAX
                && let Some(request) = requests.pop_front()
            {
                pages.push(txn.changes(request));
            }
            let Some(page) = pages.next().await.transpose()? else { break };
            for change in page.changes {
                match schema_changes.get(&change.at) {
                    Some(phases) if phases.are_several() => self.add_divided_write(phases, change)?,
                    _ => self.add_write(change).await?,
                }
            }
            page.resume.into_iter().for_each(|resume| requests.push_front(resume));
        }
        for phases in schema_changes.values() {
            for (phase, versions) in phases.all.iter().enumerate() {
                let mut sources = versions.sources();
                sources.retain(|source| !versions.before.has_storage(source));
                for source in sources {
                    self.add_new_storage(phases, phase, source).await?;
                }
            }
            phases.add_new_rows(&mut self.versions).await?;
        }
        let mut versions = self.versions.finish()?;
        for phases in schema_changes.values() {
            phases.add_changes(&mut versions, &mut self.sorter).await?;
        }
        Ok(Round { schemas, scratch: txn.scratch(), records: self.sorter.finish()?, open: None, resolved: at })
    }

    /// Rows in new storage may have been written ahead of their transaction, so up to its commit they are not taken from here.
    async fn add_write(&mut self, KeyChange { key, at, mut old, mut new }: KeyChange) -> SqlResult<()> {
        let is_note = new.is_some() && self.notes.as_ref().is_some_and(|notes| notes.contains(&key));
        if !is_note && !Versions::around(&self.schemas, at).keeps_storage(&key) {
            return Ok(());
        }
        for (row, visible_at) in [(&mut old, at.before()), (&mut new, at)] {
            if let Some(stored) = row.take_if(|_| !is_note) {
                *row = Some(inline_at(&self.service.txn, visible_at, &key, stored).await?);
            }
        }
        let key = Bytes::copy_from_slice(&key);
        let [old, new] = [old, new].map(|value| value.map(|value| Entry { key: key.clone(), value }));
        self.add(at, 0, Record { key, old, new, ..Record::of(if is_note { Kind::Note } else { Kind::Row }) })
    }

    /// Like [`RoundBuilder::add_write`] for a transaction with several phases.
    fn add_divided_write(&mut self, phases: &Phases<'_>, change: KeyChange) -> SqlResult<()> {
        let is_note = self.notes.as_ref().is_some_and(|notes| notes.contains(&change.key));
        let Some(note) = change.new.clone().filter(|_| is_note) else {
            return phases.add_net_effect(change, &mut self.versions);
        };
        let phase = phases.of_note(&change.key);
        match change_notes::decode(&note)? {
            Some(NoteKind::CopiedWrite(copy)) => return phases.add_copy(copy, &mut self.versions),
            Some(kind) => phases.mark_noted_rows(&kind, phase, &mut self.versions)?,
            None => {}
        }
        let record = Record { kind: Kind::Note.into(), ..Record::row(None, Some(Entry::new(&change.key, note))) };
        self.add(phases.at, phase, record)
    }

    /// Adds the effect of the phase that created, truncated or rewrote a table.
    async fn add_new_storage(&mut self, phases: &Phases<'_>, phase: usize, new: &TableSource) -> SqlResult<()> {
        let (txn, at, versions) = (&self.service.txn, phases.at, &phases.all[phase]);
        let (before, rows) = (&versions.before, phases.view(new, phase + 1));
        let old =
            before.catalog.table(new.table.oid).and_then(|table| TableSource::new(table.clone(), &before.catalog));
        if let Some(old) = old.as_ref().filter(|old| old.table.truncations == new.table.truncations) {
            let (before, after) = (phases.view(old, phase), [phases.view(old, phase + 1), rows]);
            let rewrite = Rewrite { txn, old, new, before, after, follows_keys: self.notes.is_some() };
            let mut differences = rewrite.differences().await?;
            while let Some(record) = differences.pop()? {
                // The table may not have been followed under its old columns.
                if versions.find(&record.key).is_ok() {
                    self.add(at, phase, record)?;
                }
                tokio::task::coop::consume_budget().await;
            }
            return Ok(());
        }
        if old.is_some() {
            self.add(
                at,
                phase,
                Record { key: Bytes::copy_from_slice(&new.span().start), ..Record::of(Kind::Truncate) },
            )?;
        }
        let mut scan = rows.scan(new.span());
        while let Some(row) = scan.next_row().await? {
            self.add(at, phase, Record::row(None, Some(row)))?;
        }
        Ok(())
    }

    fn add(&mut self, at: Timestamp, phase: usize, record: Record) -> SqlResult<()> {
        self.sorter.push(record.in_round(at, phase))
    }
}

/// The events of the transactions up to a resolved timestamp.
pub(crate) struct Round {
    schemas: Vec<Arc<Schema>>,
    scratch: Option<Arc<dyn Scratch>>,
    records: Sorted,
    /// The transaction whose commit event is still to come.
    open: Option<Transaction>,
    resolved: Timestamp,
}

impl Round {
    /// No later round has a transaction at or below this timestamp.
    pub fn resolved(&self) -> Timestamp {
        self.resolved
    }

    /// The catalog at the resolved timestamp.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.schemas[self.schemas.len() - 1].catalog.clone()
    }

    /// The versions of the catalog that its transactions have made, in order. The base of each is its commit timestamp.
    pub fn new_catalogs(&self) -> Vec<Arc<Catalog>> {
        self.schemas[1..].iter().map(|schema| schema.catalog.clone()).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_none() && self.records.peek().is_none()
    }

    /// An upper bound of the events that the current transaction has before its commit.
    pub fn transaction_size(&self) -> u64 {
        self.open.as_ref().map_or(0, |open| open.size)
    }

    pub async fn next(&mut self) -> SqlResult<Option<Event>> {
        tokio::task::coop::consume_budget().await;
        let next = self.records.peek().map(|record| Timestamp(record.at));
        if let Some(at) = next.filter(|_| self.open.is_none()) {
            let phases = Versions::around(&self.schemas, at).phases();
            self.open = Some(Transaction::read(&mut self.records, at, phases, self.scratch.clone()).await?);
        }
        let Some(event) = self.open.as_mut().map(Transaction::pop).transpose()? else { return Ok(None) };
        self.open.take_if(|_| matches!(event.change, Change::Commit));
        Ok(Some(event))
    }
}
