//! # Starting on the data of a cluster below version 8
//!
//! This build writes version 8 from its first moment, so it must not reach a node that still works at a lower one. The
//! handshake excludes the releases before 0173976, but that release itself may be held at any version. So until its store has
//! recorded version 8, a node talks only to builds that have the floor:
//!
//! ```text
//!   a peer of an older release responds    the node exits, and has written nothing of version 8
//!   such a peer starts later               neither side accepts a connection
//!   a quorum runs this build               its leader raises the version (`placement::upgrade`)
//!   a heartbeat reports version 8          the store records it, and release 0173976 may connect again
//! ```

use std::time::Duration;

use env::Env;
use futures::future::join_all;
use keyspace::cluster_version::V8;
use rpc::{AskError, Transport};
use storage::Engine;

use crate::form::anonymous_hello;
use crate::heartbeat::{load_peers, load_version};
use crate::{Home, NodeConfig, NodeError};

/// The time that peers have to respond before the node starts without them.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster version at which a store that has recorded `stored` works once it is converted.
pub fn converted_version(stored: u32) -> u32 {
    stored.max(V8)
}

/// Keeps a member with old data apart from the nodes of older releases, and fails if one of them is running. It must precede
/// [`Transport::serve`].
pub async fn refuse_older_nodes(
    config: &NodeConfig,
    env: &Env,
    engine: &dyn Engine,
    home: &dyn Home,
    transport: &dyn Transport,
) -> Result<(), NodeError> {
    if home.identity().and_then(|identity| identity.member).is_none() || load_version(engine)? >= V8 {
        return Ok(());
    }
    transport.require_floor(true);
    let (peers, own) = (load_peers(engine)?, &config.addresses.rpc);
    let addresses = peers.iter().map(|peer| &peer.rpc_address).chain(config.formation.seeds());
    let probe = |address: &String| env.timeout(PROBE_TIMEOUT, transport.ask(address, anonymous_hello(own)));
    let responses = join_all(addresses.filter(|address| *address != own).map(probe)).await;
    let mut errors = responses.into_iter().flatten().filter_map(Result::err);
    match errors.find(|error| matches!(error, AskError::OlderNode { .. })) {
        Some(refusal) => Err(NodeError::Config(refusal.to_string())),
        None => Ok(()),
    }
}
