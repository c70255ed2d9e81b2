//! Keeps this node's copy of the ALTER SYSTEM settings current, also while it has no sessions.

use super::Node;

impl Node {
    /// A change normally arrives at once from the node that made it. This finds those that were missed.
    pub(super) async fn follow_settings(self) {
        let (knobs, mut stopping) = (self.0.env.knobs(), self.0.stopping.subscribe());
        let follow = async {
            loop {
                let loaded = self.0.sql.settings.load().await;
                let failed = loaded.inspect_err(|error| tracing::debug!(%error, "could not read the cluster settings"));
                self.0.env.sleep(if failed.is_err() { knobs.node_heartbeat } else { knobs.node_expiry }).await;
            }
        };
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = follow => {}
        }
    }
}
