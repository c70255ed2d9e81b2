//! The messages between the SQL layers of nodes, and the [`ClusterView`] through which they travel.
//!
//! The first byte of a request names its format. This crate defines and sends requests. `gateway` handles them.

mod cluster;
mod codec;
mod loads;
mod local_node;
mod messages;
pub mod proto;
mod running;
mod shared_snapshot;

pub use self::cluster::{ClusterView, NodeRow, Operation, PlacementRow, ProcessRow, RangeRow, WaitRow};
pub use self::loads::Loads;
pub use self::local_node::{BROADCAST_FORMAT, LocalNode};
pub use self::messages::{
    AdvisoryLockRow, Announcement, IdleView, OwnerRow, PeerRequest, PeerResponse, SessionCounts, Signal,
    TransactionRow, Writers,
};
pub use self::running::{OpenTransactions, RUNNING_FORMAT, Running};
pub use self::shared_snapshot::{SharedSnapshot, SnapshotId};
