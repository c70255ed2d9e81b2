//! The statements on tables and partitions.

pub mod alter;
pub mod create;
pub mod create_as;
pub mod derived_keys;
pub mod like;
pub mod parents;
pub mod partition;
mod replica_identity;
mod split;
pub mod temporary;
pub mod truncate;
