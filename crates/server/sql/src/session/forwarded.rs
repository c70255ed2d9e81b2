//! Provides the proxy session for a statement that another node has forwarded.

use std::sync::Arc;

use env::BoxFuture;
use gateway::Server;
use keyspace::Key;
use peers::proto::ForwardedStatement;
use prost::Message;
use txn::{Forwarded, ProxyTicket};

use crate::commands::Dispatcher;
use crate::statement::{Prefetched, SessionContext, proxy};

/// Call this before the timestamp of a forwarded statement is fetched. The result runs the statement, and returns `None` if
/// its outcome is unknown.
pub fn proxy_for<'a>(
    server: &'a Arc<Server>,
    anchor: &'a Key,
    statement: &'a [u8],
) -> impl FnOnce(ProxyTicket) -> BoxFuture<'a, Option<Forwarded>> + Send {
    let table_lock_ends = server.locks.tables.ends();
    move |ticket| run_forwarded(server, ticket, table_lock_ends, anchor, statement)
}

fn run_forwarded<'a>(
    server: &'a Arc<Server>,
    ticket: ProxyTicket,
    table_lock_ends: u64,
    anchor: &'a Key,
    statement: &'a [u8],
) -> BoxFuture<'a, Option<Forwarded>> {
    Box::pin(async move {
        let Ok(mut statement) = ForwardedStatement::decode(statement) else { return Some(Forwarded::Declined) };
        let timestamp = ticket.timestamp;
        // Under another catalog the parameters may not even have their types.
        if timestamp.unsettled || timestamp.catalog.0 != statement.catalog {
            return Some(Forwarded::Declined);
        }
        let image = std::mem::take(&mut statement.session);
        let taken = server.sessions.proxies.take(image, || server.sessions.number(), statement.started_at);
        let Some((mut taken, catalog)) = taken.zip(server.catalogs.at(timestamp, None).await.ok()) else {
            return Some(Forwarded::Declined);
        };
        let session = Arc::new(SessionContext::new(server.clone(), taken.state.clone(), catalog, &Dispatcher));
        session.transaction().prefetched = Some(Prefetched { timestamp, table_lock_ends });
        let outcome = proxy::run(&session, ticket, anchor, &statement).await;
        session.state.cancel.clear_deadline();
        taken.is_reusable = matches!(outcome, Some(Forwarded::Written(_) | Forwarded::Unchanged));
        outcome
    })
}
