//! The job that detaches a branch: it copies the inherited rows of each table into its own storage, and then ends its link.
//!
//! The copies change no result, so there is nothing to revert. The checkpoint is the next key of the table in progress,
//! unless that table has constraints.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::DatabaseDescriptor;
use catalog_store::rows::dropped_key;
use env::BoxFuture;
use jobs::{Job, JobKind, Lease, NewJob};
use keyspace::{Key, Span, TableId, table_span};
use sqlstate::{SqlError, SqlResult};
use txn::{Link, TxnOptions};
use types::Oid;

use crate::service::Service;

/// The subject of such a job is the OID of the branch.
pub const DETACH: &str = "detach";

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct DetachJob(pub Arc<Service>);

/// The sizes of the bases, by which one run of the job measures its progress.
struct Work {
    /// The progress of earlier runs.
    done_before: f32,
    total_bytes: u64,
    /// Of the tables after the current one.
    later_bytes: u64,
}

impl Work {
    fn progress(&self, current_bytes: u64) -> f32 {
        let left = (self.later_bytes + current_bytes) as f32 / self.total_bytes.max(1) as f32;
        1.0 - (1.0 - self.done_before) * left.min(1.0)
    }
}

impl Service {
    /// Starts the job, or returns the one that is running.
    pub async fn detach(&self, database: &DatabaseDescriptor, user: String) -> SqlResult<Job> {
        if self.txn.links_of(vec![database.large_object_storage()]).await?.is_empty() {
            let message = format!("database \"{}\" is not a branch", database.name);
            return Err(
                SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message).with_hint("The view cairn.branches lists them.")
            );
        }
        let (description, subject) = (format!("branch {}", database.name), Some(u64::from(database.oid.0)));
        self.jobs.create(&NewJob { kind: DETACH, description, user, subject, ..NewJob::default() }).await
    }
}

impl JobKind for DetachJob {
    fn run<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (service, oid) = (&*self.0, Oid(job.subject.unwrap_or_default() as u32));
            let catalog = service.catalogs.latest(None).await?;
            let Some(marker) = catalog.database_by_oid(oid).map(|database| database.large_object_storage()) else {
                return service
                    .jobs
                    .update(job.lease(), |update| update.succeed("the branch was dropped"))
                    .await
                    .map(drop);
            };
            let all = service.txn.links().await?;
            let mut links: Vec<Link> = all.attached().filter(|link| link.database == oid.0).cloned().collect();
            // The database counts as a branch until its large objects are detached.
            links.sort_by_key(|link| link.storage == marker.0);
            let (mut tables, mut total_bytes) = (Vec::new(), 0);
            for link in links {
                let mut span = table_span(TableId(link.storage));
                if span.contains(&job.checkpoint) {
                    span.start = Key::new(job.checkpoint.clone());
                }
                let bytes = service.txn.stored_bytes(spans_in_bases(&link, &span)).await?;
                total_bytes += bytes;
                tables.push((TableId(link.storage), span, bytes));
            }
            let mut work = Work { done_before: job.progress, total_bytes, later_bytes: total_bytes };
            for (storage, span, bytes) in tables {
                work.later_bytes -= bytes;
                let constrained = catalog.relation_with_storage(storage).filter(|table| table.is_constrained());
                if let Some(table) = constrained {
                    service.txn.await_placement(storage, &table.name, &table.placement_rules()).await?;
                }
                if self.copy(job.lease(), storage, span, &work).await? {
                    let progress = work.progress(0);
                    service.jobs.retry(|| self.end_link(job.lease(), storage, progress)).await?;
                }
            }
            service
                .jobs
                .update(job.lease(), |update| update.succeed("the database shares no rows any more"))
                .await
                .map(drop)
        })
    }
}

impl DetachJob {
    /// Returns false if the storage has been dropped. Its link then ends when it is cleared.
    async fn copy(&self, lease: Lease, storage: TableId, mut span: Span, work: &Work) -> SqlResult<bool> {
        let Service { env, txn: client, jobs, .. } = &*self.0;
        let mut saved = env.now();
        while !span.is_empty() {
            let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
            let is_dropped = txn.reads().get(txn.snapshot(), &[dropped_key(storage, None)], None).await?[0].is_some();
            let link = txn.link(storage).await?;
            let Some(link) = link.filter(|link| !link.is_detached && !is_dropped) else { return Ok(false) };
            if env.now().since(saved) >= CHECKPOINT_INTERVAL {
                let progress = work.progress(client.stored_bytes(spans_in_bases(&link, &span)).await?);
                let next = if client.is_constrained(&span.start)? { Bytes::new() } else { span.start.to_bytes() };
                jobs.update(lease, |update| (update.job.checkpoint, update.job.progress) = (next.clone(), progress))
                    .await?;
                saved = env.now();
            }
            let rest = client.copy_inherited(link, txn.timestamp().at, span).await;
            span = rest.map_err(|error| client.classify(error))?;
            txn.commit().await?;
        }
        Ok(true)
    }

    async fn end_link(&self, lease: Lease, storage: TableId, progress: f32) -> SqlResult<()> {
        let mut update = self.0.jobs.begin_update(lease).await?;
        let link = update.txn.link(storage).await?;
        if let Some(link) = link {
            update.txn.put_link(&Link { is_detached: true, ..link })?;
        }
        update.job.progress = progress;
        update.commit().await.map(drop)
    }
}

/// The span in each base that corresponds to `rest`, which is not empty and reaches to the end of the linked storage.
fn spans_in_bases(link: &Link, rest: &Span) -> Vec<Span> {
    let suffix = &rest.start[table_span(TableId(link.storage)).start.len()..];
    let bases = link.bases.iter().map(|base| table_span(TableId(base.storage)));
    bases.map(|base| Span::new([&base.start[..], suffix].concat().into(), base.end)).collect()
}
