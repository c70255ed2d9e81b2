//! The cluster services that run at the leader of the system range.
//!
//! These are the timestamp oracle, the node registry, the range directory, replica placement and distributed deadlock
//! detection. There is no separate placement service: when the leader dies, raft elects another, which continues from
//! the range's log.
//!
//! ```text
//!   any node                         the system range's leader
//!   TimestampClient ──Timestamps──►  Placement ── Oracle     timestamps from memory, below a persisted bound
//!   LeaderClient    ──AllocateIds─►            ── ids        never issued twice
//!                   ──Join────────►            ── Registry   membership and liveness
//!                   ──Heartbeat───►            ── Directory  range locations, from the nodes' reports
//!                   ──WaitsFor────►            ── Deadlocks  cycles over several nodes
//!                                              ── replicas   replica and leader placement
//! ```
//!
//! Each part is a synchronous struct without tasks, clocks or network access. The async shells around them are
//! [`Placement`], [`TimestampClient`] and [`LeaderClient`].
//!
//! This crate reaches the system range only through the trait [`SystemRange`], which `node` implements over `ranges`.

mod backoff;
mod client;
mod cluster_clock;
mod deadlocks;
mod directory;
mod ids;
mod jumps;
pub mod knobs;
mod loads;
mod local_oracle;
mod oracle;
mod placement;
mod protections;
pub mod recovery;
mod registry;
mod replicas;
mod slow_nodes;
mod system_range;
mod timestamps;
mod upgrade;
mod usage;
pub mod version;

pub use client::{LeaderClient, Peers};
pub use deadlocks::{Cycle, Deadlocks};
pub use directory::Directory;
pub use ids::Ids;
pub use loads::Load;
pub use local_oracle::LocalOracle;
pub use oracle::{ANNOUNCEMENT, Extension, Oracle, Taken};
pub use placement::Placement;
pub use registry::{Registry, members_digest};
pub use replicas::{
    Action, Decision, Limits, REPLICAS, Regions, Situation, can_colocate, colocating_move, plan, why_it_stays,
};
pub use system_range::{CatalogKey, SystemRange};
pub use timestamps::TimestampClient;
