//! Indexes, including those of PRIMARY KEY, UNIQUE and EXCLUDE constraints.

pub mod alter;
pub mod create;
pub mod define;
pub mod method;
pub mod reindex;
pub mod spec;
