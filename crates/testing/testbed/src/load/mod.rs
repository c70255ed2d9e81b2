//! Clients that work beside a scenario: Cairn's workloads, pgbench and psql.

mod bank;
mod client;
mod pgbench;
mod workload;

pub use self::bank::Bank;
pub use self::client::{client, psql};
pub use self::pgbench::{Pgbench, Progress, Running};
pub use self::workload::{Load, checked, init, servers};

/// The SQLSTATEs of conflicts between transactions, which a client is expected to retry.
pub const CONFLICTS: &[&str] = &["40001", "40P01"];
