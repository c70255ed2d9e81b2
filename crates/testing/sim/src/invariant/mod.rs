//! Invariants that must hold at every instant, checked with a global view of all nodes. There is one file per
//! invariant. The workloads check what clients can observe.

mod catalog_cache;
mod log_matching;
mod majority_serves;
mod one_leader;
mod one_lease;
mod one_vote;
mod oracle_follows;
mod own_term;
mod replicas_equal;
mod residency;
mod tiling;

pub use catalog_cache::check_catalog_cache;
pub use log_matching::LogMatching;
pub use majority_serves::{check_majority_serves, write_to_range};
pub use one_leader::OneLeader;
pub use one_lease::OneLease;
pub use one_vote::OneVote;
pub use oracle_follows::check_oracle_follows;
pub use replicas_equal::{Agreement, compare_replicas};
pub use residency::{INSIDE_A, OUTSIDE_A, check_residency};
pub use tiling::{check_tiling, gap};
