//! `pg_cancel_backend` and `pg_terminate_backend`, for a session on any node.

use std::time::Duration;

use expr::Oid;
use keyspace::NodeId;

use super::Functions;
use crate::services::peers::{PeerRequest, PeerResponse};
use crate::services::{Server, Signal, registry};
use catalog::Catalog;
use catalog::Notice;
use catalog::SqlError;
use catalog::SqlResult;

/// The interval at which to check whether a session has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A session somewhere in the cluster.
struct Found {
    node: NodeId,
    user: Oid,
}

/// Sends the signal. Returns false, with a warning, if the session does not exist or still exists after `timeout`.
pub(crate) async fn send(
    functions: &Functions,
    process: i32,
    signal: Signal,
    timeout: Option<Duration>,
) -> SqlResult<bool> {
    let (server, state) = (&functions.server, &functions.state);
    let session = u32::try_from(process).unwrap_or(0);
    let Some(found) = find(server, session).await? else {
        state.notice(Notice::warning(sqlstate::WARNING, format!("PID {process} is not a PostgreSQL backend process")));
        return Ok(false);
    };
    check_privilege(&functions.catalog, state.role().oid, found.user, signal)?;
    if found.node == server.config.node {
        server.sessions.signal(session, signal);
    } else {
        server.ask(found.node, &PeerRequest::Signal { session, signal }).await?;
    }
    let Some(timeout) = timeout else { return Ok(true) };
    let env = &server.config.env;
    let until = env.now() + timeout;
    while find(server, session).await?.is_some() {
        if env.now() >= until {
            let message =
                format!("backend with PID {process} did not terminate within {} milliseconds", timeout.as_millis());
            state.notice(Notice::warning(sqlstate::WARNING, message));
            return Ok(false);
        }
        env.sleep(POLL_INTERVAL.min(until.since(env.now()))).await;
    }
    Ok(true)
}

async fn find(server: &Server, session: u32) -> SqlResult<Option<Found>> {
    let own = server.config.node;
    if let Some(user) = server.sessions.user_of(session) {
        return Ok(Some(Found { node: own, user }));
    }
    let Some(cluster) = server.views().cluster.clone() else { return Ok(None) };
    let nodes = cluster.nodes().await?;
    let others = nodes.iter().filter(|row| row.live && row.node != own.0).map(|row| NodeId(row.node));
    for node in others.filter(|node| registry::may_be_of(*node, session)) {
        if let PeerResponse::User(Some(user)) = server.ask(node, &PeerRequest::UserOf(session)).await? {
            return Ok(Some(Found { node, user }));
        }
    }
    Ok(None)
}

/// Superusers may signal any session, others only those of roles that they are members of.
fn check_privilege(catalog: &Catalog, asker: Oid, user: Oid, signal: Signal) -> SqlResult<()> {
    let is_superuser = |role| catalog.role_by_oid(role).is_some_and(|role| role.superuser);
    let (to_end, what, is_ended) = match signal {
        Signal::Cancel => ("cancel", "query", "canceled"),
        Signal::Terminate => ("terminate", "process", "terminated"),
    };
    let refused = if is_superuser(asker) {
        return Ok(());
    } else if is_superuser(user) {
        format!("must be a superuser to {to_end} superuser {what}")
    } else if asker == user || catalog.is_member(asker, user) {
        return Ok(());
    } else {
        format!("must be a member of the role whose {what} is being {is_ended}")
    };
    Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, refused))
}
