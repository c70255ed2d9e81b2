//! Whether load balancers and rolling restarts may rely on this node.

use futures::future::join_all;
use keyspace::{NodeId, SYSTEM_RANGE};
use rpc::range::ReplicaRole;

use super::Node;

impl Node {
    /// Stricter than [`Node::ready`]: the node also reaches a quorum of the system range, and its replicas have caught up.
    /// An ordinary election changes neither. Waits for other nodes for one heartbeat interval at most.
    pub async fn health(&self) -> Result<(), String> {
        self.ready()?;
        let (env, contact) = (&self.0.env, &self.0.contact);
        let silence = contact.last().map(|last| env.now().since(last)).unwrap_or_default();
        if silence >= env.knobs().node_expiry {
            return Err(format!("no quorum: the system range has not responded for {} s", silence.as_secs()));
        }
        self.check_system_voters().await?;
        match self.0.store.replicas_catching_up() {
            0 => Ok(()),
            count => Err(format!("replicas on this node that have not caught up with a leader yet: {count}")),
        }
    }

    /// Notices at once that a majority is down. A voter that is only slow to respond counts as present.
    async fn check_system_voters(&self) -> Result<(), String> {
        let Some(status) = self.0.store.status(SYSTEM_RANGE) else { return Ok(()) };
        let voters = status.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
        let voters: Vec<NodeId> = voters.map(|voter| voter.node).collect();
        let responses = join_all(voters.iter().map(|voter| self.greet(*voter))).await;
        let down = voters.iter().zip(responses).filter(|(_, response)| *response == Some(false));
        let down: Vec<String> = down.map(|(voter, _)| voter.to_string()).collect();
        if down.is_empty() || 2 * down.len() < voters.len() {
            return Ok(());
        }
        Err(format!("no quorum: {} cannot be reached", down.join(", ")))
    }
}
