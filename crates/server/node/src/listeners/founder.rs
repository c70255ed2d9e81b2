//! Keeps a first node that has lost its directory from serving a second cluster at its old address.
//!
//! Such a node has no `--join`, so only its old peers can tell it. They keep connecting to the address, and each attempt is a
//! [`Claim`]. A node that knows no peer exits when its address is claimed, at any time, because the old peers may start later.
//! Before it serves at an address for the first time, or after a claim, it listens for one.
//!
//! An empty directory remembers a claim, and never creates a cluster at that address. A supervisor's restarts would otherwise
//! succeed as soon as the peers are down.

use std::sync::Arc;
use std::time::Duration;

use env::Env;
use membership::{load_peers, write_durably};
use rpc::{Claim, TcpNetwork};
use storage::{Batch, Engine, Family, Member};

use crate::{Formation, NodeError};

/// The keys of the address at which this node has listened in vain, and of the one that was claimed while the directory was empty.
const UNCLAIMED: &[u8] = b"n/unclaimed-address";
const CLAIMED: &[u8] = b"n/claimed-address";

/// Twice the longest interval between two connections of a running peer.
const LISTENING_TIME: Duration = Duration::from_secs(1);

pub(super) struct Founder {
    pub env: Env,
    pub engine: Arc<dyn Engine>,
    pub network: TcpNetwork,
    /// The advertised RPC address.
    pub address: String,
    /// False if the system has chosen the port. No client can then mistake this process for an earlier one.
    pub is_address_fixed: bool,
    /// A node in memory serves at once, because tests start many, and it keeps no write anyway.
    pub is_durable: bool,
}

impl Founder {
    /// Fails if the process must neither create a cluster nor serve the one that it has created.
    pub async fn check_start(&self, member: Option<Member>, formation: &Formation) -> Result<(), NodeError> {
        let is_alone = if member.is_some() { self.knows_no_peer()? } else { *formation == Formation::Alone };
        if !is_alone || !self.is_address_fixed || !self.is_durable {
            return Ok(());
        }
        if member.is_none() && self.is_stored(CLAIMED)? {
            return Err(self.refusal_to_create());
        }
        if self.is_stored(UNCLAIMED)? {
            return Ok(());
        }
        let claim = self.network.until_claimed(member.map(|member| member.cluster));
        match self.env.timeout(LISTENING_TIME, claim).await {
            None => self.store(UNCLAIMED, &self.address).await,
            Some(claim) if member.is_some() => Err(self.refusal_to_serve(claim)),
            Some(Claim { cluster, by, node }) => {
                tracing::error!(%by, %node, cluster = format!("{cluster:x}"), "a running node expects its peer at this address");
                self.store(CLAIMED, &self.address).await?;
                Err(self.refusal_to_create())
            }
        }
    }

    /// Returns when the node has to stop, because it is alone in `cluster` at the address of another cluster's node.
    pub async fn until_claimed(&self, cluster: u64) -> NodeError {
        let claim = self.network.until_claimed(Some(cluster)).await;
        match self.knows_no_peer() {
            Ok(true) if self.is_address_fixed => {
                self.store(UNCLAIMED, "").await.err().unwrap_or_else(|| self.refusal_to_serve(claim))
            }
            Ok(_) => std::future::pending().await,
            Err(error) => error,
        }
    }

    fn refusal_to_create(&self) -> NodeError {
        NodeError::Config(format!(
            "the data directory is empty, but {} is the address of a node of an existing cluster; to replace that node, add --join \
             with the address of a running one; to create a new cluster here, stop the old nodes and remove the directory",
            self.address
        ))
    }

    fn refusal_to_serve(&self, Claim { cluster, by, node }: Claim) -> NodeError {
        NodeError::Config(format!(
            "this node is a cluster of its own at {}, where {by} of cluster {cluster:x} expects its peer {node}; to replace that \
             node, start with an empty directory and --join; to keep this directory's data, choose another --rpc-addr",
            self.address
        ))
    }

    fn knows_no_peer(&self) -> Result<bool, NodeError> {
        Ok(load_peers(&*self.engine)?.len() <= 1)
    }

    /// True if the key has this node's address.
    fn is_stored(&self, key: &[u8]) -> Result<bool, NodeError> {
        Ok(self.engine.get(Family::Local, key)?.is_some_and(|address| address == self.address.as_bytes()))
    }

    async fn store(&self, key: &'static [u8], address: &str) -> Result<(), NodeError> {
        let mut batch = Batch::new();
        batch.put(Family::Local, key, address.as_bytes().to_vec());
        Ok(write_durably(&self.env, self.engine.clone(), batch).await?)
    }
}
