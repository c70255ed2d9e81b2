//! # Starting on the data of a cluster below the floor
//!
//! This build writes the formats of [`FLOOR`] from its first moment, so it must not reach a node that still works at a lower
//! version. The previous release may be held at one, and its greeting does not say so. Until its store has recorded the floor, a
//! node therefore talks only to builds of the same floor:
//!
//! ```text
//!   an older build responds, below the floor    the node exits, and has written nothing of the new version
//!   an older build responds, at the floor       the version has risen while the node was down, so it starts as usual
//!   an older build starts later                 neither side accepts a connection
//!   a quorum runs this build                    its leader raises the version (`placement::upgrade`)
//!   a heartbeat reports the floor               the store records it, and the previous release may connect again
//! ```

use std::time::Duration;

use env::Env;
use futures::future::join_all;
use keyspace::cluster_version::FLOOR;
use membership::{load_peers, load_version};
use placement::version::{FLOOR_PROBE, is_too_old};
use rpc::cluster::{ClusterRequest, ClusterResponse, JoinRequest};
use rpc::{AskError, KvError, Transport};
use storage::Engine;

use crate::form::anonymous_hello;
use crate::{Home, NodeConfig, NodeError};

/// The time that peers have to respond before the node starts without them.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps a member with old data apart from the nodes of older releases, and fails if one of them is running below the floor. It
/// must precede [`Transport::serve`].
pub async fn refuse_older_nodes(
    config: &NodeConfig,
    env: &Env,
    engine: &dyn Engine,
    home: &dyn Home,
    transport: &dyn Transport,
) -> Result<(), NodeError> {
    if home.identity().and_then(|identity| identity.member).is_none() || load_version(engine)? >= FLOOR {
        return Ok(());
    }
    transport.require_floor(true);
    let (peers, own) = (load_peers(engine)?, &config.addresses.rpc);
    let known = peers.iter().map(|peer| &peer.rpc_address).chain(config.formation.seeds());
    let addresses: Vec<String> = known.filter(|address| *address != own).cloned().collect();
    let responses = ask_all(env, transport, &addresses, anonymous_hello(own)).await;
    let refusal = responses.into_iter().filter_map(Result::err).find(|it| matches!(it, AskError::OlderNode { .. }));
    let Some(refusal) = refusal else { return Ok(()) };
    transport.require_floor(false);
    match has_reached_floor(env, transport, &addresses).await {
        true => Ok(()),
        false => Err(NodeError::Config(refusal.to_string())),
    }
}

/// True if the cluster confirms that it works at the floor or above. Only the refusal of a join tells that to a process that is not
/// serving yet. It comes from the system range's leader alone, because other nodes do not forward the join of a member.
async fn has_reached_floor(env: &Env, transport: &dyn Transport, addresses: &[String]) -> bool {
    let (rpc_address, sql_address, http_address) = Default::default();
    let request = JoinRequest { token: 0, rpc_address, sql_address, http_address, versions: FLOOR_PROBE };
    let responses = ask_all(env, transport, addresses, ClusterRequest::Join(request)).await;
    responses.iter().any(|response| matches!(response, Ok(Err(KvError::Refused { why })) if is_too_old(why)))
}

/// The responses that arrive in time.
async fn ask_all(
    env: &Env,
    transport: &dyn Transport,
    addresses: &[String],
    request: ClusterRequest,
) -> Vec<Result<ClusterResponse, AskError>> {
    let ask = |address: &String| env.timeout(PROBE_TIMEOUT, transport.ask(address, request.clone()));
    join_all(addresses.iter().map(ask)).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use keyspace::{NodeId, SYSTEM_RANGE};
    use rpc::cluster::NodeInfo;
    use rpc::{BoxFuture, Network, NetworkError, RaftEnvelope, Request, Response, Service};

    use super::*;

    /// Running nodes, of which the one at the address `leader` leads the system range.
    struct Peers {
        cluster_version: u32,
    }

    impl Network for Peers {
        fn call(&self, _to: NodeId, _request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
            unreachable!("a starting node only asks addresses")
        }

        fn send_raft(&self, _to: NodeId, _envelopes: Vec<RaftEnvelope>) {}
    }

    impl Transport for Peers {
        fn serve(&self, _service: Arc<dyn Service>) {}

        fn identify(&self, _cluster: u64, _node: NodeId) {}

        fn require_floor(&self, _is_required: bool) {}

        fn learn(&self, _nodes: &[NodeInfo]) {}

        fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
            let ClusterRequest::Join(join) = request else { unreachable!("the probe is a join") };
            let error = match address {
                "leader" => KvError::Refused {
                    why: placement::version::check(join.versions, self.cluster_version).unwrap_err(),
                },
                _ => KvError::NotLeader { range: SYSTEM_RANGE, leader: None },
            };
            Box::pin(std::future::ready(Ok(Err(error))))
        }

        fn close(&self) {}
    }

    #[tokio::test]
    async fn the_leader_alone_confirms_the_floor() {
        let (env, addresses) = (Env::os(), ["follower", "leader", "another follower"].map(String::from));
        assert!(has_reached_floor(&env, &Peers { cluster_version: FLOOR }, &addresses).await);
        assert!(!has_reached_floor(&env, &Peers { cluster_version: FLOOR }, &addresses[..1]).await);
        assert!(!has_reached_floor(&env, &Peers { cluster_version: FLOOR - 1 }, &addresses).await);
    }
}
