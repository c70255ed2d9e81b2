//! Views and materialized views. Both store their query bound, as a [`catalog::StoredQuery`].

pub mod create;
pub mod materialized;
