//! Indexes.

pub mod create;
pub mod reindex;
