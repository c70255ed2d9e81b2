//! The job of a change feed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Privileges, Securable};
use env::{BoxFuture, Mono};
use jobs::{Job, JobKind, Lease, NewJob, protection_owner};
use keyspace::{Key, Span, Timestamp};
use prost::Message as _;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::definition::Feed;
use super::delivery::{Delivery, Skipped};
use super::projection::{Operation, Projection};
use super::sink::{self, Message};
use super::upgrade;
use crate::service::Service;
use crate::stream::{Change, ChangeStream, Event, TableScan, TableSource, Truncated};

pub const JOB_KIND: &str = "changefeed";

/// The longest time between two checkpoints, which bounds the duplicates after a restart.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, prost::Message)]
struct Checkpoint {
    /// All changes up to this timestamp have been delivered. `None` during the initial scan.
    #[prost(fixed64, optional, tag = "1")]
    position: Option<u64>,
    /// The initial scan has delivered the rows up to this key.
    #[prost(bytes = "vec", tag = "2")]
    scanned: Vec<u8>,
    #[prost(message, optional, tag = "3")]
    skipped: Option<Skipped>,
}

/// The timestamp up to which the job of a feed has delivered all changes. `None` during its initial scan.
pub fn position(job: &Job) -> Option<Timestamp> {
    Checkpoint::decode(job.checkpoint.clone()).ok()?.position.map(Timestamp)
}

pub struct FeedJobs(pub Arc<Service>);

impl Feed {
    /// Fails unless this node can reach the destination.
    pub async fn probe(&self, service: &Service) -> SqlResult<()> {
        let mut sink = sink::open(service, self, "")?;
        sink::probe(&service.env, &mut *sink).await
    }

    /// The definition of an unfinished feed, and its stored form for [`Feed::replace`].
    pub async fn load(service: &Service, id: u64) -> SqlResult<(Feed, Bytes)> {
        let stored = service.jobs.details_of(JOB_KIND, id).await?;
        Ok((Feed::decode(stored.clone()).map_err(corrupt)?, stored))
    }

    /// Makes the job continue from its checkpoint with this definition.
    pub async fn replace(&self, service: &Service, id: u64, stored: &Bytes) -> SqlResult<()> {
        let (details, description) = (Bytes::from(self.encode_to_vec()), self.describe(service)?);
        service.jobs.replace_details(id, stored, &details, &description).await
    }

    /// Fails if the URL and the options do not fit together.
    fn describe(&self, service: &Service) -> SqlResult<String> {
        let topics: Vec<&str> = self.tables.iter().map(|table| table.topic.as_str()).collect();
        Ok(format!("changefeed of {} into {}", topics.join(", "), sink::open(service, self, "")?.name()))
    }

    /// Checks the tables and the options, and creates the job.
    pub async fn create(&self, service: &Service, user: &str) -> SqlResult<u64> {
        let _until_the_job_protects_it = service.txn.protect_reads(Timestamp(self.start));
        let then = service.catalog_at(Timestamp(self.start)).await?;
        self.projections(&then)?;
        // The statement has checked today's schemas. The tables may have been in other ones at the start timestamp.
        for table in self.tables.iter().filter_map(|followed| then.table(Oid(followed.oid))) {
            let principal = then.principal(table.database, Oid(self.owner));
            principal.require(&Securable::Schema(table.schema), Privileges::USAGE)?;
        }
        let description = self.describe(service)?;
        let (user, details) = (user.to_owned(), self.encode_to_vec().into());
        let new = NewJob { kind: JOB_KIND, description, user, details, role: Some(self.owner), ..NewJob::default() };
        let id = service.jobs.create(&new).await?.id;
        match self.protect(service, id, Timestamp(self.start)).await {
            Err(error) if !jobs::is_transient(&error) => Err(error),
            // A failure is ignored: the job protects its history too, and a client's retry would create a second feed.
            Ok(()) | Err(_) => Ok(id),
        }
    }

    /// Protects the history of the feed's tables from `at` on.
    async fn protect(&self, service: &Service, job: u64, at: Timestamp) -> SqlResult<()> {
        let catalog = service.catalog_at(at).await?;
        let tables: Vec<_> = self.tables.iter().filter_map(|table| catalog.table(types::Oid(table.oid))).collect();
        let Some(database) = tables.first().map(|table| table.database) else { return Ok(()) };
        // Any table of the database may become a partition.
        let is_fixed = tables.iter().all(|table| table.partition_scheme().is_none());
        let tables = if is_fixed { tables.iter().map(|table| table.oid).collect() } else { Vec::new() };
        let scope = jobs::ProtectionScope { database, tables, description: format!("change feed job {job}") };
        service.protect(&protection_owner(job), at, &scope).await
    }
}

impl JobKind for FeedJobs {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (service, lease) = (&self.0, job.lease());
            let feed = Arc::new(Feed::decode(details.clone()).map_err(corrupt)?);
            // The record of an upgraded feed may lack the role.
            let role = Some(feed.owner);
            let stored = service.jobs.update(lease, |update| update.job.role = role).await?.checkpoint;
            let checkpoint = Checkpoint::decode(stored).map_err(corrupt)?;
            let position = Timestamp(checkpoint.position.unwrap_or(feed.start));
            feed.protect(service, job.id, position).await?;
            let complete = upgrade::with_row_types(&feed, service, job, position).await?;
            if complete != *feed {
                return complete.replace(service, job.id, &details).await;
            }
            let now = service.now().await?;
            let sink = sink::open(service, &feed, &format!("{}-{:06}-{:020}", job.id, lease.epoch, now.0))?;
            let interval =
                feed.resolved_ms.map_or(CHECKPOINT_INTERVAL, |ms| CHECKPOINT_INTERVAL.min(Duration::from_millis(ms)));
            let delivery = Delivery::new(service, lease, sink, &feed, checkpoint.skipped);
            let (projections, stored_at) = (BTreeMap::new(), service.env.now());
            let mut run = FeedRun {
                service,
                feed: feed.clone(),
                lease,
                delivery,
                catalog: None,
                projections,
                interval,
                stored_at,
                now_ms: now.unix_ms(),
            };
            if checkpoint.position.is_none() && !run.feed.skips_scan {
                run.scan(checkpoint.scanned).await?;
            }
            run.follow(position).await
        })
    }

    fn revert<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { self.0.protections.release(&protection_owner(job.id)).await })
    }
}

struct FeedRun<'s> {
    service: &'s Arc<Service>,
    feed: Arc<Feed>,
    lease: Lease,
    delivery: Delivery<'s>,
    /// The version that `projections` belongs to.
    catalog: Option<Arc<Catalog>>,
    projections: BTreeMap<Oid, Vec<Projection>>,
    /// The time between checkpoints, and that of the last one.
    interval: Duration,
    stored_at: Mono,
    /// The time of the current round, for the envelope.
    now_ms: u64,
}

impl FeedRun<'_> {
    /// Sends the rows that existed at the start, from after the key `scanned`.
    async fn scan(&mut self, mut scanned: Vec<u8>) -> SqlResult<()> {
        let (txn, at) = (&self.service.txn, Timestamp(self.feed.start));
        let catalog = self.service.catalog_at(at).await?;
        let sources =
            self.feed.projections(&catalog)?.into_iter().filter_map(|it| TableSource::new(it.table, &catalog));
        let sources: BTreeMap<_, TableSource> = sources.map(|source| (source.storage, source)).collect();
        for source in sources.values() {
            let (span, resume) = (source.span(), Key::from([&scanned[..], &[0]].concat()));
            let mut scan = TableScan::new(Span::new(span.start.max(resume).min(span.end.clone()), span.end), at);
            while let Some(page) = scan.next_page(txn).await? {
                for (key, value) in &page {
                    self.add(&catalog, source.table.oid, Operation::Read(&source.decode(key, value)?), at).await?;
                }
                scanned = page.last().map_or(scanned, |(key, _)| key.to_vec());
                if self.is_checkpoint_due() {
                    self.store(None, scanned.clone()).await?;
                }
            }
        }
        self.store(Some(at), Vec::new()).await
    }

    async fn follow(&mut self, position: Timestamp) -> SqlResult<()> {
        let owner = protection_owner(self.lease.job);
        let mut stream = ChangeStream::new(self.service, &owner, self.feed.clone(), position);
        let mut announced = Timestamp::ZERO;
        loop {
            let mut round = stream.next_round().await?;
            if !round.is_empty() {
                self.now_ms = self.service.now().await?.unix_ms();
            }
            while let Some(event) = round.next().await? {
                self.add_event(event).await?;
            }
            self.delivery.flush().await?;
            if !self.is_checkpoint_due() {
                continue;
            }
            let resolved = round.resolved();
            self.store(Some(resolved), Vec::new()).await?;
            self.service.advance_protection(&owner, resolved).await?;
            if self.feed.resolved_ms.is_some_and(|ms| resolved.unix_ms() - announced.unix_ms() >= ms) {
                announced = resolved;
                self.delivery.add(|| Ok(vec![Message::resolved(resolved)])).await?;
                self.delivery.flush().await?;
            }
        }
    }

    async fn add_event(&mut self, Event { at, catalog, change }: Event) -> SqlResult<()> {
        match change {
            Change::Row { table, old, new, .. } => {
                self.add(&catalog, table.oid, Operation::Write { old: old.as_ref(), new: new.as_ref() }, at).await?;
            }
            Change::Truncate(tables) => {
                for Truncated { table, catalog, .. } in tables {
                    self.add(&catalog, table.oid, Operation::Truncate, at).await?;
                }
            }
            Change::Message(_) | Change::Commit => {}
        }
        Ok(())
    }

    async fn add(
        &mut self,
        catalog: &Arc<Catalog>,
        table: Oid,
        operation: Operation<'_>,
        at: Timestamp,
    ) -> SqlResult<()> {
        if !self.catalog.as_ref().is_some_and(|known| Arc::ptr_eq(known, catalog)) {
            self.projections.clear();
            for projection in self.feed.projections(catalog)? {
                self.projections.entry(projection.table.oid).or_default().push(projection);
            }
            self.catalog = Some(catalog.clone());
        }
        for projection in self.projections.get(&table).into_iter().flatten() {
            self.delivery.add(|| projection.messages(operation, at, self.now_ms)).await?;
        }
        Ok(())
    }

    fn is_checkpoint_due(&self) -> bool {
        self.service.env.now() >= self.stored_at + self.interval
    }

    async fn store(&mut self, position: Option<Timestamp>, scanned: Vec<u8>) -> SqlResult<()> {
        self.delivery.flush().await?;
        let checkpoint =
            Checkpoint { position: position.map(|at| at.0), scanned, skipped: self.delivery.skipped.clone() };
        let mut result = position.map_or("initial scan".to_owned(), |at| format!("delivered up to {at}"));
        if let Some(Skipped { count, last }) = &checkpoint.skipped {
            result += &format!("; skipped rows: {count}; the last: {last}");
        }
        let change = |update: &mut jobs::JobUpdate| {
            update.job.checkpoint = checkpoint.encode_to_vec().into();
            (update.job.result, update.job.error) = (Some(result.clone()), None);
        };
        self.service.jobs.update(self.lease, change).await?;
        self.stored_at = self.service.env.now();
        Ok(())
    }
}

fn corrupt(_: prost::DecodeError) -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "a change feed cannot be decoded")
}
