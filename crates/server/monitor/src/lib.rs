//! What a node counts about its statements, tables and sessions, and the names under which it shows keys.
//!
//! The counts are in memory, and each node has only its own. A system view adds up those of all nodes when it is read.
//! Counting an execution of a frequent statement takes no node-wide lock, allocates nothing and hashes no text.
//!
//! Nothing is written, so the views work without a quorum and an idle cluster stays idle, but a restart loses a node's
//! share. A statement's id is a hash of its tokens without constants. A hash of the bound query would change with the
//! planner, and a statement that fails to bind would have none.

mod advice;
mod commits;
mod errors;
mod events;
mod keys;
mod latency;
mod node_monitor;
mod period;
pub mod plans;
pub mod proto;
mod sharding;
pub mod statements;
mod tenants;
mod totals;
mod usage;

use std::time::Duration;

pub use self::events::EventLog;
pub use self::keys::{KeyName, KeyNames};
pub use self::latency::Latency;
pub use self::node_monitor::NodeMonitor;
pub use self::period::SLOW_MICROS;
pub use self::sharding::sharding_statements;
pub use self::statements::StatementStatistics;
pub use self::tenants::TenantUsage;
pub use self::totals::{StatementKind, Totals};
pub use self::usage::TableUsage;

/// The longest prefix of `text` within `bytes_max`.
pub fn truncated(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// A duration in its largest fitting unit.
pub fn brief(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
