//! `membership`'s view of the sessions, over `gateway`'s server.

use std::sync::Arc;

use gateway::Server;
use keyspace::Timestamp;
use membership::LocalSessions;

pub struct GatewaySessions(pub Arc<Server>);

impl LocalSessions for GatewaySessions {
    fn oldest_read(&self) -> Option<Timestamp> {
        self.0.oldest_read()
    }

    fn cluster_version_max(&self) -> Option<u32> {
        self.0.settings.cluster_version_max()
    }

    fn end_lost_sessions(&self, before: Timestamp) {
        self.0.locks.end_lost_sessions(before);
    }
}
