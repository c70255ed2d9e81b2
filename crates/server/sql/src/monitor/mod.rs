//! What a node counts about its statements, tables and sessions, and the names under which it shows keys.
//!
//! The counts are in memory, and each node has only its own. A system view adds up those of all nodes when it is read.
//! Counting an execution of a frequent statement takes no node-wide lock, allocates nothing and hashes no text.

mod keys;
mod latency;
pub(crate) mod plans;
pub(crate) mod proto;
pub(crate) mod statements;
mod totals;
mod usage;

pub use self::keys::{KeyName, KeyNames};
pub use self::latency::Latency;
pub use self::statements::StatementStatistics;
pub use self::totals::{StatementKind, Totals};
pub use self::usage::TableUsage;

/// The longest prefix of `text` within `bytes_max`.
pub(crate) fn truncated(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
