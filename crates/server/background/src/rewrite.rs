//! The job of ALTER TABLE CONCURRENTLY. It opens a session like the client's, in which the statement does the work.

use std::sync::Arc;

use bytes::Bytes;
use catalog::builtin;
use env::BoxFuture;
use gateway::Server;
use jobs::{Job, JobKind};
use sql::proto::RewriteDetails;
use sql::session::JobSession;
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use crate::stored_error::stored_error;

/// The defaults of the role and of the database are meant for clients.
const SETTINGS: [(&str, &str); 2] = [("lock_timeout", "0"), ("default_transaction_read_only", "off")];

pub struct Rewrites(pub Arc<Server>);

impl JobKind for Rewrites {
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let details = RewriteDetails::from_stored(details)?;
            let mut session = self.open(&details).await?;
            let result = session.run_rewrite(job, &details.statement).await;
            session.close().await;
            let hint = "ALTER TABLE without CONCURRENTLY shows them.";
            result.map_err(|error| stored_error(&self.0, Oid(details.database), error, hint))
        })
    }

    /// Every error is made transient: if the revert were abandoned, writers would maintain the second storage
    /// permanently.
    fn revert<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let abandoned = self.abandon(job.id, RewriteDetails::from_stored(details)?.database).await;
            abandoned.map_err(|error| try_again(format!("could not undo a rewrite: {}", error.0.message)))
        })
    }
}

impl Rewrites {
    async fn open(&self, details: &RewriteDetails) -> SqlResult<JobSession> {
        let catalog = self.0.catalogs.latest(None).await?;
        let found = catalog.role_by_oid(Oid(details.role)).zip(catalog.database_by_oid(Oid(details.database)));
        let Some((role, database)) = found else {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                "the role or the database of the rewrite was dropped",
            ));
        };
        let mut settings: Vec<(&str, &str)> = SETTINGS.to_vec();
        settings.extend(details.settings.iter().map(|setting| (setting.name.as_str(), setting.value.as_str())));
        JobSession::open(&self.0, role, database, &settings).await
    }

    async fn abandon(&self, job: u64, database: u32) -> SqlResult<()> {
        let catalog = self.0.catalogs.latest(None).await?;
        if ddl::rewritten_tables(&catalog, Oid(database), job).is_empty() {
            return Ok(());
        }
        // The job's role may be gone. This step runs no user code.
        let session =
            self.open(&RewriteDetails { database, role: builtin::ROOT.0, ..RewriteDetails::default() }).await?;
        let result = session.abandon_rewrite(job).await;
        session.close().await;
        result
    }
}

/// A transient error, after which the job runner retries its call.
fn try_again(message: String) -> SqlError {
    SqlError::new(sqlstate::CANNOT_CONNECT_NOW, message)
}
