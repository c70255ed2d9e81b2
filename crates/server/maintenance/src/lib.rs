//! The background tasks that maintain ranges: splits, merges, regrouping, garbage collection, consistency checks and placement
//! rules.

mod bases;
pub mod clearing;
pub mod collect_now;
pub mod consistency;
pub mod garbage;
pub mod history;
pub mod idle_merges;
pub mod knobs;
pub mod layout;
pub mod loads;
pub mod merges;
mod misplaced;
pub mod moves;
mod nearest_region;
pub mod regrouping;
pub mod sizes;
pub mod slices;
mod split_keys;
pub mod splits;
pub mod table_rules;
pub mod thresholds;
