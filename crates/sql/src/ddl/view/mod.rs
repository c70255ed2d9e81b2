//! Views and materialized views.

pub mod create;
pub mod mentions;
