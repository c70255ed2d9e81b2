//! Ends this node's sessions whose database has been dropped or reset. A pool would keep them, although they find no table.

use std::sync::Arc;
use std::time::Duration;

use catalog::Catalog;
use gateway::Server;
use peers::Signal;
use types::Oid;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);

pub async fn maintain(server: Arc<Server>) {
    let is_gone = |catalog: &Catalog, database: u32| catalog.database_by_oid(Oid(database)).is_none();
    loop {
        server.config.env.sleep(CHECK_INTERVAL).await;
        let (Some(cached), Some(view)) = (server.catalogs.newest(), &server.views().sessions) else { continue };
        let mut sessions = view.activity();
        sessions.retain(|session| is_gone(&cached, session.database));
        // The cached catalog may also be older than the database.
        if !sessions.is_empty()
            && let Ok(latest) = server.catalogs.latest(None).await
        {
            sessions.retain(|session| is_gone(&latest, session.database));
            sessions.iter().for_each(|session| server.sessions.signal(session.id, Signal::Terminate));
        }
    }
}
