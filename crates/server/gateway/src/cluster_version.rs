//! Gates for messages and stored formats that nodes of an older release cannot read (`placement::version`).

use crate::Server;

impl Server {
    /// True if every node supports `version`. A node that has just started waits for its first heartbeat to tell it.
    pub async fn is_version_active(&self, version: u32) -> bool {
        let env = &self.config.env;
        let Some(cluster) = &self.views().cluster else { return true };
        let mut deadline = None;
        loop {
            if let Some(active) = cluster.version() {
                return active >= version;
            }
            if env.now() >= *deadline.get_or_insert_with(|| env.now() + env.knobs().node_expiry) {
                return false;
            }
            env.sleep(env.knobs().node_heartbeat / 10).await;
        }
    }
}
