//! What the sessions of a node share ([`Server`]), what each shows to the others ([`SessionState`]), and how they reach the
//! sessions of other nodes.
//!
//! Nothing here runs a statement. `sql` does that with these parts, and `node` supplies the view of the cluster.

mod activity;
mod broadcast;
pub mod carried;
mod cluster_settings;
pub mod ddl_scope;
mod distribution;
mod gate;
pub mod global_tables;
pub mod idle_views;
mod job;
mod job_service;
pub mod monitoring;
mod pinned_names;
pub mod providers;
pub mod proxies;
pub mod registry;
pub mod requests;
pub mod resource_groups;
mod rewindable;
pub mod sequence;
mod server;
mod session_state;
mod shared_snapshot;
mod temporary;
mod vector_backlogs;
pub mod waits;

pub use monitor::proto::Tls;

pub use self::activity::Phase;
pub use self::cluster_settings::write_setting;
pub use self::gate::reserved_sessions;
pub use self::job::JobsConfig;
pub use self::job_service::{JobService, is_own_job};
pub use self::monitoring::Load;
pub use self::server::{CatchUpView, Directories, Server, ServerConfig};
pub use self::session_state::{Effect, SessionState};
