//! Real replicas and transaction clients on one thread in virtual time, for the tests of `txn` and of the crates above it.
//!
//! ```text
//!   gateway ──┐                          ┌── node 1: a store on a memory engine, and a client
//!   gateway ──┴── rpc::InProcessNetwork ─┼── node 2
//!                 faults, traffic        └── node 3
//! ```
//!
//! Each node has a replica of every range. A [gateway](Cluster::gateway) has none, so all its requests are messages, which a test can
//! count and disturb. The runtime's time must be paused. Messages and disks then take no time, and elections take little work.
//!
//! There is no system range and no background work: ranges split, merge and move only when the test says so, and no garbage is
//! collected. The [`Oracle`] and the directory are plain function calls. `node::Cluster` has the whole server.

mod cluster;
mod faults;
pub mod host;
mod inspect;
mod member;
mod oracle;
mod reshape;

pub use cluster::Cluster;
pub use faults::{Fault, Step};
pub use host::{env, env_with};
pub use member::{StoreService, join};
pub use oracle::Oracle;
