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
use rpc::cluster::{ClusterRequest, JoinRequest};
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
    let addresses = peers.iter().map(|peer| &peer.rpc_address).chain(config.formation.seeds());
    let addresses: Vec<&String> = addresses.filter(|address| *address != own).collect();
    let probe = |address: &&String| env.timeout(PROBE_TIMEOUT, transport.ask(address, anonymous_hello(own)));
    let mut errors = join_all(addresses.iter().map(probe)).await.into_iter().flatten().filter_map(Result::err);
    let Some(refusal) = errors.find(|error| matches!(error, AskError::OlderNode { .. })) else { return Ok(()) };
    transport.require_floor(false);
    let confirmations = join_all(addresses.iter().map(|address| has_reached_floor(env, transport, address))).await;
    if confirmations.contains(&true) { Ok(()) } else { Err(NodeError::Config(refusal.to_string())) }
}

/// True if the node at `address` leads the system range, and its cluster works at the floor or above. Only the refusal of a join
/// tells that to a process that is not serving yet.
async fn has_reached_floor(env: &Env, transport: &dyn Transport, address: &str) -> bool {
    let (rpc_address, sql_address, http_address) = Default::default();
    let request = JoinRequest { token: 0, rpc_address, sql_address, http_address, versions: FLOOR_PROBE };
    let response = env.timeout(PROBE_TIMEOUT, transport.ask(address, ClusterRequest::Join(request))).await;
    matches!(response, Some(Ok(Err(KvError::Refused { why }))) if is_too_old(&why))
}
