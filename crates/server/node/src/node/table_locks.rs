//! Repairs this node's list of announced table locks. Other nodes do not keep it current while this one counts as dead.

use super::Node;

impl Node {
    pub(super) async fn follow_table_locks(self) {
        let (env, mut stopping) = (&self.0.env, self.0.stopping.subscribe());
        let learn_missed = async {
            loop {
                self.0.contact.until_restored().await;
                while self.0.sql.locks.learn_table_locks().await.is_err() {
                    env.sleep(env.knobs().node_heartbeat).await;
                }
            }
        };
        let forget_ended = async {
            loop {
                env.sleep(env.knobs().node_expiry).await;
                self.0.sql.locks.forget_ended_table_locks().await;
            }
        };
        tokio::select! {
            biased;
            _stopped = stopping.wait_for(|stopping| *stopping) => {}
            () = learn_missed => {}
            () = forget_ended => {}
        }
    }
}
