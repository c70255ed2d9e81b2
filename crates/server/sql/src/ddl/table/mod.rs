//! Tables: their columns, constraints and existing rows.

pub mod alter;
pub mod checks;
pub mod columns;
pub mod create;
pub mod create_as;
pub mod derived_keys;
pub mod foreign_keys;
pub mod like;
mod replica_identity;
pub mod rewrite;
mod split;
pub mod temporary;
pub mod truncate;
mod whole_row;
