//! Functions, procedures, aggregates, operators and casts.

pub mod cast;
pub mod operator;
pub mod signature;
