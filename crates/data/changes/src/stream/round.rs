//! One round of a stream: reads the changes in an interval, and returns them in commit order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use executor::change_notes;
use executor::large_values::inline_at;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Span, TableId, Timestamp};
use sqlstate::SqlResult;
use txn::{ChangesRequest, KeyChange, Scratch};
use types::Oid;

use super::rewrite::Rewrite;
use super::schema::{Schema, Versions};
use super::sorter::{Entry, Kind, Record, Sorted, Sorter};
use super::source::{TableScan, TableSource};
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
    /// The change notes that are read.
    notes: Option<Span>,
}

impl<'s> RoundBuilder<'s> {
    pub fn new(service: &'s Service, schemas: Vec<Arc<Schema>>, notes: Option<Oid>) -> RoundBuilder<'s> {
        let (sorter, notes) = (Sorter::new(service.txn.scratch()), notes.map(change_notes::span_of));
        RoundBuilder { service, schemas, sorter, notes }
    }

    pub async fn read(mut self, stream: u64, after: Timestamp, at: Timestamp) -> SqlResult<Round> {
        let schemas = self.schemas.clone();
        let sources = schemas.iter().flat_map(|schema| &schema.sources);
        let spans: BTreeMap<TableId, Span> = sources.map(|(storage, source)| (*storage, source.span())).collect();
        let txn = &self.service.txn;
        let groups = txn.by_range(&spans.into_values().chain(self.notes.clone()).collect::<Vec<Span>>()).await?;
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
                self.add_write(change).await?;
            }
            page.resume.into_iter().for_each(|resume| requests.push_front(resume));
        }
        for (before, schema) in schemas.iter().zip(&schemas[1..]) {
            let mut sources: Vec<&TableSource> = schema.sources.values().collect();
            sources.extend(schema.departed.iter().flat_map(|departed| departed.sources.values()));
            sources.retain(|source| !before.has_storage(source));
            for source in sources {
                self.add_new_storage(before, source, schema.since()).await?;
            }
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
        self.add(at, Record { key, old, new, ..Record::of(if is_note { Kind::Note } else { Kind::Row }) })
    }

    /// Adds the effect of the transaction that created, truncated or rewrote a table.
    async fn add_new_storage(&mut self, before: &Schema, new: &TableSource, at: Timestamp) -> SqlResult<()> {
        let txn = &self.service.txn;
        let old =
            before.catalog.table(new.table.oid).and_then(|table| TableSource::new(table.clone(), &before.catalog));
        if let Some(old) = old.as_ref().filter(|old| old.table.truncations == new.table.truncations) {
            let rewrite = Rewrite { txn, old, new, at, follows_keys: self.notes.is_some() };
            let (mut differences, versions) = (rewrite.differences().await?, Versions::around(&self.schemas, at));
            while let Some(record) = differences.pop()? {
                // The table may not have been followed under its old columns.
                if versions.find(&record.key).is_ok() {
                    self.add(at, record)?;
                }
                tokio::task::coop::consume_budget().await;
            }
            return Ok(());
        }
        if old.is_some() {
            self.add(at, Record { key: Bytes::copy_from_slice(&new.span().start), ..Record::of(Kind::Truncate) })?;
        }
        let mut scan = TableScan::new(new.span(), at);
        while let Some(page) = scan.next_page(txn).await? {
            for (key, value) in page {
                self.add(at, Record::row(None, Some(Entry::new(&key, value))))?;
            }
        }
        Ok(())
    }

    /// The notes of a transaction come before its rows.
    fn add(&mut self, at: Timestamp, record: Record) -> SqlResult<()> {
        self.sorter.push(Record { at: at.0, rank: u64::from(record.kind() != Kind::Note), ..record })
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
            let versions = Versions::around(&self.schemas, at);
            self.open = Some(Transaction::read(&mut self.records, at, versions, self.scratch.clone()).await?);
        }
        let Some(event) = self.open.as_mut().map(Transaction::pop).transpose()? else { return Ok(None) };
        self.open.take_if(|_| matches!(event.change, Change::Commit));
        Ok(Some(event))
    }
}
