//! The background tasks that maintain ranges: splits, merges, garbage collection, consistency checks and placement
//! rules.

mod bases;
pub mod clearing;
pub mod collect_now;
pub mod consistency;
pub mod garbage;
pub mod history;
pub mod loads;
pub mod merges;
pub mod slices;
pub mod splits;
pub mod table_rules;
pub mod thresholds;
