//! # A server, assembled from its parts
//!
//! ```text
//!   listeners ─► pgfront ─► sql ─► txn ─────────┐
//!                console                        │ rpc (a function call within one node)
//!   rpc ─► NodeService ─► ranges::Store ◄───────┤
//!                      └► Placement  ◄──────────┘
//! ```
//!
//! [`Node::start`] builds everything between an [`Engine`](storage::Engine) below and a
//! [`Transport`](rpc::Transport) beside, and reads no clock and opens no socket itself: the simulator starts the same
//! nodes over its own host, disks and network. [`Listeners`] is the part that a process adds: sockets.
//! [`Cluster`] is several nodes in one process, and [`LocalCluster`] offers one to the tests of other programs.
//!
//! [`form`](mod@form) describes how a cluster is formed. The tasks that a node runs beside its sessions are
//! in `membership`, `maintenance`, `timeline` and `background`.

// The future of a client's session nests the futures of everything that it may run.
#![recursion_limit = "256"]

mod checks;
mod cluster;
mod config;
mod directory;
mod error;
mod form;
mod home;
mod job_runner;
mod listeners;
mod local_cluster;
mod memory;
mod node;
mod operate;
mod oracle;
mod quorum;
mod relay;
mod residency;
mod service;
mod sessions;
mod status;
mod system_range;
mod upgrade;

pub use catalog_store::{LikePostgres, Setup};
pub use cluster::{Cluster, ClusterOptions, Disk};
pub use config::{Addresses, Formation, NodeConfig};
pub use error::NodeError;
pub use gateway::Directories;
pub use home::{Home, MemoryHome, RocksHome};
pub use keyspace::Locality;
pub use listeners::{Listeners, ListenersConfig, Process, SetupPort, host_name};
pub use local_cluster::LocalCluster;
pub use memory::{MemoryPlan, SQL_MEMORY_MIN};
pub use node::Node;
pub use sql::session::MAX_CONNECTIONS_LIMIT;
pub use storage::StoreKeys;
pub use types::NAME_BYTES_MAX;

/// The tuning constants that the crates of a node declare.
pub fn static_knobs() -> impl Iterator<Item = &'static dyn env::AnyKnob> {
    [env::cork::knobs::ALL, rpc::knobs::ALL, placement::knobs::ALL, ranges::knobs::ALL, maintenance::knobs::ALL]
        .into_iter()
        .flatten()
        .copied()
}
