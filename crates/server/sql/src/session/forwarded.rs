//! Provides the proxy session for a statement that another node has forwarded.

use std::sync::Arc;

use env::BoxFuture;
use gateway::Server;
use peers::proto::ForwardedStatement;
use prost::Message;
use txn::{Forwarded, ProxyReply, ProxyTicket};

use crate::commands::Dispatcher;
use crate::statement::{Prefetched, SessionContext, proxy};

/// Call this before the timestamp of a forwarded statement is fetched. The result runs the statement.
pub fn proxy_for<'a>(
    server: &'a Arc<Server>,
    statement: &'a [u8],
) -> impl FnOnce(ProxyTicket) -> BoxFuture<'a, ProxyReply> + Send {
    let table_lock_ends = server.locks.tables.ends();
    move |ticket| run_forwarded(server, ticket, table_lock_ends, statement)
}

fn run_forwarded<'a>(
    server: &'a Arc<Server>,
    ticket: ProxyTicket,
    table_lock_ends: u64,
    statement: &'a [u8],
) -> BoxFuture<'a, ProxyReply> {
    Box::pin(async move {
        let Ok(mut statement) = ForwardedStatement::decode(statement) else { return Forwarded::Declined.into() };
        let timestamp = ticket.timestamp();
        // Under another catalog the parameters may not even have their types. A speculative transaction goes on at its gateway,
        // which can tell whether the change concerns it.
        if timestamp.unsettled || timestamp.catalog.0 != statement.catalog {
            return if statement.speculation.is_some() { Forwarded::Unsupported } else { Forwarded::Declined }.into();
        }
        let image = std::mem::take(&mut statement.session);
        let taken = server.sessions.proxies.take(image, || server.sessions.number(), statement.started_at);
        let Some((mut taken, catalog)) = taken.zip(server.catalogs.at(timestamp, None).await.ok()) else {
            return Forwarded::Declined.into();
        };
        let session = Arc::new(SessionContext::new(server.clone(), taken.state.clone(), catalog, &Dispatcher));
        session.transaction().prefetched = Some(Prefetched { timestamp: None, table_lock_ends });
        let reply = proxy::run(&session, ticket, statement).await;
        session.state.cancel.clear_deadline();
        taken.is_reusable = matches!(reply.outcome, Some(Forwarded::Written(_) | Forwarded::Unchanged));
        reply
    })
}
