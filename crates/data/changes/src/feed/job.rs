//! The job of a change feed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::Catalog;
use env::{BoxFuture, Mono};
use jobs::{Job, JobKind, JobState, Lease, NewJob, ProtectionScope, protection_owner};
use keyspace::cluster_version::V10;
use keyspace::{Key, Span, Timestamp};
use prost::Message as _;
use sqlstate::{SqlError, SqlResult};
use types::{Oid, Row};

use super::comparison::Comparisons;
use super::definition::{Feed, corrupt};
use super::delivery::{Delivery, Skipped};
use super::projection::{Operation, Projection};
use super::sink::{self, Message};
use super::upgrade;
use super::version::{FormerNames, Names, Version};
use crate::service::Service;
use crate::stream::{Change, ChangeStream, Event, Round, RowPairs, TableScan, TableSource, Truncated};

pub const JOB_KIND: &str = "changefeed";

/// The longest time between two checkpoints, which bounds the duplicates after a restart.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

/// How long the history of a new feed waits for its job, if the node that creates it fails.
const PROVISIONAL_TTL: Duration = Duration::from_secs(120);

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
    /// The former names of columns at `position`, by the OIDs of their tables.
    #[prost(btree_map = "uint32, message", tag = "4")]
    names: BTreeMap<u32, FormerNames>,
}

/// The timestamp up to which the job of a feed has delivered all changes. `None` during its initial scan.
pub fn position(job: &Job) -> Option<Timestamp> {
    Checkpoint::decode(job.checkpoint.clone()).ok()?.position.map(Timestamp)
}

/// Copies the owner of a feed into the record of its job.
pub(super) fn show_owner(job: &mut Job, feed: &Feed, catalog: &Catalog) {
    job.role = Some(feed.owner);
    if let Some(role) = catalog.role_by_oid(Oid(feed.owner)) {
        job.user.clone_from(&role.name);
    }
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
        Ok((Feed::from_stored(stored.clone())?, stored))
    }

    /// Makes the job continue from its checkpoint with this definition, also if an error has paused it.
    pub async fn replace(&self, service: &Service, id: u64, stored: &Bytes) -> SqlResult<()> {
        let (details, description) = (Bytes::from(self.encode_to_vec()), self.describe(service)?);
        let catalog = service.catalogs.latest(None).await?;
        let change = |job: &mut Job| {
            if job.error.take().is_some() {
                job.set_state(JobState::Running);
                (job.next_run_ms, job.crashes) = (None, 0);
            }
            job.description = jobs::abridged(&description);
            show_owner(job, self, &catalog);
        };
        service.jobs.replace_details(id, stored, &details, change).await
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
        let now = service.catalogs.latest(None).await?;
        self.check_children(&now)?;
        self.projections(&then, &Names::new(), &now)?;
        // The statement has checked today's tables and schemas, which may differ from those at the start timestamp.
        for followed in &self.tables {
            followed.readable(&then, Oid(self.owner))?;
        }
        let description = self.describe(service)?;
        let (user, details) = (user.to_owned(), self.encode_to_vec().into());
        let new = NewJob { kind: JOB_KIND, description, user, details, role: Some(self.owner), ..NewJob::default() };
        // The history is protected before the job exists, so that no feed is created without it.
        let (start, provisional) = (Timestamp(self.start), format!("new feed {}", service.env.random_below(u64::MAX)));
        let Some(scope) = self.scope(&then, "a new change feed".to_owned()) else { return Err(all_dropped()) };
        service.protections.protect_scope(&provisional, start, PROVISIONAL_TTL, &scope).await?;
        let id = service.jobs.create(&new).await?.id;
        // A failure is ignored: the job protects its history too, and a client's retry would create a second feed.
        if self.protect(service, id, start).await.is_ok() {
            service.protections.release(&provisional).await.ok();
        }
        Ok(id)
    }

    /// Protects the history of the feed's tables from `at` on.
    async fn protect(&self, service: &Service, job: u64, at: Timestamp) -> SqlResult<()> {
        match self.scope(&*service.catalog_at(at).await?, format!("change feed job {job}")) {
            Some(scope) => service.protect(&protection_owner(job), at, &scope).await,
            None => Ok(()),
        }
    }

    /// `None` if the catalog has none of the feed's tables.
    fn scope(&self, catalog: &Catalog, description: String) -> Option<ProtectionScope> {
        let tables = self.tables_in(catalog);
        let database = tables.first()?.database;
        // Any table of the database may become a partition.
        let is_fixed = tables.iter().all(|table| table.partition_scheme().is_none());
        let tables = if is_fixed { tables.iter().map(|table| table.oid).collect() } else { Vec::new() };
        Some(ProtectionScope { database, tables, description })
    }
}

fn all_dropped() -> SqlError {
    SqlError::new(sqlstate::UNDEFINED_TABLE, "all tables of the change feed have been dropped")
}

impl FeedJobs {
    async fn deliver(&self, job: &Job, details: Bytes) -> SqlResult<()> {
        let (service, lease) = (&self.0, job.lease());
        let feed = Arc::new(Feed::from_stored(details.clone())?);
        // The record of an upgraded feed may lack the role.
        let role = Some(feed.owner);
        let stored = service.jobs.update(lease, |update| update.job.role = role).await?.checkpoint;
        let checkpoint = Checkpoint::decode(stored).map_err(corrupt)?;
        let position = Timestamp(checkpoint.position.unwrap_or(feed.start));
        feed.protect(service, job.id, position).await?;
        let complete = upgrade::completed(&feed, service, job, position).await?;
        if complete != *feed {
            return complete.replace(service, job.id, &details).await;
        }
        let (now, latest) = (service.now().await?, service.catalogs.latest(None).await?);
        feed.check_privileges(&latest)?;
        let sink = sink::open(service, &feed, &format!("{}-{:06}-{:020}", job.id, lease.epoch, now.0))?;
        let interval =
            feed.resolved_ms.map_or(CHECKPOINT_INTERVAL, |ms| CHECKPOINT_INTERVAL.min(Duration::from_millis(ms)));
        let delivery = Delivery::new(service, lease, sink, &feed, checkpoint.skipped);
        let current = Version { catalog: service.catalog_at(position).await?, names: checkpoint.names };
        let mut run = FeedRun {
            service,
            feed: feed.clone(),
            lease,
            delivery,
            previous: current.clone(),
            current,
            compared: BTreeSet::new(),
            arrivals: Vec::new(),
            catalog: None,
            projections: BTreeMap::new(),
            position,
            interval,
            stored_at: service.env.now(),
            now_ms: now.unix_ms(),
            latest,
        };
        run.delivery.note_constraints(&run.current.catalog);
        if checkpoint.position.is_none() && !run.feed.skips_scan {
            run.scan(checkpoint.scanned).await.map_err(|error| run.delivery.stored_error(error))?;
        }
        let catalog = run.follow().await.map_err(|error| run.delivery.stored_error(error))?;
        // The job starts again without the dropped tables, so that it no longer needs their topics.
        let mut rest = Feed::clone(&feed);
        rest.tables.retain(|followed| catalog.table(Oid(followed.oid)).is_some());
        if !rest.tables.is_empty() {
            return rest.replace(service, job.id, &details).await;
        }
        let error = all_dropped().with_detail("Their last changes were delivered.");
        service.jobs.update(lease, |update| update.revert(Some(&error))).await.map(drop)
    }
}

impl JobKind for FeedJobs {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            // A job that fails releases its history, so it does so only if that is lost already.
            let mut error = match self.deliver(job, details).await {
                Err(error) if !jobs::is_transient(&error) && error.state() != sqlstate::SNAPSHOT_TOO_OLD => error,
                outcome => return outcome,
            };
            let id = job.id;
            error.0.hint.get_or_insert_with(|| {
                format!("Remove the cause and run RESUME JOB {id}, or change the feed with ALTER CHANGEFEED {id}.")
            });
            self.0.jobs.update(job.lease(), |update| update.pause(&error)).await?;
            tracing::warn!(job = id, %error, "a change feed has paused");
            Ok(())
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
    /// The last two versions of the catalog that the feed has reached.
    previous: Version,
    current: Version,
    /// The tables that were compared when `current` began, each as the table that the feed names and the one with the rows.
    compared: BTreeSet<(Oid, Oid)>,
    /// Those of them whose rows are still to be created. They follow the other changes of that transaction, which may delete
    /// the same keys from other partitions.
    arrivals: Vec<Projection>,
    /// The version that `projections` belongs to.
    catalog: Option<Arc<Catalog>>,
    projections: BTreeMap<Oid, Vec<Projection>>,
    /// The changes up to this timestamp have been handed to `delivery`.
    position: Timestamp,
    /// The time between checkpoints, and that of the last one.
    interval: Duration,
    stored_at: Mono,
    /// The time of the current round, for the envelope.
    now_ms: u64,
    /// The catalog at that time, under which the owner has the privileges that the feed needs.
    latest: Arc<Catalog>,
}

impl FeedRun<'_> {
    /// Sends the rows that existed at the start, from after the key `scanned`.
    async fn scan(&mut self, mut scanned: Vec<u8>) -> SqlResult<()> {
        let (txn, at) = (&self.service.txn, Timestamp(self.feed.start));
        let catalog = self.current.catalog.clone();
        let projections = self.feed.projections(&catalog, &self.current.names, &self.latest)?;
        let sources = projections.into_iter().filter_map(|it| it.source());
        let sources: BTreeMap<_, TableSource> = sources.map(|source| (source.storage, source)).collect();
        for source in sources.values() {
            let (span, resume) = (source.span(), Key::from([&scanned[..], &[0]].concat()));
            let mut scan = TableScan::new(Span::new(span.start.max(resume).min(span.end.clone()), span.end), at);
            while let Some(page) = scan.next_page(txn).await? {
                for (key, value) in &page {
                    self.add(&catalog, source.table.oid, Operation::Read(&source.decode(key, value)?), at).await?;
                }
                // The checkpoint is stored outside a table's constraints, so the scan of such a table restarts at its beginning.
                if let Some((key, _)) = page.last().filter(|_| !source.table.is_constrained()) {
                    scanned = key.to_vec();
                }
                if self.is_checkpoint_due() {
                    self.store(None, scanned.clone()).await?;
                }
            }
        }
        self.store(Some(at), Vec::new()).await
    }

    /// Sends the changes until a table is dropped or the feed can be upgraded, and returns the catalog at the next checkpoint.
    async fn follow(&mut self) -> SqlResult<Arc<Catalog>> {
        let owner = protection_owner(self.lease.job);
        let mut stream = ChangeStream::new(self.service, &owner, self.feed.clone(), self.position);
        let mut announced = Timestamp::ZERO;
        loop {
            let mut round = stream.next_round().await?;
            if let Err(error) = self.add_round(&mut round).await {
                // A query that an operator gives the paused feed then applies only from here on.
                if !jobs::is_transient(&error) {
                    self.store(Some(self.position), Vec::new()).await?;
                }
                return Err(error);
            }
            self.delivery.flush().await?;
            let (resolved, catalog) = (round.resolved(), round.catalog());
            let has_lost_table = self.feed.tables_in(&catalog).len() < self.feed.tables.len();
            if !self.is_checkpoint_due() && !has_lost_table {
                continue;
            }
            self.store(Some(resolved), Vec::new()).await?;
            self.service.advance_protection(&owner, resolved).await?;
            if self.feed.resolved_ms.is_some_and(|ms| has_lost_table || resolved.unix_ms() - announced.unix_ms() >= ms)
            {
                announced = resolved;
                self.delivery.add(|| Ok(vec![Message::resolved(resolved)])).await?;
                self.delivery.flush().await?;
            }
            if has_lost_table {
                return Ok(catalog);
            }
        }
    }

    /// Fails if the feed lacks a privilege or its query does not fit, even if no row has changed.
    async fn add_round(&mut self, round: &mut Round) -> SqlResult<()> {
        let now = self.service.txn.timestamp().await?;
        self.now_ms = now.at.unix_ms();
        self.latest = self.service.catalogs.at(now, None).await?;
        self.feed.check_privileges(&self.latest)?;
        // Until then, the feed cannot be told to omit the children.
        if self.service.txn.cluster_version() >= V10 {
            self.feed.check_children(&self.latest)?;
        }
        let mut catalogs = round.new_catalogs().into_iter().peekable();
        while let Some(event) = round.next().await? {
            let at = event.at;
            while let Some(catalog) = catalogs.next_if(|it| it.base() <= at) {
                self.enter(catalog).await?;
            }
            if at > self.current.catalog.base() {
                self.add_arrivals().await?;
            }
            self.position = at.before();
            self.add_event(event).await?;
        }
        for catalog in catalogs {
            self.enter(catalog).await?;
        }
        self.add_arrivals().await?;
        self.position = round.resolved();
        self.project(&round.catalog())
    }

    /// Moves to the next version of the catalog, and sends the rows whose messages it alters.
    async fn enter(&mut self, catalog: Arc<Catalog>) -> SqlResult<()> {
        self.add_arrivals().await?;
        self.delivery.note_constraints(&catalog);
        let at = catalog.base();
        let names = self.current.names_under(&self.feed, &catalog);
        self.previous = std::mem::replace(&mut self.current, Version { catalog, names });
        self.position = at.before();
        let Comparisons { departures, pairs, arrivals } =
            self.feed.comparisons(&self.previous, &self.current, &self.latest)?;
        let replaced = departures.iter().chain(pairs.iter().flatten()).chain(&arrivals);
        self.compared = replaced.map(|it| (it.named.oid, it.table.oid)).collect();
        self.arrivals = arrivals;
        for projection in departures {
            self.add_all_rows(&projection, at.before(), |row| Operation::Write { old: Some(row), new: None }).await?;
        }
        for [before, after] in pairs {
            self.compare(&before, &after, at).await?;
        }
        Ok(())
    }

    async fn add_arrivals(&mut self) -> SqlResult<()> {
        let at = self.current.catalog.base();
        for projection in std::mem::take(&mut self.arrivals) {
            self.add_all_rows(&projection, at, |row| Operation::Write { old: None, new: Some(row) }).await?;
        }
        Ok(())
    }

    /// Sends an operation on each row that a table has at `visible_at`, as a change of the transaction that began `current`.
    async fn add_all_rows(
        &mut self,
        projection: &Projection,
        visible_at: Timestamp,
        operation: fn(&Row) -> Operation<'_>,
    ) -> SqlResult<()> {
        let Some(source) = projection.source() else { return Ok(()) };
        self.check_dropped(projection, &self.current.catalog)?;
        let (at, now_ms) = (self.current.catalog.base(), self.now_ms);
        let mut scan = TableScan::new(source.span(), visible_at);
        while let Some(page) = scan.next_page(&self.service.txn).await? {
            for (key, value) in &page {
                let row = source.decode(key, value)?;
                self.delivery.add(|| projection.messages(operation(&row), at, now_ms)).await?;
            }
        }
        Ok(())
    }

    /// Sends the differences between all rows of a table before and after the commit at `at`.
    async fn compare(&mut self, before: &Projection, after: &Projection, at: Timestamp) -> SqlResult<()> {
        let (Some(old_source), Some(new_source)) = (before.source(), after.source()) else { return Ok(()) };
        self.check_dropped(after, &self.current.catalog)?;
        let (service, now_ms) = (self.service, self.now_ms);
        let key_of = |side: usize, row: &Row| [before, after][side].key_of(row);
        let mut pairs = RowPairs::read(&service.txn, [old_source, new_source], at, key_of).await?;
        while let Some([old, new]) = pairs.next().await? {
            let operation = Operation::Write { old: old.as_ref(), new: new.as_ref() };
            self.delivery.add(|| after.messages_since(before, operation, at, now_ms)).await?;
        }
        Ok(())
    }

    /// The former names at a timestamp within `previous` or `current`.
    fn names_at(&self, at: Timestamp) -> &Names {
        if at < self.current.catalog.base() { &self.previous.names } else { &self.current.names }
    }

    /// Fails if the table has been dropped since, and the owner may not send its changes under `catalog`.
    fn check_dropped(&self, projection: &Projection, catalog: &Catalog) -> SqlResult<()> {
        match self.latest.table(projection.named.oid) {
            Some(_) => Ok(()),
            None => self.feed.check_dropped(&projection.named, catalog, &self.latest),
        }
    }

    /// Makes `projections` those under `catalog`.
    fn project(&mut self, catalog: &Arc<Catalog>) -> SqlResult<()> {
        if !self.catalog.as_ref().is_some_and(|known| Arc::ptr_eq(known, catalog)) {
            let projections = self.feed.projections(catalog, self.names_at(catalog.base()), &self.latest)?;
            self.projections.clear();
            for projection in projections {
                self.projections.entry(projection.table.oid).or_default().push(projection);
            }
            self.catalog = Some(catalog.clone());
        }
        Ok(())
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
        self.project(catalog)?;
        for projection in self.projections.get(&table).into_iter().flatten() {
            if at == self.current.catalog.base() && self.compared.contains(&(projection.named.oid, table)) {
                continue;
            }
            self.check_dropped(projection, catalog)?;
            self.delivery.add(|| projection.messages(operation, at, self.now_ms)).await?;
        }
        Ok(())
    }

    fn is_checkpoint_due(&self) -> bool {
        self.service.env.now() >= self.stored_at + self.interval
    }

    async fn store(&mut self, position: Option<Timestamp>, scanned: Vec<u8>) -> SqlResult<()> {
        self.delivery.flush().await?;
        let (skipped, names) =
            (self.delivery.skipped.clone(), self.names_at(position.unwrap_or(self.position)).clone());
        let checkpoint = Checkpoint { position: position.map(|at| at.0), scanned, skipped, names };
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
