//! Tables: their columns, constraints and existing rows.

pub mod alter;
pub mod columns;
pub mod constraints;
pub mod create;
pub mod create_as;
pub mod like;
pub mod replica_identity;
pub mod rewrite;
pub mod split;
pub mod truncate;
