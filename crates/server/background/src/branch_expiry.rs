//! Drops the branches that have expired. Any node may do so, because the drop checks the time again under a lock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catalog::quote::quote_ident;
use catalog::{Catalog, DatabaseDescriptor, Descriptor, Mark, builtin};
use changes::subscribe::LocalSession;
use gateway::Server;
use sql::session::JobSession;
use sqlstate::{SqlError, SqlResult};
use types::datetime::from_unix_ms;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A branch that is locked waits for the next check, so that it does not delay the others.
const SETTINGS: [(&str, &str); 2] = [("default_transaction_read_only", "off"), ("lock_timeout", "2s")];

pub async fn maintain(server: Arc<Server>) {
    let mut reported = BTreeSet::new();
    loop {
        server.config.env.sleep(CHECK_INTERVAL).await;
        let Some(catalog) = server.catalogs.newest() else { continue };
        let expired = expired_branches(&catalog, server.now_micros());
        reported.retain(|oid| expired.iter().any(|branch| branch.oid == *oid));
        for branch in expired {
            match drop_branch(&server, &catalog, &branch).await {
                Err(error) if !jobs::is_transient(&error) && reported.insert(branch.oid) => {
                    tracing::warn!(branch = branch.name, %error, "could not drop an expired branch");
                }
                _ => {}
            }
        }
    }
}

fn expired_branches(catalog: &Catalog, now: i64) -> Vec<Arc<DatabaseDescriptor>> {
    let expired = |descriptor: &Descriptor| match descriptor {
        Descriptor::Database(database) if has_expired(database, now) => Some(database.clone()),
        _ => None,
    };
    catalog.marked(Mark::Expiring).filter_map(expired).collect()
}

fn has_expired(database: &DatabaseDescriptor, now: i64) -> bool {
    database.expires_at.is_some_and(|at| at <= now)
}

async fn drop_branch(server: &Arc<Server>, catalog: &Catalog, branch: &DatabaseDescriptor) -> SqlResult<()> {
    let other = catalog.databases().into_iter().find(|it| it.expires_at.is_none() && !it.refuses_connections);
    let Some((root, other)) = catalog.role_by_oid(builtin::ROOT).zip(other) else {
        return Err(SqlError::new(sqlstate::OBJECT_IN_USE, "no other database accepts connections"));
    };
    let mut session = JobSession::open(server, root, other, &SETTINGS).await?;
    let outcome = drop_in(&mut session, &branch.name).await;
    session.close().await;
    outcome
}

/// Leaves the transaction open if it drops nothing.
async fn drop_in(session: &mut JobSession, name: &str) -> SqlResult<()> {
    let quoted = quote_ident(name);
    // ALTER DATABASE without an option locks the descriptor.
    match session.run(&format!("BEGIN; ALTER DATABASE {quoted}")).await {
        Err(error) if error.state() == sqlstate::INVALID_CATALOG_NAME => return Ok(()),
        locked => locked?,
    };
    let (txn, catalog) = session.transaction().await?;
    let now = from_unix_ms(txn.timestamp().at.unix_ms());
    let Some(branch) = catalog.database(name).filter(|branch| has_expired(branch, now)) else { return Ok(()) };
    // The time may have been set while the branch was being detached.
    if txn.link(branch.large_object_storage()).await?.is_none_or(|link| link.is_detached) {
        return Ok(());
    }
    drop(txn);
    // The drop would wait for an open schema change before it ends any session.
    let terminate = format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = {}", branch.oid.0);
    let remove = format!("ALTER DATABASE {quoted} IS_TEMPLATE false; DROP DATABASE {quoted} WITH (FORCE)");
    session.run(&format!("{terminate}; {remove}; COMMIT")).await?;
    tracing::info!(branch = name, "dropped an expired branch");
    Ok(())
}
