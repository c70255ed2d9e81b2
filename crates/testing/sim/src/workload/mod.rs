//! The clients that run while faults are injected, with their invariants.
//!
//! `bank`, `on_call`, `catalog`, `dropped` and `oracle` run in every seed. Each seed adds some of the others ([`Kind`]). Some of
//! those check their invariants as they run, and the rest record a history that `checker` examines at the end. Each
//! workload lists the errors that its clients may see.

mod bank;
mod catalog;
mod dropped;
mod jobs;
mod on_call;
mod oracle;

mod client;
mod errors;
mod events;
mod kind;
mod recorder;
mod rows;
mod shift;
mod slot;
mod sql_client;
mod tokens;

mod backups;
mod branches;
mod bulk;
mod families;
mod feed;
mod ledger;
mod listen;
mod migrations;
mod notices;
mod prepared;
mod queue;
mod regions;
mod replicas;
mod reports;
mod residency;
mod revocations;
mod rewrites;
mod scripted;
mod sequence;
mod serials;
mod tenants;
mod triggers;
mod undated;
mod vectors;
mod views;

use std::time::Duration;

pub use bank::Bank;
pub use catalog::Catalog;
pub use client::Interface;
pub use dropped::Dropped;
pub use jobs::{audit_jobs, until_jobs_resume};
pub use kind::{History, Kind};
pub use ledger::Ledger;
pub use on_call::OnCall;
pub use oracle::OracleWatch;
pub use recorder::Recorded;
pub use shift::Shift;
pub use tokens::Tokens;

/// The pause before a client retries.
const RETRY: Duration = Duration::from_millis(100);
