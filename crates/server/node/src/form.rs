//! # How a process becomes a node
//!
//! A data directory that already belongs to a cluster determines the node's identity. The flags matter only for an
//! empty one:
//!
//! * **Alone**: it creates a cluster of one node, which can grow later. `listeners/founder.rs` prevents that at the address of another
//!   cluster's node.
//! * **Join**: it asks the addresses in turn until one admits it. Its store token, which is generated once and
//!   persisted first, makes the request idempotent at one address.
//! * **Together**: several processes start at once with the same list of addresses. The one with the first address
//!   creates the cluster, but only after *every* other has responded that it belongs to none. The others wait until a
//!   listed node belongs to a cluster, and join that. So the command can be repeated: a node whose disk was replaced
//!   finds the existing cluster, even if its address comes first. No cluster is created while a listed node is
//!   unreachable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Mono};
use keyspace::NodeId;
use placement::version;
use rpc::cluster::{ClusterReply, ClusterRequest, JoinRequest, NodeInfo};
use rpc::{AskError, KvError, Transport, codec};
use storage::{Identity, Member};

use crate::{Formation, Home, NodeConfig, NodeError};

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The time that peers have to identify themselves before the node continues without them.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between two identical log lines.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Logs what the process waits for: at once, when it changes, and periodically.
struct Waiting<'w> {
    env: &'w Env,
    logged: Option<(String, Mono)>,
}

impl Waiting<'_> {
    fn log(&mut self, what: &str, tried: &str) {
        let now = self.env.now();
        if self.logged.as_ref().is_none_or(|(logged, at)| logged != tried || now.since(*at) >= LOG_INTERVAL) {
            tracing::info!(tried, "{what}");
            self.logged = Some((tried.to_owned(), now));
        }
    }
}

/// The cluster and the node id of a process.
#[derive(Clone, Debug)]
pub struct Place {
    pub cluster: u64,
    pub node: NodeId,
    /// The peers learned by joining. Empty if the directory already belonged to a cluster.
    pub nodes: Vec<NodeInfo>,
    /// This node must create the first ranges. Its membership is persisted afterwards, so that a founder whose ranges
    /// have moved away does not create them again.
    pub founder: bool,
}

/// Finds or creates this process's cluster. [`settle`] persists a new membership. The transport must serve `Hello` meanwhile.
pub async fn find_place(
    config: &NodeConfig,
    env: &Env,
    home: &dyn Home,
    transport: &Arc<dyn Transport>,
) -> Result<Place, NodeError> {
    let identity = match home.identity() {
        Some(identity) => identity,
        None => {
            let identity = Identity { token: env.random_u64().max(1), member: None };
            home.set_identity(identity)?;
            identity
        }
    };
    if let Some(Member { cluster, node }) = identity.member {
        return Ok(Place { cluster, node: NodeId(node), nodes: Vec::new(), founder: false });
    }
    let discovery = Discovery { config, env, transport, token: identity.token };
    Ok(match &config.formation {
        Formation::Alone => discovery.found(),
        Formation::Join(addresses) => discovery.join(addresses).await?,
        Formation::Together(addresses) => discovery.form(addresses).await?,
    })
}

/// Rejects a directory that belongs to another cluster than the addresses to join, that is a copy of a running node's,
/// or whose node an offline recovery has excluded. `known` are the nodes that the directory remembers. A node that does
/// not respond at once is ignored.
///
/// Two processes that are the same node would vote twice, so this is checked before anything starts. It catches
/// mistakes, but is no guarantee.
pub async fn check_directory(
    config: &NodeConfig,
    env: &Env,
    home: &dyn Home,
    known: &[NodeInfo],
    transport: &Arc<dyn Transport>,
) -> Result<(), NodeError> {
    let Some(Member { cluster, node }) = home.identity().and_then(|identity| identity.member) else { return Ok(()) };
    let ours = NodeId(node);
    let discovery = Discovery { config, env, transport, token: 0 };
    let asked = config.formation.seeds();
    let addresses: BTreeSet<String> = known.iter().map(|info| &info.rpc_address).chain(asked).cloned().collect();
    let mut responders = discovery.responders_among(&addresses).await;
    // If the node has moved since the copy was made, only its peers know its address.
    let newer_addresses: BTreeSet<String> = responders
        .iter()
        .filter(|responder| responder.cluster == cluster)
        .flat_map(|responder| &responder.peers)
        .filter(|info| info.node == ours && !addresses.contains(&info.rpc_address))
        .map(|info| info.rpc_address.clone())
        .collect();
    responders.extend(discovery.responders_among(&newer_addresses).await);
    for responder in &responders {
        let (address, theirs) = (&responder.address, responder.cluster);
        if theirs == cluster && responder.node == Some(ours) {
            return Err(NodeError::Config(format!(
                "the data directory is a copy: its node, {ours} of cluster {cluster:x}, runs at {address}; give a new node an empty directory"
            )));
        }
        // At a peer's address, it is the other process that has the wrong directory.
        let is_of_a_peer = known.iter().any(|info| info.node != ours && info.rpc_address == *address);
        if theirs != cluster && asked.contains(address) && !is_of_a_peer {
            return Err(NodeError::Config(format!(
                "the data directory belongs to {ours} of cluster {cluster:x}, and {address} of --join to cluster {theirs:x}; give an empty directory to join that one, or leave --join out"
            )));
        }
    }
    transport.identify(cluster, ours);
    responders.retain(|responder| responder.cluster == cluster);
    let refusals = responders.iter().map(|peer| env.timeout(PROBE_TIMEOUT, discovery.refusal(cluster, &peer.address)));
    match futures::future::join_all(refusals).await.into_iter().flatten().flatten().next() {
        Some(why) => Err(NodeError::Config(why)),
        None => Ok(()),
    }
}

/// Persists which node of which cluster this is.
pub fn settle(home: &dyn Home, place: &Place) -> Result<(), NodeError> {
    let identity = home.identity().expect("the store token was generated first");
    let member = Member { cluster: place.cluster, node: place.node.0 };
    Ok(home.set_identity(Identity { member: Some(member), ..identity })?)
}

/// The greeting of a process at `address` that does not say which cluster it belongs to.
pub fn anonymous_hello(address: &str) -> ClusterRequest {
    ClusterRequest::Hello { cluster: None, protocol: u32::from(codec::VERSION), address: address.to_owned() }
}

/// The id of the node that creates a cluster.
pub const FOUNDER: NodeId = NodeId(1);

/// Why a founder admits no node yet. A process that is told so waits beyond its join timeout.
pub const IN_SETUP: &str = "the cluster is being initialized";

struct Discovery<'a> {
    config: &'a NodeConfig,
    env: &'a Env,
    transport: &'a Arc<dyn Transport>,
    token: u64,
}

/// A response to `Hello`.
enum Peer {
    Member,
    /// Belongs to no cluster yet.
    Unaffiliated,
    Silent(String),
}

/// A member of some cluster that has responded to `Hello`.
struct Responder {
    address: String,
    cluster: u64,
    node: Option<NodeId>,
    peers: Vec<NodeInfo>,
}

impl Discovery<'_> {
    /// The cluster id is the founder's token, so that an interrupted creation continues with the same id.
    fn found(&self) -> Place {
        tracing::info!(cluster = format!("{:x}", self.token), "creating a new cluster");
        Place { cluster: self.token, node: FOUNDER, nodes: Vec::new(), founder: true }
    }

    async fn join(&self, addresses: &[String]) -> Result<Place, NodeError> {
        let mut deadline = self.env.now() + self.config.join_timeout;
        let others: Vec<&String> = addresses.iter().filter(|address| !self.is_us(address)).collect();
        if others.is_empty() {
            return Err(NodeError::Config("--join names no other node than this one".into()));
        }
        let mut waiting = Waiting { env: self.env, logged: None };
        loop {
            let mut tried = Vec::new();
            for address in &others {
                match self.ask_to_join(address).await? {
                    Ok(place) => return Ok(place),
                    Err(why) => tried.push(why),
                }
            }
            let tried = tried.join("; ");
            waiting.log("no node admits us yet", &tried);
            self.pause(&mut deadline, tried).await?;
        }
    }

    /// Asks the node at `address` to admit this process. The inner error says why it has not yet.
    ///
    /// # Errors
    /// The cluster will never admit this process.
    async fn ask_to_join(&self, address: &str) -> Result<Result<Place, String>, NodeError> {
        let addresses = &self.config.addresses;
        let request = JoinRequest {
            // Copies of a directory that has not joined yet, as in a machine image, must become different nodes.
            token: self.token ^ u64::from(crc32fast::hash(addresses.rpc.as_bytes())),
            rpc_address: addresses.rpc.clone(),
            sql_address: addresses.sql.clone(),
            http_address: addresses.http.clone(),
            versions: self.config.versions,
        };
        // The seed forwards the request to the leader, which may have to be elected first.
        let limit = self.env.knobs().range_unavailable;
        let answer = self.env.timeout(limit, self.transport.ask(address, ClusterRequest::Join(request))).await;
        let older_node = || NodeError::Config(AskError::OlderNode { address: address.to_owned() }.to_string());
        Ok(match answer {
            Some(Err(AskError::OlderNode { .. })) => return Err(older_node()),
            Some(Ok(Err(KvError::Refused { why }))) if version::is_too_new(&why) => return Err(older_node()),
            Some(Ok(Err(KvError::Refused { why }))) => {
                return Err(NodeError::Config(format!("the cluster at {address} takes no such node: {why}")));
            }
            Some(Ok(Ok(ClusterReply::Joined { cluster, node, nodes }))) => {
                tracing::info!(%node, cluster = format!("{cluster:x}"), seed = address, "joined");
                Ok(Place { cluster, node, nodes, founder: false })
            }
            Some(Ok(Ok(_))) => Err(format!("{address} sent an unexpected response")),
            Some(Ok(Err(KvError::Unavailable { why, .. }))) => Err(format!("{address}: {why}")),
            Some(Ok(Err(error))) => Err(format!("{address}: {error}")),
            Some(Err(error)) => Err(error.to_string()),
            None => Err(format!("{address} did not respond in time")),
        })
    }

    async fn form(&self, addresses: &[String]) -> Result<Place, NodeError> {
        let Some(us) = addresses.iter().position(|address| self.is_us(address)) else {
            let (ours, list) = (&self.config.addresses.rpc, addresses.join(","));
            return Err(NodeError::Config(format!(
                "with --expect, --join must name this node too: {ours} is not among {list}"
            )));
        };
        let others: Vec<&String> = addresses.iter().filter(|address| !self.is_us(address)).collect();
        let mut deadline = self.env.now() + self.config.join_timeout;
        let mut waiting = Waiting { env: self.env, logged: None };
        loop {
            let answers = futures::future::join_all(others.iter().map(|address| self.hello(address))).await;
            let mut silent = Vec::new();
            for (address, answer) in others.iter().zip(answers) {
                match answer {
                    Peer::Member => match self.ask_to_join(address).await? {
                        Ok(place) => return Ok(place),
                        Err(why) => silent.push(why),
                    },
                    Peer::Unaffiliated => {}
                    Peer::Silent(why) => silent.push(why),
                }
            }
            if silent.is_empty() && us == 0 {
                return Ok(self.found());
            }
            let tried = if silent.is_empty() {
                format!("{} has not made the cluster yet", addresses[0])
            } else {
                silent.join("; ")
            };
            waiting.log("waiting for the other nodes", &tried);
            self.pause(&mut deadline, tried).await?;
        }
    }

    /// Waits before the next attempt, or fails after the deadline. `tried` has the responses to the last one.
    async fn pause(&self, deadline: &mut Mono, tried: String) -> Result<(), NodeError> {
        if tried.contains(IN_SETUP) {
            *deadline = self.env.now() + self.config.join_timeout;
        } else if self.env.now() >= *deadline {
            return Err(NodeError::NotJoined { seconds: self.config.join_timeout.as_secs(), tried });
        }
        self.env.sleep(RETRY_PAUSE).await;
        Ok(())
    }

    async fn hello(&self, address: &str) -> Peer {
        let request = anonymous_hello(&self.config.addresses.rpc);
        match self.env.timeout(self.env.knobs().rpc_timeout, self.transport.ask(address, request)).await {
            // The request to join an older node then fails with advice.
            Some(Ok(Ok(ClusterReply::Hello { cluster: Some(_), .. })) | Err(AskError::OlderNode { .. })) => {
                Peer::Member
            }
            Some(Ok(Ok(ClusterReply::Hello { cluster: None, .. }))) => Peer::Unaffiliated,
            Some(Ok(Ok(_))) => Peer::Silent(format!("{address} sent an unexpected response")),
            Some(Ok(Err(error))) => Peer::Silent(format!("{address}: {error}")),
            Some(Err(error)) => Peer::Silent(error.to_string()),
            None => Peer::Silent(format!("{address} did not respond in time")),
        }
    }

    /// The members of any cluster that respond at once at these addresses.
    async fn responders_among(&self, addresses: &BTreeSet<String>) -> Vec<Responder> {
        let others: Vec<&String> = addresses.iter().filter(|address| !self.is_us(address)).collect();
        let responses = futures::future::join_all(others.iter().map(|address| self.responder_at(address))).await;
        responses.into_iter().flatten().collect()
    }

    async fn responder_at(&self, address: &str) -> Option<Responder> {
        let request = anonymous_hello(&self.config.addresses.rpc);
        match self.env.timeout(PROBE_TIMEOUT, self.transport.ask(address, request)).await {
            Some(Ok(Ok(ClusterReply::Hello { cluster: Some(cluster), node, nodes, .. }))) => {
                Some(Responder { address: address.to_owned(), cluster, node, peers: nodes })
            }
            _ => None,
        }
    }

    /// The reason why the node at an address rejects this one, if it does.
    async fn refusal(&self, cluster: u64, address: &str) -> Option<String> {
        let request = ClusterRequest::Hello {
            cluster: Some(cluster),
            protocol: u32::from(codec::VERSION),
            address: self.config.addresses.rpc.clone(),
        };
        match self.transport.ask(address, request).await {
            Ok(Err(KvError::Refused { why })) => Some(why),
            _ => None,
        }
    }

    fn is_us(&self, address: &str) -> bool {
        address == self.config.addresses.rpc
    }
}
