//! Row TTL: one recurring job for each table that has `ttl_column`. It runs ordinary DELETE statements as the table's
//! owner, so indexes, foreign keys and triggers behave as usual.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use catalog::{Catalog, Descriptor, Table, TableDescriptor};
use ddl::RowTtl;
use jobs::{Control, Job, JobKind, JobState, JobUpdate, Jobs, NewJob, is_transient};
use sqlstate::SqlResult;
use types::{Oid, quote_identifier};

use super::session::{JobSession, login};
use crate::services::Server;

pub const KIND: &str = "row ttl";

const BATCH_ROWS: u64 = 1000;

/// How often a node compares the jobs with the tables, if the catalog has changed or any table has a TTL.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub struct TtlJobs {
    pub server: Arc<Server>,
    pub jobs: Jobs,
}

impl TtlJobs {
    /// Keeps one job for each table with a TTL. The leader of the system range always has the newest catalog loaded.
    pub async fn maintain(&self) {
        let (mut version, mut tables) = (None, Vec::new());
        loop {
            self.server.config.env.sleep(CHECK_INTERVAL).await;
            let Some(catalog) = self.server.catalogs.newest() else { continue };
            let had_tables = !tables.is_empty();
            if version.replace(catalog.base()) != Some(catalog.base()) {
                tables = tables_with_ttl(&catalog);
            }
            if (had_tables || !tables.is_empty())
                && let Err(error) = self.reconcile().await
            {
                tracing::debug!(%error, "could not check the jobs of row TTL");
            }
        }
    }

    async fn reconcile(&self) -> SqlResult<()> {
        let ((jobs, now_ms), catalog) = (self.jobs.active().await?, self.catalog().await?);
        let jobs: Vec<Job> = jobs.into_iter().filter(|job| job.kind == KIND).collect();
        for job in jobs.iter().filter(|job| job.state() == JobState::Running) {
            // The TTL was removed, or its interval shortened.
            let interval_ms = ttl_of(&catalog, job).map_or(0, |(_, ttl)| ttl.job_interval_ms);
            if job.next_run_ms.is_some_and(|next| next > now_ms + interval_ms) {
                self.jobs.control(job.id, Control::Resume).await?;
            }
        }
        for table in tables_with_ttl(&catalog) {
            let subject = Some(u64::from(table.oid.0));
            if !jobs.iter().any(|job| job.subject == subject) {
                let (user, database) = login(&catalog, &table)?;
                let description = format!("of {database}.{}", catalog.qualified_name(table.schema, &table.name));
                self.jobs.create(&NewJob { kind: KIND, description, user, subject, ..NewJob::default() }).await?;
            }
        }
        Ok(())
    }

    async fn catalog(&self) -> SqlResult<Arc<Catalog>> {
        Ok(self.server.catalogs.latest(None).await?)
    }

    /// Deletes in the order of the column. A batch that fails, as for a foreign key, does not stop the later ones.
    async fn delete_expired(&self, catalog: &Catalog, table: &TableDescriptor, ttl: &RowTtl<'_>) -> SqlResult<u64> {
        let mut session = JobSession::of_owner(&self.server, catalog, table).await?;
        let name = format!("{}.{}", quote_identifier(catalog.schema_name(table.schema)), quote_identifier(&table.name));
        let column = quote_identifier(&ttl.column.name);
        let cutoff = session.run(&format!("SELECT pg_catalog.now() - interval {}", literal(ttl.lifetime))).await?.value;
        let expired =
            format!("{column} OPERATOR(pg_catalog.<) pg_catalog.timestamptz {}", literal(&cutoff.unwrap_or_default()));
        // Without an index each batch scans the table, so the batches grow.
        let is_indexed = table.indexes.iter().any(|it| it.is_plain() && it.columns[0].column == ttl.column.id);
        let (mut remaining, mut limit, mut deleted, mut failure) = (expired.clone(), BATCH_ROWS, 0, None);
        while self.is_unchanged(table).await? {
            let batch = format!("SELECT {column} FROM {name} WHERE {remaining} ORDER BY 1 LIMIT {limit}");
            let Some(last) = session.run(&batch).await?.value.as_deref().map(literal) else { break };
            let delete = format!("DELETE FROM {name} WHERE {remaining} AND {column} OPERATOR(pg_catalog.<=) {last}");
            let outcome = self.delete_batch(&mut session, table, &delete).await;
            if outcome.is_err() {
                session.run("ROLLBACK").await?;
            }
            match outcome {
                Ok(count) => deleted += count,
                Err(error) if is_transient(&error) => return Err(error),
                Err(error) => failure = failure.or(Some(error)),
            }
            remaining = format!("{expired} AND {column} OPERATOR(pg_catalog.>) {last}");
            limit = if is_indexed { limit } else { limit.saturating_mul(2) };
        }
        if failure.is_none() && table.force_row_security && self.is_unchanged(table).await? {
            // This fails if policies restrict the owner, because they may have hidden expired rows.
            session.run("SET row_security = off").await?;
            session.run(&format!("SELECT {column} FROM {name} LIMIT 0")).await?;
        }
        failure.map_or(Ok(deleted), Err)
    }

    /// Runs `delete` in a transaction, which commits only if the table is unchanged afterwards. A DELETE that waits for a
    /// schema change resolves its name again, and may then find another table.
    async fn delete_batch(&self, session: &mut JobSession, table: &TableDescriptor, delete: &str) -> SqlResult<u64> {
        session.run("BEGIN").await?;
        let count = session.run(delete).await?.row_count;
        let (end, deleted) = if self.is_unchanged(table).await? { ("COMMIT", count) } else { ("ROLLBACK", 0) };
        session.run(end).await?;
        Ok(deleted)
    }

    /// The statements name the table, so they must stop when it is renamed or loses its TTL.
    async fn is_unchanged(&self, table: &TableDescriptor) -> SqlResult<bool> {
        let is_same =
            |now: &Table| (now.schema, &now.name, &now.options) == (table.schema, &table.name, &table.options);
        Ok(self.catalog().await?.table(table.oid).is_some_and(is_same))
    }
}

#[async_trait]
impl JobKind for TtlJobs {
    async fn run(&self, job: &Job, _details: Bytes) -> SqlResult<()> {
        let catalog = self.catalog().await?;
        let Some((table, ttl)) = ttl_of(&catalog, job) else {
            return self
                .jobs
                .update(job.lease(), |update| update.succeed("the table has no TTL any more"))
                .await
                .map(drop);
        };
        let outcome = match self.delete_expired(&catalog, table, &ttl).await {
            Err(error) if is_transient(&error) => return Err(error),
            outcome => outcome,
        };
        let record = |update: &mut JobUpdate| {
            update.job.result = outcome.as_ref().ok().map(|count| format!("rows deleted by the last run: {count}"));
            update.job.error = outcome.as_ref().err().map(Into::into);
            update.run_again_at(update.now_ms() + ttl.job_interval_ms);
        };
        self.jobs.update(job.lease(), record).await.map(drop)
    }
}

fn tables_with_ttl(catalog: &Catalog) -> Vec<Table> {
    let with_ttl = catalog.descriptors().filter_map(|descriptor| match descriptor {
        Descriptor::Relation(table) if matches!(RowTtl::of(table), Ok(Some(_))) => Some(table.clone()),
        _ => None,
    });
    with_ttl.collect()
}

fn ttl_of<'c>(catalog: &'c Catalog, job: &Job) -> Option<(&'c Table, RowTtl<'c>)> {
    let table = catalog.table(Oid(job.subject?.try_into().ok()?))?;
    Some((table, RowTtl::of(table).ok()??))
}

fn literal(text: &str) -> String {
    postgres_protocol::escape::escape_literal(text)
}
