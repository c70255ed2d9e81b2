//! One round of a stream: reads the changes in an interval, and returns them in commit order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Span, TableId, Timestamp};
use sqlstate::{SqlError, SqlResult};
use txn::{ChangesRequest, KeyChange};

use super::collisions::Collisions;
use super::schema::{Schema, version_at};
use super::sorter::{Record, Sorted, Sorter, Step};
use super::source::{TableScan, TableSource};
use super::{Change, Event, rewrite};
use crate::service::Service;

/// The most ranges that are read at the same time.
const PARALLEL_MAX: usize = 8;

pub(super) struct RoundBuilder<'s> {
    service: &'s Service,
    /// The version at the start of the interval, and those within it.
    schemas: Vec<Arc<Schema>>,
    sorter: Sorter,
    collisions: Option<Collisions>,
}

impl<'s> RoundBuilder<'s> {
    pub fn new(service: &'s Service, schemas: Vec<Arc<Schema>>, avoids_collisions: bool) -> RoundBuilder<'s> {
        let (sorter, collisions) = (Sorter::new(service.txn.scratch()), avoids_collisions.then(Collisions::default));
        RoundBuilder { service, schemas, sorter, collisions }
    }

    pub async fn read(mut self, stream: u64, after: Timestamp, at: Timestamp) -> SqlResult<Round> {
        let schemas = self.schemas.clone();
        let sources = schemas.iter().flat_map(|schema| &schema.sources);
        let spans: BTreeMap<TableId, Span> = sources.map(|(storage, source)| (*storage, source.span())).collect();
        let txn = &self.service.txn;
        let groups = txn.by_range(&spans.into_values().collect::<Vec<Span>>()).await?;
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
            page.changes.into_iter().try_for_each(|change| self.add_write(&schemas, change))?;
            page.resume.into_iter().for_each(|resume| requests.push_front(resume));
        }
        for (before, schema) in schemas.iter().zip(&schemas[1..]) {
            for source in schema.sources.values().filter(|source| has_new_storage(before, source)) {
                self.add_new_storage(before, source, schema.since()).await?;
            }
        }
        let collisions = self.collisions.unwrap_or_default();
        Ok(Round { schemas, records: self.sorter.finish()?, collisions, open: None, resolved: at })
    }

    /// Rows in new storage may have been written ahead of their transaction, so up to its commit they are not taken from here.
    fn add_write(&mut self, schemas: &[Arc<Schema>], change: KeyChange) -> SqlResult<()> {
        let version = version_at(schemas, change.at);
        let Some(source) = schemas[version].source_of(&change.key) else { return Ok(()) };
        if version > 0 && schemas[version].since() == change.at && has_new_storage(&schemas[version - 1], source) {
            return Ok(());
        }
        let KeyChange { key, at, old, new } = change;
        self.add(source, Record { at: at.0, step: 0, key: Bytes::copy_from_slice(&key), old, new })
    }

    /// Adds the effect of the transaction that created, truncated or rewrote a table.
    async fn add_new_storage(&mut self, before: &Schema, source: &TableSource, at: Timestamp) -> SqlResult<()> {
        let txn = &self.service.txn;
        let old =
            before.catalog.table(source.table.oid).and_then(|table| TableSource::new(table.clone(), &before.catalog));
        if let Some(old) = old {
            if old.table.truncations == source.table.truncations
                && let Some(mut differences) = rewrite::differences(txn, &old, source, at).await?
            {
                while let Some(record) = differences.pop()? {
                    self.add(source, record)?;
                    tokio::task::coop::consume_budget().await;
                }
                return Ok(());
            }
            let key = Bytes::copy_from_slice(&source.span().start);
            self.sorter.push(Record { at: at.0, step: Step::Truncate.into(), key, old: None, new: None })?;
        }
        let mut scan = TableScan::new(source.span(), at);
        while let Some(page) = scan.next_page(txn).await? {
            for (key, value) in page {
                let key = Bytes::copy_from_slice(&key);
                self.add(source, Record { at: at.0, step: 0, key, old: None, new: Some(value) })?;
            }
        }
        Ok(())
    }

    /// Adds the change of a row, and chooses its step.
    fn add(&mut self, source: &TableSource, record: Record) -> SqlResult<()> {
        let step = match (&record.old, &record.new, &mut self.collisions) {
            (None, ..) => Step::Insert,
            (_, None, _) => Step::Delete,
            (Some(old), Some(new), Some(collisions)) if Collisions::are_possible_in(source) => {
                let (old, new) = (source.decode(&record.key, old)?, source.decode(&record.key, new)?);
                if collisions.note(source, Timestamp(record.at), &old, &new)? { Step::Leave } else { Step::Update }
            }
            _ => Step::Update,
        };
        if step == Step::Leave {
            self.sorter.push(Record { step: Step::Arrive.into(), ..record.clone() })?;
        }
        self.sorter.push(Record { step: step.into(), ..record })
    }
}

fn has_new_storage(before: &Schema, source: &TableSource) -> bool {
    before.catalog.table(source.table.oid).is_none_or(|table| table.storage() != Some(source.storage))
}

/// The events of the transactions up to a resolved timestamp.
pub(crate) struct Round {
    schemas: Vec<Arc<Schema>>,
    records: Sorted,
    collisions: Collisions,
    /// The transaction whose commit event is still to come.
    open: Option<Timestamp>,
    resolved: Timestamp,
}

impl Round {
    /// No later round has a transaction at or below this timestamp.
    pub fn resolved(&self) -> Timestamp {
        self.resolved
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub async fn next(&mut self) -> SqlResult<Option<Event>> {
        tokio::task::coop::consume_budget().await;
        loop {
            let open = self.open;
            let record = self.records.pop_if(|record| open.is_none_or(|open| open.0 == record.at))?;
            self.open = record.as_ref().map(|record| Timestamp(record.at));
            let Some(at) = open.or(self.open) else { return Ok(None) };
            let schema = self.schemas[version_at(&self.schemas, at)].clone();
            let change = match record {
                Some(record) => self.change_of(&schema, &record)?,
                None => Some(Change::Commit),
            };
            if let Some(change) = change {
                return Ok(Some(Event { at, catalog: schema.catalog.clone(), change }));
            }
        }
    }

    fn change_of(&mut self, schema: &Schema, record: &Record) -> SqlResult<Option<Change>> {
        let unknown = || SqlError::new(sqlstate::INTERNAL_ERROR, "a change belongs to no followed table");
        let source = schema.source_of(&record.key).ok_or_else(unknown)?;
        if record.step() == Step::Truncate {
            let mut tables = vec![source.table.clone()];
            while let Some(next) = self.records.pop_if(|next| (next.at, next.step) == (record.at, record.step))? {
                tables.push(schema.source_of(&next.key).ok_or_else(unknown)?.table.clone());
            }
            return Ok(Some(Change::Truncate(tables)));
        }
        let decode = |value: &Option<Bytes>| value.as_ref().map(|value| source.decode(&record.key, value)).transpose();
        let (mut old, mut new) = (decode(&record.old)?, decode(&record.new)?);
        if let (Step::Leave | Step::Arrive, Some(before), Some(after)) = (record.step(), &old, &new) {
            match (record.step(), self.collisions.collides(source, Timestamp(record.at), before, after)?) {
                (Step::Leave, true) => new = None,
                (Step::Leave, false) => {}
                (_, true) => old = None,
                (_, false) => return Ok(None),
            }
        }
        let is_split = matches!(record.step(), Step::Leave | Step::Arrive) && (old.is_none() || new.is_none());
        Ok(Some(Change::Row { table: source.table.clone(), old, new, is_split }))
    }
}
