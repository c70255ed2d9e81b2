//! Provides the proxy session for a statement that another node has forwarded.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use catalog::Catalog;
use env::BoxFuture;
use env::sync::Mutex;
use gateway::Server;
use gateway::proxies::from_image;
use peers::proto::ForwardedStatement;
use prost::Message;
use txn::{Forwarded, ProxyReply, ProxyTicket};

use crate::commands::Dispatcher;
use crate::statement::{Prefetched, SessionContext, proxy};

/// Beyond this many, the idle sessions are dropped. Each keeps its compiled statements.
const IDLE_MAX: usize = 128;

/// The proxy sessions of a node.
pub struct ProxySessions {
    server: Arc<Server>,
    idle: Mutex<Idle>,
}

#[derive(Default)]
struct Idle {
    /// By the encoded image of their role and settings.
    sessions: BTreeMap<Vec<u8>, Vec<ProxySession>>,
    count: usize,
    /// That of all the sessions.
    catalog: Weak<Catalog>,
}

struct ProxySession(Arc<SessionContext>);

impl Drop for ProxySession {
    fn drop(&mut self) {
        // They may refer to the session.
        self.0.clear_caches();
    }
}

impl Idle {
    fn take(&mut self, image: &[u8], catalog: &Arc<Catalog>) -> Option<ProxySession> {
        let sessions = self.sessions.get_mut(image).filter(|_| self.catalog.as_ptr() == Arc::as_ptr(catalog))?;
        let session = sessions.pop()?;
        if sessions.is_empty() {
            self.sessions.remove(image);
        }
        self.count -= 1;
        Some(session)
    }

    /// Returns the sessions that it has evicted.
    fn put(&mut self, image: Vec<u8>, session: ProxySession) -> Idle {
        let catalog = Arc::downgrade(&session.0.catalog.current());
        let has_room = self.count < IDLE_MAX && self.catalog.ptr_eq(&catalog);
        let evicted =
            if has_room { Idle::default() } else { std::mem::replace(self, Idle { catalog, ..Idle::default() }) };
        self.sessions.entry(image).or_default().push(session);
        self.count += 1;
        evicted
    }
}

impl ProxySessions {
    pub fn new(server: Arc<Server>) -> ProxySessions {
        ProxySessions { server, idle: Mutex::default() }
    }

    /// Call this before the timestamp of a forwarded statement is fetched. The result runs the statement.
    pub fn runner<'a>(&'a self, statement: &'a [u8]) -> impl FnOnce(ProxyTicket) -> BoxFuture<'a, ProxyReply> + Send {
        let table_lock_ends = self.server.locks.tables.ends();
        move |ticket| Box::pin(self.run(ticket, table_lock_ends, statement))
    }

    async fn run(&self, ticket: ProxyTicket, table_lock_ends: u64, statement: &[u8]) -> ProxyReply {
        let Ok(mut statement) = ForwardedStatement::decode(statement) else { return Forwarded::Declined.into() };
        let timestamp = ticket.timestamp();
        // Under another catalog the parameters may not even have their types. A speculative transaction goes on at its gateway,
        // which can tell whether the change concerns it.
        if timestamp.unsettled || timestamp.catalog.0 != statement.catalog {
            return if statement.speculation.is_some() { Forwarded::Unsupported } else { Forwarded::Declined }.into();
        }
        let (image, catalog) = (std::mem::take(&mut statement.session), self.server.catalogs.at(timestamp, None).await);
        let Some(taken) = catalog.ok().and_then(|catalog| self.take(&image, catalog, statement.started_at)) else {
            return Forwarded::Declined.into();
        };
        let session = &taken.0;
        let Some(busy) = self.server.sessions.proxies.enter(&session.state) else { return Forwarded::Declined.into() };
        session.transaction().prefetched = Some(Prefetched { timestamp: None, table_lock_ends });
        let reply = proxy::run(session, ticket, statement).await;
        session.state.cancel.clear_deadline();
        drop(busy);
        let has_succeeded =
            matches!(reply.outcome, Some(Forwarded::Written(_) | Forwarded::Unchanged | Forwarded::Read(_)));
        if has_succeeded && session.portals.is_empty() && session.statements.is_empty() {
            let _dropped_without_the_lock = self.idle.lock().put(image, taken);
        }
        reply
    }

    /// A session with this image and catalog. `None` if the image is not understood.
    fn take(&self, image: &[u8], catalog: Arc<Catalog>, now: i64) -> Option<ProxySession> {
        if let Some(idle) = self.idle.lock().take(image, &catalog) {
            return Some(idle);
        }
        let state = Arc::new(from_image(image, self.server.sessions.number(), now)?);
        Some(ProxySession(Arc::new(SessionContext::new(self.server.clone(), state, catalog, &Dispatcher))))
    }
}
