//! From a syntax tree to a plan that the executor can run.
//!
//! * [`bind`] resolves names, types and conversions against a catalog snapshot.
//! * [`optimise`] rewrites a plan, and searches for the cheapest equivalent one.
//! * [`plan`] defines plans, and prints them for EXPLAIN.
//! * [`statistics`] describes the contents of tables, for the optimiser's estimates.

pub mod bind;
pub mod optimise;
pub mod plan;
pub mod statistics;
