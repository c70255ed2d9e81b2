//! Merges the logs of vector indexes into their trees. The log is the only state, so any node can continue another's work.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::{IndexState, Persistence};
use sqlstate::SqlResult;
use types::Oid;

use super::session::JobSession;
use crate::services::Server;

/// Lets the writes of many transactions share one merge.
const DELAY: Duration = Duration::from_millis(500);

pub async fn maintain(server: Arc<Server>) {
    let mut unfinished: BTreeSet<Oid> = BTreeSet::new();
    loop {
        if unfinished.is_empty() {
            server.vector_backlogs.wait_until_due().await;
            server.config.env.sleep(DELAY).await;
        }
        unfinished.extend(server.vector_backlogs.take_due(&server.config.txn));
        for index in std::mem::take(&mut unfinished) {
            match Box::pin(merge_batch(&server, index)).await {
                Ok(has_more) => unfinished.extend(has_more.then_some(index)),
                Err(error) => tracing::warn!(index = index.0, state = error.state(), "could not merge a vector index"),
            }
        }
    }
}

/// Returns true if entries may be left. A concurrent build merges its own index, and only its session sees a temporary table.
async fn merge_batch(server: &Arc<Server>, oid: Oid) -> SqlResult<bool> {
    let catalog = server.catalogs.latest(None).await?;
    let Some((table, index)) = catalog.index(oid) else { return Ok(false) };
    if index.state == IndexState::WriteOnly || matches!(table.persistence, Persistence::Temporary(_)) {
        return Ok(false);
    }
    let mut session = JobSession::of_owner(server, &catalog, table).await?;
    // The other indexes must not wait long for this one.
    session.run("SET statement_timeout = '10min'; SET lock_timeout = '10s'").await?;
    let result = session.inner().merge_vectors(oid).await;
    session.close().await;
    result
}
