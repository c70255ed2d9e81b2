//! `pg_cancel_backend` and `pg_terminate_backend`, for a session on any node.

use std::time::Duration;

use catalog::Principal;
use catalog::builtin::roles;
use gateway::{Effect, Server, registry};
use keyspace::NodeId;
use peers::{PeerRequest, PeerResponse, Signal};
use sqlstate::{Notice, SqlError, SqlResult};
use types::Oid;

use crate::table::{Entry, Waiting};
use crate::{Functions, waiting};

pub(crate) const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_cancel_backend", |call; process: i32| signal(call.session, process, Signal::Cancel, 0).await),
    waiting!("pg_terminate_backend", |call; process: i32, timeout_ms: Option<i64>| {
        signal(call.session, process, Signal::Terminate, timeout_ms.unwrap_or(0)).await
    }),
];

/// The interval at which to check whether a session has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A session somewhere in the cluster.
struct Found {
    node: NodeId,
    user: Oid,
}

async fn signal(session: &Functions, process: i32, signal: Signal, timeout_ms: i64) -> SqlResult<bool> {
    let Ok(timeout_ms) = u64::try_from(timeout_ms) else {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative"));
    };
    session.state.note_effect(Effect::Irreversible);
    let was_sent = send(session, process, signal, (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms))).await?;
    // The target may have been this session.
    session.state.cancel.check().map(|()| was_sent)
}

/// Sends the signal. Returns false, with a warning, if the session does not exist or still exists after `timeout`.
async fn send(functions: &Functions, process: i32, signal: Signal, timeout: Option<Duration>) -> SqlResult<bool> {
    let (server, state) = (&functions.server, &functions.state);
    let session = u32::try_from(process).unwrap_or(0);
    let Some(found) = find(server, session).await? else {
        state.notice(Notice::warning(sqlstate::WARNING, format!("PID {process} is not a PostgreSQL backend process")));
        return Ok(false);
    };
    check_privilege(&functions.principal(), found.user, signal)?;
    if found.node == server.config.node {
        server.sessions.signal(session, signal);
    } else {
        server.node.ask(found.node, &PeerRequest::Signal { session, signal }).await?;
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
    let peers = server.views().cluster.as_ref().map(|cluster| cluster.peers()).unwrap_or_default();
    for node in peers.into_iter().filter(|node| registry::may_be_of(*node, session)) {
        if let PeerResponse::User(Some(user)) = server.node.ask(node, &PeerRequest::UserOf(session)).await? {
            return Ok(Some(Found { node, user }));
        }
    }
    Ok(None)
}

/// Only a superuser may signal a superuser's session. Others need the privileges of its role, or of `pg_signal_backend`.
fn check_privilege(sender: &Principal<'_>, target: Oid, signal: Signal) -> SqlResult<()> {
    let (verb, what, participle) = match signal {
        Signal::Cancel => ("cancel", "query", "canceled"),
        Signal::Terminate => ("terminate", "process", "terminated"),
    };
    let message = if sender.catalog.is_superuser(target) && !sender.is_superuser() {
        format!("must be a superuser to {verb} superuser {what}")
    } else if sender.has_privileges_of(target) || sender.has_privileges_of(roles::SIGNAL_BACKEND) {
        return Ok(());
    } else {
        format!("must be a member of the role whose {what} is being {participle} or member of pg_signal_backend")
    };
    Err(SqlError::permission_denied(message))
}
