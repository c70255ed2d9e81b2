//! Functions, procedures, aggregates, operators and casts.

pub mod aggregate;
mod alias;
pub mod attributes;
pub mod cast;
pub mod create;
pub mod operator;
mod parameters;
pub mod signature;
