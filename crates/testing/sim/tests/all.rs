//! All integration tests of this crate in one binary: each would link everything below it once more.
//! The architecture test checks that no file is missing here.

mod congestion;
mod deadlocks;
mod foundation;
mod log_matching;
mod processor;
#[cfg(feature = "sabotage")]
mod sabotage;
mod seeds;
mod sql_histories;
mod starvation;
mod support;
mod time_of_day;
mod workloads;
