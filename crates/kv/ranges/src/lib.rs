//! The replicas of one node.
//!
//! A range is a span of keys that a raft group replicates. This crate is one node's part in all of its groups.
//!
//! ```text
//!   requests (many tasks)                                 the log loop and the Raft threads
//!   Store::handle ──► evaluate ──► Replica ◄────────────── Peer ── Consensus ── raft
//!        │               │          leadership, locks,       │
//!        │               │          timestamp cache,         │ one write, one sync
//!        │               │          in-flight writes         ▼
//!        │               └── snapshot ──► storage::Engine ◄──┘
//!        └── proposal ───────────────────────────────────► log ──► apply ──► response
//! ```
//!
//! Each module uses only those below it:
//!
//! | module | job |
//! | --- | --- |
//! | [`store`], [`recovery`] | the public interface; offline recovery after a lost quorum |
//! | `evaluate` | serves requests, one file per kind |
//! | `log_loop` | drives raft for all replicas: persists, sends, applies |
//! | `shared`, `inbox`, `input`, `proposal` | what requests and the log loop share and send to each other |
//! | `admission`, `committed`, `disk_space`, `disk_speed`, `metrics`, `node_heartbeats`, `status_index` | state for the whole node |
//! | `reader` | the caches between requests and the engine, and the loads that fill them ahead of time |
//! | [`replica`] | the in-memory state of one replica |
//! | [`peer_message`], [`consensus`] | messages between replicas; a synchronous wrapper around raft |
//! | [`mod@format`] | log entries and replica state on disk |
//!
//! ## Invariants
//! * A read is served only if its ticket is still valid after evaluation, and a lease or a quorum confirms the leadership.
//! * Apply updates the engine, then the intent index, and then removes the in-flight write. So a reader that has raised
//!   the timestamp cache and finds neither an in-flight write nor an intent misses no write below its timestamp.
//! * The applied data and the applied index are written in one batch. A write is synced in the log before it is acknowledged.
//! * An entry that cannot be applied stops its replica. The first error of the engine stops the node.

mod admission;
mod committed;
pub mod consensus;
mod deferred;
mod disk_space;
mod disk_speed;
mod evaluate;
pub mod format;
mod inbox;
mod inflow;
mod input;
pub mod knobs;
mod log_loop;
mod metrics;
mod node_heartbeats;
pub mod peer_message;
mod proposal;
mod reader;
pub mod recovery;
pub mod replica;
mod shared;
mod status_index;
pub mod store;

pub use consensus::Vote;
pub use evaluate::garbage::{Abandoned, Collected, Forecast};
pub use peer_message::vote_on_the_wire;
pub use replica::StatusMark;
pub use replica::checksums::Comparison;
pub use replica::leadership::LeaderView;
pub use shared::{ClusterAccess, StoreConfig};
pub use store::{KeyView, LeaseView, RecoveryRound, Store};
