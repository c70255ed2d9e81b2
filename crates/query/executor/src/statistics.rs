//! Collects the statistics of tables, and keeps them in the node's memory.

mod baseline;
mod cache;
mod pages;
mod sample;
mod subjects;

pub use self::baseline::{Baseline, Extrapolation};
pub use self::cache::{StatisticsCache, StatisticsEntry};
pub use self::sample::Analysis;
