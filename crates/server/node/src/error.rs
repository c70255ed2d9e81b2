//! Why a node does not start. Each is one sentence for an operator.

use thiserror::Error;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NodeError {
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error(transparent)]
    Security(#[from] security::Error),
    /// The flags contradict each other or the directory.
    #[error("{0}")]
    Config(String),
    #[error("cannot listen on {address}: {why}; choose another address (--sql-addr, --rpc-addr, --http-addr)")]
    Listen { address: String, why: String },
    /// No node admitted us. `tried` has the response of each address.
    #[error(
        "could not join a cluster within {seconds} s: {tried}; is a node running at each address of --join, and do all nodes have --certs-dir or none?"
    )]
    NotJoined { seconds: u64, tried: String },
    #[error("could not make the first ranges: {0}")]
    NotBootstrapped(String),
}
