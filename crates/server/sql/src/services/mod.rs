//! What the sessions of a node share, and how they reach the sessions of other nodes.

mod activity;
pub(crate) mod advisory;
mod broadcast;
mod cluster_settings;
mod cluster_version;
pub mod job;
pub(crate) mod job_service;
mod modes;
pub(crate) mod monitoring;
pub(crate) mod notify;
pub(crate) mod password;
pub(crate) mod peers;
pub(crate) mod proto;
pub mod providers;
pub(crate) mod proxies;
mod random;
pub(crate) mod registry;
mod running;
pub(crate) mod sequence;
mod server;
mod session_state;
pub(crate) mod shared_snapshot;
mod shuffle;
mod statistics;
pub(crate) mod table_locks;
mod temporary;
pub(crate) mod waits;

pub(crate) use self::activity::Phase;
pub(crate) use self::modes::Modes;
pub use self::monitoring::Load;
pub use self::password::{Account, Credential, Verifier};
pub(crate) use self::registry::{SessionCounts, Signal};
pub(crate) use self::server::EPOCH_MS;
pub use self::server::{Server, ServerConfig};
pub(crate) use self::session_state::{Effect, SessionState};
