//! Takes objects out of the catalog, with everything that depends on them.

pub mod cascade;
pub mod remove;
