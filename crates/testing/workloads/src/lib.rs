//! Self-checking workloads for Cairn or any other server that speaks PostgreSQL's protocol.
//!
//! Each workload has an `init`, which creates its tables, and a `run`, whose clients work until their [`Control`] ends
//! them and then check the workload's invariants. Clients fail over between the [`Servers`].
#![allow(clippy::disallowed_methods, reason = "a client of real servers is never simulated")]

pub mod bank;
mod control;
mod error;
pub mod history;
pub mod recorded;
mod report;
mod servers;
mod session;
pub mod shop;
pub mod tpcc;

pub use control::Control;
pub use error::Error;
pub use report::{Report, Tally, percentile};
pub use servers::{Connector, Servers};
