//! Rebuilds the indexes whose key format limits them (docs/internals/decisions/0071).
//!
//! Each index gets one job, which runs REINDEX as the table's owner. If that fails, as for duplicates that the old format
//! has let in, the index stays as it is and the job shows the error.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, IndexDescriptor, IndexState, Mark, Table};
use env::BoxFuture;
use gateway::Server;
use jobs::{Job, JobKind, Jobs, NewJob};
use sqlstate::SqlResult;
use types::KeyFormat;

use crate::owner::{login, session_of_owner};
use crate::stored_error::stored_error;

pub const KIND: &str = "index upgrade";

/// How often a node checks whether the catalog has changed. A restore can bring such indexes at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub struct IndexUpgrades {
    pub server: Arc<Server>,
    pub jobs: Jobs,
}

impl IndexUpgrades {
    /// Creates the jobs whenever the catalog changes. The leader of the system range always has the newest catalog
    /// loaded.
    pub async fn maintain(&self) {
        let mut checked = None;
        loop {
            self.server.config.env.sleep(CHECK_INTERVAL).await;
            let Some(catalog) = self.server.catalogs.newest() else { continue };
            if checked != Some(catalog.base()) {
                match self.create_jobs(&catalog).await {
                    Ok(()) => checked = Some(catalog.base()),
                    Err(error) => tracing::debug!(%error, "could not create the jobs that upgrade indexes"),
                }
            }
        }
    }

    async fn create_jobs(&self, catalog: &Catalog) -> SqlResult<()> {
        let indexes = outdated_indexes(catalog);
        let jobs = if indexes.is_empty() { Vec::new() } else { self.jobs.list().await? };
        for (table, index) in indexes {
            let subject = subject_of(index);
            if !jobs.iter().any(|job| job.kind == KIND && job.subject == subject) {
                let (user, database) = login(catalog, table)?;
                let description = format!("of {database}.{}", catalog.qualified_name(table.schema, &index.name));
                self.jobs.create(&NewJob { kind: KIND, description, user, subject, ..NewJob::default() }).await?;
            }
        }
        Ok(())
    }
}

impl JobKind for IndexUpgrades {
    fn run<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let catalog = self.server.catalogs.latest(None).await?;
            let found = outdated_indexes(&catalog).into_iter().find(|(_, index)| subject_of(index) == job.subject);
            if let Some((table, index)) = found {
                let mut session = session_of_owner(&self.server, &catalog, table).await?;
                // Only the blocking form rewrites a table, and checks an exclusion constraint or a deferrable one.
                let must_block = table.primary() == Some(index) || !index.exclusion.is_empty() || index.deferrable;
                let command = if must_block { "REINDEX INDEX" } else { "REINDEX INDEX CONCURRENTLY" };
                session.pin_name(&catalog, index.oid);
                let statement = format!("{command} {}", catalog.qualified_name(table.schema, &index.name));
                let for_job = |error| stored_error(&self.server, table.database, error, "REINDEX shows them.");
                session.run(&statement).await.map_err(for_job)?;
            }
            self.jobs.update(job.lease(), |update| update.succeed("the index is up to date")).await.map(drop)
        })
    }
}

fn subject_of(index: &IndexDescriptor) -> Option<u64> {
    Some(u64::from(index.oid.0))
}

fn outdated_indexes(catalog: &Catalog) -> Vec<(&Table, &IndexDescriptor)> {
    let mut found = Vec::new();
    for table in catalog.marked_relations(Mark::UntypedKeys) {
        let is_outdated = |index: &IndexDescriptor| {
            index.key_format == KeyFormat::Untyped
                && index.state == IndexState::Public
                && !catalog.index_limits(table, index).is_empty()
        };
        // A new primary index comes with new secondary ones.
        let count = if table.primary().is_some_and(is_outdated) { 1 } else { table.indexes.len() };
        found.extend(table.indexes[..count].iter().filter(|index| is_outdated(index)).map(|index| (table, index)));
    }
    found
}
